#!/usr/bin/env python3
"""Follows examples/chat/README.md: SmolLM2 in 4 bits generates 64 tokens as one paid job on a default testnet.

    PYTHONPATH=clients/python/src python3 testnet/suite/chat.py PALISADE FOLDER

Needs PyTorch and the packages of .ci/builder-requirements.txt. FOLDER is as for paid_models.py.
"""

import contextlib
import os
import pathlib
import re
import subprocess
import sys
import textwrap
import time

import local_net
import numpy as np
import onnx

sys.path.append(str(local_net.ROOT / "onnx/tests/suite"))
import oracle

NAME = "HuggingFaceTB/SmolLM2-135M-Instruct"


def block(language):
    page = (local_net.ROOT / "examples/chat/README.md").read_text()
    return textwrap.dedent(re.search(f"```{language}\n(.*?)```", page, re.DOTALL)[1])


def main(program, models):
    with local_net.running(program) as net, contextlib.chdir(net.folder):
        pathlib.Path("examples").symlink_to(local_net.ROOT / "examples")
        export = block("sh").replace(f"-m {NAME}", f"-i {models / NAME}")
        path = f"{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}"
        exported = subprocess.run(["sh", "-ec", export], env=os.environ | {"PATH": path}, capture_output=True, text=True)
        assert exported.returncode == 0, exported.stderr
        names, start = {}, time.monotonic()
        exec(block("python"), names)
        seconds, result = time.monotonic() - start, names["result"]
        inputs = {"prompt": names["prompt"], "limit": np.array([64])}
        (expected,) = oracle.exact_session(onnx.load("chat.onnx")).run(None, inputs)
        assert len(expected) == 64 and result.outputs["tokens"].tolist() == expected.tolist(), expected
        result.receipt.save("receipt.json")
        assert net.json("verify", "receipt", "receipt.json")["ok"]
    print(f"chat: 64 tokens as onnxruntime's in {seconds:.1f} s, for {result.receipt.fuel:,} fuel; the receipt verifies")


if __name__ == "__main__":
    main(*(pathlib.Path(path).resolve() for path in sys.argv[1:]))
