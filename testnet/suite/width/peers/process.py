"""Runs a peer in a process of its own, which is what stands beside a command."""

import pathlib
import pickle
import subprocess
import sys
from collections.abc import Callable
from typing import ParamSpec, TypeVar

Arguments = ParamSpec("Arguments")
Answer = TypeVar("Answer")
SUITE = pathlib.Path(__file__).resolve().parents[2]
TIMEOUT_SECONDS = 300
# XGBoost imports scikit-learn if that is installed, which takes long, and no script needs it.
PROGRAM = """\
import pickle, sys
sys.modules["sklearn"] = None
function, arguments, options = pickle.load(sys.stdin.buffer)
pickle.dump(function(*arguments, **options), sys.stdout.buffer)
"""


def in_new_process(
    function: Callable[Arguments, Answer], *arguments: Arguments.args, **options: Arguments.kwargs
) -> Answer:
    """The process imports only the function's module, and prints the answer as a pickle."""
    call = pickle.dumps((function, arguments, options))
    command = [sys.executable, "-c", PROGRAM]
    printed = subprocess.check_output(command, input=call, cwd=SUITE, timeout=TIMEOUT_SECONDS)
    answer: Answer = pickle.loads(printed)
    return answer
