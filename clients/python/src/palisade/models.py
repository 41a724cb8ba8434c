"""ONNX models and their inputs."""

from __future__ import annotations

import math
import os
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Protocol

import numpy as np
from numpy.typing import ArrayLike

from palisade.errors import PalisadeError, printable
from palisade.model_file import open_model
from palisade.open_file import OpenFile, contents_of
from palisade.proof import ModelSummary, Note
from palisade.proof.model import Card
from palisade.protocol.digests import sha256
from palisade.protocol.encoding import MalformedError, Reader
from palisade.protocol.manifests import (
    LABEL_BYTES_MAX,
    MODEL_BYTES_MAX,
    SECRET_BYTES,
    Axis,
    FileDigest,
    InputTensor,
    Port,
    Reference,
    input_manifest,
    input_reference,
    model_manifest,
    read_model_manifest,
)
from palisade.protocol.onnx_file import ports
from palisade.protocol.tensors import DTYPES, OUTPUTS_MAX, RANK_MAX, STRING, Array, elements_of

CHOOSE_OUTPUTS = "Choose among them with outputs=[NAME, ...]; Model.of(model) shows their shapes."


class Serializable(Protocol):
    """An `onnx.ModelProto`."""

    def SerializeToString(self) -> bytes: ...  # noqa: N802


@dataclass(frozen=True)
class ModelFile:
    """The file of a model, with its manifest. `data` is empty if only the network has the file."""

    data: bytes | OpenFile = field(repr=False)
    manifest: bytes = field(repr=False)

    @property
    def size(self) -> int:
        return self.summary.file_bytes

    @cached_property
    def digest(self) -> FileDigest:
        return read_model_manifest(self.manifest)[0]

    @cached_property
    def card(self) -> Card | None:
        return Card.from_bytes(self.summary.card)

    @cached_property
    def summary(self) -> ModelSummary:
        return summary_of(self.manifest)

    @cached_property
    def reference(self) -> Reference:
        return self.summary.reference()

    @cached_property
    def root(self) -> str:
        return self.reference.model_root().hex()


def summary_of(manifest: bytes) -> ModelSummary:
    """Returns the part of a model's manifest that a proof shows; raises `MalformedError`."""
    reader = Reader(manifest)
    _version, _kind = reader.u8(), reader.u32()
    name, licence, card, _file = reader.text(), reader.text(), reader.octets(), reader.take(32)
    return ModelSummary(reader.u64(), name, licence, card, sha256(manifest))


@dataclass(frozen=True)
class InputFile:
    """The input of one job: the job's secret, then the elements of its tensors."""

    data: bytes = field(repr=False)
    manifest: bytes = field(repr=False)
    tensors: list[InputTensor]
    note: Note | None

    @classmethod
    def of(
        cls, tensors: list[InputTensor], elements: bytes, seed: bytes, words: Mapping[str, str]
    ) -> InputFile:
        note = Note(seed, tuple(words.items())) if words else None
        data = (note.job_secret() if note else seed) + elements
        return cls(data, input_manifest(tensors, data), tensors, note)

    @cached_property
    def reference(self) -> Reference:
        return input_reference(self.manifest, self.data)

    @cached_property
    def digest(self) -> FileDigest:
        return FileDigest.of(self.data)

    @property
    def shapes(self) -> tuple[tuple[int, ...], ...]:
        return tuple(tensor.dims for tensor in self.tensors)

    @property
    def seed(self) -> bytes:
        """Its random bytes: the secret, or the salt of the note from which the secret follows."""
        return self.note.salt if self.note else self.data[:SECRET_BYTES]

    def with_seed(self, seed: bytes) -> InputFile:
        words = dict(self.note.entries) if self.note else {}
        return self.of(self.tensors, self.data[SECRET_BYTES:], seed, words)


class Model:
    """An ONNX model with the inputs and outputs that its file declares."""

    def __init__(self, data: bytes | OpenFile, name: str = "model") -> None:
        if not 0 < len(data) <= MODEL_BYTES_MAX:
            raise _refused(f"a file of {len(data)} bytes, 1 to {MODEL_BYTES_MAX} allowed")
        try:
            self.inputs, self.outputs = ports(data.mapped() if isinstance(data, OpenFile) else data)
        except MalformedError as error:
            raise _refused(str(error)) from None
        self.name = name.encode()[:LABEL_BYTES_MAX].decode(errors="ignore")
        digest = FileDigest.of(data)
        manifest = model_manifest(self.name, "NOASSERTION", digest, self.inputs, self.outputs)
        self.file = ModelFile(data, manifest)

    def file_named(self, name: str, licence: str) -> ModelFile:
        """Returns the file with a manifest that has these labels. Its root depends on them."""
        if (name, licence) == (self.file.summary.name, self.file.summary.licence):
            return self.file
        manifest = model_manifest(name, licence, self.file.digest, self.inputs, self.outputs)
        return ModelFile(self.file.data, manifest)

    @classmethod
    def described_by(cls, file: ModelFile) -> Model:
        """Returns the model of a manifest without reading its file; raises `MalformedError`."""
        model = cls.__new__(cls)
        model.name, model.file = file.summary.name, file
        _, model.inputs, model.outputs = read_model_manifest(file.manifest)
        if any(port.dtype not in (None, *DTYPES) for port in model.inputs + model.outputs):
            raise MalformedError("a tensor of an unknown type")
        return model

    @classmethod
    def of(cls, source: ModelSource) -> Model:
        """Reads a model from a path, the bytes of a file, or an `onnx.ModelProto`.

        Only with a path, constants may be in other files of the same folder.
        """
        if isinstance(source, Model):
            return source
        if isinstance(source, bytes):
            return cls(source)
        if not isinstance(source, str | os.PathLike):
            if not hasattr(source, "SerializeToString"):
                kind = type(source).__name__
                raise _refused(f"{kind} is no ONNX model; skl2onnx.to_onnx and others convert")
            return cls(source.SerializeToString())
        path = Path(source)
        try:
            with open_model(path) as file:
                return cls(contents_of(file), path.stem)
        except OSError as error:
            raise PalisadeError("file.unreadable", error) from None
        except MalformedError as error:
            raise _refused(str(error)) from None

    def check_size(self, bytes_max: int) -> None:
        """Refuses a model that is larger than a chain allows."""
        if self.file.size > bytes_max:
            detail = f"a file of {self.file.size} bytes, but model_bytes_max is {bytes_max}"
            hint = "Quantise the model, or ask the validators to raise the parameter, up to 16 GiB."
            raise PalisadeError("model.refused", detail, hint)

    def chosen(self, names: Sequence[str]) -> list[Port]:
        """Returns the outputs with these names, or all if there is no name."""
        by_name = {port.name: port for port in self.outputs}
        count = len(names or self.outputs)
        if isinstance(names, str):
            why = f"outputs must be a list, such as [{names!r}]"
        elif unknown := set(names) - set(by_name):
            why = f"unknown: {_listed(unknown)}"
        elif len(set(names)) < len(names):
            why = "an output is chosen twice"
        elif count > OUTPUTS_MAX:
            why = f"{count} outputs, but a job returns at most {OUTPUTS_MAX}"
        else:
            return [by_name[name] for name in names] or self.outputs
        detail = f"{why}. The model has {', '.join(map(repr, by_name))}"
        raise PalisadeError("output.refused", detail, CHOOSE_OUTPUTS)

    def check_outputs(self, names: Sequence[str], bytes_max: int) -> None:
        """Refuses a choice of outputs that is invalid, or too large by the declared shapes."""
        sizes = {port.name: _declared_bytes(port) for port in self.chosen(names)}
        if sum(sizes.values()) > bytes_max:
            each = ", ".join(f"{name!r} {size}" for name, size in sizes.items() if size)
            detail = f"the outputs take more than {bytes_max} bytes, at least: {each}"
            raise PalisadeError("output.refused", detail, CHOOSE_OUTPUTS)

    def named(self, arrays: Inputs) -> Mapping[str, ArrayLike]:
        """Returns arrays by name; `arrays` may also be the array of a model with one input."""
        if not isinstance(arrays, Mapping):
            if len(self.inputs) != 1:
                raise self._unfit("the inputs need their names")
            arrays = {self.inputs[0].name: arrays}
        names, given = {port.name for port in self.inputs}, set(arrays)
        if missing := names - given:
            raise self._unfit(f"missing: {_listed(missing)}; unknown: {_listed(given - names)}")
        if unknown := given - names:
            raise self._unfit(f"unknown: {_listed(unknown)}")
        return arrays

    def input(
        self, arrays: Inputs, seed: bytes | None = None, note: Mapping[str, str] | None = None
    ) -> InputFile:
        """Encodes the input of one job. `seed` is 32 secret bytes, by default random ones."""
        arrays, note = self.named(arrays), note or {}
        if not isinstance(note, Mapping) or not all(
            isinstance(text, str) for entry in note.items() for text in entry
        ):
            raise PalisadeError("usage", 'a note maps strings to strings, such as {"case": "17"}')
        tensors: list[InputTensor] = []
        bundle = bytearray()
        for port in self.inputs:
            try:
                tensor, elements = _tensor(port, arrays[port.name], SECRET_BYTES + len(bundle))
            except ValueError as error:
                raise self._unfit(f"{printable(port.name)}: {error}") from None
            tensors.append(tensor)
            bundle += elements
        return InputFile.of(tensors, bytes(bundle), seed or secrets.token_bytes(SECRET_BYTES), note)

    def _unfit(self, why: str) -> PalisadeError:
        taken = ", ".join(map(describe, self.inputs)) or "no input, and such models cannot run"
        return PalisadeError("input.refused", f"{why}. The model takes {taken}")

    def __repr__(self) -> str:
        taken, given = (", ".join(map(describe, side)) for side in (self.inputs, self.outputs))
        return f"Model({printable(self.name)}: {taken} -> {given})"


ModelSource = str | os.PathLike[str] | bytes | Serializable | Model
Inputs = Mapping[str, ArrayLike] | ArrayLike


def _listed(names: set[str]) -> str:
    return ", ".join(sorted(map(repr, names))) or "none"


def _declared_bytes(port: Port) -> int:
    """The length of a tensor if each free axis has one element; 0 if it is not declared."""
    if port.dtype is None or port.dtype == STRING or port.dims is None:
        return 0
    width = np.dtype(DTYPES[port.dtype][1]).itemsize
    return width * math.prod(axis.length or 1 for axis in port.dims)


def as_array(port: Port, value: ArrayLike) -> Array:
    """Converts lists and numbers to the type of an input. Arrays keep theirs."""
    numpy_type = np.dtype(DTYPES[port.dtype or 0][1])
    array: Array = np.asarray(value)
    is_typed = isinstance(value, np.ndarray | np.generic)
    if not is_typed and np.can_cast(array.dtype, numpy_type, "same_kind"):
        return array.astype(numpy_type)
    return array


def _tensor(port: Port, value: ArrayLike, offset: int) -> tuple[InputTensor, bytes]:
    """Encodes a value for an input."""
    kind, numpy_type = DTYPES[port.dtype or 0]
    array = as_array(port, value)
    found, elements = elements_of(array)
    if found != port.dtype:
        name = "str" if port.dtype == STRING else np.dtype(numpy_type).name
        raise MalformedError(
            f"{DTYPES[found][0]} in place of {kind}; x.astype({name!r}) converts it"
        )
    dims = tuple(Axis(None) for _ in array.shape) if port.dims is None else port.dims
    fits = len(dims) == array.ndim and all(
        axis.length in (None, length) for axis, length in zip(dims, array.shape, strict=True)
    )
    if not fits or array.ndim > RANK_MAX:
        raise MalformedError(f"shape {list(array.shape)}")
    return InputTensor(port.name, found, array.shape, offset), elements


def describe(port: Port) -> str:
    """Formats an input or output, such as `image f32[N, 1, 8, 8]`."""
    dims = "..." if port.dims is None else ", ".join(map(str, port.dims))
    kind = "?" if port.dtype is None else DTYPES[port.dtype][0]
    return f"{printable(port.name)} {kind}[{dims}]"


def _refused(why: str) -> PalisadeError:
    hint = (
        "palisade model run FILE says whether a model can run; docs/reference/models.md what can."
    )
    return PalisadeError("model.refused", why, hint)
