"""Turning a model into one that validators can run."""

import json
import shutil
from typing import Any

import numpy as np
from table_models import NARROW_COLUMNS, WIDE_COLUMNS, trained

from palisade import import_model
from width import published
from width.feature import Feature, NoPeer, Sizes, interface, peer
from width.peers import conversion
from width.stopwatch import Stopwatch

CHECKED_ROWS = 100


class TableImport(Feature):
    name = "importing a table model"
    sizes = Sizes("tree", small=100, large=1_000)

    def prepare(self) -> None:
        self.columns = NARROW_COLUMNS if self.size == "small" else WIDE_COLUMNS
        self.model, self.sample = trained(self.columns, self.count, self.bench.net.folder)

    def describe_input(self) -> str:
        return f"{super().describe_input()}, {self.columns} columns"

    def check(self, ours: Any, theirs: Any) -> None:
        np.testing.assert_allclose(ours, theirs[:CHECKED_ROWS], atol=conversion.DIFFERENCE_MAX)

    @peer("onnxmltools, compared on the sample in onnxruntime")
    def library(self, watch: Stopwatch) -> Any:
        with watch:
            return conversion.convert(self.model, self.sample, self.bench.new_path(".onnx"))

    @interface("Python", library)
    def python(self, watch: Stopwatch) -> Any:
        name = self.bench.new_name()
        with watch:
            import_model(self.model, sample=self.sample, name=name, labels=["good", "bad"])
        file = self.bench.new_path(".csv")
        self.sample[:CHECKED_ROWS].to_csv(file, index=False)
        report = json.loads(self.bench.command("--output=json", "run", "--local", name, file))
        labels = (label for result in report["results"] for label in result["response"]["labels"])
        return [label["score"] for label in labels if label["label"] == "bad"]


class TextImport(Feature):
    name = "importing a text model"
    sizes = Sizes("model", small=1, large=1)

    def prepare(self) -> None:
        self.model = published.EMBEDDER if self.size == "small" else published.CHAT
        self.root = published.imported(self.bench, self.model)["root"]

    def describe_input(self) -> str:
        return self.model.name.partition("/")[2]

    @interface("`model import`", NoPeer("an export by PyTorch is another job"))
    def command(self, watch: Stopwatch) -> None:
        # The files are in the cache, and a new store has no model that could be reused.
        store = self.bench.new_path()
        variables = {"XDG_DATA_HOME": str(store), "HF_HUB_OFFLINE": "1"}
        report = self.bench.timed_command(watch, *self.model.importing, **variables)
        assert report["root"] == self.root
        shutil.rmtree(store)
