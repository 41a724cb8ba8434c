"""Imports a model of scikit-learn, XGBoost or LightGBM that takes rows of a table."""

from __future__ import annotations

import json
import logging
import shutil
import tempfile
import uuid
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import numpy as np

from palisade.arguments import PathLike
from palisade.errors import PalisadeError
from palisade.models import NAME, Model
from palisade.process import run_command
from palisade.rows import rows_of
from palisade.tensors import Array

_LOG = logging.getLogger("palisade")
_CARD_BYTES = 128 * 1024
_ROWS_PER_RUN = 4096
_LOOKS_LIKE_IDS = (
    'The column "%s" looks like ids. The model lists all its %d values, and whoever gets the model '
    "can read them. If they are private, train without this column."
)
# XGBoost adds up its leaves in float32, so its own results are no more precise than this.
_SCORE_TOLERANCE = 1e-4
_RELATIVE_TOLERANCE = 1e-5


def import_model(
    model: Any,
    *,
    sample: Any,
    name: str,
    labels: Mapping[Any, str] | Sequence[str] | None = None,
    max_differing: float = 0,
    file: PathLike | None = None,
) -> Model:
    """Converts a fitted classifier, regressor or pipeline, and stores it on this machine as `name`.

    `sample` is a DataFrame or a matrix with rows as the model takes them, such as a few thousand of
    the training data. It gives the columns their names and types. The original and the export both
    run on it, and `max_differing` is the share of rows, from 0 to 1, in which they may differ.

    `labels` names the classes, as a mapping or in the order of `classes_`. `file` is a path for a
    copy of the ONNX file, which is all that an auditor needs.

    Raises `PalisadeError`: `model.differs` with some rows that differ, or `model.refused`.
    """
    if absent := [it for it in ("onnx", "pandas", "sklearn", "skl2onnx") if not find_spec(it)]:
        hint = "Install this package with its extra, as ./clients/python[tables]."
        raise PalisadeError("package.missing", f"import_model needs {', '.join(absent)}", hint)
    stem = name.rpartition("/")[2]
    if not NAME.fullmatch(name) or len(stem) > 64:
        hint = "Use up to 64 letters, digits, dots, dashes and underscores, such as loan-v7."
        raise PalisadeError("input.refused", f"{name!r} is not a name for a model", hint)
    if not 0 <= max_differing <= 1:
        detail = f"max_differing is {max_differing}"
        raise PalisadeError("input.refused", detail, "Give a share from 0 to 1, such as 0.01.")
    with tempfile.TemporaryDirectory(prefix="palisade-") as folder:
        # Proofs show the stem of the file as the model's name.
        export = _Export(model, sample, labels, Path(folder, f"{stem}.onnx"))
        export.compare(max_differing)
        card = export.finish()
        if file is not None:
            shutil.copyfile(export.path, file)
        root = export.store(name)
    return Model(name, root, (), (), _card=card, _source=root, _opened_by=uuid.uuid4())


class _Export:
    """The ONNX file of a model. Creating it converts the model."""

    def __init__(
        self, model: Any, sample: Any, labels: Mapping[Any, str] | Sequence[str] | None, path: Path
    ) -> None:
        # This is imported late because the rest of the package needs only NumPy.
        from palisade.conversion import Converter, Original, Table, columns_read

        self.path = path
        try:
            self.original = original = Original(model, sample)
            self.expected = original.predict(original.sample)
        except (AttributeError, LookupError, NotImplementedError, TypeError, ValueError) as error:
            detail = f"the model fails on the sample: {error}"
            hint = "Pass a fitted model, and rows with the columns and types of its training data."
            raise PalisadeError("model.refused", detail, hint) from error
        if self.expected[0].shape[1:] != (len(original.classes) or 1,):
            hint = "Train and import one model for each target."
            raise PalisadeError("model.refused", "the model predicts several targets", hint)
        self.labels = _labels(original.classes, labels)
        read = columns_read(model, original.data(original.sample[:100]))
        self.table = table = Table(original.sample, read)
        self.ignored = [str(name) for at, name in enumerate(original.sample) if at not in read]
        if self.ignored:
            _LOG.info("Requests leave out the columns that the model ignores: %s", self.ignored)
        self._card(0, 0)  # Too many categories would take long to tabulate.
        for at, column in enumerate(table.columns):
            if len(column.categories) > 50 and 2 * column.sample.nunique() > column.sample.count():
                _LOG.warning(_LOOKS_LIKE_IDS, column.name, len(column.categories))
            row = table.matrix[:1].copy()
            row[0, at] = np.nan
            column.missing = bool(column.sample.hasnans) or original.accepts(table.frame(row))
        _LOG.info("Converting a model of %d columns", len(table.columns))
        converter = Converter(table)
        data = original.data(table.frame(converter.matrix))
        self.onnx = converter.convert(model, data, len(self.labels))
        self._write(0, 0)

    def compare(self, max_differing: float) -> None:
        """Raises an error if the export differs from the original in more than this share."""
        table = self.table
        _LOG.info("Comparing the export with the original on %d rows", len(table.matrix))
        differing = self._differences(table.matrix, self.expected)
        _judge(differing, len(table.matrix), "rows of the sample", max_differing)
        # Probes reach the categories and missing values that the sample lacks.
        bases = np.linspace(0, len(table.matrix) - 1, 4, dtype=int)
        blocks = [
            (at, table.variants(at, row)) for at in range(len(table.columns)) for row in bases
        ]
        probes = np.vstack([block for _, block in blocks])
        if not len(probes):
            return
        varied = np.concatenate([[at] * len(block) for at, block in blocks]).astype(int)
        differing = self._differences(probes, self.original.predict(table.frame(probes)))
        for row in list(differing):
            column = table.columns[varied[row]]
            if np.isnan(probes[row, varied[row]]) and not column.sample.hasnans:
                _LOG.info("Requests must have %s: without it, the export differs", column.name)
                column.missing = False
                del differing[row]
        what = "rows that try each category and missing value"
        _judge(differing, len(probes), what, max_differing)

    def finish(self) -> dict[str, Any]:
        """Measures the fuel, writes the final file, and returns its card."""
        # Each byte of a request costs fuel, so this measures a long row.
        longest = np.argmax([len(json.dumps(row)) for row in self._rows(self.table.matrix[:1000])])
        one, two = (self._run(self.table.matrix[[longest] * count])[1] for count in (1, 2))
        # The margin covers the digits that these numbers add to the card.
        return self._write(max(2 * one - two, 0) + 100_000, two - one)

    def store(self, name: str) -> str:
        """Imports the file under a name, and returns its root."""
        return str(run_command("model", "import", str(self.path), f"--name={name}")["root"])

    def _card(self, setup_fuel: int, row_fuel: int) -> str:
        columns = [column.card() for column in self.table.columns]
        table: dict[str, Any] = {"columns": columns, "labels": self.labels}
        table |= {"ignored": self.ignored} if self.ignored else {}
        fuel = {"setup": setup_fuel, "terms": [{"coefficient": row_fuel, "factors": []}]}
        card = {"task": "table", "table": table, "fuel": fuel}
        text = json.dumps(card, separators=(",", ":"), ensure_ascii=False)
        if len(text.encode()) > _CARD_BYTES:
            largest = max(self.table.columns, key=lambda column: len(column.categories))
            detail = "the names of the columns, categories and labels take more than 128 KiB"
            hint = f'Use fewer categories: "{largest.name}" has {len(largest.categories)}.'
            raise PalisadeError("model.refused", detail, hint)
        return text

    def _write(self, setup_fuel: int, row_fuel: int) -> dict[str, Any]:
        text = self._card(setup_fuel, row_fuel)
        del self.onnx.metadata_props[:]
        self.onnx.metadata_props.add(key="palisade.card", value=text)
        self.path.write_bytes(self.onnx.SerializeToString(deterministic=True))
        return dict(json.loads(text))

    def _rows(self, matrix: Array) -> list[dict[str, Any]]:
        def value(categories: list[Any], number: float) -> Any:
            return categories[int(number)] if categories and not np.isnan(number) else number

        categories = [column.categories for column in self.table.columns]
        records = (list(map(value, categories, row)) for row in matrix.tolist())
        return list(rows_of(records, [column.name for column in self.table.columns]))

    def _run(self, matrix: Array) -> tuple[Array, int]:
        """Returns the results of Palisade's engine, and the fuel that it used."""
        results, fuel, requests = [], 0, self.path.with_name("requests.jsonl")
        for start in range(0, len(matrix), _ROWS_PER_RUN):
            rows = self._rows(matrix[start : start + _ROWS_PER_RUN])
            requests.write_text(
                "".join(json.dumps({"task": "table", "row": it}) + "\n" for it in rows)
            )
            report = run_command("model", "run", str(self.path), f"--requests={requests}")
            fuel += int(report["fuel"])
            for result in report["results"]:
                response = result.get("response") or {}
                scores = {it["label"]: it["score"] for it in response.get("labels", ())}
                results.append([scores.get(it) for it in self.labels] or [response.get("value")])
        return np.array(results, float), fuel

    def _agrees(self, actual: Array, expected: tuple[Array, Array]) -> Array:
        results, classes = expected
        if not self.labels:
            typical = np.abs(self.expected[0]).mean()
            tolerance = _RELATIVE_TOLERANCE * (np.abs(results) + typical)
            return np.asarray(np.abs(actual - results) <= tolerance)[:, 0]
        # `predict` may apply a threshold of its own. In a tie, either label is right.
        is_best = actual[np.arange(len(actual)), classes] >= actual.max(axis=1) - 1e-6
        return np.asarray(is_best & (np.abs(actual - results) <= _SCORE_TOLERANCE).all(axis=1))

    def _differences(self, matrix: Array, expected: tuple[Array, Array]) -> dict[int, str]:
        """Describes each row in which the export differs by more than rounding."""
        actual, _ = self._run(matrix)
        rows = np.flatnonzero(~self._agrees(actual, expected))
        # A row is at a threshold if the original gives the export's result for the next float32.
        is_number = [column.type == "number" for column in self.table.columns]
        for direction in (-np.inf, np.inf):
            near = np.nextafter(matrix[rows].astype(np.float32), np.float32(direction))
            frame = self.table.frame(np.where(is_number, near, matrix[rows]))
            if len(rows) and self.original.accepts(frame):
                rows = rows[~self._agrees(actual[rows], self.original.predict(frame))]

        def show(results: Array, best: int) -> str:
            numbers = ", ".join(f"{each:.6g}" for each in results)
            return f"{self.labels[best]} ({numbers})" if self.labels else numbers

        return {
            at: f"for {json.dumps(row, ensure_ascii=False):.400} the original gives "
            f"{show(expected[0][at], expected[1][at])} and the export "
            f"{show(actual[at], int(actual[at].argmax()))}"
            for at, row in zip(rows.tolist(), self._rows(matrix[rows]), strict=True)
        }


def _judge(differing: Mapping[int, str], count: int, what: str, max_differing: float) -> None:
    share = len(differing) / count
    summary = f"the export differs from the original in {len(differing)} of {count} {what}"
    if share > max_differing:
        detail = "; ".join([summary, *list(differing.values())[:3]])
        accepted = np.ceil(share * 1000) / 1000
        hint = f"Replace the step that differs, or accept this with max_differing={accepted:g}."
        raise PalisadeError("model.differs", detail, hint)
    _LOG.log(logging.WARNING if differing else logging.INFO, "%s", summary.capitalize())


def _labels(classes: list[Any], names: Mapping[Any, str] | Sequence[str] | None) -> list[str]:
    if isinstance(names, Mapping):
        names = [names[each] for each in classes if each in names]
    labels = [str(each) for each in (classes if names is None else names)]
    if not len(labels) == len(set(labels)) == len(classes):
        detail = f"the labels are {labels}, and the model's classes are {classes}"
        raise PalisadeError("input.refused", detail, "Give each class a name of its own.")
    return labels
