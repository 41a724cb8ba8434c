#!/usr/bin/env python3
"""What the gateway adds to a job, and what a seat spends on 1,000 sentences beside onnxruntime.

    cargo build --release -p palisade-cli -p palisade-gateway --bins --example sdk_jobs
    clients/gateway/benches/cost.py target/x86_64-unknown-linux-gnu/release

Needs the packages of .ci/gateway-requirements.txt, and a quiet machine.
"""

import argparse
import os
import pathlib
import random
import statistics
import subprocess
import sys
import tempfile
import time

import httpx
import numpy as np
import onnxruntime
import tokenizers
from huggingface_hub import hf_hub_download

HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "tests/suite"), str(HERE.parents[2] / "testnet/suite")]
import local_net
from harness import CHAT, DIGITS, MINILM, Gateway, Palisade
from paid import REQUESTS, job_of

RERANKER = "cross-encoder/ms-marco-MiniLM-L6-v2"
# The source of a model, and a request for it.
TIMED = {
    "digits": (DIGITS, REQUESTS["infer"]),
    "rerank": (RERANKER, REQUESTS["cohere-v2"].but(model=RERANKER)),
    "schema": (CHAT, REQUESTS["schema"].but(model=CHAT, temperature=0)),
}
SENTENCES = 1000
ROUNDS = 5
WORDS = "a validator runs the model in its sandbox and signs what comes out before any client pays for that answer".split()


def seconds(action):
    start = time.perf_counter()
    action()
    return time.perf_counter() - start


def added_time(name, asked, jobs, net, gateway):
    """The SDK runs the very job that the gateway has made of the request."""
    job = job_of(asked.send(gateway))
    proof = net.folder / "proof.json"
    proof.write_bytes(gateway.proof(job))
    fuel = httpx.get(f"{net.api()}/v1/jobs/{job}").json()["fuel_limit"]
    command = [net.program.parent / "examples/sdk_jobs", proof, str(fuel)]
    with subprocess.Popen(command, cwd=net.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as sdk:

        def through_sdk():
            sdk.stdin.write(b"\n")
            assert sdk.stdout.readline()

        through_sdk()
        times = {through_sdk: [], lambda: job_of(asked.send(gateway)): []}
        for _ in range(jobs):
            for action, taken in times.items():
                # Otherwise a job would begin just after a block, and any delay would hide in the wait for the next.
                time.sleep(random.uniform(0.2, 0.4))
                taken.append(seconds(action))
    direct, through = (1e3 * statistics.median(taken) for taken in times.values())
    print(f"{name}, median of {jobs}: SDK {direct:.1f} ms, gateway {through:.1f} ms, {through / direct - 1:+.1%}")


def seat_cost(net, gateway, imported, node_url):
    file = pathlib.Path(imported["file"])
    draw = random.Random(1)
    tokenizer = tokenizers.Tokenizer.from_file(hf_hub_download(MINILM, "tokenizer.json"))
    tokenizer.enable_padding()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(file, options)
    ratios = []

    def in_onnxruntime(texts):
        """As sentence-transformers does it: sorted by length, in batches of 32."""
        texts = sorted(texts, key=lambda text: len(tokenizer.encode(text)))
        batches = [tokenizer.encode_batch(texts[at : at + 32]) for at in range(0, len(texts), 32)]
        fields = {"input_ids": "ids", "attention_mask": "attention_mask", "token_type_ids": "type_ids"}
        inputs = [{name: np.array([getattr(one, field) for one in batch]) for name, field in fields.items()} for batch in batches]
        start = time.process_time()
        for one in inputs:
            session.run(None, one)
        return time.process_time() - start

    for number in range(ROUNDS + 1):
        texts = [" ".join(draw.choices(WORDS, k=draw.randrange(5, 30))) for _ in range(SENTENCES)]
        before = net.cpu_seconds()
        start = time.perf_counter()
        answer = gateway.openai.embeddings.create(model=MINILM, input=texts)
        cpu = net.cpu_seconds() - before
        wall = time.perf_counter() - start
        jobs = {one.id[:64] for one in answer.data}
        seats = statistics.mean(len(httpx.get(f"{node_url}/v1/jobs/{job}").json()["seats"]) for job in jobs)
        peer = in_onnxruntime(texts)
        # The first round warms both sides.
        if number:
            ratios.append(cpu / seats / peer)
            print(f"{answer.usage.total_tokens} tokens in {len(jobs)} jobs of {seats} seats, {wall:.1f} s: {cpu / seats:.2f} s of CPU for a seat, onnxruntime {peer:.2f} s")
    print(f"{SENTENCES} sentences, median of {ROUNDS}: {statistics.median(ratios):.2f} times onnxruntime")


def main(folder, jobs, parts):
    with tempfile.TemporaryDirectory() as home, local_net.running(folder / "palisade") as net:
        os.environ |= {"XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        palisade = Palisade(net.program, net.folder)
        with Gateway(palisade) as gateway:
            for name, (source, asked) in TIMED.items():
                if name in parts:
                    palisade.json("model", "import", source)
                    added_time(name, asked, jobs, net, gateway)
            if "seat" in parts:
                seat_cost(net, gateway, palisade.json("model", "import", MINILM), net.api())


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=pathlib.Path)
    parser.add_argument("--jobs", type=int, default=100, help="for each median")
    parser.add_argument("--only", nargs="+", choices=[*TIMED, "seat"], default=[*TIMED, "seat"])
    arguments = parser.parse_args()
    main(arguments.folder.resolve(), arguments.jobs, arguments.only)
