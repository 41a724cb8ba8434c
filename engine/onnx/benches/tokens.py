#!/usr/bin/env python3
"""Compares the CPU time of an imported decoder with that of onnxruntime, each on one thread.

    tokens.py [PROGRAM] --palisade PALISADE --cache FOLDER [--model REPOSITORY] [--runs N]

Needs PyTorch and the packages of `.ci/builder-requirements.txt`. The engine runs what `palisade model import`
writes. onnxruntime runs its own builder's export with weights of the same width, and updates its KV cache in
place, as onnxruntime-genai does. FOLDER keeps the models for the next time.

The two take turns, and the best run of each counts. A further token is the difference between a long and a short
answer. Prints a Markdown table, and fails if a ratio is above its limit.
"""

import contextlib
import json
import pathlib
import subprocess
import sys
import tempfile
import time

import numpy as np
import onnxruntime

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "tests/suite"))
import engine

# The name, the bits of a weight, the tokens of the prompt, the further tokens, and the highest ratio allowed.
ROWS = [
    ("a prompt of 2,000 tokens", 4, 2_000, 0, 1.5),
    ("a further token", 8, 18, 64, 1.25),
    ("a further token", 4, 18, 64, 1.9),
]
CONSTRAINT_RATIO_MAX = 1.2


def exported(model, bits, cache):
    """The folder with the export of onnxruntime's builder."""
    folder = cache / f"{model.replace('/', '--')}-int{bits}"
    if not (folder / "genai_config.json").exists():
        options = ["-m", model, "-o", folder, "-p", f"int{bits}", "-e", "cpu", "-c", cache / "downloads"]
        builder = [sys.executable, "-m", "onnxruntime_genai.models.builder"]
        subprocess.run([*builder, *options, "--extra_options", "hf_token=false"], stdout=sys.stderr, check=True)
    return folder


@contextlib.contextmanager
def ours(program, path, inputs):
    """Gives a function that runs a job, and returns the CPU time in nanoseconds and the fuel."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(engine.pack(inputs))
        file.flush()
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        with subprocess.Popen([program, "--repeat", path, file.name], **pipes) as process:

            def clock():
                return int(pathlib.Path(f"/proc/{process.pid}/schedstat").read_text().split()[0])

            def run():
                start = clock()
                process.stdin.write(b"\n")
                _, fuel = process.stdout.readline().split()
                return clock() - start, int(fuel)

            # The program prints two lines while it loads the model.
            for _ in range(2):
                process.stdout.readline()
            yield run


def theirs(folder):
    """Gives a function that generates `limit` tokens, and returns the CPU time in nanoseconds."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads, options.log_severity_level = 1, 3
    session = onnxruntime.InferenceSession(folder / "model.onnx", options)
    sizes = json.loads((folder / "genai_config.json").read_text())["model"]["decoder"]

    def run(prompt, limit):
        start, binding = time.process_time_ns(), session.io_binding()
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


def constraint_ratios(program, path, vocabulary, runs):
    """The CPU time and the fuel of 64 tokens under a constraint, each divided by that without one."""
    free = engine.generation([100], 64)
    with ours(program, path, free) as plain, ours(program, path, free | engine.constraint(vocabulary)) as constrained:
        best = np.min([(constrained(), plain()) for _ in range(runs)], axis=0)
    return best[0] / best[1]


def main():
    parser = engine.arguments(__doc__)
    parser.add_argument("--palisade", required=True)
    parser.add_argument("--cache", type=pathlib.Path, required=True, metavar="FOLDER")
    parser.add_argument("--model", default="HuggingFaceTB/SmolLM2-135M-Instruct", metavar="REPOSITORY")
    parser.add_argument("--runs", type=int, default=5)
    given = parser.parse_args()
    program, failed = given.program or engine.build("--release"), False
    print("| | ms | onnxruntime | ratio | million fuel |\n" + "|---" * 5 + "|")
    for name, bits, length, further, ratio_max in ROWS:
        path = engine.import_model(given.palisade, given.cache, given.model, f"--precision=int{bits}")
        peer = theirs(exported(given.model, bits, given.cache))
        prompt, best = np.random.default_rng(1).integers(100, 10_000, length), []
        for limit in sorted({1, 1 + further}):
            with ours(program, path, engine.generation(prompt, limit)) as run:
                best.append(np.min([(*run(), peer(prompt, limit)) for _ in range(given.runs)], axis=0) / 1e6)
        ms, fuel, peer_ms = (best[1] - best[0]) / further if further else best[0]
        print(f"| {name}, {bits} bits | {ms:,.1f} | {peer_ms:,.1f} | {ms / peer_ms:.2f} | {fuel:,.1f} |", flush=True)
        failed |= ms / peer_ms > ratio_max
    path = engine.import_model(given.palisade, given.cache, given.model, "--precision=int8")
    config = json.loads((exported(given.model, 8, given.cache) / "genai_config.json").read_text())
    slower, dearer = constraint_ratios(program, path, config["model"]["vocab_size"], given.runs)
    print(f"\nUnder a constraint, a token takes {slower:.3f} times the time and {dearer:.3f} times the fuel.")
    return int(failed or slower > CONSTRAINT_RATIO_MAX)


if __name__ == "__main__":
    sys.exit(main())
