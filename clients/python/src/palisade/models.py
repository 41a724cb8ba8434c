"""Models, and the arrays that they take."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, Protocol
from uuid import UUID

import numpy as np
from numpy.typing import ArrayLike

from palisade.amount import Amount
from palisade.arguments import PathLike, absolute
from palisade.deadline import Deadline
from palisade.decisions import Policy, Value, read_policy
from palisade.errors import PalisadeError, printable
from palisade.gateway import Gateway
from palisade.private_files import temporary_folder
from palisade.tensors import DTYPES, Array

NAME = re.compile(r"[a-z0-9][\w.-]*(/[a-z0-9][\w.-]*)?(?<!\.onnx)", re.ASCII | re.IGNORECASE)


class Serializable(Protocol):
    """An `onnx.ModelProto`."""

    def SerializeToString(self) -> bytes: ...  # noqa: N802


@dataclass(frozen=True)
class Registration:
    """What `Client.push` has paid, as a node reports it. It is not proven."""

    root: str
    model_fee: Amount
    """The fee for sending the model to the validators; 0 if there was a deposit already."""
    model_deposit: Amount
    """What this call has locked, until the model is removed or dropped."""


@dataclass(frozen=True)
class Input:
    """An input that a model declares."""

    name: str
    dtype: np.dtype[Any]
    """`object` stands for strings."""
    shape: tuple[int | None, ...] | None
    """An axis is `None` if its length varies. The whole shape is `None` if any is allowed."""

    def convert(self, value: ArrayLike) -> Array:
        """Lists and numbers get this input's type. An array must have it, or it is a ValueError."""
        if self.dtype != object and isinstance(value, str | bytes | os.PathLike | None):
            raise ValueError(f"{self.name} is {value!r:.80}, not an array; np.load reads a file")
        array = np.asarray(value)
        is_typed = isinstance(value, np.ndarray | np.generic)
        if self.dtype == object:
            fits = all(isinstance(text, str) for text in array.flat)
        elif not is_typed and array.dtype.kind == "i" and self.dtype.kind in "iu":
            fits = np.array_equal(array.astype(self.dtype), array)
        else:
            fits = np.can_cast(array.dtype, self.dtype, "equiv" if is_typed else "same_kind")
        if not fits:
            wanted = "str" if self.dtype == object else self.dtype.name
            raise ValueError(f"{self.name} is {array.dtype}; x.astype({wanted!r}) converts it")
        if self.shape is not None and (
            len(self.shape) != array.ndim
            or any(length not in (None, array.shape[at]) for at, length in enumerate(self.shape))
        ):
            raise ValueError(f"{self.name} has the shape {list(array.shape)}")
        return array.astype(self.dtype)

    def __str__(self) -> str:
        axes = ["N" if length is None else str(length) for length in self.shape or ()]
        return f"{self.name} {self.dtype}[{'...' if self.shape is None else ', '.join(axes)}]"


@dataclass(frozen=True)
class Model:
    """A model that `Client.model` has opened."""

    name: str
    root: str
    """The hash that identifies it, in 64 digits. It depends on the name too."""
    inputs: tuple[Input, ...]
    outputs: tuple[str, ...]
    _card: dict[str, Any] = field(compare=False)
    _source: ModelSource = field(compare=False)
    _opened_by: UUID = field(compare=False)
    listing: str | None = None
    """The member's listing that its jobs name, such as `audit.example/toxic-bert`."""

    @property
    def _selector(self) -> str:
        """How a request to the gateway names it."""
        return self.listing or self.root

    @cached_property
    def _columns(self) -> tuple[str, ...]:
        """The names of the columns that a table model reads."""
        return tuple(it["name"] for it in (self._card.get("table") or {}).get("columns", ()))

    @cached_property
    def _ignored(self) -> frozenset[str]:
        """The other columns of its sample."""
        return frozenset((self._card.get("table") or {}).get("ignored", ()))

    @property
    def task(self) -> str:
        """Such as `table`, `classification` or `generation`, or `tensors` for arrays only."""
        return str(self._card.get("task", "tensors"))

    @property
    def policy(self) -> Policy | None:
        """How its score becomes a decision, or `None` if it makes no decisions."""
        policy = self._card.get("policy")
        return read_policy(policy) if policy else None

    @property
    def baseline(self) -> dict[str, Value] | None:
        """The row with which its reasons compare a request, or `None` if it gives no reasons."""
        baseline = (self._card.get("table") or {}).get("baseline")
        return dict(baseline) if baseline else None

    def __repr__(self) -> str:
        if self.policy:
            return printable(f"Model({self.name}: {self.task}, decides by {self.policy})")
        if self.task != "tensors":
            return printable(f"Model({self.name}: {self.task})")
        inputs = ", ".join(map(str, self.inputs))
        outputs = ", ".join(self.outputs)
        return printable(f"Model({self.name}: {inputs} -> {outputs})")


ModelSource = PathLike | bytes | Serializable | Model
Inputs = Mapping[str, Any] | Sequence[Mapping[str, Any]] | ArrayLike


def open_model(gateway: Gateway, source: ModelSource, deadline: Deadline) -> Model:
    """Has the gateway open a model, unless it has opened this very one."""
    if isinstance(source, Model):
        if source._opened_by == gateway.id:
            return source
        model = open_model(gateway, source._source, deadline)
        if (model.root, model.listing) != (source.root, source.listing):
            detail = f"{source.name} has changed since it was opened"
            raise PalisadeError("model.refused", detail, "Open it again with client.model.")
        return model
    with name_or_path(source) as place:
        if isinstance(place, Path) and place.is_dir():
            hint = f"Run `palisade model import {place}`, and give the name that it prints."
            raise PalisadeError("model.refused", f"{place} is a folder", hint)
        body = {"name": place} if isinstance(place, str) else {"path": str(place)}
        found = gateway.call("models", body, deadline, "the gateway to start and open the model")
    inputs = tuple(
        Input(it["name"], DTYPES[it["dtype"]], None if it["shape"] is None else (*it["shape"],))
        for it in found["inputs"]
    )
    source = place if isinstance(source, str | os.PathLike) else source
    outputs = tuple(found["outputs"])
    card = found["card"] or {}
    name = found["name"]
    root = found["root"]
    listing = found["listing"]
    return Model(name, root, inputs, outputs, card, source, gateway.id, listing)


@contextmanager
def name_or_path(source: ModelSource) -> Iterator[str | Path]:
    """Yields the name, listing or root of a model, or the absolute path of its file.

    The text alone decides what a string is, so that no file can pose as an imported model.
    """
    if isinstance(source, Model):
        yield source.root
    elif isinstance(source, str) and NAME.fullmatch(source):
        yield source
    elif isinstance(source, str | os.PathLike):
        path = absolute(source)
        if not (source and os.path.exists(path)):  # noqa: PTH110
            detail = f"{str(source)!r:.200} is neither a file nor the name of a model"
            hint = "Give an ONNX file, or a name from `palisade model import OWNER/NAME`."
            raise PalisadeError("file.unreadable", detail, hint)
        yield path
    elif isinstance(source, bytes) or hasattr(source, "SerializeToString"):
        with temporary_folder() as folder:
            path = Path(folder, "model.onnx")
            path.write_bytes(source if isinstance(source, bytes) else source.SerializeToString())
            yield path
    else:
        detail = f"{type(source).__name__} is not an ONNX model"
        raise PalisadeError("model.refused", detail, "Convert it, such as with skl2onnx.to_onnx.")


def arrays_for(model: Model, inputs: Inputs) -> dict[str, Array]:
    """Returns a copy of each input as an array."""
    names = [each.name for each in model.inputs]
    try:
        if not isinstance(inputs, Mapping):
            if len(names) != 1:
                raise ValueError("the arrays need their names")
            inputs = {names[0]: inputs}
        if set(inputs) != set(names):
            raise ValueError(f"the names are {list(inputs)}")
        return {each.name: each.convert(inputs[each.name]) for each in model.inputs}
    except ValueError as error:
        hint = f"The model takes {', '.join(map(str, model.inputs))}."
        raise PalisadeError("input.refused", error, hint) from None
