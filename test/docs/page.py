"""Runs the commands that a page of the manual shows, from top to bottom.

Blocks marked sql go to one psql session, which begins anew after a restart of
the server; blocks marked sh go to bash.  A block marked text directly after one
of them holds lines that its output must contain, blanks and the rules of tables
apart, where "…" stands for any text; an error is expected if it shows one.  A
block is left out when the line before it is "<!-- not run: reason -->", and
must fail when that line is "<!-- fails: reason -->".  A block marked go becomes
the file main.go.
"""
import argparse
import re
import shlex
import subprocess
import sys
import tempfile
from typing import Optional

BLOCK = re.compile(r"(?:(?P<skip>^<!-- not run: [^\n]+ -->\n+)"
                   r"|(?P<fails>^<!-- fails: [^\n]+ -->\n+))?"
                   r"^```(?P<kind>sql|sh|go)\n(?P<code>.*?)^```\n"
                   r"(?:\n*```text\n(?P<shown>.*?)^```$)?", re.M | re.S)
END = "-- the end of the block --"


class Session:
    """One psql, started when it is first needed."""

    def __init__(self, command: str) -> None:
        self.command = shlex.split(command) + ["-X"]
        self.psql: Optional[subprocess.Popen[str]] = None

    def run(self, code: str) -> tuple[bool, str]:
        """Returns whether the block ran without an error, and its output."""
        if self.psql is None:
            self.psql = subprocess.Popen(self.command, text=True, stdin=subprocess.PIPE,
                                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        assert self.psql.stdin and self.psql.stdout
        self.psql.stdin.write(f"{code}\n\\echo '{END}'\n")
        self.psql.stdin.flush()
        output = ""
        for line in self.psql.stdout:
            if line.strip() == END:
                return not re.search(r"(ERROR|FATAL):  |invalid command", output), output
            output += line
        self.psql = None
        return False, output

    def close_if_lost(self) -> None:
        if self.psql is not None:
            # After an immediate shutdown psql gives up only at the second statement.
            self.run("SELECT;\nSELECT;")


def run_shell(code: str) -> tuple[bool, str]:
    # A server that the block starts would keep a pipe open, so this is a file.
    with tempfile.TemporaryFile("a+") as output:
        status = subprocess.call(["bash", "-e", "-o", "pipefail", "-c", code],
                                 stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        output.seek(0)
        return status == 0, output.read()


def missing_lines(shown: str, output: str) -> list[str]:
    squeezed = " ".join(output.split())

    def is_there(line: str) -> bool:
        parts = (re.escape(" ".join(part.split())) for part in line.split("…"))
        return re.search(".*".join(parts), squeezed) is not None

    return [line for line in shown.splitlines() if line.strip("-+ ") and not is_there(line)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("page")
    parser.add_argument("--section", help="only what stands under this second-level heading")
    parser.add_argument("--psql", default="psql", help="the command that runs psql")
    arguments = parser.parse_args()
    with open(arguments.page, encoding="utf-8") as file:
        text = file.read()
    if arguments.section:
        text = text.split(f"\n## {arguments.section}\n")[1].split("\n## ")[0]

    session = Session(arguments.psql)
    blocks = [block for block in BLOCK.finditer(text) if not block["skip"]]
    for block in blocks:
        code, shown = block["code"], block["shown"] or ""
        if re.search(r"rediss?://(?!127\.0\.0\.1:)", code):
            sys.exit(f"{code}names another host, and must be marked as not run")
        if block["kind"] == "go":
            with open("main.go", "w", encoding="utf-8") as file:
                file.write(code)
            continue
        if block["kind"] == "sql":
            succeeded, output = session.run(code)
        else:
            succeeded, output = run_shell(code)
            session.close_if_lost()
        missing = missing_lines(shown, output)
        passed = not missing and (succeeded or "ERROR:" in shown)
        if passed == bool(block["fails"]):
            why = f"gives no {missing}" if missing else "fails"
            if passed:
                why = "passes, but is marked as failing"
            line = text.count("\n", 0, block.start("code")) + 1
            sys.exit(f"the block in line {line} {why}:\n{code}-- gave:\n{output}")
    print(f"{arguments.page}: {len(blocks)} blocks")


if __name__ == "__main__":
    main()
