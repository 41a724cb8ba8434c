#!/usr/bin/env python3
"""Measures what sharing jobs gains, on a testnet of four that shares its cores with the client.

    PYTHONPATH=clients/python/src python3 testnet/suite/gathering.py PALISADE [--minilm MODEL.onnx]

Each figure stands beside that of jobs with a single request, in the same run. It measures rows of a table, or
with `--minilm` sentences for all-MiniLM-L6-v2, whose ONNX file is for onnxruntime. Prints a Markdown table, and
does not fail if a target is missed.
"""

import argparse
import asyncio
import contextlib
import itertools
import json
import os
import pathlib
import resource
import statistics
import subprocess
import tempfile
import time
from urllib.parse import urlsplit

import lightgbm
import local_net
import numpy as np
import onnxruntime
import pandas as pd
import seat_cost
from palisade import Client, import_model

MINILM = ("sentence-transformers/all-MiniLM-L6-v2", "--revision", "1110a243fdf4706b3f48f1d95db1a4f5529b4d41")
# With its number and the two special tokens, it has as many tokens as onnxruntime gets.
SENTENCE = "The bank has asked the applicant for one more document in case {}."
NUMBERS = itertools.count()


def applicants(count):
    random = np.random.default_rng(next(NUMBERS))
    numbers = {f"amount_{at}": random.integers(0, 90_000, count) for at in range(8)}
    housing = pd.Categorical(random.choice(["own", "rent", "free"], count), ["own", "rent", "free"])
    return pd.DataFrame({"age": random.integers(18, 80, count), **numbers, "housing": housing})


def hundred_trees():
    frame = applicants(5_000)
    risk = frame.amount_0 - frame.amount_1 + 30_000 * (frame.housing == "rent") - 400 * frame.age
    declined = risk + np.random.default_rng(0).normal(0, 20_000, len(frame)) > 0
    trained = lightgbm.LGBMClassifier(n_estimators=100, verbose=-1).fit(frame, declined)
    return import_model(trained, sample=frame[:500], name="loan", labels=["approved", "declined"])


def rate(count, run):
    start = time.perf_counter()
    run()
    return count / (time.perf_counter() - start)


class Gateway:
    def __init__(self, started):
        self.address, self.token = urlsplit(started["url"]), pathlib.Path(started["token_file"]).read_text().strip()

    def call(self, path, bodies, callers):
        """Has that many connections send the bodies, and returns the seconds and the answer of each."""
        waiting, done = iter(bodies), []
        head = f"POST {path} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {self.token}\r\nContent-Length: "

        async def caller():
            reader, writer = await asyncio.open_connection(self.address.hostname, self.address.port)
            for body in waiting:
                start, body = time.perf_counter(), json.dumps(body)
                writer.write(f"{head}{len(body)}\r\n\r\n{body}".encode())
                lines = (await reader.readuntil(b"\r\n\r\n")).lower()
                answer = await reader.readexactly(int(lines.split(b"content-length:")[1].split()[0]))
                assert lines.split()[1] == b"200", answer
                done.append((time.perf_counter() - start, json.loads(answer)))
            writer.close()

        async def everybody():
            await asyncio.gather(*(caller() for _ in range(callers)))

        asyncio.run(everybody())
        return done


@contextlib.contextmanager
def gateway(net):
    limits = ["--daily-limit", "10000PAL", "--key", "client-1"]
    command = [net.program, "gateway", "--listen", "127.0.0.1:0", "--output", "json", *limits]
    with subprocess.Popen(command, cwd=net.folder, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            yield Gateway(json.loads(process.stdout.readline()))
        finally:
            process.kill()


def tables(net, gateway):
    def rows(count, **members):
        return [{"instances": [row], **members} for row in applicants(count).to_dict("records")]

    def predict(bodies, callers):
        return gateway.call("/v1/models/loan:predict", bodies, callers)

    model = hundred_trees()
    with Client.testnet(directory=net.folder) as client:
        client.map(model, applicants(64), per_job=1)
        few, many = applicants(640), applicants(100_000)
        # The better of two settings, so that the single jobs are not the weaker for their default.
        single = max(rate(len(few), lambda at=at: client.map(model, few, per_job=1, parallel=at)) for at in (32, 128))
        mapped = rate(len(many), lambda: [it.proof.to_bytes() for it in client.map(model, many)])
    yield "rows a second through `map`", f"{single:,.0f}", f"{mapped:,.0f}", f"{mapped / single:.0f} ×", "50 ×"
    bodies = rows(20_000)
    called = rate(len(bodies), lambda: predict(bodies, 1_000))
    yield "rows a second for 1,000 callers", f"{single:,.0f}", f"{called:,.0f}", f"{called / single:.0f} ×", "10 ×"
    # A request that is not stored is never gathered. The two kinds take turns.
    pairs = zip(rows(40, store=False), rows(40), strict=True)
    times = [1_000 * seconds for seconds, _ in predict(itertools.chain(*pairs), 1)]
    apart, lone = statistics.median(times[::2]), statistics.median(times[1::2])
    yield "a lone request", f"{apart:.0f} ms", f"{lone:.0f} ms", f"{lone / apart:.2f} ×", "at most 1.1 ×"


def sentences(net, gateway, path):
    def seat_ms(count, **members):
        bodies = [{"model": MINILM[0], "input": SENTENCE.format(10 + at % 90), "user": str(next(NUMBERS)), **members} for at in range(count)]
        before = net.cpu_seconds()
        answers = [answer for _, answer in gateway.call("/v1/embeddings", bodies, 64)]
        seconds = net.cpu_seconds() - before
        assert {answer["usage"]["total_tokens"] for answer in answers} == {seat_cost.TOKENS}
        jobs = [answer["id"].split("-")[0] for answer in answers]
        seats = {job: len(client.job(job).result().proof.validators) for job in set(jobs)}
        return 1_000 * seconds / sum(map(seats.get, jobs))

    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(path, options)
    net.json("model", "import", *MINILM)
    with Client.testnet(directory=net.folder, account="client-1") as client:
        seat_ms(128)
        peer = lambda: seat_cost.session_ms(session, seat_cost.inputs_of(session))  # noqa: E731
        rounds = [(peer(), seat_ms(128, store=False), seat_ms(640)) for _ in range(3)]
    peer, single, shared = map(statistics.median, zip(*rounds, strict=True))
    name = f"a seat's CPU for a MiniLM sentence, over onnxruntime's {peer:.1f} ms"
    yield name, f"{single / peer:.2f} ×", f"{shared:.1f} ms", f"{shared / peer:.2f} ×", "at most 2 ×"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("--minilm", type=pathlib.Path)
    given = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (4_096, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"PALISADE": str(given.palisade.resolve()), "XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        with local_net.running(given.palisade) as net, gateway(net) as running:
            print("| |single jobs|shared jobs|ratio|target|\n" + "|---" * 5 + "|")
            for cells in sentences(net, running, given.minilm) if given.minilm else tables(net, running):
                print("|" + "|".join(cells) + "|", flush=True)


if __name__ == "__main__":
    main()
