#!/usr/bin/env python3
"""ci/book.py [DIRECTORY]: builds the manual with mdBook, by default in target/book, and checks all links.

The pages link to files outside of docs/ by relative paths, which work on a forge. mdBook cannot follow those, so this
script copies each linked file into the book, below `repository/`, and adjusts the links. The book then works offline.

The exit status is 1 if mdBook warns, a link is broken, or docs/SUMMARY.md omits a page. It is 3 if mdBook is missing.
"""

from __future__ import annotations

import html
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
SUMMARY = DOCS / "SUMMARY.md"
NO_MDBOOK = 3

FENCE = r"^ *```.*?^ *```$"
# The first two alternatives skip code, so only a real link sets the group.
LINK = re.compile(FENCE + r"|`[^`]*`|\]\((?P<target>[^)\s]+)\)", re.DOTALL | re.MULTILINE)
EXTERNAL = re.compile(r"[a-z]+:")


def main() -> int:
    output = Path(sys.argv[1]).resolve() if len(sys.argv) > 1 else ROOT / "target/book"
    if output.exists() and any(output.iterdir()) and not (output / "toc.html").exists():
        sys.exit(f"{output} is not a book, and mdBook would delete its contents; name a new directory")
    mdbook = shutil.which("mdbook", path=f"{ROOT}/target/tools/bin:{os.environ.get('PATH', '')}")
    if mdbook is None:
        print("mdbook is missing; ci/install-tools installs it", file=sys.stderr)
        return NO_MDBOOK
    # A broken link has nothing to copy, so the sources must pass first.
    problems = list(check_sources()) or [*build(mdbook, output), *check_html(output)]
    for problem in problems:
        print(problem, file=sys.stderr)
    if problems:
        return 1
    print(output / "index.html")
    return 0


def check_sources() -> Iterator[str]:
    """Checks the links of all Markdown files as a forge resolves them."""
    for page in sorted(set(DOCS.glob("*.md")) - {SUMMARY, *chapters()}):
        yield f"{page.relative_to(ROOT)}: the page is not in the book; add it to docs/SUMMARY.md"
    for page in markdown_files():
        text = page.read_text(encoding="utf-8")
        for match in local_links(text):
            file, anchor = resolve(page, match["target"])
            line = text.count("\n", 0, match.start()) + 1
            place = f"{page.relative_to(ROOT)}:{line}: {match['target']}"
            if not file.exists():
                yield f"{place}: no such file"
            elif anchor and file.suffix == ".md" and anchor not in anchors(file):
                yield f"{place}: no such heading"


def build(mdbook: str, output: Path) -> list[str]:
    """Builds the book, and returns mdBook's warnings."""
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(DOCS / "book.toml", directory)
        shutil.copy(DOCS / "book.css", directory)
        for page in [SUMMARY, *chapters()]:
            copy_page(page, Path(directory, "src"))
        command = [mdbook, "build", "--dest-dir", str(output), directory]
        result = subprocess.run(command, env={**os.environ, "MDBOOK_LOG": "warn"}, capture_output=True, text=True)
    failure = [f"mdbook exited with status {result.returncode}"] if result.returncode else []
    return result.stderr.splitlines() + failure


def check_html(output: Path) -> Iterator[str]:
    """Checks the links of the built pages, because mdBook derives its anchors by its own rules."""
    pages = {page: page.read_text(encoding="utf-8") for page in sorted(output.rglob("*.html"))}
    for page, text in pages.items():
        for target in re.findall(r'<(?:a|img) [^>]*?(?:href|src)="([^"]+)"', text):
            if EXTERNAL.match(target):
                continue
            file, anchor = resolve(page, target)
            if not file.is_file() or (anchor and f'id="{anchor}"' not in pages.get(file, "")):
                yield f"{page}: {target}: the link is broken in the book"


def copy_page(page: Path, sources: Path) -> None:
    """Copies a page into mdBook's source directory, together with the files that it links to."""
    copy = sources / place_in_book(page)

    def adjust(match: re.Match[str]) -> str:
        if not is_local(match):
            return match[0]
        file, anchor = resolve(page, match["target"])
        if file == SUMMARY:
            return "](toc.html)"
        target = sources / place_in_book(file)
        if file not in chapters():
            copy_attachment(file, target)
            anchor = ""
        return f"]({os.path.relpath(target, copy.parent)}{'#' if anchor else ''}{anchor})"

    write(copy, LINK.sub(adjust, page.read_text(encoding="utf-8")).encode())


def copy_attachment(file: Path, target: Path) -> None:
    """Copies an image, or wraps a source file or a directory listing in HTML so that a browser displays it."""
    if target.suffix != ".html":
        write(target, file.read_bytes())
        return
    text = "\n".join(sorted(os.listdir(file))) if file.is_dir() else file.read_text(encoding="utf-8")
    name = html.escape(str(file.relative_to(ROOT)))
    head = f'<!DOCTYPE html><meta charset="utf-8"><title>{name}</title>'
    write(target, f"{head}<h1>{name}</h1><pre>{html.escape(text)}</pre>\n".encode())


def place_in_book(file: Path) -> Path:
    if file == DOCS / "README.md":
        return Path("index.md")
    place = file.relative_to(DOCS) if DOCS in file.parents else "repository" / file.relative_to(ROOT)
    if file == SUMMARY or file in chapters() or file.suffix == ".png":
        return place
    # mdBook would rewrite a link that contains `.md`.
    return Path(f"{place}.html".replace(".md", "-md"))


@cache
def chapters() -> list[Path]:
    return [resolve(SUMMARY, match["target"])[0] for match in local_links(SUMMARY.read_text(encoding="utf-8"))]


@cache
def anchors(page: Path) -> set[str]:
    """Returns the anchors that GitHub gives the headings of a page, and the explicit ones."""
    text = re.sub(FENCE, "", page.read_text(encoding="utf-8"), flags=re.DOTALL | re.MULTILINE)
    names = [re.sub(r"[^\w -]", "", it.lower()).replace(" ", "-") for it in re.findall(r"(?m)^#+ (.*)", text)]
    names += re.findall(r'<a id="([^"]+)">', text)
    return {f"{name}-{number}" if number else name for name in names for number in range(names.count(name))}


def markdown_files() -> Iterator[Path]:
    """Lists the Markdown files without git, because a release is built from a source archive."""
    for directory, children, files in os.walk(ROOT):
        children[:] = sorted(name for name in children if name != "target" and not name.startswith("."))
        yield from (Path(directory, name) for name in sorted(files) if name.endswith(".md"))


def local_links(text: str) -> Iterator[re.Match[str]]:
    return filter(is_local, LINK.finditer(text))


def is_local(match: re.Match[str]) -> bool:
    return match["target"] is not None and not EXTERNAL.match(match["target"])


def resolve(page: Path, target: str) -> tuple[Path, str]:
    path, _, anchor = target.partition("#")
    return Path(os.path.normpath(page.parent / path)) if path else page, anchor


def write(file: Path, contents: bytes) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(contents)


if __name__ == "__main__":
    sys.exit(main())
