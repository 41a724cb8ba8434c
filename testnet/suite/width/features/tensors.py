"""Tensors for an ONNX file, which is the example `digits`."""

import functools
import pathlib
from typing import Any

import local_net
import numpy as np
from numpy.typing import NDArray

from width import open_inference
from width.bench import Bench
from width.feature import Feature, Sizes, interface, peer
from width.peers import runtime
from width.peers.process import in_new_process
from width.stopwatch import Stopwatch

DIGITS = pathlib.Path(local_net.ROOT, "examples/digits/digits.onnx")


@functools.cache
def pushed(bench: Bench) -> str:
    bench.command("model", "import", DIGITS)
    bench.push(DIGITS.stem)
    return DIGITS.stem


def images(count: int) -> NDArray[Any]:
    samples = np.concatenate([np.load(it) for it in sorted(DIGITS.parent.glob("samples/*.npy"))])
    return np.resize(samples, (count, *samples.shape[1:]))


class Tensors(Feature):
    name = "tensors"
    sizes = Sizes("image", small=1, large=20_000)

    def prepare(self) -> None:
        self.model = pushed(self.bench)
        self.images = images(self.count)
        self.file = self.bench.new_path(".npy")
        np.save(self.file, self.images)
        runtime.session(DIGITS)

    def check(self, ours: Any, theirs: Any) -> None:
        assert len(ours["label"]) == self.count
        for name, expected in theirs.items():
            np.testing.assert_allclose(ours[name], expected, atol=1e-4)

    def run(self, watch: Stopwatch, *options: str) -> Any:
        folder = self.bench.new_path()
        with watch:
            self.bench.command("run", self.model, self.file, f"--output-dir={folder}", *options)
        return {file.stem: np.load(file) for file in folder.rglob("*.npy")}

    @peer("a script: onnxruntime, SQLite")
    def script(self, watch: Stopwatch) -> Any:
        with watch:
            return in_new_process(runtime.run_file, DIGITS, self.file, self.bench.peer_database)

    @peer("a script: onnxruntime")
    def local_script(self, watch: Stopwatch) -> Any:
        with watch:
            return in_new_process(runtime.run_file, DIGITS, self.file, None)

    @peer("onnxruntime, SQLite")
    def library(self, watch: Stopwatch) -> Any:
        with watch:
            return runtime.run(DIGITS, self.images, self.bench.peer_database)

    @interface("`run`", script)
    def command(self, watch: Stopwatch) -> Any:
        return self.run(watch)

    @interface("`run --local`", local_script)
    def local_command(self, watch: Stopwatch) -> Any:
        return self.run(watch, "--local")

    @interface("Python", library)
    def python(self, watch: Stopwatch) -> Any:
        model = self.bench.client.model(self.model)
        with watch:
            return self.bench.client.run(model, self.images).outputs

    @interface("Open Inference", library)
    def infer_route(self, watch: Stopwatch) -> Any:
        gateway = self.bench.gateway
        body, headers = open_inference.encode({"image": self.images})
        with watch:
            answer = gateway.post(f"/v2/models/{self.model}/infer", body, headers)
        return open_inference.decode(answer)
