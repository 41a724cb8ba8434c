#!/usr/bin/env python3
"""Compares the CPU time of an imported decoder with that of onnxruntime, each on one thread.

    tokens.py --palisade PALISADE --cache FOLDER [--model REPOSITORY] [--runs N]

Needs PyTorch and the packages of `.ci/builder-requirements.txt`. `palisade run --local` runs the imported
model. onnxruntime runs its own builder's export with weights of the same width, and updates its KV cache in
place, as onnxruntime-genai does. Both compute logits only for the last token of a prompt, but only onnxruntime may
round activations to 8 bits. FOLDER keeps the models for the next time.

The two take turns, and the best run of each counts. A further token is the difference between a long and a short
answer. Prints a Markdown table, and fails if a ratio is above its limit.
"""

import argparse
import json
import os
import pathlib
import subprocess
import sys
import time

import numpy as np
import onnxruntime

# The name, the bits of a weight, the tokens of the prompt, the further tokens, and the highest ratio allowed.
ROWS = [
    ("a prompt of 2,000 tokens", 4, 2_000, 0, 1.5),
    ("a further token", 8, 18, 64, 1.25),
    ("a further token", 4, 18, 64, 1.9),
]
CONSTRAINT_RATIO_MAX = 1.2


def exported(model, bits, cache):
    """The folder with the export of onnxruntime's builder."""
    folder = cache / f"{model.replace('/', '--')}-int{bits}-last-logits"
    if not (folder / "genai_config.json").exists():
        options = ["-m", model, "-o", folder, "-p", f"int{bits}", "-e", "cpu", "-c", cache / "downloads"]
        builder = [sys.executable, "-m", "onnxruntime_genai.models.builder"]
        extras = ["--extra_options", "hf_token=false", "prune_lm_head=true"]
        subprocess.run([*builder, *options, *extras], stdout=sys.stderr, check=True)
    return folder


def ours(given, bits):
    """Gives a function that generates `limit` tokens, and returns nanoseconds of CPU and the fuel."""

    def palisade(*arguments, text=None):
        command = [given.palisade, *arguments, "--output=json"]
        env = os.environ | {"XDG_DATA_HOME": str(given.cache.resolve())}
        return json.loads(subprocess.check_output(command, env=env, input=text, text=True))

    root = palisade("model", "import", given.model, f"--precision=int{bits}")["root"]

    def run(prompt, limit, form=None):
        request = {"task": "generation", "prompt": {"tokens": prompt}, "max_tokens": limit}
        report = palisade("run", "--local", root, "--requests=-", text=json.dumps(request | {"format": form}))
        assert report["results"][0]["response"]["tokens"] == limit, "the answer has ended early"
        return report["cpu_ms"] * 1e6, report["fuel"]

    return run


def prompt_of(length):
    """Models go on repeating it, so their answers do not end."""
    return [1_000 + at % 3 for at in range(length)]


def theirs(folder):
    """Gives a function that generates `limit` tokens, and returns the CPU time in nanoseconds."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    options.log_severity_level = 3
    session = onnxruntime.InferenceSession(folder / "model.onnx", options)
    sizes = json.loads((folder / "genai_config.json").read_text())["model"]["decoder"]

    def run(prompt, limit):
        start = time.process_time_ns()
        binding = session.io_binding()
        binding.bind_output("logits")
        shape = 1, sizes["num_key_value_heads"], len(prompt) + limit, sizes["head_size"]
        caches = {port.name: np.zeros(shape, np.float32) for port in session.get_inputs() if "past" in port.name}
        for name, array in caches.items():
            cache = onnxruntime.OrtValue.ortvalue_from_numpy(array)
            binding.bind_ortvalue_input(name, cache)
            binding.bind_ortvalue_output(name.replace("past_key_values", "present"), cache)
        tokens = np.int64([prompt])
        for length in range(len(prompt), len(prompt) + limit):
            mask = np.ones((1, length), np.int64)
            binding.bind_cpu_input("input_ids", tokens)
            binding.bind_cpu_input("attention_mask", mask)
            binding.bind_output("logits")
            session.run_with_iobinding(binding)
            tokens = binding.get_outputs()[0].numpy()[:, -1:].argmax(-1)
        return time.process_time_ns() - start

    return run


def constraint_ratios(run, runs):
    """The CPU time and the fuel of 64 tokens under a constraint, each divided by that without one."""
    forms = [{"regex": "[a-m ]{1000}"}, None]
    best = np.min([[run(prompt_of(18), 64, form) for form in forms] for _ in range(runs)], axis=0)
    return best[0] / best[1]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--palisade", required=True)
    parser.add_argument("--cache", type=pathlib.Path, required=True, metavar="FOLDER")
    parser.add_argument("--model", default="HuggingFaceTB/SmolLM2-135M-Instruct", metavar="REPOSITORY")
    parser.add_argument("--runs", type=int, default=5)
    given = parser.parse_args()
    # A local run takes as many threads as it has cores.
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    runners = {bits: ours(given, bits) for bits in (4, 8)}
    failed = False
    print("| | ms | onnxruntime | ratio | million fuel |\n" + "|---" * 5 + "|")
    for name, bits, length, further, ratio_max in ROWS:
        peer = theirs(exported(given.model, bits, given.cache))
        prompt = prompt_of(length)
        best = []
        for limit in sorted({1, 1 + further}):
            runs = [(*runners[bits](prompt, limit), peer(prompt, limit)) for _ in range(given.runs)]
            best.append(np.min(runs, axis=0) / 1e6)
        ms, fuel, peer_ms = (best[1] - best[0]) / further if further else best[0]
        print(f"| {name}, {bits} bits | {ms:,.1f} | {peer_ms:,.1f} | {ms / peer_ms:.2f} | {fuel:,.1f} |", flush=True)
        failed |= ms / peer_ms > ratio_max
    slower, dearer = constraint_ratios(runners[8], given.runs)
    print(f"\nUnder a constraint, a token takes {slower:.3f} times the time and {dearer:.3f} times the fuel.")
    return int(failed or slower > CONSTRAINT_RATIO_MAX)


if __name__ == "__main__":
    sys.exit(main())
