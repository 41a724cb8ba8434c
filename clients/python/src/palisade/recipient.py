"""Verifies a proof that somebody has sent, by running `palisade verify`."""

from __future__ import annotations

import os
import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from palisade import tensors
from palisade.arguments import PathLike
from palisade.deadline import Deadline
from palisade.errors import FalseProofError, PalisadeError, UndecidedProofError
from palisade.models import Inputs, ModelSource, name_or_path
from palisade.process import Process
from palisade.tensors import Array

_PROOF_ERRORS = {"proof.false": FalseProofError, "proof.undecided": UndecidedProofError}


@dataclass(frozen=True, repr=False)
class Verified:
    """What a true proof shows. `print` gives the verdict with its caveats.

    The names and text in `inputs`, `outputs` and `note` are the sender's, and are not escaped.
    Strings in arrays may lack NUL characters at their end, which only `report` then shows.
    """

    job: str
    checkpoint: str
    """The newest trusted checkpoint, as `SIZE:ROOT`."""
    inputs: dict[str, Array] | None
    """`None` if the sender withholds them."""
    outputs: dict[str, Array] | None
    """`None` if the sender withholds them, or if the job ended without a result."""
    note: dict[str, str]
    """The client's own words. If a name occurs twice, its values are joined by a newline."""
    caveats: tuple[str, ...]
    """The codes of what the proof does not show, such as `cut_off`. A program must check them."""
    text: dict[str, Any] | None
    """The job of a text model in words: the member `text` of the report."""
    report: dict[str, Any]
    """What `palisade verify --output json` prints. Its strings are safe to print."""

    def __str__(self) -> str:
        caveats = (f"- {caveat['text']}" for caveat in self.report["caveats"])
        return "\n".join([self.report["headline"], *caveats])

    def __repr__(self) -> str:
        return f"<{self.report['headline']}>"


def verify(
    file: PathLike | bytes,
    *,
    checkpoint: str | Sequence[str] = (),
    history: PathLike | Sequence[PathLike] = (),
    model: ModelSource | None = None,
    job: str | None = None,
    inputs: Inputs | None = None,
    ca: PathLike | None = None,
    timeout: float | None = None,
) -> Verified:
    """Verifies a proof file, given by its path or bytes. It returns only if the proof is true.

    `checkpoint` is `SIZE:ROOT` from somebody you trust, never from the sender, or the https://
    address of such a source. Several must be consistent. `history` is any node, mirror or folder of
    tiles; it is needed if `checkpoint` is neither an address nor the one that the proof names.

    `model` (as for `Client.run`), `job` and `inputs` say what you expect. Without `model`, a proof
    shows only that *some* model gave this answer. `inputs` are NumPy arrays, and are compared bit
    for bit. `ca` is a PEM file with the authorities to trust for HTTPS.

    Raises `FalseProofError`, `UndecidedProofError` with what is missing, or after `timeout` seconds
    `UnavailableError`.
    """
    deadline = Deadline(timeout)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="palisade-")))
        arguments = [_proof_path(file, folder), *_sources(checkpoint, history, ca)]
        if model is not None:
            arguments.append(f"--model={stack.enter_context(name_or_path(model))}")
        if job is not None:
            arguments.append(f"--job={job}")
        if inputs is not None:
            arguments += _expected_inputs(inputs, folder)
        report = _run(["verify", *arguments, "--extract=tensors"], folder, deadline)
        files = (folder / "tensors" / name for name in report.pop("extracted", ()))
        note: dict[str, list[str]] = {}
        for entry in report["note"] or ():
            note.setdefault(_unescape(entry["name"]), []).append(_unescape(entry["value"]))
        return Verified(
            job=report["job"]["id"],
            checkpoint=report["checkpoint"],
            inputs=_load(report["inputs"], files),
            outputs=_load(report["outputs"], files),
            note={name: "\n".join(values) for name, values in note.items()},
            caveats=tuple(caveat["code"] for caveat in report["caveats"]),
            text=report["text"],
            report=report,
        )


def update_proof(
    file: PathLike | bytes,
    *,
    checkpoint: str | Sequence[str],
    history: PathLike | Sequence[PathLike] = (),
    ca: PathLike | None = None,
    timeout: float | None = None,
) -> bytes:
    """Returns the same proof for another checkpoint, with which it then verifies offline.

    Arguments and errors are those of `verify`.
    """
    deadline = Deadline(timeout)
    with tempfile.TemporaryDirectory(prefix="palisade-") as name:
        folder = Path(name)
        arguments = [_proof_path(file, folder), *_sources(checkpoint, history, ca)]
        # Only this command reports the reason of a failure.
        _run(["verify", *arguments], folder, deadline)
        _run(["proof", "update", *arguments, "--to=updated.json"], folder, deadline)
        return (folder / "updated.json").read_bytes()


def _run(arguments: Sequence[str], folder: Path, deadline: Deadline) -> dict[str, Any]:
    process = Process([*arguments, "--exit-with-stdin"], folder)
    try:
        report: dict[str, Any] = deadline.result(process.document, "the verdict") or {}
        failure = deadline.result(process.failure, "the verdict")
    finally:
        process.stop()
    if failure is None:
        return report
    if failure.code not in _PROOF_ERRORS:
        raise failure
    error = _PROOF_ERRORS[failure.code](failure.code, failure.detail, failure.hint)
    size = report.get("needed_size")
    error.reason, error.needed_size = report.get("reason", ""), None if size is None else int(size)
    raise error


def _proof_path(file: PathLike | bytes, folder: Path) -> str:
    """The path is absolute, so that the name of a sender's file cannot be taken for an option."""
    if not isinstance(file, bytes):
        return str(Path(file).absolute())
    (folder / "proof.json").write_bytes(file)
    return str(folder / "proof.json")


def _sources(
    checkpoint: str | Sequence[str], history: PathLike | Sequence[PathLike], ca: PathLike | None
) -> Iterator[str]:
    for source in [checkpoint] if isinstance(checkpoint, str) else checkpoint:
        yield f"--checkpoint={source}"
    for place in [history] if isinstance(history, str | os.PathLike) else history:
        yield f"--history={place if '://' in str(place) else Path(place).absolute()}"
    if ca is not None:
        yield f"--ca={Path(ca).absolute()}"


def _expected_inputs(inputs: Inputs, folder: Path) -> Iterator[str]:
    named = inputs if isinstance(inputs, Mapping) else {"": inputs}
    for at, (name, array) in enumerate(named.items()):
        if not isinstance(array, np.ndarray | np.generic):
            # Converting it to the type in the sender's file could round it.
            hint = 'Give it the type that the model takes, such as np.array(x, "float32").'
            raise PalisadeError("input.refused", "an expected input must be an array", hint)
        dtype = str if array.dtype.kind == "O" else array.dtype.newbyteorder("<")
        np.save(folder / f"{at}.npy", np.array(array, dtype, order="C"))
        yield f"--input={name}={at}.npy" if name else f"--input={at}.npy"


def _load(shown: list[dict[str, Any]] | None, files: Iterator[Path]) -> dict[str, Array] | None:
    """Reads the next of the extracted files for each of these tensors of a report."""
    if shown is None:
        return None
    arrays = {}
    for tensor, path in zip(shown, files, strict=False):
        try:
            if path.suffix == ".npy":
                array = np.load(path)
            else:
                shape = [int(length) for length in tensor["shape"]]
                array = tensors.decode("BYTES", shape, memoryview(path.read_bytes()))
        except (ValueError, OverflowError) as error:
            detail = f"NumPy cannot hold {tensor['name']}: {error}"
            raise PalisadeError("output.refused", detail, "`palisade verify` shows it.") from None
        arrays[_unescape(tensor["name"])] = (
            array.astype(object) if array.dtype.kind == "U" else array
        )
    return arrays


def _unescape(text: str) -> str:
    """Reverses the escaping of a report's strings, which the proof format specifies."""

    def character(found: re.Match[str]) -> str:
        return chr(int(found[1], 16)) if found[1] else {r"\\": "\\", r"\t": "\t"}[found[0]]

    return re.sub(r"\\u\{([0-9a-f]+)\}|\\\\|\\t", character, text)
