#!/usr/bin/env python3
"""Measures what sharing jobs gains, on a testnet of four that shares its cores with the client.

    PYTHONPATH=clients/python/src python3 testnet/suite/gathering.py PALISADE

Each figure stands beside that of the same client with a job for each row. The gateway gives a call its own job if it
is not to be stored, which also spares that call some writes to the database. Prints a Markdown table, and does not
fail if a target is missed.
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
import tempfile
import threading
import time
from urllib.parse import urlsplit

import lightgbm
import local_net
import numpy as np
import pandas as pd
from palisade import Client, import_model

NUMBERS = itertools.count()
CALLERS = 1_000
CALLED_ROWS = 20_000
# With a job for each row, everything takes many times as long.
SINGLY_CALLED_ROWS = 3_000
SINGLY_MAPPED_ROWS = 640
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
        """Has that many connections send the bodies, and returns the seconds of each."""
        waiting = iter(bodies)
        done = []
        head = f"POST /v1/models/loan:predict HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {self.token}\r\nContent-Length: "

        async def caller():
            reader, writer = await asyncio.open_connection(self.address.hostname, self.address.port)
            for body in waiting:
                start = time.perf_counter()
                body = json.dumps(body)
                writer.write(f"{head}{len(body)}\r\n\r\n{body}".encode())
                lines = (await reader.readuntil(b"\r\n\r\n")).lower()
                answer = await reader.readexactly(int(lines.split(b"content-length:")[1].split()[0]))
                assert lines.split()[1] == b"200", answer
                done.append(time.perf_counter() - start)
            writer.close()

        async def everybody():
            await asyncio.gather(*(caller() for _ in range(callers)))

        asyncio.run(everybody())
        return done


@contextlib.contextmanager
def gateway(net, *options):
    limits = ["--daily-limit", "10000PAL", "--key", "client-1", *options]
    command = [net.program, "gateway", "--listen", "127.0.0.1:0", "--output", "json", *limits]
    with subprocess.Popen(command, cwd=net.folder, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            yield Gateway(process)
        finally:
            process.kill()


def rows(count, **members):
    return [{"instances": [row], **members} for row in applicants(count).to_dict("records")]


def row(title, single, shared, target=""):
    return f"|{title}|{single:,.0f}|{shared:,.0f}|{shared / single:.2f} ×|{target}|"


def measure_map(net, model):
    def map_rate(count, **options):
        frame = applicants(count)
        return rate(count, lambda: [result.proof.to_bytes() for result in client.map(model, frame, **options)])

    with Client.testnet(directory=net.folder) as client:
        client.map(model, applicants(64), per_job=1)
        # The better of two settings, so that the single jobs are not the weaker for their default.
        single = max(map_rate(SINGLY_MAPPED_ROWS, per_job=1, parallel=parallel) for parallel in (32, 128))
        yield row("rows a second through `map`", single, map_rate(MAPPED_ROWS), "50 ×")


def measure_callers(gateway):
    def figures(bodies):
        cpu_before = gateway.cpu_seconds()
        with gateway.thread_counts() as threads:
            called = rate(len(bodies), lambda: gateway.predict(bodies, CALLERS))
        return {"rate": called, "cpu_us": 1e6 * (gateway.cpu_seconds() - cpu_before) / len(bodies), "threads": max(threads)}

    shared = figures(rows(CALLED_ROWS))
    single = figures(rows(SINGLY_CALLED_ROWS, store=False))
    yield row(f"rows a second for {CALLERS:,} callers", single["rate"], shared["rate"], "10 ×")
    yield row("the gateway's CPU for each of these rows, µs", single["cpu_us"], shared["cpu_us"])
    yield row("the gateway's threads meanwhile", single["threads"], shared["threads"])


def measure_lone_requests(gateway):
    """A lone request has its own job either way, so this shows whether it waits for others that might join it."""
    # The first call opens the model.
    gateway.predict(rows(1), 1)
    turns = zip(rows(LONE_REQUESTS, store=False), rows(LONE_REQUESTS), strict=True)
    times = [1_000 * seconds for seconds in gateway.predict(itertools.chain(*turns), 1)]
    yield row("a lone request, ms", statistics.median(times[::2]), statistics.median(times[1::2]), "at most 1.1 ×")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    given = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (4_096, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"PALISADE": str(given.palisade.resolve()), "XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        with local_net.running(given.palisade) as net, gateway(net, "--store-false", "honour") as running:
            model = hundred_trees()
            print("| |a job for each row|shared jobs|ratio|target|\n|---|--:|--:|--:|--:|")
            for line in itertools.chain(measure_map(net, model), measure_lone_requests(running), measure_callers(running)):
                print(line, flush=True)


if __name__ == "__main__":
    main()
