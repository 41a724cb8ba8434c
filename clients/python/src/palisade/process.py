"""Finds the program `palisade`, and runs it so that it never outlives this one."""

from __future__ import annotations

import json
import logging
import os
import shutil
import subprocess
import weakref
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from importlib import metadata
from pathlib import Path
from typing import IO, Any

from palisade.deadline import in_background
from palisade.errors import PalisadeError, UnavailableError

_LOG = logging.getLogger("palisade")
_EXIT_UNAVAILABLE = 4
_STOP_SECONDS = 2
_INSTALL = (
    "Install the wheel for Linux, which contains it. Or build it with `cargo build`, and set "
    "PALISADE to its path or add its folder to PATH."
)
_STDIN_PIPES: weakref.WeakSet[IO[bytes]] = weakref.WeakSet()


def find_binary() -> Path:
    """Returns the wheel's own binary, else `$PALISADE`, else the one on the `PATH`."""
    with suppress(metadata.PackageNotFoundError):
        for file in metadata.files("palisade-client") or ():
            if file.name == "palisade" and (path := Path(file.locate())).is_file():
                return path.resolve()
    named = os.environ.get("PALISADE")
    if found := shutil.which(named or "palisade"):
        return Path(found).absolute()
    place = f"at PALISADE={named}" if named else "on the PATH"
    raise PalisadeError("binary.missing", f"the program palisade is not {place}", _INSTALL)


class Process:
    """A command of `palisade` that exits when its stdin ends.

    The system closes that pipe however this program ends, even by `kill -9`.
    """

    def __init__(
        self,
        arguments: Sequence[str],
        cwd: Path | None = None,
        pass_fds: Sequence[int] = (),
        stop_seconds: float = _STOP_SECONDS,
    ) -> None:
        try:
            child = subprocess.Popen(  # noqa: S603
                [find_binary(), "--output=json", *arguments],
                cwd=cwd,
                pass_fds=pass_fds,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                # Ctrl-C is for this program, which may handle it and go on.
                start_new_session=True,
            )
        except OSError as error:
            raise PalisadeError("binary.failed", f"palisade: {error}", _INSTALL) from None
        assert child.stdin and child.stdout and child.stderr  # noqa: S101, PT018
        _STDIN_PIPES.add(child.stdin)
        self.parent = os.getpid()
        self.stop = weakref.finalize(self, _stop, child, child.stdin, self.parent, stop_seconds)
        """Ends the command. Garbage collection and the program's exit do so too."""
        self.document = in_background(partial(_read_document, child.stdout))
        """The JSON that the command prints, or `None` if it prints none."""
        self.failure = in_background(partial(_read_failure, child, child.stderr))
        """Once the command has ended: its error, or `None` if it has succeeded."""


def run_command(*arguments: str, cwd: Path | None = None) -> Any:
    """Returns the JSON that a command of `palisade` prints, or raises its error."""
    process = Process(arguments, cwd)
    try:
        if failure := process.failure.result():
            raise failure
        return process.document.result()
    finally:
        process.stop()


@contextmanager
def after_exit(script: str, argument: str) -> Iterator[None]:
    """Has a shell run `script`, with `argument` as `$0`, if this program dies within the block."""
    try:
        shell = subprocess.Popen(  # noqa: S603
            ["/bin/sh", "-c", f"read -r line; {script}", argument],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            # A signal to this program's group must not end it too.
            start_new_session=True,
        )
    except OSError:
        # A container may have no shell. Its files end with it.
        shell = None
    with ExitStack() as stack:
        if shell and shell.stdin:
            _STDIN_PIPES.add(shell.stdin)
            stack.enter_context(shell)
            stack.callback(shell.kill)
        yield


def _stop(child: subprocess.Popen[bytes], stdin: IO[bytes], parent: int, seconds: float) -> None:
    if os.getpid() != parent:
        return
    stdin.close()
    try:
        child.wait(seconds)
    except subprocess.TimeoutExpired:
        child.kill()
        child.wait()


def _read_document(stdout: IO[bytes]) -> Any:
    with stdout, suppress(ValueError):
        return json.loads(stdout.readline())
    return None


def _read_failure(child: subprocess.Popen[bytes], stderr: IO[bytes]) -> PalisadeError | None:
    """Logs the command's progress until it ends. A command that fails prints its error as JSON."""
    text = ""
    error = None
    with stderr:
        for line in stderr:
            text = line.decode(errors="replace").rstrip()
            _LOG.info("%s", text)
            with suppress(ValueError, KeyError, TypeError):
                problem = json.loads(text)
                is_unavailable = problem["exit_code"] == _EXIT_UNAVAILABLE
                kind = UnavailableError if is_unavailable else PalisadeError
                error = kind(problem["code"], problem["detail"], problem["hint"])
    if child.wait() == 0:
        return error
    detail = f"palisade has ended with status {child.returncode}, after printing {text!r}"
    hint = "Create a new Client. `palisade job list` shows the jobs that were paid for."
    return error or UnavailableError("binary.failed", detail, hint)


def _close_inherited_pipes() -> None:
    """Otherwise a forked process would keep the commands of its parent alive."""
    for pipe in list(_STDIN_PIPES):
        pipe.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited_pipes)
