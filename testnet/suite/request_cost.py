#!/usr/bin/env python3
"""Compares what a sentence and a short chat cost the network with two binaries.

    python3 testnet/suite/request_cost.py BEFORE AFTER

Each binary has a testnet and a gateway, and they get the same requests in turn. The cost is the CPU
time of the four nodes and their sandboxes while a request is open. Needs a quiet machine.
"""

import argparse
import contextlib
import json
import os
import pathlib
import subprocess
import urllib.request

import local_net

CHAT = [{"role": "user", "content": "Explain why the sky is blue."}]
# A model, its route, a request, and how many are sent in a turn. The kernel counts CPU time in
# steps of 10 ms, so a turn must take much longer than that.
CASES = [
    (
        "sentence-transformers/all-MiniLM-L6-v2",
        "/v1/embeddings",
        {"input": "A validator runs the model in its sandbox, and signs what comes out."},
        8,
    ),
    (
        "HuggingFaceTB/SmolLM2-135M-Instruct",
        "/v1/chat/completions",
        {"messages": CHAT, "max_tokens": 16},
        1,
    ),
]


class Side:
    """The testnet and the gateway of one binary."""

    def __init__(self, program, stack):
        self.net = stack.enter_context(local_net.running(program))
        for name in ("XDG_DATA_HOME", "XDG_STATE_HOME"):
            os.environ[name] = str(self.net.folder / name)
        for model, *_ in CASES:
            self.net.palisade("model", "import", model)
        command = [self.net.program, "gateway", "--quiet", "--output=json", "--listen=127.0.0.1:0"]
        gateway = subprocess.Popen(command, cwd=self.net.folder, stdout=subprocess.PIPE)
        stack.callback(stack.enter_context(gateway).kill)
        started = json.loads(gateway.stdout.readline())
        self.url = started["url"]
        self.token = pathlib.Path(started["token_file"]).read_text().strip()

    def ask(self, route, body):
        """Returns the job and its number of tokens."""
        headers = {
            "Authorization": f"Bearer {self.token}",
            "Content-Type": "application/json",
            # Otherwise an equal request could be taken for a retry.
            "Idempotency-Key": os.urandom(16).hex(),
        }
        request = urllib.request.Request(self.url + route, json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request) as response:
            tokens = json.load(response)["usage"]["total_tokens"]
            return response.headers["x-request-id"][:64], tokens

    def attesters(self, job):
        with urllib.request.urlopen(f"{self.net.api()}/v1/jobs/{job}") as response:
            seats = json.load(response)["seats"]
        return {seat["validator"] for seat in seats if seat["state"] == "attested"}

    def warm_up(self, route, body):
        """Has every validator load the model."""
        loaded = set()
        while len(loaded) < len(self.net.nodes()):
            loaded |= self.attesters(self.ask(route, body)[0])

    def turn(self, route, body, count):
        """Returns the CPU time in ms, the seats and the tokens of some requests together."""
        before = self.net.cpu_seconds()
        jobs, tokens = zip(*(self.ask(route, body) for _ in range(count)), strict=True)
        cpu_ms = 1_000 * (self.net.cpu_seconds() - before)
        return cpu_ms, sum(len(self.attesters(job)) for job in jobs), sum(tokens)


def compare(sides, rounds, model, route, body, count):
    body, turns = body | {"model": model}, {side: [] for side in sides}
    for side in sides:
        side.warm_up(route, body)
    for number in range(rounds):
        for side in reversed(sides) if number % 2 else sides:
            turns[side].append(side.turn(route, body, count))
    before, after = (
        [sum(column) / (rounds * count) for column in zip(*turns[side], strict=True)]
        for side in sides
    )
    cells = ["{:.1f} ms, {:.1f} seats, {:.0f} tokens".format(*means) for means in (before, after)]
    print(f"|{model}|{'|'.join(cells)}|{after[0] / before[0] - 1:+.1%}|", flush=True)


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("palisade", type=pathlib.Path, nargs=2)
    parser.add_argument("--rounds", type=int, default=12)
    given = parser.parse_args()
    with contextlib.ExitStack() as stack:
        sides = [Side(program, stack) for program in given.palisade]
        print("|model|a request before|after|CPU|\n|---|---|---|---|")
        for case in CASES:
            compare(sides, given.rounds, *case)


if __name__ == "__main__":
    main()
