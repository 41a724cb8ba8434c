"""Reads the numbers in the tensors of a text model."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from palisade.protocol.encoding import MalformedError
from palisade.protocol.tensors import DTYPES, Array, Tensor

# The most tokens of one tensor, and the most scores, that are shown in words. Each takes many times
# more memory in a report than in a file.
_TOKENS_MAX = 1 << 20
SCORES_MAX = 1 << 18


class Numbers(NamedTuple):
    """The `values` are flat, because an empty tensor can have `dims` that NumPy refuses."""

    values: Array
    dims: tuple[int, ...]


def find(tensors: Sequence[Tensor], name: str, dtype: str, *shape: int | None) -> Numbers | None:
    """Returns the first tensor of this name if it has this type and shape. `None` is any length."""
    tensor = next((tensor for tensor in tensors if tensor.name == name), None)
    if not tensor or (DTYPES[tensor.dtype][0], len(tensor.dims)) != (dtype, len(shape)):
        return None
    if any(wanted not in (None, dim) for wanted, dim in zip(shape, tensor.dims, strict=True)):
        return None
    return Numbers(np.frombuffer(tensor.elements, DTYPES[tensor.dtype][1]), tensor.dims)


def need(tensors: Sequence[Tensor], name: str, dtype: str, *shape: int | None) -> Numbers:
    """As `find`, but raises `MalformedError` instead of returning `None`."""
    if found := find(tensors, name, dtype, *shape):
        return found
    raise MalformedError(f"no tensor {name}")


def names(tensors: Sequence[Tensor]) -> set[str]:
    return {tensor.name for tensor in tensors}


def token_ids(ids: Array) -> Array:
    # The engine would count a negative id from the end of the vocabulary.
    check(ids.size <= _TOKENS_MAX and not (ids >> 32).any())
    return ids


def check(is_canonical: object) -> None:
    if not is_canonical:
        raise MalformedError("not the canonical form of a text")


def shortest(single: np.float32) -> float:
    """Returns the number with the fewest digits that identify an f32."""
    return float(np.format_float_scientific(single))
