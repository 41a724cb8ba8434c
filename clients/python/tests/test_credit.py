"""The book's credit example works as written, from training to the applicant's browser."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import driver
import pytest

from palisade.process import find_binary
from support import REPOSITORY, Net

PROOF = "application-2027-114.json"


def blocks(language: str) -> str:
    page = (REPOSITORY / "docs/examples/credit.md").read_text()
    return "".join(re.findall(rf"```{language}\n(.*?)```", page, re.DOTALL))


def test_the_applicant_and_an_auditor_can_check_the_decision(
    net: Net, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    names: dict[str, Any] = {}
    exec(blocks("python"), names)
    names["client"].close()
    root, printed = capsys.readouterr().out.split("\n", 1)

    with driver.chromium() as browser:
        page = driver.Page(browser)
        page.emulate(width=390)
        page.open(f"{net.url}/verify")
        case = {"proof": net.directory / PROOF, "checkpoints": [], "model": root}
        assert page.enter(case) == "proven", page.text()
        assert re.search(r"age 41 · amount 9,?000 ", page.text(".banner"))
        assert "declined" in page.text(".banner")
        assert "application 2027-114" in page.text("#reference")
        for column, value in names["application"].items():
            assert re.search(rf"{column}\W+{value}\b", page.text("#question").replace(",", ""))

    for file in (PROOF, "credit.onnx"):
        shutil.copy(file, tmp_path)
    auditor = {"HOME": str(tmp_path), "PATH": f"{Path(find_binary()).parent}:{os.defpath}"}
    script = blocks("sh").replace("http://127.0.0.1:8645", net.url)
    verdict = subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, env=auditor, text=True)
    for line in blocks("text").splitlines():
        pattern = ".*".join(map(re.escape, line.split("…")))
        assert re.search(f"(?m)^{pattern}$", printed + verdict)
