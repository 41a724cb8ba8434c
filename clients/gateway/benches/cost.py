#!/usr/bin/env python3
"""What the gateway adds to a job, and what a seat spends on 1,000 sentences beside onnxruntime.

    cargo build --release -p palisade-cli -p palisade-gateway --bins --example sdk_jobs
    clients/gateway/benches/cost.py target/x86_64-unknown-linux-gnu/release/palisade

A seat is one validator's run of one job. Its time is that of all four nodes, with consensus and sandboxes, divided
by the validators that attested. It runs each sentence alone, so that no answer depends on another request.
onnxruntime runs the same file on one thread, both in that way and in batches. Both sides tokenize.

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
# The sentences in one call of onnxruntime. 32 is the default of sentence-transformers.
PEER_BATCH_SIZES = {"onnxruntime, one sentence at a time": 1, "onnxruntime, batches of 32": 32}
# The inputs of the model, and the fields of a tokenizer's encoding that fill them.
ENCODING_FIELDS = {"input_ids": "ids", "attention_mask": "attention_mask", "token_type_ids": "type_ids"}
WORDS = "a validator runs the model in its sandbox and signs what comes out before any client pays for that answer".split()


def seconds(action):
    start = time.perf_counter()
    action()
    return time.perf_counter() - start


def added_time(name, asked, net, gateway, given):
    """The SDK runs the very job that the gateway has made of the request."""
    job = job_of(asked.send(gateway))
    proof = net.folder / "proof.json"
    proof.write_bytes(gateway.proof(job))
    fuel = httpx.get(f"{net.api()}/v1/jobs/{job}").json()["fuel_limit"]
    command = [given.sdk_jobs, proof, str(fuel)]
    with subprocess.Popen(command, cwd=net.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as sdk:

        def through_sdk():
            sdk.stdin.write(b"\n")
            assert sdk.stdout.readline()

        through_sdk()
        times = {through_sdk: [], lambda: job_of(asked.send(gateway)): []}
        for _ in range(given.jobs):
            for action, taken in times.items():
                # Otherwise a job would begin just after a block, and any delay would hide in the wait for the next.
                time.sleep(random.uniform(0.2, 0.4))
                taken.append(seconds(action))
    direct, through = (1e3 * statistics.median(taken) for taken in times.values())
    print(f"{name}, median of {given.jobs}: SDK {direct:.1f} ms, gateway {through:.1f} ms, {through / direct - 1:+.1%}")


def onnxruntime_seconds(session, tokenizer, texts, batch_size):
    """The CPU time for all texts. They are sorted by length, so that a batch needs little padding."""
    start = time.process_time()
    encodings = sorted(map(tokenizer.encode, texts), key=len)
    for at in range(0, len(encodings), batch_size):
        batch = encodings[at : at + batch_size]
        for one in batch:
            one.pad(len(batch[-1]))
        session.run(None, {name: np.array([getattr(one, field) for one in batch]) for name, field in ENCODING_FIELDS.items()})
    return time.process_time() - start


def seat_seconds(net, gateway, texts):
    """The CPU time with which one validator answers all texts."""
    before = net.cpu_seconds()
    answer = gateway.openai.embeddings.create(model=MINILM, input=texts)
    cpu = net.cpu_seconds() - before
    jobs = [one.id.partition("-")[0] for one in answer.data]
    seats = {job: httpx.get(f"{net.api()}/v1/jobs/{job}").json()["seats"] for job in set(jobs)}
    # A seat that was called and then released has done less than a run, or nothing.
    runs = sum(seat["answer"] is not None for job in jobs for seat in seats[job])
    return cpu * len(texts) / runs


def median_and_range(values):
    return f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"


def seat_cost(net, gateway, model_file, count):
    draw = random.Random(1)
    tokenizer = tokenizers.Tokenizer.from_file(hf_hub_download(MINILM, "tokenizer.json"))
    tokenizer.no_padding()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(model_file, options)
    seats = []
    peers = {name: [] for name in PEER_BATCH_SIZES}
    tokens = []
    for _ in range(1 + ROUNDS):
        texts = [" ".join(draw.choices(WORDS, k=draw.randrange(5, 30))) for _ in range(count)]
        tokens += [len(tokenizer.encode(text)) for text in texts]
        seats.append(seat_seconds(net, gateway, texts))
        for name, batch_size in PEER_BATCH_SIZES.items():
            peers[name].append(onnxruntime_seconds(session, tokenizer, texts, batch_size))
    print(f"\n{count:,} sentences of {statistics.mean(tokens):.0f} tokens on average; median and range of {ROUNDS} rounds\n")
    print("| |CPU seconds|a seat, as a multiple|\n|---|--:|--:|")
    # The first round warms all sides.
    print(f"|a seat|{median_and_range(seats[1:])}| |")
    for name, times in peers.items():
        ratios = [seat / peer for seat, peer in zip(seats, times, strict=True)]
        print(f"|{name}|{median_and_range(times[1:])}|{median_and_range(ratios[1:])}|")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("--sdk-jobs", type=pathlib.Path, help="the built example; by default examples/sdk_jobs beside the binary")
    parser.add_argument("--jobs", type=int, default=30, help="for each median")
    parser.add_argument("--sentences", type=int, default=SENTENCES, help="in each round")
    parser.add_argument("--only", nargs="+", choices=[*TIMED, "seat"], default=[*TIMED, "seat"])
    given = parser.parse_args()
    given.sdk_jobs = (given.sdk_jobs or given.palisade.parent / "examples/sdk_jobs").resolve()
    with tempfile.TemporaryDirectory() as home, local_net.running(given.palisade) as net:
        os.environ |= {"XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        palisade = Palisade(net.program, net.folder)
        with Gateway(palisade) as gateway:
            for name, (source, asked) in TIMED.items():
                if name in given.only:
                    palisade.json("model", "import", source)
                    added_time(name, asked, net, gateway, given)
            if "seat" in given.only:
                seat_cost(net, gateway, palisade.json("model", "import", MINILM)["file"], given.sentences)


if __name__ == "__main__":
    main()
