"""Runs a language model of billions of parameters, and reports time, memory and price.

The model has the shape of a published one, and random weights. It is imported, pushed to a default
testnet and asked through the gateway, and the answer's proof is verified. With --local it runs
through `palisade run --local` instead. No process may need 500 MiB beside the weights that it loads.
"""

import argparse
import collections
import contextlib
import json
import math
import os
import pathlib
import subprocess
import tempfile
import threading
import time
import urllib.error
import urllib.request

import local_net
import numpy as np

Shape = collections.namedtuple("Shape", "layers width inner heads kv_heads vocabulary is_tied")
SHAPES = {
    "small": Shape(4, 512, 1_536, 4, 2, 32_000, True),
    "3b": Shape(28, 3_072, 8_192, 24, 8, 128_256, True),  # Llama 3.2 3B
    "8b": Shape(32, 4_096, 14_336, 32, 8, 128_256, False),  # Llama 3.1 8B
}
NAME = "large"
PROMPT = range(100, 1_100)
ANSWER_TOKENS = 16
MEMORY_MIB_MAX = 500
PIECE = 1 << 20


def tensors_of(shape):
    width = shape.width
    kv_width = shape.width // shape.heads * shape.kv_heads
    layer = {
        "input_layernorm": [width],
        "self_attn.q_proj": [width, width],
        "self_attn.k_proj": [kv_width, width],
        "self_attn.v_proj": [kv_width, width],
        "self_attn.o_proj": [width, width],
        "post_attention_layernorm": [width],
        "mlp.gate_proj": [shape.inner, width],
        "mlp.up_proj": [shape.inner, width],
        "mlp.down_proj": [width, shape.inner],
    }
    tensors = {"model.embed_tokens": [shape.vocabulary, width], "model.norm": [width]}
    tensors |= {f"model.layers.{at}.{name}": dims for at in range(shape.layers) for name, dims in layer.items()}
    return tensors if shape.is_tied else tensors | {"lm_head": [shape.vocabulary, width]}


def write_weights(path, tensors):
    """Writes a safetensors file. Its values are random slices of one pool, which is faster than drawing all."""
    header = {}
    end = 0
    for name, dims in tensors.items():
        start = end
        end = end + 2 * math.prod(dims)
        header[f"{name}.weight"] = {"dtype": "BF16", "shape": dims, "data_offsets": [start, end]}
    random = np.random.default_rng(1)
    normal = 0.02 * random.standard_normal(8 * PIECE, np.float32)
    matrices, norms = ((values.view(np.uint32) >> 16).astype("<u2") for values in (normal, 1 + normal))
    with path.open("wb") as file:
        text = json.dumps(header).encode()
        file.write(len(text).to_bytes(8, "little") + text)
        for dims in tensors.values():
            pool = norms if len(dims) == 1 else matrices
            for left in range(math.prod(dims), 0, -PIECE):
                file.write(pool[random.integers(7 * PIECE) :][: min(left, PIECE)])


def write_checkpoint(folder, shape):
    config = {
        "model_type": "llama",
        "architectures": ["LlamaForCausalLM"],
        "num_hidden_layers": shape.layers,
        "hidden_size": shape.width,
        "intermediate_size": shape.inner,
        "num_attention_heads": shape.heads,
        "num_key_value_heads": shape.kv_heads,
        "vocab_size": shape.vocabulary,
        "tie_word_embeddings": shape.is_tied,
        "max_position_embeddings": 131_072,
        "rms_norm_eps": 1e-5,
        "rope_theta": 500_000.0,
        "rope_scaling": {
            "rope_type": "llama3",
            "factor": 32.0,
            "low_freq_factor": 1.0,
            "high_freq_factor": 4.0,
            "original_max_position_embeddings": 8_192,
        },
        "eos_token_id": 1,
    }
    spaces = {"type": "Metaspace", "replacement": "▁", "prepend_scheme": "always", "split": True}
    words = {"type": "WordLevel", "unk_token": "▁w0", "vocab": {f"▁w{at}": at for at in range(shape.vocabulary)}}
    tokenizer = {"version": "1.0", "added_tokens": [], "pre_tokenizer": spaces, "decoder": spaces, "model": words}
    (folder / "config.json").write_text(json.dumps(config))
    (folder / "tokenizer.json").write_text(json.dumps(tokenizer))
    write_weights(folder / "model.safetensors", tensors_of(shape))


class Memory:
    """The peak of resident memory, in MiB, of the watched processes and their descendants."""

    def __init__(self):
        self.watched = {}
        self.peaks = collections.defaultdict(float)
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self):
        while True:
            start = time.thread_time()
            for pid, name in list(self.watched.items()):
                self.sample(pid, name)
            # Measuring takes at most 4 % of a core.
            time.sleep(max(0.05, 25 * (time.thread_time() - start)))

    def sample(self, pid, name):
        folder = pathlib.Path(f"/proc/{pid}")
        with contextlib.suppress(OSError, IndexError):
            # The hidden modes of the binaries, such as `__loader`.
            modes = [word[2:] for word in (folder / "cmdline").read_text().split("\0") if word.startswith("__")]
            key = ": ".join([name, *modes[:1]])
            kib = int((folder / "status").read_text().split("VmHWM:")[1].split()[0])
            self.peaks[key] = max(self.peaks[key], kib / 1_024)
            for children in folder.glob("task/*/children"):
                for child in children.read_text().split():
                    self.sample(child, name)


@contextlib.contextmanager
def step(name):
    start = time.monotonic()
    yield
    print(f"{name:32}{time.monotonic() - start:8.1f} s", flush=True)


class Run:
    def __init__(self, program, folder):
        self.program = program
        self.folder = folder
        self.memory = Memory()

    @contextlib.contextmanager
    def started(self, name, *command):
        with subprocess.Popen([*command, "--output", "json"], cwd=self.folder, stdout=subprocess.PIPE) as process:
            self.memory.watched[process.pid] = name
            try:
                yield process
            finally:
                del self.memory.watched[process.pid]
                process.kill()

    def palisade(self, name, *args, exit_code=0):
        with step(name), self.started(name, self.program, *args) as process:
            printed, _ = process.communicate()
            assert process.returncode == exit_code, printed
        return json.loads(printed)

    def locally(self):
        prompt = " ".join(f"w{token}" for token in PROMPT)
        ran = self.palisade("run --local", "run", "--local", NAME, f"--prompt={prompt}", f"--max-tokens={ANSWER_TOKENS}")
        assert ran["results"][0]["response"]["tokens"] == ANSWER_TOKENS, ran
        print({key: ran[key] for key in ("fuel", "cpu_ms", "memory_bytes", "seat_price")})

    def as_paid_job(self, net):
        self.memory.watched |= dict.fromkeys(net.nodes(), "node")
        pushed = self.palisade("push", "model", "push", NAME)
        print({key: pushed[key] for key in ("model_fee", "model_deposit")})
        with self.started("gateway", self.program, "gateway", "--listen", "127.0.0.1:0") as process:
            with step("start of the gateway"):
                address = json.loads(process.stdout.readline())
            prompt = " ".join(f"w{token}" for token in PROMPT)
            request = {"model": NAME, "prompt": prompt, "max_tokens": ANSWER_TOKENS, "temperature": 0}
            with step("job, with loading"):
                answer = json.loads(ask(address, "/v1/completions", json.dumps(request).encode()))
            print(answer)
            assert answer["usage"]["total_tokens"] == len(PROMPT) + ANSWER_TOKENS
            job = answer["id"]
            (self.folder / "proof.json").write_bytes(ask(address, f"/v1/proofs/{job}"))
        trust = ["--checkpoint", net.palisade("chain", "checkpoint").strip(), "--history", net.api()]
        report = self.palisade("verify", "verify", "proof.json", *trust, "--model", NAME, exit_code=10)
        assert [warning["code"] for warning in report["warnings"]] == ["local_chain", "shortened_answer"]
        print(net.palisade("job", "show", job))

    def check_memory(self, weights_mib):
        """A runner's tensors are limited by its job."""
        too_large = []
        for name, peak in sorted(self.memory.peaks.items()):
            beside = peak - weights_mib if name.endswith(("loader", "runner")) else peak
            print(f"{name:32}{peak:8.0f} MiB at most, {max(beside, 0):5.0f} MiB beside the weights")
            too_large += [name] if beside >= MEMORY_MIB_MAX and not name.endswith("runner") else []
        # A small model can be loaded between two samples.
        assert weights_mib < MEMORY_MIB_MAX or any(name.endswith("loader") for name in self.memory.peaks)
        assert not too_large, f"more than {MEMORY_MIB_MAX} MiB: {too_large}"


def ask(gateway, path, body=None):
    token = pathlib.Path(gateway["token_file"]).read_text().strip()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    try:
        with urllib.request.urlopen(urllib.request.Request(gateway["url"] + path, body, headers)) as response:
            return response.read()
    except urllib.error.HTTPError as error:
        raise SystemExit(f"{path}: {error.read().decode()}") from None


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=pathlib.Path)
    parser.add_argument("--shape", choices=SHAPES, default="small")
    parser.add_argument("--precision", choices=["int8", "int4"], default="int8")
    parser.add_argument("--local", action="store_true")
    args = parser.parse_args()
    program = args.program.resolve()
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"XDG_DATA_HOME": f"{home}/data", "XDG_STATE_HOME": f"{home}/state"}
        run = Run(program, pathlib.Path(home))
        with tempfile.TemporaryDirectory() as source:
            with step("checkpoint"):
                write_checkpoint(pathlib.Path(source), SHAPES[args.shape])
            imported = run.palisade("import", "model", "import", source, "--name", NAME, "--precision", args.precision)
        weights_mib = pathlib.Path(imported["file"]).stat().st_size / (1 << 20)
        print(f"the model has {weights_mib:.0f} MiB", flush=True)
        if args.local:
            run.locally()
        else:
            # The nodes download the model, as on a real network, so that the memory for that is measured.
            os.environ["PALISADE__STORAGE__LINK_MODELS_FROM"] = "[]"
            # With the default, the three copies of a model would take a minute for each GiB.
            os.environ["PALISADE__NET__UPLINK"] = "512MiB"
            with local_net.running(program) as net:
                run.folder = net.folder
                run.as_paid_job(net)
        run.check_memory(weights_mib)


if __name__ == "__main__":
    main()
