"""The examples and the documented snippets run as they are written."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from PIL import Image

from palisade import Client, verify
from support import DIGITS, ECHO, EXAMPLES, IMAGES, LABELS, PACKAGE, Net, snippets

DECISION = """declined: the score for "bad" is 0.43732792, and the limit is 0.3
savings: 'under 100', compared with '1000 or more'
"""
DIGIT = r"\[4\] \(\w+\.example(, \w+\.example)+\) 0\.02\d* PAL\n"


def run_example(name: str, *arguments: object, options: str = "-B") -> list[list[str]]:
    command = [sys.executable, options, str(PACKAGE / "examples" / name), *map(str, arguments)]
    return [line.split() for line in subprocess.check_output(command, text=True).splitlines()]


def test_the_guide(net: Net, capsys: pytest.CaptureFixture[str]) -> None:
    """The tests of wallets, shared gateways and audits run the snippets that name other hosts."""
    for name in ("tiny-classifier", "tiny-chat"):
        net.run("model", "import", EXAMPLES / "demo" / name)
    net.run(
        "--key=client-1", "model", "publish", EXAMPLES / "credit/credit.onnx", "credit", "--yes"
    )
    names: dict[str, Any] = {}
    for code in snippets(PACKAGE / "README.md"):
        if "https://" not in code:
            exec(code, names)
    assert DECISION in (PACKAGE / "README.md").read_text()
    assert re.fullmatch(re.escape(DECISION) + DIGIT, capsys.readouterr().out)
    assert names["labels"] == LABELS[:6]
    assert names["proven"].job == names["result"].proof.job


@pytest.mark.usefixtures("net")
def test_scikit_learn() -> None:
    assert sum(answer == truth for answer, truth in run_example("scikit_learn.py")[:5]) >= 4


def test_image_directory(net: Net, tmp_path: Path) -> None:
    for number, image in enumerate(IMAGES[:3]):
        Image.fromarray((image[0, 0] * 255).astype("u1")).save(tmp_path / f"{number}.png")
    rows = run_example("image_directory.py", DIGITS, tmp_path)
    assert [row[1] for row in rows] == [f"[{label}]" for label in LABELS[:3]]
    assert len({verify(file, checkpoint=net.url).job for file in tmp_path.glob("*.json")}) == 3


def test_the_api_needs_no_library(net: Net, client: Client) -> None:
    job = client.run(ECHO, [1]).proof.job
    chain, block, newest = run_example("http_api.py", net.url, options="-IS")
    assert chain == ["chain", net.get("/v1/status")["chain_id"]]
    assert net.run("chain", "show", block[1])["id"] == block[2]
    assert newest[:2] == ["job", job]
