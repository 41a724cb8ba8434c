"""The ONNX file of a model, and its comparison with the original."""

from __future__ import annotations

import json
import logging
import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, NamedTuple

import numpy as np

from palisade.conversion.arrays import rejections, where_accepted
from palisade.conversion.boosters import is_xgboost_booster, scores_hint
from palisade.conversion.columns import Table
from palisade.conversion.estimators import Converter
from palisade.conversion.learnt import learnt_rows, settle_gaps
from palisade.conversion.original import Answers, Original
from palisade.conversion.policy import BASELINE_HINT, Policy, given_baseline, median_baseline
from palisade.conversion.probes import probes
from palisade.conversion.rules import choose_rules
from palisade.errors import PalisadeError
from palisade.process import run_command
from palisade.tensors import Array

_LOG = logging.getLogger("palisade")
_CARD_BYTES = 128 * 1024
# Each run loads the model. Only the widest need a second, so that their file stays below 400 MB.
_VALUES_PER_RUN = 12_000_000
_EXAMPLES_SHOWN = 3
# It covers the digits that the figures of the fuel add to the card.
_SETUP_FUEL_MARGIN = 100_000
_LOOKS_LIKE_IDS = (
    'The column "%s" looks like ids. The model lists all its %d values, and whoever gets the model '
    "can read them. If they are private, train without this column."
)
# Scores are float32, and so is the arithmetic of some originals and of some converted steps.
_SCORE_TOLERANCE = 1e-4
_RELATIVE_TOLERANCE = 1e-5


class Outcomes(NamedTuple):
    """What the original or the export makes of some rows."""

    results: Array
    """A row of probabilities for each row, or of the one value. NaN stands for an error."""
    choices: Array
    """The index of each row's band, or without a policy that of its class."""

    def of(self, rows: Array | slice) -> Outcomes:
        return Outcomes(self.results[rows], self.choices[rows])


class _Trial(NamedTuple):
    """Some rows that both have run."""

    what: str
    matrix: Array
    expected: Outcomes
    actual: Outcomes

    @property
    def is_reversed(self) -> Array:
        return np.asarray(self.actual.choices != self.expected.choices)


class Export:
    """Creating it converts the model. The file is final after `finish`."""

    def __init__(
        self,
        model: Any,
        sample: Any,
        scores: Any,
        labels: Mapping[Any, str] | Sequence[str] | None,
        policy: Mapping[str, Any] | None,
        rules: Mapping[Any, Mapping[str, Any]] | None,
        ranges: Literal["sample"] | None,
        path: Path,
    ) -> None:
        self._path = path
        unfit: tuple[type[Exception], ...] = (AttributeError, NotImplementedError, *rejections())
        try:
            self._original = original = Original(model, sample)
            answers = original.predict_sample()
            is_kept = learnt_rows(original)
        except unfit as error:
            detail = f"the model fails on the sample: {error}"
            hint = "Pass a fitted model, and rows with the columns and types of its training data."
            raise PalisadeError("model.refused", detail, hint) from error
        if answers.results.shape[1:] != (len(original.classes) or 1,):
            hint = "Train and import one model for each target."
            raise PalisadeError("model.refused", "the model predicts several targets", hint)
        self._labels = _labels(original.classes, labels)
        self._typical_result = float(np.abs(answers.results.astype(float)).mean())
        self._check_scores(scores, answers.results)
        answers = Answers(answers.results[is_kept], answers.classes[is_kept])
        self._policy = self._choose_policy(policy, answers)
        self._choices = list(self._policy.bands) if self._policy else self._labels
        self._expected = self._outcomes(answers)
        if self._policy:
            # A warning is the lowest level that Python shows by default.
            shares = self._policy.shares(self._expected.choices)
            _LOG.warning("The decisions for the sample, the most favourable first: %s", shares)
        self._baseline: Array | None = None
        read = original.usage.read
        self._table = table = Table(original.sample[is_kept], read)
        self._ignored = [str(name) for at, name in enumerate(original.sample) if at not in read]
        if self._ignored:
            _LOG.info("Requests leave out the columns that the model ignores: %s", self._ignored)
        self._encode(self._card())  # Too many categories would take long to tabulate.
        for column in table.columns:
            if len(column.categories) > 50 and 2 * column.sample.nunique() > column.sample.count():
                _LOG.warning(_LOOKS_LIKE_IDS, column.name, len(column.categories))
        settle_gaps(original, table)
        self._set_rules(rules, ranges)
        _LOG.info("Converting a model of %d columns", len(table.columns))
        converter = Converter(table)
        self._onnx = converter.convert(original, self._policy)
        self._probes = probes(table, self._rules, converter.steps.edges, converter.thresholds)

    def _set_rules(self, given: Any, ranges: Literal["sample"] | None) -> None:
        table = self._table
        code = getattr(self._original.model, "missing", None)
        codes = [*self._original.usage.codes, *((at, code) for at in table.positions)]
        self._rules = choose_rules(table, given, ranges, codes)
        self._is_legal = np.ones(len(table.matrix), bool)
        lines = []
        for column, rule, values in zip(table.columns, self._rules, table.matrix.T, strict=True):
            # The whole sample is compared, even with gaps that no request may have.
            column.missing = rule.missing or bool(np.isnan(values).any())
            is_accepted = rule.accepts(values)
            self._is_legal &= is_accepted
            count = len(values) - is_accepted.sum()
            remark = f"  # refuses {count} of the sample's {len(values)} rows" if count else ""
            lines.append(f"  {column.name!r}: {rule},{remark}")
        listed = "\n".join(lines)
        if not self._is_legal.any():
            detail = f"the rules refuse every row of the sample:\n{listed}"
            raise PalisadeError("input.refused", detail, "Widen them, or pass another sample.")
        _LOG.warning("A row must keep to these rules, which rules= can change:\n%s", listed)

    def _check_scores(self, given: Any, results: Array) -> None:
        """Only the user's own scores show that the original is called as the user calls it."""
        model = self._original.model
        if given is None and is_xgboost_booster(model):
            detail = "a Booster of XGBoost needs your own scores of the sample"
            raise PalisadeError("input.refused", detail, scores_hint(model))
        if given is None:
            return
        try:
            scores = np.asarray(given, float)
        except (TypeError, ValueError) as error:
            detail = f"the scores are not numbers: {error}"
            raise PalisadeError("input.refused", detail, scores_hint(model)) from error
        scores = scores[:, None] if scores.ndim == 1 else scores
        if len(self._labels) == 2 and scores.shape == (len(results), 1):
            results = results[:, 1:]
        if scores.shape != results.shape:
            detail = f"the scores have the shape {scores.shape}, and the model's {results.shape}"
            raise PalisadeError("input.refused", detail, scores_hint(model))
        if len(differing := np.flatnonzero(~self._is_close(results, scores))):
            at = differing[0]
            detail = (
                f"the model differs from your scores in {len(differing)} of {len(scores)} rows; "
                f"for row {at} it gives {results[at]}, and you have {scores[at]}"
            )
            raise PalisadeError("model.differs", detail, scores_hint(model))

    def _choose_policy(self, given: Mapping[str, Any] | None, answers: Answers) -> Policy | None:
        cut_off = self._original.cut_off(answers.results.dtype)
        if given is not None:
            return Policy.parse(given, self._labels, cut_off, answers.results)
        if cut_off is None:
            return None
        policy = Policy.of_cut_off(cut_off, self._labels, answers.results)
        favourable, other = policy.bands
        limits = {name: cut_off.threshold * (name == policy.label) for name in (other, favourable)}
        message = 'The policy takes "%s" as the favourable decision. If it is not, pass policy=%s'
        _LOG.warning(message, favourable, _json({"score": policy.label, **limits}))
        return policy

    def set_baseline(self, given: Any) -> None:
        if self._policy is None:
            hint = "Pass policy= as well: reasons explain a decision."
            raise PalisadeError("input.refused", "a baseline needs a policy", hint)
        self._adopt(given_baseline(self._table, given), "the baseline")

    def derive_baseline(self) -> None:
        """Does nothing without a policy."""
        if self._policy is not None:
            favourable = self._table.matrix[self._is_legal & (self._expected.choices == 0)]
            self._adopt(median_baseline(self._table, favourable), "the row of favourable medians")

    def _adopt(self, baseline: Array, what: str) -> None:
        values = self._table.rows(baseline[None])[0].items()
        for (name, value), rule, number in zip(values, self._rules, baseline, strict=True):
            if not rule.accepts(number):
                detail = f'{what} has {value!r} in the column "{name}", whose rule is {rule}'
                raise PalisadeError("input.refused", detail, BASELINE_HINT)
        frame = self._table.frame(baseline[None])
        band = None
        if self._original.accepts(frame):
            band = self._choices[self._outcomes(self._original.predict(frame)).choices[0]]
        if band != self._choices[0]:
            row = _json(self._table.rows(baseline[None])[0])
            decided = "no decision" if band is None else f'the decision "{band}"'
            detail = f'{what} gets {decided}, and not "{self._choices[0]}": {row:.400}'
            raise PalisadeError("input.refused", detail, BASELINE_HINT)
        self._baseline = baseline
        self._probes = np.vstack([self._probes, baseline])

    def compare(self, max_differing: float) -> None:
        """Raises an error if the export differs from the original in more than this share."""
        table = self._table
        made_up, expected = self._answer(self._probes)
        count = len(table.matrix)
        _LOG.info("Comparing the export with the original on %d rows", count + len(made_up))
        # With a baseline, each row would run three more times for each column. With the ranges,
        # rows outside them would not run at all.
        self._write(self._card())
        actual, _ = self._run(np.vstack([table.matrix, made_up]))
        on_sample = _Trial(
            "rows of the sample", table.matrix, self._expected, actual.of(slice(count))
        )
        what = "rows that try thresholds, categories, and extreme and missing values"
        trials = [on_sample, _Trial(what, made_up, expected, actual.of(slice(count, None)))]
        shares = [self._differs(it.expected, it.actual).mean() for it in trials]
        hint = "Replace the step or estimator that differs with one that docs/run/tables.md lists."
        if self._choices and not any(it.is_reversed.any() for it in trials):
            share = np.ceil(max(shares) * 1000) / 1000
            hint += f" Only scores differ, which max_differing={share:g} accepts."
        summary = f"the export differs from the original {', and '.join(map(self._count, trials))}"
        if max(shares) > max_differing:
            examples = [each for it in trials for each in self._examples(it)][:_EXAMPLES_SHOWN]
            raise PalisadeError("model.differs", "; ".join([summary, *examples]), hint)
        _LOG.log(logging.WARNING if max(shares) else logging.INFO, "%s", summary.capitalize())

    def _answer(self, matrix: Array) -> tuple[Array, Outcomes]:
        """Returns the rows for which the original has an answer, and these answers."""

        def predict(rows: Array) -> Array:
            outcomes = self._outcomes(self._original.predict(self._table.frame(rows)))
            return np.column_stack(outcomes)

        # The sample's row makes sure that there is one.
        matrix = np.vstack([matrix, self._table.matrix[:1]])
        accepted, answers = where_accepted(predict, matrix)
        is_finite = np.isfinite(answers.astype(np.float32)).all(axis=1)
        answers = answers[is_finite]
        return matrix[accepted[is_finite]], Outcomes(answers[:, :-1], answers[:, -1].astype(int))

    def _is_close(self, expected: Array, actual: Array) -> Array:
        tolerance: Array | float = _SCORE_TOLERANCE
        if not self._labels:
            tolerance = _RELATIVE_TOLERANCE * (np.abs(expected) + self._typical_result)
        return np.asarray((np.abs(actual - expected) <= tolerance).all(axis=1))

    def _differs(self, expected: Outcomes, actual: Outcomes) -> Array:
        is_close = self._is_close(expected.results, actual.results)
        return np.asarray(~is_close | (actual.choices != expected.choices))

    def _count(self, trial: _Trial) -> str:
        count = self._differs(trial.expected, trial.actual).sum()
        text = f"in {count} of {len(trial.matrix)} {trial.what}"
        if not (self._choices and count):
            return text
        kind = "decision" if self._policy else "class"
        return f"{text}, of which {trial.is_reversed.sum()} get another {kind}"

    def _examples(self, trial: _Trial) -> list[str]:
        differs = self._differs(trial.expected, trial.actual)
        shown = np.flatnonzero(trial.is_reversed if trial.is_reversed.any() else differs)
        shown = shown[:_EXAMPLES_SHOWN]
        return [
            f"for {_json(row):.400} the original gives {self._show(trial.expected, at)} "
            f"and the export {self._show(trial.actual, at)}"
            for at, row in zip(shown.tolist(), self._table.rows(trial.matrix[shown]), strict=True)
        ]

    def _show(self, outcomes: Outcomes, at: int) -> str:
        if np.isnan(outcomes.results[at]).any():
            return "an error"
        numbers = ", ".join(f"{each:.8g}" for each in outcomes.results[at])
        return f"{self._choices[outcomes.choices[at]]} ({numbers})" if self._choices else numbers

    def _outcomes(self, answers: Answers) -> Outcomes:
        choices = self._policy.decide(*answers) if self._policy else answers.classes
        return Outcomes(answers.results.astype(float), choices)

    def finish(self) -> dict[str, Any]:
        """Measures the fuel, writes the final file, and returns its card."""
        card = self._card()
        ranges = {}
        for column, rule in zip(card["table"]["columns"], self._rules, strict=True):
            column["missing"] = rule.missing
            if entry := rule.range():
                ranges[column["name"]] = entry
        if self._baseline is not None:
            card["table"]["baseline"] = self._table.rows(self._baseline[None])[0]
        if ranges:
            card["table"]["ranges"] = ranges
        self._write(card)
        # Each byte of a request costs fuel, so this measures a long row.
        matrix = self._table.matrix[self._is_legal][:1000]
        longest = np.argmax([len(json.dumps(row)) for row in self._table.rows(matrix)])
        _, one_row = self._run(matrix[[longest]])
        _, two_rows = self._run(matrix[[longest] * 2])
        row_fuel = two_rows - one_row
        card["fuel"] = _fuel(max(one_row - row_fuel, 0) + _SETUP_FUEL_MARGIN, row_fuel)
        self._write(card)
        if self._policy:
            baseline = card["table"].get("baseline")
            _LOG.warning(
                "Whoever gets the model or its card can read its policy, %s, and its baseline, %s",
                _json(card["policy"]),
                _json(baseline) if baseline else "of which it has none",
            )
        return card

    def _card(self) -> dict[str, Any]:
        """Returns the card without ranges, baseline and fuel."""
        columns = [column.card() for column in self._table.columns]
        table: dict[str, Any] = {"columns": columns, "labels": self._labels}
        table |= {"ignored": self._ignored} if self._ignored else {}
        policy = {"policy": self._policy.card()} if self._policy else {}
        return {"task": "table", "table": table, **policy, "fuel": _fuel(0, 0)}

    def _encode(self, card: Mapping[str, Any]) -> str:
        text = json.dumps(card, separators=(",", ":"), ensure_ascii=False)
        if len(text.encode()) > _CARD_BYTES:
            largest = max(self._table.columns, key=lambda column: len(column.categories))
            detail = "the columns with their categories and ranges take more than 128 KiB"
            hint = f'Use fewer categories: "{largest.name}" has {len(largest.categories)}.'
            if not largest.categories:
                hint = "Use fewer columns, or shorter names."
            raise PalisadeError("model.refused", detail, hint)
        return text

    def _write(self, card: Mapping[str, Any]) -> None:
        del self._onnx.metadata_props[:]
        self._onnx.metadata_props.add(key="palisade.card", value=self._encode(card))
        self._path.write_bytes(self._onnx.SerializeToString(deterministic=True))

    def _run(self, matrix: Array) -> tuple[Outcomes, int]:
        """Returns the outcomes in Palisade's engine, and the fuel that it used."""
        requests = self._path.with_name("rows.jsonl")
        responses = []
        fuel = 0
        for part in np.array_split(matrix, math.ceil(matrix.size / _VALUES_PER_RUN)):
            with requests.open("w") as file:
                file.writelines(self._table.json_lines(part))
            report = run_command("run", "--local", str(self._path), f"--requests={requests}")
            fuel += int(report["fuel"])
            responses += [result.get("response") or {} for result in report["results"]]
        results = np.array(list(map(self._results_of, responses)), float)
        return Outcomes(results, np.array(list(map(self._choice_of, responses)))), fuel

    def _results_of(self, response: Mapping[str, Any]) -> list[float | None]:
        scores = {each["label"]: each["score"] for each in response.get("labels", ())}
        return [scores.get(label) for label in self._labels] or [response.get("value")]

    def _choice_of(self, response: Mapping[str, Any]) -> int:
        if not self._choices:
            return 0
        if not response:
            return -1
        name = response["decision"]["band"] if self._policy else response["labels"][0]["label"]
        return self._choices.index(name)


def _fuel(setup: int, row: int) -> dict[str, Any]:
    return {"setup": setup, "terms": [{"coefficient": row, "factors": []}]}


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)


def _labels(classes: list[Any], names: Mapping[Any, str] | Sequence[str] | None) -> list[str]:
    if isinstance(names, Mapping):
        names = [names[each] for each in classes if each in names]
    labels = [str(each) for each in (classes if names is None else names)]
    if not len(labels) == len(set(labels)) == len(classes):
        detail = f"the labels are {labels}, and the model's classes are {classes}"
        raise PalisadeError("input.refused", detail, "Give each class a name of its own.")
    return labels
