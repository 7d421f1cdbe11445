"""An app that wraps SQLCompiler.execute_sql as it is imported."""
import functools

from django.db.models.sql.compiler import SQLCompiler

plain, seen = SQLCompiler.execute_sql, []


@functools.wraps(plain)
def execute_sql(compiler, *args, **kwargs):
    seen.append(compiler)
    return plain(compiler, *args, **kwargs)


SQLCompiler.execute_sql = execute_sql
