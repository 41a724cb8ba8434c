#!/usr/bin/env python3
"""Measures the CPU time of a repeated seat, chain included, beside a warm session of onnxruntime on one thread.

    PYTHONPATH=clients/python/src python3 testnet/suite/seat_cost.py PALISADE MODEL.onnx...

Text models get 16 tokens, and image models one image of 224 px. A seat costs the CPU time of all four
nodes and their sandboxes, divided by the seats that attested. Prints a Markdown table with the figures and
their targets, and does not fail if one is missed.
"""

import argparse
import os
import pathlib
import statistics
import time

import local_net
import numpy as np
import onnxruntime
from palisade import Client

TOKENS = 16
ROUNDS = 3
# The jobs of a round, by the number at a time. Several share the cost of their blocks.
PARALLEL = {1: 8, 16: 48}


def target(path):
    """What a seat should cost at most, as a multiple of the time of onnxruntime."""
    return 2 if "minilm" in str(path).lower() else 1.5


def inputs_of(session):
    random = np.random.default_rng(1)
    values = {
        "input_ids": random.integers(1_000, 20_000, (1, TOKENS)),
        "attention_mask": np.ones((1, TOKENS), np.int64),
        "token_type_ids": np.zeros((1, TOKENS), np.int64),
        "pixel_values": random.random((1, 3, 224, 224), np.float32),
    }
    return {declared.name: values[declared.name] for declared in session.get_inputs()}


def session_ms(session, inputs):
    times = []
    for _ in range(15):
        start = time.process_time()
        session.run(None, inputs)
        times.append(time.process_time() - start)
    return 1_000 * statistics.median(times)


def measure(program, path):
    """Returns the cells of a model's row."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(path, options)
    inputs = inputs_of(session)
    with local_net.running(program) as net, Client.testnet(directory=net.folder) as client:
        model = client.model(path)
        fuel = client.run(model, inputs).proof.fuel
        # Every validator gets a seat, and so loads the model.
        seen = set()
        while len(seen) < len(net.nodes()):
            seen.update(map(str, client.run(model, inputs).proof.validators))
        peer = []
        seats = {parallel: [] for parallel in PARALLEL}
        for _ in range(ROUNDS):
            peer.append(session_ms(session, inputs))
            for parallel, times in seats.items():
                before = net.cpu_seconds()
                results = client.map(model, [inputs] * PARALLEL[parallel], parallel=parallel, fuel_limit=fuel)
                count = sum(len(result.proof.validators) for result in results)
                times.append(1_000 * (net.cpu_seconds() - before) / count)
        peer = statistics.median(peer)
        seats = [statistics.median(times) for times in seats.values()]
        costs = [f"{seat:.1f} ms, {seat / peer:.2f} ×" for seat in seats]
        return [path.stem, f"{fuel:,}", f"{peer:.1f} ms", *costs, f"{target(path)} ×", f"{net.peak_mib():.0f} MiB"]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("models", type=pathlib.Path, nargs="+")
    given = parser.parse_args()
    os.environ["PALISADE"] = str(given.palisade.resolve())
    heads = ["model", "fuel", "onnxruntime", *(f"a seat, {count} at a time" for count in PARALLEL), "target", "largest node"]
    print("|" + "|".join(heads) + "|\n" + "|---" * len(heads) + "|")
    for path in given.models:
        print("|" + "|".join(measure(given.palisade, path)) + "|", flush=True)


if __name__ == "__main__":
    main()
