"""Adapts the manual, which is written for GitHub, to MkDocs."""

import posixpath
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LINK = re.compile(r"\]\(([^)\s:#]+)(#[^)\s]*)?\)")
FENCE = re.compile(r" *```(\w*)")
ITEM = re.compile(r"(\d+\.|-) ")


def on_config(config):
    """Builds the navigation from the sections and links of docs/README.md."""
    config.nav = [{"Overview": "README.md"}]
    for section in (ROOT / "docs/README.md").read_text(encoding="utf-8").split("\n## ")[1:]:
        title, _, body = section.partition("\n")
        pages = [path for path, _ in LINK.findall(body) if not path.startswith("../")]
        config.nav.append({title: pages})


def on_page_markdown(markdown, page, config, files):
    directory = posixpath.dirname(page.file.src_uri)

    def link(match):
        """Points a link that leaves docs/ at the repository."""
        path = posixpath.normpath(posixpath.join("docs", directory, match[1]))
        if path.startswith("docs/"):
            return match[0]
        return f"]({config.repo_url}/blob/main/{path}{match[2] or ''})"

    lines, fenced, padding = [], False, 0
    for line in markdown.split("\n"):
        if not fenced and line and not line.startswith(" "):
            # Python-Markdown requires four spaces before the content of a list item.
            item = ITEM.match(line)
            padding = 4 - item.end() if item else 0
        elif line:
            line = " " * padding + line
        if fence := FENCE.match(line):
            line, fenced = fence[0], not fenced  # drops the options that the tests read
        elif not fenced:
            line = LINK.sub(link, line)
        if not fenced and ITEM.match(line) and lines and lines[-1].startswith("    "):
            lines.append("")  # otherwise the item continues the previous item's last paragraph
        lines.append(line)
    return "\n".join(lines)
