"""Tries the logins of "mlcache-sidecar compare", before test/measure spends minutes on a build.

The exit status is 2 if the comparison would certainly fail.  In doubt the run goes on, since the
sidecar has the last word.  The variables and the urls are read as mlcache-sidecar and
mlcache_sidecar.sql read them.  No password may get into a message or onto a command line.

The arguments are a command that runs psql as the sidecar's user.  The client for Redis is
redis-py, since redis-cli does not check the name in a certificate before it sends the password.
"""
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import urllib.parse

HOST = r"(?:\[[0-9a-fA-F:.]+\]|[\w.%-]*)(?::\d+)?"

# psql gets the options of the url in these variables, which "ps" shows to no other user.
LIBPQ_VARIABLES = {
    "dbname": "PGDATABASE",
    "application_name": "PGAPPNAME",
    "channel_binding": "PGCHANNELBINDING",
    "target_session_attrs": "PGTARGETSESSIONATTRS",
    **{
        option: "PG" + option.upper()
        for option in "host hostaddr port user password passfile options connect_timeout gssencmode"
        " sslmode sslrootcert sslcert sslkey sslcrl".split()
    },
}


class Refusal(Exception):
    """The comparison would fail."""


class Doubt(Exception):
    """Only the comparison can tell whether the login works."""


def read_variable(name):
    """Returns None for a pipe, whose content must be left for the sidecar."""
    value, file = os.environ.get(name, ""), os.environ.get(name + "_FILE")
    if not file:
        return value
    if value:
        raise Refusal(f"set only one of {name} and {name}_FILE")
    if not os.access(file, os.R_OK) or os.path.isdir(file):
        raise Refusal(f"cannot read {name}_FILE, which is {file}")
    if not os.path.isfile(file):
        return None

    # The sidecar drops a byte order mark and carriage returns, and bash drops null bytes.
    content = re.sub(rb"(?m)\A\xef\xbb\xbf|\r$|\0", b"", pathlib.Path(file).read_bytes())
    value = os.fsdecode(content).rstrip("\n")
    if not value:
        raise Refusal(f"{file}, which {name}_FILE names, is empty")
    return value


def unescape(part):
    """Where the escapes give no text, the % was meant as it stands."""
    try:
        return part if "%00" in part else urllib.parse.unquote(part, errors="strict")
    except UnicodeError:
        return part


def read_url(prefix, schemes, example):
    """Returns the scheme, hosts, path and options, or None if a pipe hides a part of the login."""
    url, password = read_variable(prefix + "_URL"), read_variable(prefix + "_PASSWORD")
    if url == "":
        raise Refusal(f"set {prefix}_URL, as in {example}")
    if url is None or password is None:
        return None
    bare = re.sub(r"(?s)^(['\"])(.*)\1$", r"\2", url.strip(" \t\r\n\ufeff"))
    form = rf"({schemes})://(?:([^:/?]*)(?::([^/?]*))?@)?({HOST}(?:,{HOST})*)"
    match = re.fullmatch(form + r"(/[^?@]*)?(?:\?([^@]*))?", bare)
    if not match:
        raise Refusal(
            f"{prefix}_URL is not a url such as {example}. In a password, write / as %2F,"
            f" ? as %3F and % as %25, or put the password into {prefix}_PASSWORD."
        )
    scheme, user, url_password, hosts, path, query = match.groups("")
    pairs = [("user", user), ("password", url_password), *re.findall("([^&=]+)=([^&]*)", query)]
    options = {name: unescape(value) for name, value in pairs}
    if password:
        options["password"] = password
    return scheme, hosts, unescape(path), options


def split_hosts(hosts, default_port):
    for address in hosts.split(","):
        host, port = re.fullmatch(r"(.*?)(?::(\d+))?", address).groups(default_port)
        yield unescape(host.strip("[]")), port


def check_primary(scheme, hosts, path, options):
    names, ports = zip(*split_hosts(hosts, "5432")) if hosts else ((), ())
    options = {"host": ",".join(names), "port": ",".join(ports), "dbname": path[1:], **options}
    if not options.keys() <= LIBPQ_VARIABLES.keys():
        raise Doubt("its url has an unusual option")

    # mlcache waits 30 s for a single host, whatever the url says.
    if "," in options["host"]:
        options.setdefault("connect_timeout", "4")
    else:
        options["connect_timeout"] = "30"
    variables = {name: value for name, value in os.environ.items() if not name.startswith("PG")}
    variables.update({LIBPQ_VARIABLES[name]: value for name, value in options.items() if value})
    psql = subprocess.run(
        [*sys.argv[1:], "-X", "--no-password", "-c", r"\quit"],
        env=variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        errors="replace",
        cwd="/",
    )
    reason = " ".join(psql.stderr.replace("psql: error: ", "").split()).rstrip(".")

    # The status 2 of psql means that the connection has failed.
    if psql.returncode == 2:
        raise Refusal(
            "cannot log in to the primary. Check MLCACHE_PRIMARY_URL and"
            f" MLCACHE_PRIMARY_PASSWORD: {reason}"
        )
    if psql.returncode != 0:
        raise Doubt(reason)


def reach_redis(scheme, hosts, path, options):
    """Returns redis-py's arguments for the first address that accepts a connection."""
    timeout = options.get("connect_timeout", "")
    seconds = 5 + (int(timeout) / 1000 if timeout.isdecimal() else 0)
    reasons = []
    for host, port in split_hosts(hosts, "26379" if options.get("sentinel") else "6379"):
        try:
            if scheme == "unix":
                with socket.socket(socket.AF_UNIX) as probe:
                    probe.connect(path)
                return {"path": path}
            socket.create_connection((host, port), seconds).close()
            return {"host": host, "port": port}
        except (OSError, UnicodeError) as error:
            reasons.append(f"{path if scheme == 'unix' else f'{host}:{port}'}: {error}")
    raise Refusal("cannot connect to Redis. Check MLCACHE_REDIS_URL: " + "; ".join(reasons))


def check_redis(scheme, hosts, path, options):
    arguments = reach_redis(scheme, hosts, path, options)
    if options.get("sentinel"):
        raise Doubt("it is behind Sentinel")
    try:
        import redis
    except ImportError:
        raise Doubt("that takes the package python3-redis")

    # Without a password, mlcache is the default user.
    if options.get("password"):
        arguments["username"] = options.get("username", options["user"]) or None
        arguments["password"] = options["password"]
    client = redis.UnixDomainSocketConnection if scheme == "unix" else redis.Connection
    if scheme == "rediss":
        client = redis.SSLConnection
        arguments.update(
            ssl_check_hostname=True,
            ssl_ca_certs=options.get("tls_ca_file") or None,
            ssl_certfile=options.get("tls_cert_file") or None,
            ssl_keyfile=options.get("tls_key_file") or None,
        )
    database = (options.get("db", "") if scheme == "unix" else path[1:]).lstrip("0")

    # An error of Redis may quote the password, so none is shown.
    try:
        connection = client(socket_timeout=5, db=database or 0, **arguments)
        connection.connect()
        connection.send_command("PING")
        try:
            connection.read_response()
        except redis.ResponseError:
            pass  # The user may lack the right to PING, or Redis may be unable to save.
    except (redis.AuthenticationError, redis.ResponseError):
        raise Refusal(
            f"Redis refuses the login{' or the number of the database' if database else ''}."
            " Check MLCACHE_REDIS_URL and MLCACHE_REDIS_PASSWORD."
        )
    except Exception:
        # Most often this is TLS, for which mlcache has more options than redis-py.
        reason = "TLS has failed" if scheme == "rediss" else "it may need rediss://"
        raise Doubt(reason + ", or it does not answer")


def main():
    primary = read_url("MLCACHE_PRIMARY", "postgres|postgresql", "postgres://reader@db:5432/shop")
    redis = read_url("MLCACHE_REDIS", "redis|rediss|unix", "redis://redis:6379/0")
    checks = ("the primary", check_primary, primary), ("Redis", check_redis, redis)
    for server, check, url in checks:
        try:
            if url:
                check(*url)
        except Doubt as doubt:
            print(f"measure: the login to {server} is not checked yet: {doubt}", file=sys.stderr)


signal.signal(signal.SIGINT, signal.SIG_DFL)
try:
    main()
except Refusal as refusal:
    print(f"measure: {refusal}", file=sys.stderr)
    sys.exit(2)
