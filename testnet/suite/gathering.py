#!/usr/bin/env python3
"""Measures what sharing jobs gains, on a testnet of four that shares its cores with the client.

    PYTHONPATH=clients/python/src python3 testnet/suite/gathering.py PALISADE [--minilm MODEL.onnx]
    PYTHONPATH=clients/python/src python3 testnet/suite/gathering.py PALISADE --baseline OLD/palisade \\
        --baseline-package OLD/clients/python/src

Each figure stands beside that of jobs with a single request, in the same run. It measures rows of a table, or
with `--minilm` sentences for all-MiniLM-L6-v2, whose ONNX file is for onnxruntime. Prints a Markdown table, and
does not fail if a target is missed.

With `--baseline`, each figure for shared jobs stands beside that of another binary instead. The two take turns, each
time on a new testnet, and the table has the median and the range of the rounds.
"""

import argparse
import asyncio
import contextlib
import itertools
import json
import os
import pathlib
import re
import resource
import statistics
import subprocess
import sys
import tempfile
import threading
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
CALLERS = 1_000
CALLED_ROWS = 20_000
MAPPED_ROWS = 100_000
LONE_REQUESTS = 40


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
    def __init__(self, process):
        started = json.loads(process.stdout.readline())
        self.pid = process.pid
        self.address = urlsplit(started["url"])
        self.token = pathlib.Path(started["token_file"]).read_text().strip()

    def cpu_seconds(self):
        return sum(local_net.cpu_seconds_by_process([self.pid]).values())

    @contextlib.contextmanager
    def thread_counts(self):
        """Yields a list that gets the number of the gateway's threads, twenty times a second."""
        counts = []
        is_over = threading.Event()

        def count():
            while not is_over.wait(0.05):
                counts.append(int(re.search(r"Threads:\s+(\d+)", pathlib.Path(f"/proc/{self.pid}/status").read_text())[1]))

        counter = threading.Thread(target=count)
        counter.start()
        try:
            yield counts
        finally:
            is_over.set()
            counter.join()

    def predict(self, bodies, callers):
        return self.call("/v1/models/loan:predict", bodies, callers)

    def call(self, path, bodies, callers):
        """Has that many connections send the bodies, and returns the seconds and the answer of each."""
        waiting = iter(bodies)
        done = []
        head = f"POST {path} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {self.token}\r\nContent-Length: "

        async def caller():
            reader, writer = await asyncio.open_connection(self.address.hostname, self.address.port)
            for body in waiting:
                start = time.perf_counter()
                body = json.dumps(body)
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
            yield Gateway(process)
        finally:
            process.kill()


def rows(count, **members):
    return [{"instances": [row], **members} for row in applicants(count).to_dict("records")]


def map_rate(client, model):
    many = applicants(MAPPED_ROWS)
    return rate(len(many), lambda: [it.proof.to_bytes() for it in client.map(model, many)])


def tables(net, gateway):
    model = hundred_trees()
    with Client.testnet(directory=net.folder) as client:
        client.map(model, applicants(64), per_job=1)
        few = applicants(640)
        # The better of two settings, so that the single jobs are not the weaker for their default.
        single = max(rate(len(few), lambda at=at: client.map(model, few, per_job=1, parallel=at)) for at in (32, 128))
        mapped = map_rate(client, model)
    yield "rows a second through `map`", f"{single:,.0f}", f"{mapped:,.0f}", f"{mapped / single:.0f} ×", "50 ×"
    bodies = rows(CALLED_ROWS)
    called = rate(len(bodies), lambda: gateway.predict(bodies, CALLERS))
    yield "rows a second for 1,000 callers", f"{single:,.0f}", f"{called:,.0f}", f"{called / single:.0f} ×", "10 ×"
    # A request that is not stored is never gathered. The two kinds take turns.
    pairs = zip(rows(LONE_REQUESTS, store=False), rows(LONE_REQUESTS), strict=True)
    times = [1_000 * seconds for seconds, _ in gateway.predict(itertools.chain(*pairs), 1)]
    apart = statistics.median(times[::2])
    lone = statistics.median(times[1::2])
    yield "a lone request", f"{apart:.0f} ms", f"{lone:.0f} ms", f"{lone / apart:.2f} ×", "at most 1.1 ×"


def figures(net, gateway):
    """One round of what `--baseline` compares, by the titles of the table's rows."""
    model = hundred_trees()
    with Client.testnet(directory=net.folder) as client:
        client.map(model, applicants(64))
        mapped = map_rate(client, model)
    gateway.predict(rows(3), 1)
    lone_seconds = [seconds for seconds, _ in gateway.predict(rows(LONE_REQUESTS), 1)]
    bodies = rows(CALLED_ROWS)
    cpu_before = gateway.cpu_seconds()
    with gateway.thread_counts() as threads:
        called = rate(len(bodies), lambda: gateway.predict(bodies, CALLERS))
    return {
        "rows a second for 1,000 callers": called,
        "rows a second through `map`": mapped,
        "a lone request, ms": 1_000 * statistics.median(lone_seconds),
        "the gateway's threads for 1,000 callers": max(threads),
        "the gateway's CPU for a row, µs": 1e6 * (gateway.cpu_seconds() - cpu_before) / len(bodies),
    }


def compare(given):
    def measure(program, package):
        # Each round is a process, because each binary needs the Python package of its own commit.
        env = os.environ | ({"PYTHONPATH": str(package.resolve())} if package else {})
        done = subprocess.run([sys.executable, __file__, program, "--figures"], env=env, stdout=subprocess.PIPE, check=True)
        return json.loads(done.stdout.splitlines()[-1])

    def cell(values):
        return f"{statistics.median(values):,.0f} ({min(values):,.0f} to {max(values):,.0f})"

    baselines = []
    currents = []
    for _ in range(given.rounds):
        baselines.append(measure(given.baseline, given.baseline_package))
        currents.append(measure(given.palisade, None))
    print("| |baseline|this binary|ratio|\n" + "|---" * 4 + "|")
    for title in currents[0]:
        old = [found[title] for found in baselines]
        new = [found[title] for found in currents]
        print(f"|{title}|{cell(old)}|{cell(new)}|{statistics.median(new) / statistics.median(old):.2f} ×|")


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
    parser.add_argument("--baseline", type=pathlib.Path, help="another binary to compare with")
    parser.add_argument("--baseline-package", type=pathlib.Path, help="clients/python/src of the baseline's commit")
    parser.add_argument("--rounds", type=int, default=3, help="how often --baseline measures each binary")
    parser.add_argument("--figures", action="store_true", help="print one round of that comparison as JSON")
    given = parser.parse_args()
    if given.baseline:
        compare(given)
        return
    resource.setrlimit(resource.RLIMIT_NOFILE, (4_096, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"PALISADE": str(given.palisade.resolve()), "XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        with local_net.running(given.palisade) as net, gateway(net) as running:
            if given.figures:
                print(json.dumps(figures(net, running)))
                return
            print("| |single jobs|shared jobs|ratio|target|\n" + "|---" * 5 + "|")
            for cells in sentences(net, running, given.minilm) if given.minilm else tables(net, running):
                print("|" + "|".join(cells) + "|", flush=True)


if __name__ == "__main__":
    main()
