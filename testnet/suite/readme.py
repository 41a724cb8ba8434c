"""Runs the README from top to bottom in one shell, and compares what it prints with what the README shows.

It needs the ports of a default testnet, and downloads two models. With UPDATE_DOCS=1 it renews the screenshots.
"""

import base64
import os
import pathlib
import platform
import re
import subprocess
import sys

import pytest
from local_net import ROOT

sys.path.append(str(ROOT / "clients/web/tests"))
import driver

README = (ROOT / "README.md").read_text()
BLOCKS = re.findall(r"^```(\w*)\n(.*?)^```", README, re.DOTALL | re.MULTILINE)
END = "-- exit code "
# What differs between two runs: text that is left out, times, prices, ids, and who is chosen to run a job.
VARYING = r"…|[\d.]+(?= s | PAL)|(?<=run by ).*(?= ·)|(?<=recorded as )\w+"


def steps():
    """Each command, with the output that the README shows for it."""
    for language, code in BLOCKS[1:]:
        if language == "python":
            yield f"{sys.executable} - <<'END'\n{code}END", "\n".join(re.findall(r"print\(.*  # (.*)", code))
        else:
            assert language == "console" and code.startswith("$ "), code
            for step in re.split(r"^\$ ", code, flags=re.MULTILINE)[1:]:
                yield step.split("\n", 1)


@pytest.fixture
def shell(tmp_path):
    """Runs commands for a new user, in a folder that has nothing but the built binary."""
    program = tmp_path / f"target/{platform.machine()}-unknown-linux-gnu/debug/palisade"
    program.parent.mkdir(parents=True)
    program.symlink_to(pathlib.Path(os.environ["PALISADE"]).resolve())
    user = os.environ | {f"XDG_{kind}_HOME": str(tmp_path / kind) for kind in ("DATA", "STATE", "CACHE")}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen("bash", cwd=tmp_path, env=user, **pipes) as bash:

        def run(command):
            print(f"{{ {command}\n}} </dev/null; echo {END}$?", file=bash.stdin, flush=True)
            printed = ""
            while not (line := next(bash.stdout)).startswith(END):
                printed += line
            print(f"$ {command}\n{printed}", end="")
            assert line == f"{END}0\n", command
            return printed

        yield run
    subprocess.run([program, "testnet", "down"], cwd=tmp_path, env=user, check=False)


def renew_screenshot(page, path, width, height):
    if os.environ.get("UPDATE_DOCS"):
        page.emulate(width)
        clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 1.5}
        picture = page.command("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)
        (ROOT / path).write_bytes(base64.b64decode(picture["data"]))


def open_the_pages(proof):
    verifier, explorer = re.findall(r"<(http://127\.0\.0\.1.*?)>", README)
    with driver.chromium() as browser:
        page = driver.Page(browser)
        page.open(verifier)
        assert page.choose(proof) == "proven"
        for text in ("Proven", "audit.example", "Terrible service, never again.", "NEGATIVE", "2027-114"):
            assert text in page.text()
        renew_screenshot(page, "docs/verify.png", 1100, 622)
        page.open(explorer)
        assert page.text("#job-rows").count("succeeded") == 3
        for name in ("audit.example/sentiment", "distilbert-base-uncased", "SmolLM2-135M-Instruct"):
            assert name in page.text("#job-rows")
        renew_screenshot(page, "docs/explorer.png", 1280, 880)
        page.open(page.find("#job-rows a").get_property("href"))
        renew_screenshot(page, "docs/start/explorer-job.png", 1280, 750)


def test_the_gate_runs_the_first_two_commands():
    for command, stage in zip(BLOCKS[0][1].splitlines(), ["demo", "test"], strict=True):
        assert command in (ROOT / ".ci/stages" / stage).read_text()


def test_the_other_commands_print_what_is_shown(shell, tmp_path):
    *session, (stop, _) = steps()
    for command, shown in session:
        pattern = ".+".join(map(re.escape, re.split(VARYING, shown.strip())))
        assert re.match(pattern, shell(command)), shown
    assert [file.name for file in tmp_path.iterdir() if file.is_file()] == ["decision.json"]
    open_the_pages(tmp_path / "decision.json")
    shell(stop)
