"""libpq.py MODE STATEMENT...: libpq's own calls, for test/t/323_results_drivers.pl."""
from __future__ import annotations

import select
import sys
import zlib

from psycopg import pq

mode, *statements = sys.argv[1:]
connection = pq.PGconn.connect(b"")
binary = int("binary" in mode)
PARAMETERS = [b"1", b"2", b"0"] * 4


def show() -> None:
    while result := connection.get_result():
        assert result.status != pq.ExecStatus.FATAL_ERROR, result.error_message
        columns = range(result.nfields)
        facts = (result.fname, result.ftype, result.fmod, result.ftable, result.ftablecol)
        print(result.command_status, [fact(column) for column in columns for fact in facts])
        for row in range(result.ntuples):
            values = [result.get_value(row, column) for column in columns]
            print([value and (value[:50], zlib.crc32(value)) for value in values])


def send(sql: str, parameter: bytes) -> None:
    if "simple" in mode:
        connection.send_query(sql.encode().replace(b"$1", parameter))
    elif "unnamed" in mode:
        connection.send_query_params(sql.encode(), [parameter], result_format=binary)
    else:
        name = b"%d" % statements.index(sql)
        connection.send_query_prepared(name, [parameter], result_format=binary)


def cancel(sql: str) -> None:
    """The result must be larger than the socket's buffer, so that the server is amid its rows."""
    send(sql, b"1")
    select.select([connection.socket], [], [])
    connection.get_cancel().cancel()
    results = list(iter(connection.get_result, None))
    assert results[0].error_field(pq.DiagnosticField.SQLSTATE) == b"57014"


for number, statement in enumerate(statements if "prepared" in mode else []):
    connection.send_prepare(b"%d" % number, statement.encode())
    show()
if "pipeline" in mode:
    connection.enter_pipeline_mode()
    for statement in statements:
        for value in PARAMETERS:
            send(statement, value)
    connection.pipeline_sync()
    for _ in statements * len(PARAMETERS):
        show()
    assert connection.get_result().status == pq.ExecStatus.PIPELINE_SYNC
else:
    for statement in statements:
        for value in PARAMETERS:
            if "cancel" in mode:
                cancel(statement)
            send(statement, value)
            show()
