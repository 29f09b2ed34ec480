"""The code blocks of containers.md."""

import re

from ..process import ROOT, fail

TEXT = (ROOT / "contrib/doc/containers.md").read_text()


def block(containing: str) -> str:
    """Returns the first block that contains this text."""
    for text in re.findall(r"^```\w*\n(.*?)^```", TEXT, re.DOTALL | re.MULTILINE):
        if containing in text:
            return str(text)
    fail(f"containers.md has no block with `{containing}`")


def quoted(start: str) -> str:
    """Returns the first code in the running text that begins so."""
    found = re.search(rf"`({re.escape(start)}[^`\n]*)`", TEXT)
    return found[1] if found else fail(f"containers.md does not mention `{start}`")
