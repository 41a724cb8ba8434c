"""Runs commands on the cluster of cluster.sh, and follows docs/operations/kubernetes.md."""

import json
import re
import subprocess

from machines import PATIENCE_SECONDS, ROOT, say


def read_blocks(language):
    """The page's blocks in one language: {heading: [text]}."""
    blocks = {}
    page = (ROOT / "docs/operations/kubernetes.md").read_text()
    for kind, block, title in re.findall(r"^```(\w*)\n(.*?)\n```|^#+ ([^\n]*)", page, re.M | re.S):
        if title:
            heading = title
        elif kind == language:
            blocks.setdefault(heading, []).append(block)
    return blocks


NOT_FOLLOWED = read_blocks("sh")


def attempt(script, stdin=""):
    command = ["bash", "-euo", "pipefail", "-c", script]
    return subprocess.run(
        command, cwd=ROOT, input=stdin, capture_output=True, text=True, timeout=PATIENCE_SECONDS
    )


def run(script, stdin=""):
    """Runs commands in the repository's root, and returns their output."""
    done = attempt(script, stdin)
    assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout


def get(resource):
    return json.loads(run(f"kubectl get {resource} --output json"))


def follow(heading):
    """Runs the next block of commands under a heading."""
    say(heading)
    return run(NOT_FOLLOWED[heading].pop(0))
