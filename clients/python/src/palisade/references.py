"""References: the caller's own labels for requests, such as case numbers.

Records are found and erased by reference, and proof files are named by it. A reference that stood
for two inputs would hand one person's data to another, so each input of a `map` has its own.
"""

from __future__ import annotations

import hashlib
import operator
import re
import sqlite3
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from functools import lru_cache
from typing import Any, SupportsIndex

from palisade.errors import PalisadeError
from palisade.models import Inputs, Model
from palisade.requests import is_worded
from palisade.rows import is_frame, is_missing, is_reference, members_of, to_list

Reference = str | SupportsIndex
"""A whole number stands for its digits, because pandas reads case numbers as integers."""
ONE_EACH = (
    'Give each input its own reference, with references=[…] or in a column named "reference".'
)
_AS_TEXT = 'Read the column as text, as in pd.read_csv(file, dtype={"reference": str}).'
# What pandas and Polars append to the name of a column that a file has twice.
_RENAMED_COPY = re.compile(r"(.+)(\.\d+|_duplicated_\d+)")
# `palisade run` names files by the same rule.
_STEM_CHARACTERS_MAX = 100
_STEM_HASH_BYTES = 8


class ReferenceColumn:
    """Finds the references of inputs in the column or index `name`, by default "reference"."""

    def __init__(self, model: Model, name: str | None, *, is_absent: bool = False) -> None:
        if not isinstance(name, str | None):
            hint = "For the references themselves, use references=."
            raise PalisadeError("usage", "reference_column is the name of a column", hint)
        self._model = model
        self.name = name
        self.is_absent = is_absent
        """Whether the caller says that there are none, so that no column is read as such."""
        # All rows of a batch have the same few sets of names.
        self._roles = lru_cache(maxsize=16)(self._find_roles)

    def matches(self, name: object) -> bool:
        if self.name is None:
            return not self.is_absent and is_reference(name, self._model._columns)
        return _folded(name) == _folded(self.name)

    def in_index(self, inputs: Any) -> Iterator[object] | None:
        """Returns the index of a DataFrame or a Series, or the level of it, that has the name."""
        index: Any = getattr(inputs, "index", None)
        levels = (name for name in getattr(index, "names", ()) if self.matches(name))
        return next((map(_unpadded, index.get_level_values(name)) for name in levels), None)

    def take(self, inputs: Inputs, given: Sequence[object]) -> tuple[Inputs, str | None]:
        """Returns an input without its reference, and that: its own, or the one in `given`.

        The reference is empty if the input has a place for it, but nothing there.
        """
        found = list(given)
        if self._model.task == "table" and (members := members_of(inputs)) is not None:
            if is_frame(inputs) and (indexed := self.in_index(inputs)) is not None:
                found += indexed
            holders, dropped = self._roles(tuple(members.keys()))
            found += (_unpadded(members[name]) for name in holders)
            inputs = {name: value for name, value in members.items() if name not in dropped}
        elif isinstance(inputs, Mapping) and is_worded(self._model, inputs):
            found += [] if inputs.get("reference") is None else [inputs["reference"]]
        return inputs, self.one_of(found)

    def split(self, columns: Mapping[str, Any]) -> tuple[dict[str, Any], list[list[object]]]:
        """Returns the columns of a frame that belong to its rows, and those with references."""
        holders, dropped = self._roles(tuple(columns))
        kept = {name: column for name, column in columns.items() if name not in dropped}
        return kept, [list(map(_unpadded, to_list(columns[str(name)]))) for name in holders]

    def one_of(self, found: Sequence[object]) -> str | None:
        """Returns the reference of an input, given all that it has in any place."""
        if self.name is not None and not found:
            raise self.not_found()
        if len(found) == 1 and type(only := found[0]) in (str, int):
            return "" if (text := str(only)).isspace() else text
        texts = {"" if is_missing(each) else reference_text(each) for each in found}
        if len(texts) > 1:
            detail = f"it has the references {sorted(texts)}"
            raise PalisadeError("input.refused", detail, "Give it only one.")
        reference = next(iter(texts), None)
        return "" if reference and reference.isspace() else reference

    def not_found(self) -> PalisadeError:
        detail = f'there is no column or index "{self.name}" with references'
        return PalisadeError("input.refused", detail, "Check reference_column.")

    def refuse_renamed_copies(self, names: Collection[object]) -> None:
        """The gateway would take such a copy for an extra column, and decide by the first."""
        read = set(map(_folded, self._model._columns))
        known = read | set(map(_folded, self._model._ignored))
        for name in names:
            copy = _RENAMED_COPY.fullmatch(str(name))
            if not copy or copy[1] not in names or _folded(name) in known:
                continue
            if _folded(copy[1]) in read or self.matches(copy[1]):
                detail = f'the column "{copy[1]}" is there twice, the second time as "{name}"'
                raise PalisadeError("input.refused", detail, "Drop the one that is not meant.")

    def _find_roles(self, names: tuple[object, ...]) -> tuple[list[object], set[object]]:
        """Returns the columns that hold the reference, and those that are no part of the row."""
        self.refuse_renamed_copies(names)
        read = self._model._columns
        holders = [name for name in names if self.matches(name)]
        # Beside a named column, the gateway would take one named "reference" for a second.
        unread = (name for name in names if name in holders or is_reference(name, read))
        return holders, {name for name in unread if name not in read}


class SeenReferences:
    """The references of a batch so far."""

    def __init__(self) -> None:
        self._positions: dict[str, int] = {}

    def add(self, references: Iterable[str], positions: Sequence[int]) -> Sequence[int]:
        """Returns for each reference the position of the first input that has it."""
        return list(map(self._positions.setdefault, map(str.strip, references), positions))

    def close(self) -> None:
        self._positions.clear()


class SpilledReferences(SeenReferences):
    """For a stream: it is slower, but its memory does not grow.

    SQLite moves them to a file without a name. They are hashed, because no erasure reaches that.
    """

    def __init__(self) -> None:
        # A generator may be continued by another thread.
        self._database = sqlite3.connect("", check_same_thread=False)
        self._database.execute("CREATE TABLE seen (hash PRIMARY KEY, position) WITHOUT ROWID")

    def add(self, references: Iterable[str], positions: Sequence[int]) -> Sequence[int]:
        texts = (reference.strip().encode(errors="surrogatepass") for reference in references)
        keys = [hashlib.blake2b(text, digest_size=16).digest() for text in texts]
        insert = "INSERT OR IGNORE INTO seen VALUES (?, ?)"
        rows = zip(keys, positions, strict=True)
        if self._database.executemany(insert, rows).rowcount == len(keys):
            return positions
        select = "SELECT position FROM seen WHERE hash = ?"
        return [self._database.execute(select, (key,)).fetchone()[0] for key in keys]

    def close(self) -> None:
        self._database.close()


def file_stem(reference: str) -> str:
    """Returns a reference as the name of a file, without an extension.

    A name has only letters, digits and `-_.`, and is neither hidden nor like an option. If that
    changes the reference, its hash is added, so that `a/b` and `a:b` do not share a file.
    """
    stem = re.sub(r"^[-.]|[^A-Za-z0-9.-]", "_", reference[:_STEM_CHARACTERS_MAX])
    if stem and stem == reference:
        return stem
    return f"{stem}~{hashlib.sha256(reference.encode()).digest()[:_STEM_HASH_BYTES].hex()}"


def _folded(name: object) -> str:
    return str(name).strip().casefold().replace(" ", "_")


def _unpadded(cell: object) -> object:
    """The spaces around a cell are no part of its reference, as in the files of `palisade run`."""
    return cell.strip() if isinstance(cell, str) else cell


def reference_text(reference: object) -> str:
    """A float is refused, even a whole one, because it may have lost digits."""
    if isinstance(reference, str):
        return str(reference)
    if isinstance(reference, SupportsIndex) and not isinstance(reference, bool):
        return str(operator.index(reference))
    if isinstance(reference, Decimal) and reference.as_tuple().exponent == 0:
        return str(reference)
    detail = f'a reference is a string, such as "case 17", and not {reference!r:.80}'
    raise PalisadeError("input.refused", detail, _AS_TEXT if isinstance(reference, float) else "")
