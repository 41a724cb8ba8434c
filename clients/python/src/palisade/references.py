"""References: the caller's own labels for requests, such as case numbers.

Records are found and erased by reference, and proof files are named by it. A reference that stood
for two inputs would hand one person's data to another, so each input of a `map` has its own.
"""

from __future__ import annotations

import hashlib
import operator
import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import zip_longest
from typing import Any, SupportsIndex

from palisade.errors import PalisadeError
from palisade.models import Inputs, Model
from palisade.requests import is_worded
from palisade.rows import is_frame, is_reference, members_of

Reference = str | SupportsIndex
"""A whole number stands for its digits, because pandas reads case numbers as integers."""
ONE_EACH = 'Give each input its own, with references=[…] or in a column named "reference".'
_NO_MORE = object()
# `palisade run` names files by the same rule.
_STEM_CHARACTERS_MAX = 100
_STEM_HASH_BYTES = 8


def reference_of(model: Model, inputs: Inputs, given: Reference | None, label: str) -> str | None:
    """Returns the reference of one input: the one in its row or request, or else `given`.

    `label` names the input in an error.
    """
    found = _own_references(model, inputs)
    if given is not None:
        found.append(given)
    references = sorted({reference_text(each, label) for each in found})
    if len(references) > 1:
        raise PalisadeError(
            "usage", f"{label} has the references {references}", "Give it only one."
        )
    return references[0] if references else None


def with_references(
    model: Model, inputs: Iterable[Inputs], references: Iterable[Reference] | None
) -> Iterator[tuple[Inputs, str | None]]:
    """Yields each input with its reference. Raises `PalisadeError` if two have the same."""
    positions: dict[str, int] = {}
    for at, (each, given) in enumerate(_paired(inputs, references)):
        reference = reference_of(model, each, given, f"inputs[{at}]")
        if reference is not None and not reference.strip():
            raise PalisadeError("usage", f"the reference of inputs[{at}] is empty", ONE_EACH)
        if reference is not None and (first := positions.setdefault(reference, at)) != at:
            detail = f"inputs[{first}] and inputs[{at}] have the same reference, {reference!r}"
            raise PalisadeError("usage", detail, ONE_EACH)
        yield each, reference


def index_references(model: Model, inputs: Any) -> list[Any] | None:
    """Returns the index of a DataFrame or a Series, or a level of it, that is named "reference"."""
    index: Any = getattr(inputs, "index", None)
    for name in getattr(index, "names", ()):
        if is_reference(name, _columns(model)):
            return list(index.get_level_values(name))
    return None


def file_stem(reference: str) -> str:
    """Returns a reference as the name of a file, without an extension.

    A name has only letters, digits and `-_.`, and is neither hidden nor like an option. If that
    changes the reference, its hash is added, so that `a/b` and `a:b` do not share a file.
    """
    stem = re.sub(r"^[-.]|[^A-Za-z0-9.-]", "_", reference[:_STEM_CHARACTERS_MAX])
    if stem and stem == reference:
        return stem
    return f"{stem}~{hashlib.sha256(reference.encode()).digest()[:_STEM_HASH_BYTES].hex()}"


def _columns(model: Model) -> list[str]:
    if model.task != "table":
        return []
    return [column["name"] for column in model._card["table"]["columns"]]


def _paired(
    inputs: Iterable[Inputs], references: Iterable[Reference] | None
) -> Iterator[tuple[Any, Any]]:
    if references is None:
        yield from ((each, None) for each in inputs)
        return
    wrong = PalisadeError("usage", "references is a list with a string for each input")
    if isinstance(references, str):
        raise wrong
    for each, reference in zip_longest(inputs, references, fillvalue=_NO_MORE):
        if each is _NO_MORE or reference is _NO_MORE or reference is None:
            raise wrong
        yield each, reference


def _own_references(model: Model, inputs: Inputs) -> list[object]:
    """Returns what a row, or a whole request as a dictionary, gives as its reference."""
    if model.task == "table":
        columns = _columns(model)
        members = members_of(inputs)
        items = () if members is None else members.items()
        indexed = index_references(model, inputs) if is_frame(inputs) else None
        return [value for name, value in items if is_reference(name, columns)] + (indexed or [])
    if isinstance(inputs, Mapping) and is_worded(model, inputs):
        return [] if inputs.get("reference") is None else [inputs["reference"]]
    return []


def reference_text(reference: object, label: str) -> str:
    if isinstance(reference, str):
        return str(reference)
    if isinstance(reference, SupportsIndex) and not isinstance(reference, bool):
        return str(operator.index(reference))
    detail = f'{label}: a reference is a string, such as "case 17", and not {reference!r:.80}'
    raise PalisadeError("usage", detail)
