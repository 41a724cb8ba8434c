"""Makes every byte of untrusted text visible."""

from __future__ import annotations

import re
from functools import lru_cache

# Controls other than the line feed, format characters, unusual spaces, fillers, variation
# selectors, private use and the upper planes. The ranges are fixed, so that verifiers with
# different Unicode tables agree.
_INVISIBLE = (
    r"\x00-\x09\x0b-\x1f\x7f-\xa0\xad\u034f\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2"
    r"\u115f\u1160\u1680\u17b4\u17b5\u180b-\u180f\u2000-\u200f\u2028-\u202f\u205f-\u206f\u2800"
    r"\u3000\u3164\ue000-\uf8ff\ufdd0-\ufdef\ufe00-\ufe0f\ufeff\uffa0\ufff0-\uffff\U000110bd"
    r"\U000110cd\U00013430-\U00013446\U00016fe4\U0001bca0-\U0001bca3\U0001d159"
    r"\U0001d173-\U0001d17a\U00040000-\U0010ffff"
)
# `surrogateescape` decodes each byte that is not UTF-8 as one of these surrogates.
_ESCAPED = re.compile(rf"[\\\udc80-\udcff{_INVISIBLE}]")


def escape(data: bytes | str) -> str:
    """Escapes text for one line. Different bytes never give the same text."""
    return escape_lines(data).replace("\n", r"\u{a}")


def escape_lines(data: bytes | str) -> str:
    """As `escape`, but line feeds stay."""
    text = data if isinstance(data, str) else data.decode(errors="surrogateescape")
    return _ESCAPED.sub(lambda found: _escaped(found[0]), text)


# Without the cache, each occurrence would take the memory of a string object.
@lru_cache(maxsize=256)
def _escaped(character: str) -> str:
    if "\udc80" <= character <= "\udcff":
        return rf"\x{ord(character) & 0xFF:x}"
    return {"\\": r"\\", "\t": r"\t"}.get(character, rf"\u{{{ord(character):x}}}")
