"""Prints docs/reference/functions.md, from the extension's comments in the database of PG*.

It fails if a function or view has no label (see labels.py), or if a view has a column that
the manual does not explain (see columns.py).
"""
import re
import textwrap
from typing import Any, Iterator, NamedTuple

import psycopg2
from columns import link_to_columns
from index import REFERENCE, TOP
from labels import Label, read_labels, require_same

# What stands above this line in the page is written by hand, except for the signatures.
DIVIDER = "<!-- test/docs/run --write-reference makes the rest of this page. -->\n"
# For the files of interface/, in the order of the page: a heading, and the page that says more.
TOPICS = {
    "rules": ("Rules", "../rules.md"),
    "reads": ("Reading", "keys.md"),
    "writes": ("Writing to the cache", "keys.md"),
    "locks": ("Locks", "../locks.md"),
    "health": ("Health and audits", "../run/monitoring.md"),
    "servers": ("Servers", "../run/redis.md"),
    "statistics": ("Statistics", "views.md"),
    "deploys": ("Deploying rules", "../run/deploy.md"),
    "documents": ("Documents", "../documents.md"),
    "read_sets": ("Read sets", "../read-sets.md"),
    "results": ("The result cache", "../result-cache.md"),
    "write_back": ("Write-back", "../write-back.md"),
    "sites": ("Sites", "../sites.md"),
    "site_audit": ("Comparing sites", "../sites.md"),
    "near_caches": ("Near caches", "near-caches.md"),
}
TABLES = ("site_audits", "detached")  # those that users read
OBJECTS = f"""
SELECT * FROM (
    SELECT proname::text AS name, oid, obj_description(oid, 'pg_proc') AS comment,
        pg_get_function_arguments(oid), coalesce(pg_get_function_result(oid), 'void'), prokind = 'p'
    FROM pg_proc WHERE pronamespace = 'mlcache'::regnamespace
    UNION ALL
    SELECT relname, oid, obj_description(oid, 'pg_class'), NULL,
        (SELECT string_agg(attname || ' ' || format_type(atttypid, NULL), ', ' ORDER BY attnum)
         FROM pg_attribute WHERE attrelid = pg_class.oid AND attnum > 0), false
    FROM pg_class WHERE relnamespace = 'mlcache'::regnamespace
        AND (relkind = 'v' OR relname IN {TABLES})) objects
WHERE comment NOT LIKE 'internal: %' ORDER BY oid"""
OPTIONS = {
    "A [Redis server](redis.md#options)": ("pg_foreign_server", []),
    "An [HTTP cache](../http.md)": ("pg_foreign_server", ["kind=varnish"]),
    "A user mapping for either": ("pg_user_mapping", []),
}
SHORTER = {"timestamp with time zone": "timestamptz", "double precision": "float8"}
MAIN_OPTION = "stream"  # the one main name that is an option of a server


class Definition(NamedTuple):
    """A view, or one overload of a function."""
    name: str
    topic: str
    call: str
    sentence: str


def topics_by_name() -> dict[str, list[str]]:
    """The topic of each definition of a name, in the order in which they are created."""
    found: dict[str, list[str]] = {}
    for file in sorted(TOP.glob("interface/*.sql")):
        topic = file.stem.partition("_")[2].replace("rule_tables", "rules")
        for name in re.findall(r"^CREATE (?:FUNCTION|PROCEDURE|VIEW|TABLE) mlcache\.(\w+)",
                               file.read_text(), re.M):
            found.setdefault(name, []).append(topic)
    return found


def signature(name: str, arguments: str | None, result: str) -> str:
    if arguments is None:
        text = f"{'TABLE' if name in TABLES else 'VIEW'} {name} ({result.replace(' bigint', '')})"
    else:
        given, _, outputs = arguments.partition("OUT ")
        if outputs:
            result = result.replace("record", f"({outputs.replace('OUT ', '')})")
        text = f"{name}({given.rstrip(', ')}) RETURNS {result}"
    text = re.sub(r" DEFAULT (NULL|'[^']*')::[a-z]+(\[\])?", r" DEFAULT \1", text)
    for long, short in SHORTER.items():
        text = text.replace(long, short)
    text = re.sub(r"(\w+ \S+) DEFAULT NULL", r"[\1]", text).removesuffix(" RETURNS void")
    unbroken = re.sub(r"(?<!,) (?!RETURNS)", "\0", text)
    return textwrap.fill(unbroken, 100, subsequent_indent="    ", break_long_words=False,
                         break_on_hyphens=False).replace("\0", " ")


def described(cursor: Any) -> Iterator[Definition]:
    topics = topics_by_name()
    cursor.execute(OBJECTS)
    for name, _, comment, arguments, result, is_procedure in cursor.fetchall():
        sentence = comment if re.match(r"\w+\(", comment) else comment[0].upper() + comment[1:]
        sentence = re.sub(r"[\w.]+\([^()]*\)|\$\d|\\o \S+|mlcache\.\w+|\w*[_*][\w*]*",
                          r"`\g<0>`", sentence)
        if not sentence.endswith("."):
            sentence += "."
        if arguments is None and name not in TABLES:
            columns = {column.split()[0] for column in result.split(", ")}
            sentence += f" See [its columns]({link_to_columns(name, columns)})."
        if is_procedure:
            arguments = re.sub(r"\bIN ", "", arguments)
        call = signature(f"CALL {name}" if is_procedure else name, arguments, result)
        yield Definition(name, topics[name].pop(0), f"```\n{call}\n```\n", sentence)


def labelled(definitions: list[Definition]) -> dict[Definition, Label]:
    """Exits with an error unless each has a label, and each label has its function or view."""
    labels = {name: label for name, label in read_labels().items()
              if not name.startswith("mlcache.") and name != MAIN_OPTION}
    names = {}
    for definition in definitions:
        overload = f"{definition.topic}/{definition.name}"
        names[definition] = overload if overload in labels else definition.name
    require_same(labels, names.values())
    return {definition: labels[name] for definition, name in names.items()}


def opening(definitions: dict[Definition, Label]) -> str:
    """The part that is written by hand, which has a section for each main name."""
    text = REFERENCE.read_text("utf-8").partition(DIVIDER)[0]
    require_same([name for name, label in read_labels().items() if label.word == "main"],
                 re.findall(r"^### (.*)", text, re.M))
    for definition, label in definitions.items():
        if label.word == "main":
            heading = f"### {definition.name}\n\n"
            before, after = text.split(heading)
            text = before + heading + definition.call + after.partition("\n```\n")[2]
    return text + DIVIDER


def other_names(definitions: dict[Definition, Label]) -> Iterator[str]:
    for topic, (heading, page) in TOPICS.items():
        yield f"## {heading}\n\nSee [{page.removeprefix('../')}]({page}).\n"
        last = ""
        for definition, label in definitions.items():
            if definition.topic != topic or label.word == "main":
                continue
            if definition.name != last:
                yield f"### {definition.name}\n\nLabel: {label.text()}.\n"
            yield f"{definition.call}\n{definition.sentence}\n"
            last = definition.name


def options(cursor: Any) -> Iterator[str]:
    """The validator lists them when it refuses one."""
    rows = []
    for owner, (catalog, given) in OPTIONS.items():
        try:
            cursor.execute("SELECT mlcache.fdw_validator(%s, %s::regclass)",
                           ([*given, "unknown=1"], catalog))
            raise RuntimeError("an unknown option was accepted")
        except psycopg2.Error as error:
            names = error.diag.message_hint.partition(": ")[2].rstrip(".").split(", ")
        rows.append(f"| {owner} | {', '.join(f'`{name}`' for name in names)} |\n")
    yield "## Options of foreign servers\n\n| Of | Options |\n|---|---|\n" + "".join(rows)


def main() -> None:
    connection = psycopg2.connect("options='-c search_path=mlcache -c IntervalStyle=postgres'")
    connection.autocommit = True
    cursor = connection.cursor()
    definitions = labelled(list(described(cursor)))
    print("\n".join([opening(definitions), *other_names(definitions), *options(cursor)]), end="")


if __name__ == "__main__":
    main()
