"""Follows a page of the manual as its reader does, on the suite's testnet."""

import os
import pathlib
import re
import subprocess
import sys

from harness import ROOT

# The fixtures have started a testnet and a gateway, on free ports.
STARTED = re.compile(r"^palisade testnet (up|down)\b.*$", re.M)


def blocks(page, language, heading=None):
    """The code blocks in one language of a page, given by its path in the repository, or of its section `## heading`."""
    text = (ROOT / page).read_text()
    if heading:
        text = text.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.M | re.S)


def follow(page, palisade, gateway):
    """Runs all `sh` blocks in one shell in `palisade.folder`, and returns what they print.

    Each line of a `text` block must be among the printed lines; `…` stands for any characters.
    """
    examples = palisade.folder / "examples"
    if not examples.exists():
        examples.symlink_to(ROOT / "examples")
    script = STARTED.sub("", "".join(blocks(page, "sh")))
    script = script.replace("$(palisade testnet env)", f"export OPENAI_BASE_URL={gateway.url}/v1 OPENAI_API_KEY={gateway.token}")
    script = script.replace("http://127.0.0.1:8650", gateway.url).replace("http://127.0.0.1:8645", palisade.net.api())
    path = f"{palisade.program.parent}:{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}"
    env = os.environ | {"PATH": path}
    done = subprocess.run(["bash", "-euo", "pipefail", "-c", script], cwd=palisade.folder, env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    for line in "".join(blocks(page, "text")).splitlines():
        pattern = ".*".join(map(re.escape, line.split("…")))
        assert re.search(f"^{pattern}$", done.stdout, re.M), f"{page} shows {line!r}, but the output is:\n{done.stdout}"
    return done.stdout
