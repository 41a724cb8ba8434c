"""Takes a model apart: pipelines into their steps, and wrappers into what they wrap."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Literal

import numpy as np
import pandas as pd
from sklearn import ensemble, preprocessing
from sklearn.calibration import CalibratedClassifierCV
from sklearn.compose import ColumnTransformer
from sklearn.frozen import FrozenEstimator
from sklearn.impute import SimpleImputer
from sklearn.model_selection import FixedThresholdClassifier, TunedThresholdClassifierCV
from sklearn.pipeline import FeatureUnion, Pipeline
from sklearn.utils import _safe_indexing

from palisade.conversion.arrays import copied, dense
from palisade.conversion.codes import integer_codes
from palisade.conversion.features import Flow
from palisade.conversion.forests import native_categories
from palisade.errors import PalisadeError

CUT_OFFS = (FixedThresholdClassifier, TunedThresholdClassifierCV)
VOTES = (ensemble.VotingClassifier, ensemble.VotingRegressor)
STACKS = (ensemble.StackingClassifier, ensemble.StackingRegressor)
_EXAMPLE_ROWS = 100
_LIBRARIES = ("sklearn", "xgboost", "lightgbm", "imblearn")
_PREDICTING = re.compile(r"_*(raw_|inplace_)?(predict|decision_function|transform)")

Visit = Callable[[Any, Flow, list[Any]], list[Any]]
Gap = Literal["None", "NaN"]
"""scikit-learn takes these two forms of a missing text for different categories."""


def gap_of(value: Any) -> Gap:
    return "None" if value is None else "NaN"


@dataclass
class Weight:
    """The step that `transformer_weights` stands for."""

    factor: float

    def transform(self, data: Any) -> Any:
        return data * self.factor


def refuse_overrides(model: Any) -> None:
    """Conversion reads what a library has fitted, so it would lose a rule in a subclass."""
    kinds = type(model).__mro__
    bases = [it for it in kinds if it.__module__.partition(".")[0] in _LIBRARIES]
    own = [*getattr(model, "__dict__", ())]
    own += [name for kind in kinds if kind not in bases for name in vars(kind)]
    for name in filter(_PREDICTING.match, own):
        if base := next((it for it in bases if callable(getattr(it, name, None))), None):
            detail = f"{type(model).__name__} overrides {name} of {base.__name__}"
            hint = (
                f"Import a plain {base.__name__}: Python code cannot be exported. "
                "A cut-off can be given as policy=."
            )
            raise PalisadeError("model.refused", detail, hint)


def walk(step: Any, flow: Flow, features: list[Any], visit: Visit) -> list[Any]:
    """Follows the columns of the data, for which `features` stand, through a transformer.

    `visit(step, flow, features)` is called for each step that computes something.
    """
    if isinstance(step, FrozenEstimator):
        return walk(step.estimator, flow, features, visit)
    if _changes_nothing(step):
        return features
    is_container = isinstance(step, Pipeline | ColumnTransformer | FeatureUnion)
    if not is_container and not hasattr(step, "get_support"):
        return visit(step, flow, features)
    refuse_overrides(step)
    if isinstance(step, Pipeline):
        return follow([each for _, each in step.steps], flow, features, visit)[1]
    if not is_container:
        return [features[at] for at in step.get_support(indices=True)]
    found = []
    for name, part, part_flow, part_features in _parts(step, flow, features):
        weight = (step.transformer_weights or {}).get(name)
        steps = [part] if weight is None else [part, Weight(weight)]
        found += follow(steps, part_flow, part_features, visit)[1]
    return found


def follow(
    steps: list[Any], flow: Flow, features: list[Any], visit: Visit
) -> tuple[Flow, list[Any]]:
    """Returns the flow and the features after these transformers."""
    for step in steps:
        features = walk(step, flow, features, visit)
        if step not in (None, "passthrough"):
            flow = flow.then(step.transform)
    return flow, features


def _changes_nothing(step: Any) -> bool:
    if type(step) is not preprocessing.FunctionTransformer:
        return step in (None, "passthrough")
    # HistGradientBoosting validates its numbers with such a step.
    is_check = getattr(getattr(step.func, "func", None), "__name__", "") == "check_array"
    return step.func is None or is_check


def _parts(step: Any, flow: Flow, features: list[Any]) -> list[tuple[str, Any, Flow, list[Any]]]:
    """Returns the transformers that work side by side, each with its name and its input."""
    if isinstance(step, FeatureUnion):
        return [(name, it, flow, features) for name, it in step.transformer_list if it != "drop"]
    names = getattr(step, "feature_names_in_", None)
    present = getattr(flow.example, "columns", None)
    parts = []
    for name, part, selection in step.transformers_:
        indices = list(step._transformer_to_input_indices[name])
        if part == "drop" or not indices:
            continue
        if names is not None and present is not None:
            # The data may have its columns in another order, or lack those that are dropped.
            is_single = isinstance(selection, str | int)
            selection = names[indices[0]] if is_single else list(names[indices])
            indices = [list(present).index(each) for each in names[indices]]
        select = partial(_safe_indexing, indices=selection, axis=1)
        parts.append((name, part, flow.then(select), [features[at] for at in indices]))
    return parts


def unwrap(model: Any) -> tuple[list[Any], Any, Any]:
    """Returns a model's transformers, its final estimator, and the wrapper with its cut-off."""
    refuse_overrides(model)
    if isinstance(model, FrozenEstimator):
        return unwrap(model.estimator)
    if hasattr(model, "best_estimator_"):
        return unwrap(model.best_estimator_)
    if isinstance(model, CUT_OFFS):
        steps, final, _ = unwrap(getattr(model, "estimator_", model.estimator))
        return steps, final, model
    if isinstance(model, Pipeline):
        steps, final, cut_off = unwrap(model.steps[-1][1])
        # The samplers of imbalanced-learn act only in training.
        before = [each for _, each in model.steps[:-1] if hasattr(each, "transform")]
        return before + steps, final, cut_off
    # HistGradientBoosting encodes its categories with a ColumnTransformer of its own.
    preprocessor = getattr(model, "_preprocessor", None)
    return [preprocessor] if preprocessor else [], model, None


def members_of(model: Any) -> list[Any]:
    """Returns the models to which a wrapper passes its data unchanged."""
    if isinstance(model, CalibratedClassifierCV):
        return [each.estimator for each in model.calibrated_classifiers_]
    if isinstance(model, VOTES + STACKS):
        return [each for each in model.estimators_ if each != "drop"]
    return []


def imputed_columns(imputer: Any) -> list[int]:
    """An imputer drops the columns that were always missing in training."""
    return [at for at, value in enumerate(imputer.statistics_) if not pd.isna(value)]


@dataclass
class Usage:
    """What a model does with the columns of its data, by their positions."""

    read: dict[int, list[Any] | None] = field(default_factory=dict)
    """The columns that it reads, with the categories that it knows."""
    native: dict[int, list[Any]] = field(default_factory=dict)
    """The categories of the columns that XGBoost or LightGBM encodes itself, in order of code."""
    gaps: dict[int | None, set[Gap]] = field(default_factory=lambda: defaultdict(set))
    """The forms of a missing value that its encoders have learnt."""
    filled: dict[int | None, set[Gap]] = field(default_factory=lambda: defaultdict(set))
    """The forms of a missing value that its imputers fill."""
    codes: set[tuple[int | None, Any]] = field(default_factory=set)
    """The values that its imputers take for a missing one, such as "?", with their columns."""
    placeholders: set[tuple[int | None, Any]] = field(default_factory=set)
    """The constants that its imputers put in for a missing value, with their columns."""
    indirect: list[tuple[Flow, dict[int, Any]]] = field(default_factory=list)
    """The encoders that get computed inputs: their data, and the categories of these inputs."""
    unlisted: list[Flow] = field(default_factory=list)
    """The outputs of the steps that list no categories, such as the user's own."""

    @classmethod
    def of(cls, model: Any, sample: Any) -> Usage:
        usage = cls()
        flow = Flow(copied, sample[:_EXAMPLE_ROWS])
        usage._add_model(model, flow, list(range(sample.shape[1])), sample)
        return usage

    def gaps_of(self, position: int) -> set[Gap]:
        """An encoder shows what training had: an imputer for NaN lets Polars' None pass to it."""
        return self.gaps[position] or self.filled[position]

    def _add_model(self, model: Any, flow: Flow, origins: list[int | None], sample: Any) -> None:
        steps, final, _ = unwrap(model)
        flow, origins = follow(steps, flow, origins, self._add_step)
        members = members_of(final)
        for member in members:
            self._add_model(member, flow, origins, sample)
        if not members or getattr(final, "passthrough", False):
            categories = native_categories(final, flow.example)
            codes = integer_codes(final, categories, lambda: flow(sample))
            self._note(origins, categories | codes)
            # These models take a missing value in any column.
            inputs = {at: [*it, np.nan, None] for at, it in (categories | codes).items()}
            self._note_computed(flow, origins, inputs)
            for at, known in categories.items():
                if (origin := origins[at]) is not None:
                    self.native[origin] = known

    def _add_step(self, step: Any, flow: Flow, origins: list[int | None]) -> list[int | None]:
        categories = dict(enumerate(getattr(step, "categories_", ())))
        self._note(origins, categories)
        self._note_computed(flow, origins, categories)
        output = flow.then(step.transform)
        if not categories:
            self.unlisted.append(output)
        kept = []
        if isinstance(step, SimpleImputer):
            kept = [origins[at] for at in imputed_columns(step)]
            if step.strategy == "constant" and step.statistics_.dtype == object:
                self.placeholders.update(zip(origins, step.statistics_, strict=True))
            for origin in origins:
                if not pd.isna(step.missing_values):
                    self.codes.add((origin, step.missing_values))
                # With `pandas.NA`, it fills every form.
                elif step.missing_values is not pd.NA:
                    self.filled[origin].add(gap_of(step.missing_values))
        return kept + [None] * (dense(output.example).shape[1] - len(kept))

    def _note_computed(self, flow: Flow, origins: list[int | None], inputs: dict[int, Any]) -> None:
        if computed := {at: it for at, it in inputs.items() if origins[at] is None}:
            self.indirect.append((flow, computed))

    def _note(self, origins: list[int | None], categories: dict[int, Any]) -> None:
        for at, origin in enumerate(origins):
            if origin is not None:
                self.read.setdefault(origin, None)
            if origin is not None and at in categories:
                self.gaps[origin].update(gap_of(it) for it in categories[at] if pd.isna(it))
                known = [it for it in categories[at] if not pd.isna(it)]
                known = [it for it in known if (origin, it) not in self.placeholders]
                self.read[origin] = [*(self.read[origin] or ()), *known]
