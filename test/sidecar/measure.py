"""What test/measure checks before it builds.  No build can begin here, for want of a directory."""
import atexit
import concurrent.futures
import os
import pathlib
import shutil
import socket
import subprocess
import unittest
import urllib.parse

from mlctest import PATIENCE, main, until
from world import PASSWORD, SCRIPT, WORK, Primary, cache, numbers
from world import readable_forms, unreadable_forms

TOP = os.environ["MLC_TOP"]
MEASURE = f"{TOP}/test/measure"
QUOTED = urllib.parse.quote(PASSWORD, safe="")
REFERENCE = pathlib.Path("reference.md").read_text("utf-8").splitlines()
ACL = next(line for line in REFERENCE if line.startswith("ACL SETUSER reader")).split()
SOCKET = os.environ["MLC_REDIS_SOCKET"]
BUILD = "Not a directory"  # what the build says of the MLC_CACHE below


def file_with(content):
    file = WORK / f"file{next(numbers)}"
    file.write_bytes(content.encode() if isinstance(content, str) else content)
    return str(file)


def start_redis(*options):
    """Redis takes ports on the primary's own address."""
    directory = WORK / f"redis{next(numbers)}"
    directory.mkdir()
    (directory / "conf").touch()
    server = subprocess.Popen(
        [os.environ["MLC_REDIS_SERVER"], "conf", "--bind", primary.host, "--save", "", *options],
        cwd=directory,
        stdout=subprocess.DEVNULL,
    )
    atexit.register(server.kill)
    address = primary.host, int(options[options.index("--port") + 1])
    until(lambda: not socket.create_connection(address).close(), "Redis", despite=(OSError,))


def setUpModule():
    global primary, host, DB, CA
    primary = Primary()
    host = primary.host
    DB = f"{host}:{primary.port}/shop"
    primary.sql("CREATE TABLE product AS SELECT 1 AS id, 2 AS price")
    primary.sql(
        "CREATE ROLE odd LOGIN PASSWORD 'hush@%ff:' IN ROLE pg_read_all_data", user="postgres"
    )
    with (primary.dir / "pg_hba.conf").open("a") as hba:
        hba.write("host all odd 127.0.0.0/8 scram-sha-256\n")
    primary.set("work_mem", "5MB")  # It waits for the reload.

    CA, key = str(WORK / "redis.crt"), str(WORK / "redis.key")
    subprocess.run(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=redis"
        f" -addext subjectAltName=IP:{host} -keyout {key} -out {CA}".split(),
        check=True,
        capture_output=True,
    )
    start_redis(
        *f"--port 26001 --tls-port 26002 --tls-cert-file {CA} --tls-key-file {key}".split(),
        *("--tls-auth-clients", "no", "--requirepass", "hush@hush", "--user", *ACL[2:]),
    )
    start_redis("--port", "26003", "--cluster-enabled", "yes", "--cluster-port", "26004")
    start_redis("--port", "26379", "--sentinel", "monitor", "main", host, "26001", "1")
    cache.execute_command(*ACL)


def run(command, rules=None, decoder=(), stdin="", **variables):
    """Returns the exit status and all output.  The names in small letters get MLCACHE_ in front."""
    variables = {
        "primary_url": f"postgres://cache:{QUOTED}@{DB}",
        "redis_url": f"unix://reader:secret@{SOCKET}",
        "sidecar_dir": str(WORK / "compare"),
        "MLC_CACHE": file_with(""),
        "LC_ALL": "C",
        **variables,
    }
    done = subprocess.run(
        [*command, rules or file_with("product p:{id}"), *decoder],
        env={
            **os.environ,
            **{f"MLCACHE_{k.upper()}" if k.islower() else k: v for k, v in variables.items()},
        },
        input=stdin,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=3 * PATIENCE,
    )
    assert "hush" not in done.stdout and "secret" not in done.stdout, done
    return done.returncode, done.stdout


@unittest.skipUnless(os.access(MEASURE, os.X_OK), "this user cannot read the checkout")
class Measure(unittest.TestCase):
    def refuses(self, words, **arguments):
        with self.subTest(words, **arguments):
            status, output = run([MEASURE], **arguments)
            self.assertRegex(output, rf"\A(  setup, .*\n)*measure: .*{words}.*\n\Z")
            self.assertEqual(status, 2)

    def goes_on(self, doubt=None, **arguments):
        output = run([MEASURE], **arguments)[1]
        self.assertIn(BUILD, output)
        if doubt:
            self.assertRegex(output, f"not checked yet: .*{doubt}")
        else:
            self.assertNotIn("not checked yet", output)

    def both_accept(self, doubt=None, **arguments):
        """The comparison gets as far as its search for keys only with both logins."""
        with self.subTest(**arguments):
            self.assertIn("no key matches", run([SCRIPT, "compare"], **arguments)[1])
            self.goes_on(doubt, **arguments)

    def test_bad_arguments(self):
        self.refuses("cannot read the file of rules", rules=str(WORK))
        self.refuses("has no rule", rules=file_with(""))
        self.refuses("the decoder absent is not a program", decoder=["absent", "--decode"])

    def test_bad_variables(self):
        self.refuses("set MLCACHE_PRIMARY_URL", primary_url="")
        self.refuses("set MLCACHE_REDIS_URL", redis_url="")
        self.refuses("set only one of MLCACHE_REDIS_URL and", redis_url_file=file_with("x"))
        self.refuses("cannot read MLCACHE_REDIS_PASSWORD_FILE", redis_password_file="absent")
        self.refuses("is empty", primary_password_file=file_with("\ufeff\r\n"))
        self.refuses("PRIMARY_URL is not a url", primary_url=f"postgres://cache:hush/hush@{DB}")
        self.refuses("REDIS_URL is not a url", redis_url=f"{host}:26001")

    def test_bad_primary(self):
        self.refuses("password authentication failed", primary_password="hush")
        self.refuses("no password", primary_url=f"postgres://cache@{DB}", PGPASSWORD=PASSWORD)
        self.refuses('"shops" does not exist', primary_url=f"postgres://cache:{QUOTED}@{DB}s")
        self.refuses("Connection refused", primary_url=f"postgres://cache:hush@{host}:1,{host}:2")

    def test_bad_redis(self):
        self.refuses("cannot connect to Redis", redis_url=f"unix://{WORK}/absent")
        self.refuses("Connection refused", redis_url=f"redis://{host}:1,{host}:2?cluster=true")
        self.refuses("Connection refused", redis_url=f"redis://{host}:1?sentinel=main")
        self.refuses("Redis refuses the login", redis_password="hush")
        self.refuses("Redis refuses the login", redis_url=f"redis://{host}:26001")
        self.refuses("Redis refuses the login", redis_url=f"unix://:hush@{SOCKET}")
        self.refuses("refuses the login", redis_url=f"rediss://:hush@{host}:26002?tls_ca_file={CA}")
        self.refuses("number of the database", redis_url=f"unix://{SOCKET}?db=99")

    def test_forms_of_urls(self):
        self.both_accept(
            primary_url=f' "postgresql://odd:hush@%ff:@{DB}"\r\n',
            redis_url=f"\ufeff'redis://:hush@hush@{host}:26001/3' ",
        )
        self.both_accept(
            primary_url=f"postgres://cache:{QUOTED}@{host}:1,{DB}?sslmode=require",
            redis_url=f"rediss://reader:secret@{host}:26002?tls_ca_file={CA}",
        )
        self.both_accept(
            primary_url=f"postgres://app@/shop?host={primary.dir}&port={primary.port}",
            redis_url=f"unix://nobody@{SOCKET}?db=2&timeout=9000",
            PGSSLMODE="nonsense",
            PGOPTIONS="-c absent=1",
        )

    def test_password_variables_win(self):
        self.both_accept(
            primary_url="",
            primary_url_file=file_with(f"postgres://cache:wrong@{DB}?password=wrong\n"),
            primary_password_file=file_with(f"\ufeff{PASSWORD}\r\n"),
            redis_url=f"redis://wrong:wrong@{host}:26001?username=reader",
            redis_password="secret",
            rules=file_with("product p:{id}".encode("utf-16")),
            decoder=["cat"],
        )

    def test_doubt_lets_the_run_go_on(self):
        self.both_accept("unusual", primary_url=f"postgres://cache:{QUOTED}@{DB}?fetch_size=9")
        self.both_accept("TLS", redis_url=f"rediss://reader:secret@{host}:26002?tls_verify=off")
        self.both_accept("Sentinel", redis_url=f"redis://:hush@hush@{host}?sentinel=main")

    def test_one_node_of_a_cluster_is_enough(self):
        self.goes_on(redis_url=f"redis://{host}:1,{host}:26003?cluster=true")

    def test_pipes_are_left_for_the_sidecar(self):
        then_read = ["bash", "-c", '"$0" "$@"; cat', MEASURE]
        for arguments in {"rules": "/dev/stdin"}, {"redis_password_file": "/dev/stdin"}:
            output = run(then_read, stdin="unread", **arguments)[1]
            self.assertRegex(output, rf"(?s){BUILD}.*unread\Z")

    def test_no_password_is_on_a_command_line(self):
        """The primary's address says nothing, so that psql stays."""
        with socket.create_server((host, 0)) as silent:
            silent.settimeout(PATIENCE)
            mark = f"hush{os.getpid()}"
            url = f"postgres://cache:{mark}@{host}:{silent.getsockname()[1]}/shop"
            with concurrent.futures.ThreadPoolExecutor() as pool:
                pool.submit(run, [MEASURE], primary_url=url, redis_password=mark)
                with silent.accept()[0]:
                    processes = subprocess.check_output(["ps", "-eww", "-o", "args"]).decode()
        self.assertIn("--no-password", processes)
        self.assertNotIn(mark, processes)

    def keep_build(self):
        """Returns an MLC_CACHE whose build is the installed sidecar."""
        kept = WORK / "cache/measure"
        kept.mkdir(parents=True)
        self.addCleanup(shutil.rmtree, kept)
        (kept / "sidecar").symlink_to(SCRIPT)
        fingerprint = """eval "$(sed -n '/^fingerprint/,/^}/p' "$0")"; fingerprint "$PG_CONFIG" """
        (kept / "fingerprint").write_bytes(
            subprocess.check_output(
                ["bash", "-c", fingerprint, MEASURE], env={**os.environ, "top": TOP}
            )
        )
        kept.chmod(0o555)
        self.addCleanup(kept.chmod, 0o755)
        return str(kept.parent)

    def test_kept_build_needs_no_check(self):
        status, output = run([MEASURE], MLC_CACHE=self.keep_build(), primary_password="hush")
        self.assertEqual((status, "not compared: " in output), (2, True), output)

    def test_files_as_people_save_them(self):
        kept = self.keep_build()
        cache.set("café:1", '{"id": 1, "price": 2}')
        self.addCleanup(cache.delete, "café:1")
        text = "# table and template\nproduct café:{id}\n"
        for name, content in readable_forms(text):
            status, output = run([MEASURE], file_with(content), MLC_CACHE=kept)
            self.assertEqual(status, 0, output)
            self.assertRegex(output, "line 2: public.product café:{id}\n  1 key", name)
        blank = "blank", "\r\n".encode("utf-16"), "has no rule"
        for name, content, refusal in *unreadable_forms(text), blank:
            status, output = run([MEASURE], file_with(content), MLC_CACHE=kept)
            self.assertEqual(status, 2, name)
            self.assertRegex(output, refusal, name)


main()
