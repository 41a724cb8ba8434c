"""Decisions about the rows of a table, by 100 trees of XGBoost."""

import dataclasses
import functools
import io
import json
import pathlib
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import numpy as np
import pandas as pd
import xgboost
import xlsxwriter
from table_models import NARROW_COLUMNS, WIDE_COLUMNS, applicants, training_data

from palisade import import_model
from width import open_inference
from width.bench import Bench
from width.feature import Feature, Sizes, interface, peer
from width.peers import trees
from width.peers.process import in_new_process
from width.stopwatch import Stopwatch

# What the import allows between a model and its export.
SCORE_DIFFERENCE_MAX = 1e-4
# SHAP values are another method, so they need not always have our first reason among their four.
REASONS_AGREEING_MIN = 0.8
CALLS_AT_ONCE = 16
LONE_CALLERS = 1_000


@functools.cache
def pushed(bench: Bench, columns: int, reasons: trees.Reasons) -> tuple[str, pathlib.Path]:
    """Returns the name of the model, and its file for XGBoost."""
    sample, is_bad = training_data(columns)
    model = xgboost.XGBClassifier(
        n_estimators=100, max_depth=4, learning_rate=0.05, enable_categorical=True, n_jobs=1
    ).fit(sample, is_bad)
    file = bench.new_path(".ubj")
    model.save_model(file)
    import_model(
        model,
        sample=sample,
        name=file.stem,
        labels=["good", "bad"],
        policy={"score": "bad", **trees.BANDS},
        baseline="medians" if reasons == "with reasons" else None,
    )
    bench.push(file.stem)
    return file.stem, file


def decisions_of(rows: Iterable[tuple[float, str, Iterable[str]]]) -> pd.DataFrame:
    """Takes the score, band and reasons of each row, and gives them the columns of `run --csv`."""
    joined = [(score, band, ";".join(filter(None, reasons))) for score, band, reasons in rows]
    return pd.DataFrame(joined, columns=["score", "answer", "reasons"])


def read_csv(text: str) -> pd.DataFrame:
    return pd.read_csv(io.StringIO(text), keep_default_na=False)


class Table(Feature):
    columns = NARROW_COLUMNS
    reasons: trees.Reasons = "without reasons"

    def prepare(self) -> None:
        self.model, file = pushed(self.bench, self.columns, self.reasons)
        self.trees = trees.Trees(file, self.reasons, self.bench.peer_database)
        trees.load(file)

    def cases(self) -> pd.DataFrame:
        """The same rows each time, with new references, because a case is decided only once."""
        cases = applicants(self.count, self.columns, self.bench.new_name())
        # So that even a lone row is declined, and has reasons.
        cases.loc[0, ["value_0", "value_2"]] = [0.9, 0.1]
        return cases

    def parts(self, rows: int) -> list[pd.DataFrame]:
        cases = self.cases()
        return [cases[start : start + rows] for start in range(0, self.count, rows)]

    def bodies(self, rows: int) -> list[bytes]:
        """The cases as calls of `:predict`, with that many rows in each."""
        instances = self.cases().to_dict("records")
        references = [instance.pop("reference") for instance in instances]
        parts = (slice(start, start + rows) for start in range(0, self.count, rows))
        calls = ({"instances": instances[it], "references": references[it]} for it in parts)
        return [json.dumps(call).encode() for call in calls]

    def predict(self, watch: Stopwatch, bodies: list[bytes], callers: int) -> pd.DataFrame:
        gateway = self.bench.gateway
        path = f"/v1/models/{self.model}:predict"
        with watch:
            answers = gateway.post_together(path, bodies, min(callers, len(bodies)))
        rows = (row for answer in answers for row in json.loads(answer)["predictions"])
        return decisions_of(
            (
                row["decision"]["score"],
                row["decision"]["band"],
                [reason["column"] for reason in row.get("reasons", [])],
            )
            for row in rows
        )

    def peer_predicts(self, watch: Stopwatch, batches: list[list[bytes]]) -> pd.DataFrame:
        with watch:
            answers = [self.trees.decide_calls(bodies) for bodies in batches]
        return pd.DataFrame([row for answer in answers for row in json.loads(answer)])

    def check(self, ours: pd.DataFrame, theirs: pd.DataFrame) -> None:
        assert len(ours) == len(theirs) == self.count
        np.testing.assert_allclose(ours["score"], theirs["score"], atol=SCORE_DIFFERENCE_MAX)
        distances = abs(theirs["score"].to_numpy()[:, None] - list(trees.BANDS.values()))
        is_at_limit = distances.min(axis=1) < SCORE_DIFFERENCE_MAX
        assert ((ours["answer"] == theirs["answer"]) | is_at_limit).all()
        if self.reasons == "with reasons":
            explained = theirs["reasons"] != ""
            pairs = zip(ours["reasons"][explained], theirs["reasons"][explained], strict=True)
            agreeing = np.mean([own.split(";")[0] in other.split(";") for own, other in pairs])
            assert agreeing >= REASONS_AGREEING_MIN, agreeing


class Decisions(Table):
    name = f"decisions, {NARROW_COLUMNS} columns"
    sizes = Sizes("row", small=1, large=24_000)
    call_rows = 1_000

    def csv_file(self) -> pathlib.Path:
        file = self.bench.new_path(".csv")
        self.cases().to_csv(file, index=False)
        return file

    def xlsx_file(self) -> pathlib.Path:
        file = self.bench.new_path(".xlsx")
        cases = self.cases()
        with xlsxwriter.Workbook(file) as workbook:
            sheet = workbook.add_worksheet()
            for at, (name, cells) in enumerate(cases.items()):
                sheet.write_column(0, at, [name, *cells])
        return file

    def run(self, watch: Stopwatch, file: pathlib.Path, *options: str) -> pd.DataFrame:
        with watch:
            printed = self.bench.command("run", self.model, file, "--csv", *options)
        return read_csv(printed)

    def peer_runs(self, watch: Stopwatch, model: trees.Trees, file: pathlib.Path) -> pd.DataFrame:
        with watch:
            printed = in_new_process(model.decide_file, file)
        return read_csv(printed)

    @peer("a script: pandas, XGBoost, SQLite")
    def csv_script(self, watch: Stopwatch) -> Any:
        return self.peer_runs(watch, self.trees, self.csv_file())

    @peer("a script: calamine, XGBoost, SQLite")
    def xlsx_script(self, watch: Stopwatch) -> Any:
        return self.peer_runs(watch, self.trees, self.xlsx_file())

    @peer("a script: pandas, XGBoost")
    def local_script(self, watch: Stopwatch) -> Any:
        model = dataclasses.replace(self.trees, database=None)
        return self.peer_runs(watch, model, self.csv_file())

    @peer("XGBoost, SQLite")
    def library(self, watch: Stopwatch) -> Any:
        cases = self.cases()
        with watch:
            return self.trees.decide(cases)

    @peer("json, XGBoost, SQLite")
    def handler(self, watch: Stopwatch) -> Any:
        return self.peer_predicts(watch, [[body] for body in self.bodies(self.call_rows)])

    @interface("`run`, CSV", csv_script)
    def csv_command(self, watch: Stopwatch) -> Any:
        return self.run(watch, self.csv_file())

    @interface("`run`, xlsx", xlsx_script)
    def xlsx_command(self, watch: Stopwatch) -> Any:
        return self.run(watch, self.xlsx_file())

    @interface("`run --local`", local_script)
    def local_command(self, watch: Stopwatch) -> Any:
        return self.run(watch, self.csv_file(), "--local")

    @interface("Python", library)
    def python(self, watch: Stopwatch) -> Any:
        client = self.bench.client
        model = client.model(self.model)
        cases = self.cases()
        with watch:
            # A result decodes its decision and reasons only when they are read.
            answers = [(it.decision, it.reasons) for it in client.map(model, cases)]
        return decisions_of(
            (decision.score, decision.band, [reason.column for reason in reasons])
            for decision, reasons in answers
        )

    @interface("`:predict`", handler)
    def predict_route(self, watch: Stopwatch) -> Any:
        return self.predict(watch, self.bodies(self.call_rows), CALLS_AT_ONCE)

    @interface("Open Inference", library)
    def infer_route(self, watch: Stopwatch) -> Any:
        gateway = self.bench.gateway
        path = f"/v2/models/{self.model}/infer"
        calls = [
            open_inference.encode({name: cells.to_numpy() for name, cells in part.items()})
            for part in self.parts(self.call_rows)
        ]
        with watch, ThreadPoolExecutor(CALLS_AT_ONCE) as callers:
            answers = list(callers.map(lambda call: gateway.post(path, *call), calls))
        return decisions_of(
            (scores[1], band, outputs["reasons"][at] if "reasons" in outputs else ())
            for outputs in map(open_inference.decode, answers)
            for at, (scores, band) in enumerate(
                zip(outputs["scores"], outputs["decision"], strict=True)
            )
        )


class WideDecisions(Decisions):
    name = f"decisions, {WIDE_COLUMNS} columns"
    sizes = Sizes("row", small=1, large=2_000)
    columns = WIDE_COLUMNS
    # The gateway limits the number of values in a JSON body.
    call_rows = 500


class Reasons(Decisions):
    name = "decisions with reasons"
    sizes = Sizes("row", small=1, large=6_000)
    reasons = "with reasons"


class ManyCallers(Table):
    name = f"decisions for up to {LONE_CALLERS:,} callers"
    sizes = Sizes("call", small=16, large=8_000)

    @peer("json, XGBoost, SQLite, for all waiting calls at once")
    def handler(self, watch: Stopwatch) -> Any:
        bodies = self.bodies(1)
        starts = range(0, self.count, LONE_CALLERS)
        return self.peer_predicts(watch, [bodies[at : at + LONE_CALLERS] for at in starts])

    @interface("`:predict`", handler)
    def predict_route(self, watch: Stopwatch) -> Any:
        return self.predict(watch, self.bodies(1), LONE_CALLERS)
