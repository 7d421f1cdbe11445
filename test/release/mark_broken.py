"""mark_broken.py DIRECTORY marks the examples of broken-examples.toml in a copy of a release.

test/docs/page.py requires that a marked example fails.  An entry with "upgraded" instead takes
the changelog's step, and must then pass.  An entry is refused unless it names exactly one example
that runs, and quotes the newest section of the changelog.
"""
import re
import sys
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "docs"))

from page import BLOCK  # noqa: E402


def newest_changes() -> str:
    """Returns the changelog's first section as one line."""
    changelog = (HERE.parent.parent / "CHANGELOG.md").read_text(encoding="utf-8")
    return " ".join(changelog.split("\n## ")[1].split())


def runs(block: re.Match[str], page: str) -> bool:
    """A block of Go is only saved, and test/docs/run leaves out the README's shell commands."""
    kinds = ("sql",) if page == "README.md" else ("sql", "sh")
    return not block["skip"] and block["kind"] in kinds


def mark(release: Path, page: str, code: str, changelog: str, upgraded: str = "") -> None:
    words = " ".join(changelog.split())
    if not words or words not in newest_changes():
        sys.exit(f'not ok - the newest section of CHANGELOG.md does not say "{words}"')

    path = release / page
    text = path.read_text(encoding="utf-8") if path.is_file() else ""
    if upgraded:
        if text.count(code) != 1:
            sys.exit(f'not ok - {page} has "{code}" {text.count(code)} times, instead of once')
        path.write_text(text.replace(code, upgraded), encoding="utf-8")
        return
    blocks = [block for block in BLOCK.finditer(text)
              if runs(block, page) and code in block["code"]]
    if len(blocks) != 1:
        sys.exit(f'not ok - {len(blocks)} examples of {page} have "{code}", instead of one')
    if blocks[0]["fails"]:
        sys.exit(f'not ok - the example of {page} with "{code}" is listed twice')
    start = blocks[0].start()
    path.write_text(f"{text[:start]}<!-- fails: {words} -->\n{text[start:]}", encoding="utf-8")


def main() -> None:
    with open(HERE / "broken-examples.toml", "rb") as file:
        entries = tomllib.load(file).get("example", [])
    for entry in entries:
        mark(Path(sys.argv[1]), **entry)


if __name__ == "__main__":
    main()
