"""The models from Hugging Face, each at a fixed commit."""

import functools
import json
import pathlib
from dataclasses import dataclass
from typing import Any

from huggingface_hub import hf_hub_download

from width.bench import Bench


@dataclass(frozen=True)
class Published:
    name: str
    commit: str

    def file(self, name: str) -> pathlib.Path:
        return pathlib.Path(hf_hub_download(self.name, name, revision=self.commit))

    def json(self, name: str) -> Any:
        return json.loads(self.file(name).read_text())

    @property
    def importing(self) -> list[str]:
        """The arguments of the command that imports it."""
        return ["model", "import", self.name, f"--revision={self.commit}"]


EMBEDDER = Published(
    "sentence-transformers/all-MiniLM-L6-v2", "1110a243fdf4706b3f48f1d95db1a4f5529b4d41"
)
CLASSIFIER = Published(
    "distilbert/distilbert-base-uncased-finetuned-sst-2-english",
    "714eb0fa89d2f80546fda750413ed43d93601a13",
)
TAGGER = Published("dslim/bert-base-NER", "d1a3e8f13f8c3566299d95fcfc9a8d2382a9affc")
RERANKER = Published(
    "cross-encoder/ms-marco-MiniLM-L6-v2", "233902d25c440f23af6f7d6e94d2946bac0bee0a"
)
CHAT = Published("HuggingFaceTB/SmolLM2-135M-Instruct", "12fd25f77366fa6b3b4b768ec3050bf629380bac")


@functools.cache
def imported(bench: Bench, model: Published) -> Any:
    """Returns the report of its import, with its `root` and its ONNX `file`."""
    return json.loads(bench.command("--output=json", *model.importing))


@functools.cache
def pushed(bench: Bench, model: Published) -> pathlib.Path:
    """Returns its ONNX file, once the validators have it."""
    file = pathlib.Path(imported(bench, model)["file"])
    bench.push(model.name)
    return file
