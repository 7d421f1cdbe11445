"""Caches values by the recording protocol of docs/protocol.md, with nothing but drivers.

The argument is a JSON object that says where the servers are.  Each line of input
is a JSON object with the arguments of cached(), and is answered by one line.
"""
import hashlib
import json
import secrets
import sys
from contextlib import closing

import psycopg2
import redis
from mlctest import PATIENCE, name_unix_sockets

name_unix_sockets(redis)

OPTIONS = json.loads(sys.argv[1])
NAMESPACE = OPTIONS["ns"]


def connect_redis():
    if "cluster" in OPTIONS:
        return redis.RedisCluster("127.0.0.1", OPTIONS["cluster"], decode_responses=True)
    if "sentinels" in OPTIONS:
        addresses = [("127.0.0.1", port) for port in OPTIONS["sentinels"]]
        return redis.Sentinel(addresses).master_for("mymaster", decode_responses=True)
    return redis.Redis(unix_socket_path=OPTIONS["redis"], decode_responses=True,
                       **OPTIONS.get("login", {}))


REDIS = connect_redis()
DATABASE = psycopg2.connect(OPTIONS["pg"])


def select(query, *arguments, connection=DATABASE):
    with connection.cursor() as cursor:
        cursor.execute(query, arguments or None)
        return cursor.fetchone() if cursor.description else None


with DATABASE:
    ROLE = select("SELECT current_user")[0]


def key_of(name, scope):
    fields = ["value", ROLE, name, *scope]
    digest = hashlib.sha256("".join(field + "\0" for field in fields).encode()).hexdigest()
    return f"#r:{NAMESPACE}:{digest[:32]}"


def fcall(function, key, *arguments):
    """A cluster refuses some calls while a slot is on its way."""
    where = {"target_nodes": REDIS.get_node_from_key(key)} if "cluster" in OPTIONS else {}
    try:
        return REDIS.execute_command("FCALL", function, 1, key, *arguments, NAMESPACE, **where)
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        return [f"error {error}"]


def elsewhere(statement):
    """Commits it on another connection, and waits until Redis has heard of it."""
    with closing(psycopg2.connect(OPTIONS["writer"])) as other:
        other.autocommit = True
        select(statement, connection=other)
        assert select(f"SELECT mlcache.wait_applied(mlcache.last_commit_version(), '{PATIENCE} s')",
                      connection=other)[0]


def load(key, name, scope, steps, applied):
    """One recording.  A step is a query, {"elsewhere": SQL} or {"inner": arguments}."""
    values, used = [], []
    with DATABASE:
        select("SELECT mlcache.begin_recording(%s, %s)", name, scope)
        for step in steps:
            if isinstance(step, str):
                values.append(str(select(step)[0]))
            elif "elsewhere" in step:
                elsewhere(step["elsewhere"])
            else:
                source, value, inner_key = cached(**step["inner"])
                assert source == "hit", "a load would end the transaction"
                values.append(value)
                used.append(inner_key)
        hi, reason = select("SELECT hi, reason FROM mlcache.end_recording(%s, %s, %s)",
                            key, used, applied)
    return values, hi, reason


def cached(name, loads, scope=(), before_fill=None):
    """Returns where the value came from, the value and its key.  Each load is a recording."""
    key, token = key_of(name, scope), secrets.token_hex(12)
    reply = fcall("mlc_get", key, token, 180000)
    if reply[0] == "hit":
        return "hit", reply[1], key
    applied = reply[1] if reply[0] == "lease" else None
    ends = [load(key, name, list(scope), steps, applied) for steps in loads]
    value = ",".join(value for values, _, _ in ends for value in values)
    if not applied:
        return reply[0], value, key
    if reason := next((reason for _, _, reason in ends if reason), None):
        fcall("mlc_get", key, token, 1)
        return reason, value, key
    if before_fill:
        elsewhere(before_fill)
    hi = max(hi for _, hi, _ in ends)
    filled = fcall("mlc_fill", key, token, value, 0, applied, hi, 0)
    return "filled" if filled == "ok" else "refused", value, key


while line := sys.stdin.readline().strip():
    print(json.dumps(cached(**json.loads(line))), flush=True)
