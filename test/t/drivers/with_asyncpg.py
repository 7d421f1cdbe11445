"""with_asyncpg.py fetch|fetchrow STATEMENT...: for test/t/323_results_drivers.pl."""
import asyncio
import sys

import asyncpg


async def main(method: str, *statements: str) -> None:
    connection = await asyncpg.connect()
    for statement in statements:
        for parameter in [1, 2, 0] * 4:
            print(ascii(await getattr(connection, method)(statement, parameter)))
    await connection.close()


asyncio.run(main(*sys.argv[1:]))
