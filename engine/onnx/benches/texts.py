#!/usr/bin/env python3
"""Compares the CPU time for many texts with that of onnxruntime, each on one core.

    texts.py PALISADE [--cache FOLDER] [--only TEXT] [--seconds S] [--runs N]

Our side is the whole of `palisade run --local`, with loading the model and reading and printing
the texts. The peer is only onnxruntime's runs of the same graph, at its best batch size. The two
take turns, and the best run of each counts. The last row compares a token of eight prompts in one
call with that of a single prompt. Needs the packages of `.ci/requirements.txt`.
"""

import argparse
import json
import os
import pathlib
import resource
import subprocess
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import numpy as np
import onnxruntime

EMBEDDERS = ["sentence-transformers/all-MiniLM-L6-v2", "sentence-transformers/all-mpnet-base-v2"]
RERANKER = "cross-encoder/ms-marco-MiniLM-L6-v2"
CHAT = "HuggingFaceTB/SmolLM2-135M-Instruct"
# Each is one token for these models, which add two more to a text and three to a pair.
WORDS = ["river", "bank", "money", "small", "green", "house", "yesterday", "walked", "the", "of"]
BATCH_TOKENS = [256, 1_024, 4_096]
PASSAGES = 100
PASSAGE_TOKENS = 64
NEW_TOKENS = 32
RANDOM = np.random.default_rng(1)
Request = dict[str, Any]


def words(count: int) -> str:
    return " ".join(RANDOM.choice(WORDS, count))


@dataclass(frozen=True)
class Palisade:
    program: str
    cache: pathlib.Path

    def call(self, *arguments: str, text: str | None = None) -> bytes:
        command = [self.program, *arguments, "--output=json"]
        environment = os.environ | {"XDG_DATA_HOME": str(self.cache)}
        data = None if text is None else text.encode()
        done = subprocess.run(
            command, env=environment, input=data, capture_output=True, check=False
        )
        if done.returncode:
            raise SystemExit((done.stderr + done.stdout).decode())
        return done.stdout

    def imported(self, model: str) -> Any:
        return json.loads(self.call("model", "import", model))

    def run(self, root: str, requests: list[Request]) -> tuple[float, Any]:
        """Returns the seconds of CPU, and the report."""
        before = children_seconds()
        lines = "\n".join(map(json.dumps, requests))
        printed = self.call("run", "--quiet", "--local", root, "--requests=-", text=lines)
        seconds = children_seconds() - before
        report = json.loads(printed)
        # A sandbox's processes need not be waited for by the command.
        return max(seconds, report["cpu_ms"] / 1e3), report


def children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def peer(file: str, tokens: int) -> Callable[[], float]:
    """Gives a function that returns the seconds of CPU for one text."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    options.log_severity_level = 3
    session = onnxruntime.InferenceSession(file, options)

    def batch_seconds(size: int) -> float:
        ids = RANDOM.integers(2_000, 9_000, (size, tokens))
        known = {"input_ids": ids, "attention_mask": ids * 0 + 1, "token_type_ids": ids * 0}
        inputs = {port.name: known[port.name] for port in session.get_inputs()}
        runs = max(2, max(BATCH_TOKENS) // (size * tokens))
        session.run(None, inputs)
        start = time.process_time()
        for _ in range(runs):
            session.run(None, inputs)
        return (time.process_time() - start) / runs / size

    best = min((max(1, total // tokens) for total in BATCH_TOKENS), key=batch_seconds)
    return lambda: batch_seconds(best)


def compare(
    palisade: Palisade, model: str, tokens: int, given: argparse.Namespace
) -> tuple[float, float]:
    """Returns the seconds for a text or a passage: ours, and the peer's."""
    imported = palisade.imported(model)
    theirs = peer(imported["file"], tokens)
    count = max(1, round(given.seconds / theirs() / PASSAGES)) * PASSAGES
    requests: list[Request]
    if model == RERANKER:
        requests = [
            {
                "task": "reranking",
                "query": words(5),
                "documents": [words(tokens - 8) for _ in range(PASSAGES)],
            }
            for _ in range(count // PASSAGES)
        ]
    else:
        requests = [{"task": "embedding", "text": words(tokens - 2)} for _ in range(count)]
    runs = []
    for _ in range(given.runs):
        seconds, report = palisade.run(imported["root"], requests)
        read = sum(result["response"]["input"]["tokens"] for result in report["results"])
        if read != count * tokens:
            raise SystemExit("the texts have another length than the peer's")
        runs.append((seconds / count, theirs()))
    return min(ours for ours, _ in runs), min(other for _, other in runs)


def token_seconds(palisade: Palisade, root: str, prompts: int, runs: int) -> float:
    """A further token is the difference between long and short answers."""

    def seconds(limit: int) -> float:
        # Models go on repeating such a prompt, so their answers do not end.
        prompt = {"tokens": [1_000 + at % 3 for at in range(18)]}
        request = {"task": "generation", "prompt": prompt, "max_tokens": limit}
        _, report = palisade.run(root, [request] * prompts)
        if any(result["response"]["tokens"] != limit for result in report["results"]):
            raise SystemExit("an answer has ended early")
        return float(report["cpu_ms"]) / 1e3

    short, long = (min(seconds(limit) for _ in range(runs)) for limit in (1, 1 + NEW_TOKENS))
    return (long - short) / NEW_TOKENS / prompts


def print_row(name: str, ours: float, other: float) -> None:
    print(f"| {name} | {1e3 * ours:.2f} | {1e3 * other:.2f} | {ours / other:.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("palisade")
    parser.add_argument("--cache", type=pathlib.Path, help="keeps the imported models")
    parser.add_argument("--only", default="", help="part of a model's name")
    parser.add_argument("--seconds", type=float, default=10, help="of the peer's work in one run")
    parser.add_argument("--runs", type=int, default=3)
    given = parser.parse_args()
    # A local run takes as many threads as it has cores.
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    cases = [(model, tokens) for model in EMBEDDERS for tokens in (8, 21, 250)]
    print("| one item | ms | peer | ratio |\n|---|--:|--:|--:|")
    with tempfile.TemporaryDirectory() as folder:
        palisade = Palisade(given.palisade, (given.cache or pathlib.Path(folder)).resolve())
        for model, tokens in [*cases, (RERANKER, PASSAGE_TOKENS)]:
            if given.only in model:
                name = f"{model.partition('/')[2]}, {tokens} tokens"
                print_row(name, *compare(palisade, model, tokens, given))
        if given.only in CHAT:
            root = palisade.imported(CHAT)["root"]
            eight, one = (token_seconds(palisade, root, prompts, given.runs) for prompts in (8, 1))
            print_row("a token of eight prompts, beside that of one", eight, one)


if __name__ == "__main__":
    main()
