"""What the recipient of a proof and an auditor do, and restoring records from proofs."""

import functools
import pathlib
from typing import Any

import palisade
from width.feature import Feature, NoPeer, interface
from width.features import tensors
from width.features.records import NO_PROOFS, Recorded
from width.stopwatch import Stopwatch

UNPROVEN = NoPeer("a plain answer has no proof")


class Verify(Feature):
    name = "verifying a proof"
    sizes = tensors.Tensors.sizes

    def prepare(self) -> None:
        self.model = tensors.pushed(self.bench)
        proof = self.bench.client.run(self.model, tensors.images(self.count)).proof
        self.file = proof.save(self.bench.new_path(".json"))
        self.checkpoint = proof.checkpoint

    def verify(self, watch: Stopwatch, *options: str) -> None:
        trusted = [f"--checkpoint={self.checkpoint}", f"--model={self.model}"]
        report = self.bench.timed_command(watch, "verify", self.file, *trusted, *options)
        assert report["verdict"] == "proven"

    @interface("`verify`", UNPROVEN)
    def command(self, watch: Stopwatch) -> None:
        self.verify(watch)

    @interface("`verify --rerun`", UNPROVEN)
    def rerun_command(self, watch: Stopwatch) -> None:
        self.verify(watch, "--rerun")

    @interface("Python", UNPROVEN)
    def python(self, watch: Stopwatch) -> None:
        with watch:
            proven = palisade.verify(self.file, checkpoint=self.checkpoint, model=self.model)
        assert proven
        assert len(proven.outputs["label"]) == self.count


class Exported(Recorded):
    @functools.cached_property
    def file(self) -> pathlib.Path:
        return self.export(self.bench.new_path(".jsonl"))


class Audit(Exported):
    name = "auditing"

    @interface("`audit`", NO_PROOFS)
    def command(self, watch: Stopwatch) -> None:
        records = self.records
        scope = [f"--account={records.client.address}", f"--from={records.first_day}"]
        page = f"--report={self.bench.new_path('.html')}"
        arguments = ["audit", self.file, f"--model={records.model}", *scope, page]
        report = self.bench.timed_command(watch, *arguments)
        assert report["verdict"] == "clean", report

    @interface("Python", NO_PROOFS)
    def python(self, watch: Stopwatch) -> None:
        records = self.records
        node = self.bench.net.api()
        scope: dict[str, Any] = {"accounts": records.client.address, "start": records.first_day}
        file = self.file
        with watch:
            rows = palisade.audit(file, models=records.model, checkpoint=node, nodes=node, **scope)
        assert rows.attrs["verdict"] == "clean"
        assert list(rows["status"]) == ["shown"] * self.count


class Restore(Exported):
    name = "restoring records"

    @interface("`decisions import`", NO_PROOFS)
    def command(self, watch: Stopwatch) -> None:
        database = f"--database={self.bench.new_path('.db')}"
        self.bench.timed_command(watch, database, "decisions", "import", self.file)
        assert self.bench.net.json(database, "database", "status")["records"] == self.count
