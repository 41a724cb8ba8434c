"""Runs the README from top to bottom in one shell, and compares what it prints with what the README shows.

It needs the ports of a default testnet, and downloads two models. With UPDATE_DOCS=1 it renews the screenshots.
"""

import base64
import csv
import os
import pathlib
import platform
import re
import subprocess
import sys
import time

import pytest
from local_net import ROOT
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.wait import WebDriverWait

sys.path.append(str(ROOT / "clients/web/tests"))
import driver

README = (ROOT / "README.md").read_text()
BLOCKS = re.findall(r"^```(\w*)\n(.*?)^```", README, re.DOTALL | re.MULTILINE)
VERIFIER, REGISTER, EXPLORER = re.findall(r"<(http://127\.0\.0\.1.*?)>", README)
PROGRAM = f"target/{platform.machine()}-unknown-linux-gnu/debug/palisade"
END = "-- exit code "
# What differs between two runs: text that is left out, times, prices, and who is chosen to run a job.
VARYING = r"…|[\d.]+(?= s | PAL)|(?<=signed by ).*(?= ·)"
SECONDS = r" +[\d.]+ s\b"
# The register's picture has these many further cases.
PICTURED_CASES = 40
PATIENCE_SECONDS = 60


def steps():
    """Each command after the demo, with the output that the README shows for it."""
    for language, code in BLOCKS[2:]:
        if language == "python":
            yield f"{sys.executable} - <<'END'\n{code}END", "\n".join(re.findall(r"print\(.*  # (.*)", code))
        else:
            assert language == "console" and code.startswith("$ "), code
            for step in re.split(r"^\$ ", code, flags=re.MULTILINE)[1:]:
                yield re.split(r"(?<!\\)\n", step, maxsplit=1)


@pytest.fixture
def shell(tmp_path):
    """Runs commands for a new user, in a folder that has nothing but the built binary."""
    program = tmp_path / PROGRAM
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
        page.command("Emulation.setScrollbarsHidden", hidden=True)
        clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 1.5}
        picture = page.command("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)
        (ROOT / path).write_bytes(base64.b64decode(picture["data"]))


def open_the_proof(page, proof):
    page.open(VERIFIER)
    assert page.choose(proof) == "proven"
    assert "listed by audit.example" in page.text(".banner.green")
    assert "2027-114" in page.text("#case")
    assert page.text("#band") == "declined"
    reasons = [re.match(r"\w+", reason)[0] for reason in page.texts("#reasons li")]
    assert reasons == re.findall(r"^\d\. (\w+):", README, re.MULTILINE)
    renew_screenshot(page, "docs/verify.png", 1100, 588)


def open_the_explorer(page):
    page.open(EXPLORER)
    assert page.text("#job-rows").count("succeeded") == 3
    for name in ("audit.example/credit", "distilbert-base-uncased", "SmolLM2-135M-Instruct"):
        assert name in page.text("#job-rows")
    renew_screenshot(page, "docs/explorer.png", 1280, 588)
    page.open(page.find("#job-rows a").get_property("href"))
    renew_screenshot(page, "docs/start/explorer-job.png", 1280, 1212)


def write_applications(path):
    """Writes past loans as new applications, whose case numbers follow the README's."""
    with (ROOT / "examples/credit/loans.csv").open() as source, path.open("w") as file:
        writer = csv.DictWriter(file, ["reference", "amount", "months", "checking", "savings"], extrasaction="ignore")
        writer.writeheader()
        for number, loan in zip(range(115, 115 + PICTURED_CASES), csv.DictReader(source), strict=False):
            writer.writerow(loan | {"reference": f"2027-{number}"})


def open_the_register(page, token):
    page.open(REGISTER)
    wait = WebDriverWait(page.browser, PATIENCE_SECONDS)
    wait.until(lambda _: page.find("#token").is_displayed())
    page.find("#token").send_keys(token, Keys.ENTER)
    wait.until(lambda _: page.texts("#rows tr") and not page.texts("[aria-busy=true]"))
    (case,) = [row for row in page.texts("#rows tr") if "2027-114" in row]
    assert "declined" in case and "savings" in case
    renew_screenshot(page, "docs/register.png", 1100, 616)


def test_the_gate_runs_the_first_two_commands():
    for command, stage in zip(BLOCKS[0][1].splitlines(), ["demo", "test"], strict=True):
        assert command in (ROOT / ".ci/stages" / stage).read_text()


def test_the_demo_prints_what_is_shown(shell):
    shown = BLOCKS[1][1]
    printed = shell(f"{PROGRAM} demo 2>&1")
    # A warning about this host's sandbox may come first.
    assert re.sub(SECONDS, " N s", printed).endswith(re.sub(SECONDS, " N s", shown))
    named = re.findall(r"`(\w+)`", "".join(re.findall(r"^\|.*", README, re.MULTILINE)))
    assert named and set(named) <= set(re.findall(r" ok (\w+)", shown))


def test_the_quickstart_begins_with_the_same_decision():
    quickstart = (ROOT / "docs/start/quickstart.md").read_text()
    _, (start, _), (decide, decision), *_ = steps()
    assert f"```sh\n{start}\n{decide}\n```\n```text\n{decision}```" in quickstart


def test_the_other_commands_print_what_is_shown(shell, tmp_path):
    *session, (stop, _) = steps()
    printed = {}
    for command, shown in session:
        pattern = ".+".join(map(re.escape, re.split(VARYING, shown.strip())))
        printed[command] = shell(command)
        if "testnet up" in command:
            for address in (EXPLORER.rstrip("/"), REGISTER):
                assert address in printed[command], f"another program listens at {address}"
        # The metrics are those of one node, which may still lack the block with which another has answered.
        deadline = time.monotonic() + PATIENCE_SECONDS
        while "/metrics" in command and not re.match(pattern, printed[command]) and time.monotonic() < deadline:
            time.sleep(0.2)
            printed[command] = shell(command)
        assert re.match(pattern, printed[command]), shown
    assert [file.name for file in tmp_path.iterdir() if file.is_file()] == ["decision.json"]
    with driver.chromium() as browser:
        page = driver.Page(browser)
        open_the_proof(page, tmp_path / "decision.json")
        open_the_explorer(page)
        write_applications(tmp_path / "applications.csv")
        shell("palisade run audit.example/credit applications.csv >/dev/null")
        open_the_register(page, printed["palisade gateway token create erika --role officer"].strip())
    shell(stop)
