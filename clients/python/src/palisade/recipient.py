"""Verifies a proof that somebody has sent, by running `palisade verify`."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from palisade import tensors
from palisade.arguments import PathLike, absolute, authority
from palisade.deadline import Deadline
from palisade.errors import FalseProofError, PalisadeError, UndecidedProofError, printable
from palisade.models import Inputs, ModelSource, name_or_path
from palisade.private_files import temporary_folder
from palisade.process import Process
from palisade.results import Answer
from palisade.tensors import Array

_PROOF_ERRORS = {"proof.false": FalseProofError, "proof.undecided": UndecidedProofError}


@dataclass(frozen=True, repr=False)
class Verified(Answer):
    """What a true proof shows. `print` gives the verdict with its warnings.

    It is truthy only if the model has answered, and there is no warning but that of a test chain.
    What the sender withholds is empty. Only the strings in `report` are escaped for printing.
    Strings in arrays may lack NUL characters at their end, which only `report` then shows.
    """

    job: str
    checkpoint: str
    """The newest trusted checkpoint, as `SIZE:ROOT`."""
    request: dict[str, Any]
    """The JSON of the request, with all that could influence the answer, and its `reference`."""
    inputs: dict[str, Array]
    """The tensors of the request."""
    warnings: tuple[str, ...]
    """Codes such as `sampled`. An honest, complete proof has none. A program must check them."""
    report: dict[str, Any]
    """What `palisade verify --output json` prints."""

    def _row(self) -> Mapping[str, Any]:
        return dict(self.request.get("row", {}))

    def __bool__(self) -> bool:
        return bool(self.report["conclusive"])

    def __str__(self) -> str:
        warnings = (f"- {warning['text']}" for warning in self.report["warnings"])
        return "\n".join([self._headline(), *self.report["provenance"], *warnings])

    def _headline(self) -> str:
        quote = "".join(piece["text"] for piece in self.report["quote"])
        return f"{self.report['headline']} {printable(quote)}".rstrip()

    def __repr__(self) -> str:
        return f"<{self._headline()}>"


def verify(
    file: PathLike | bytes,
    *,
    checkpoint: str | Sequence[str] = (),
    history: PathLike | Sequence[PathLike] = (),
    model: ModelSource | None = None,
    job: str | None = None,
    text: str | Sequence[str] = (),
    inputs: Inputs | None = None,
    rerun: bool = False,
    ca: PathLike | None = None,
    timeout: float | None = None,
) -> Verified:
    """Verifies a proof file, given by its path or bytes. It returns only if the proof is true.

    `checkpoint` is `SIZE:ROOT` from somebody you trust, never from the sender, or the https://
    address of such a source. Several must be consistent. `history` is any node, site or folder of
    tiles; it is needed if `checkpoint` is neither an address nor the one that the proof names.

    `model` (as for `Client.run`), `job`, `text` and `inputs` say what you expect. Without `model`,
    the result is truthy only if another member than the sender has listed the model. Each `text`
    must be in the request exactly, and `report["comparison"]` says whether the model got more.
    `inputs` are NumPy arrays, and are compared bit for bit. `ca` is a PEM file with the authorities
    to trust for HTTPS.

    With `rerun`, the request also runs on this machine, which checks the validators. The proof is
    false unless the response is the same bit for bit. `model` must then be a file or your import.

    Raises `FalseProofError`, `UndecidedProofError` with what is missing, or after `timeout` seconds
    `UnavailableError`.
    """
    deadline = Deadline(timeout)
    with ExitStack() as stack:
        folder = stack.enter_context(temporary_folder())
        arguments = [_proof_path(file, folder), *_sources(checkpoint, history, ca)]
        if model is not None:
            arguments.append(f"--model={stack.enter_context(name_or_path(model))}")
        if job is not None:
            arguments.append(f"--job={job}")
        if rerun:
            arguments.append("--rerun")
        if inputs is not None:
            arguments += _expected_inputs(inputs, folder)
        for at, each in enumerate([text] if isinstance(text, str) else text):
            # Other users can read arguments. The program drops a byte order mark and a line break.
            (folder / f"{at}.txt").write_bytes(each.encode("utf-8-sig") + b"\r\n")
            arguments.append(f"--text-file={at}.txt")
        report = _run(["verify", *arguments, "--extract=parts"], folder, deadline)
        files = [folder / "parts" / name for name in report.pop("extracted", ())]
        request, response = (_json(folder / f"parts/{it}.json") for it in ("request", "response"))
        return Verified(
            response=response,
            outputs=_load(response, [it for it in files if it.name.startswith("output-")]),
            job=report["job"]["id"],
            checkpoint=report["checkpoint"],
            request=request,
            inputs=_load(request, [it for it in files if it.name.startswith("input-")]),
            warnings=tuple(warning["code"] for warning in report["warnings"]),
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
    with temporary_folder() as folder:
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
    if failure is None or failure.code == "proof.inconclusive":
        return report
    if failure.code not in _PROOF_ERRORS:
        raise failure
    error = _PROOF_ERRORS[failure.code](failure.code, failure.detail, failure.hint)
    size = report.get("needed_size")
    error.reason = report.get("reason", "")
    error.needed_size = None if size is None else int(size)
    raise error


def _proof_path(file: PathLike | bytes, folder: Path) -> str:
    """The path is absolute, so that the name of a sender's file cannot be taken for an option."""
    if isinstance(file, str | os.PathLike) and not re.match(r'\s*{\s*"', str(file)):
        return str(absolute(file))
    if not isinstance(file, bytes):
        detail = f"this {type(file).__name__} is neither the path nor the bytes of a proof file"
        raise PalisadeError("usage", detail, "Give a path, or result.proof.to_bytes().")
    (folder / "proof.json").write_bytes(file)
    return str(folder / "proof.json")


def _sources(
    checkpoint: str | Sequence[str], history: PathLike | Sequence[PathLike], ca: PathLike | None
) -> Iterator[str]:
    for source in [checkpoint] if isinstance(checkpoint, str) else checkpoint or ():
        yield f"--checkpoint={source}"
    for place in [history] if isinstance(history, str | os.PathLike) else history or ():
        yield f"--history={place if '://' in str(place) else absolute(place)}"
    if ca is not None:
        yield f"--ca={authority(ca)}"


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


def _json(file: Path) -> dict[str, Any]:
    """A request that validators have refused need not be JSON, and only the report shows it."""
    try:
        found = json.loads(file.read_bytes())
    except (FileNotFoundError, ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def _load(part: Mapping[str, Any], files: Sequence[Path]) -> dict[str, Array]:
    """Reads the extracted tensors of a request or a response."""
    arrays = {}
    for at, path in enumerate(files):
        try:
            tensor = part["tensors"][at]
            if path.suffix == ".npy":
                array = np.load(path)
            else:
                array, _ = tensors.decode(tensor, memoryview(path.read_bytes()))
            arrays[tensor["name"]] = array.astype(object) if array.dtype.kind == "U" else array
        except (LookupError, TypeError, ValueError, OverflowError) as error:
            detail = f"NumPy cannot hold {path.name}: {error}"
            raise PalisadeError("output.refused", detail, "`palisade verify` shows it.") from None
    return arrays
