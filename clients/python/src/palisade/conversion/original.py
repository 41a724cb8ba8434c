"""The model that the export must agree with."""

from __future__ import annotations

from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from scipy.special import expit

from palisade.conversion.arrays import copied, is_polars, rejections
from palisade.conversion.boosters import is_booster, is_xgboost_booster
from palisade.conversion.forests import forest_of, library_of
from palisade.conversion.policy import CutOff
from palisade.conversion.samples import to_pandas, to_polars
from palisade.conversion.structure import Usage, members_of, unwrap
from palisade.errors import PalisadeError
from palisade.rows import is_frame
from palisade.tensors import Array


class Answers(NamedTuple):
    results: Array
    """A row of probabilities for each row, or of the one value."""
    classes: Array
    """The index of each row's class."""


class Original:
    """A fitted model, called in the way that its sample suggests."""

    def __init__(self, model: Any, sample: Any) -> None:
        self.model = model
        _, self._final, self._cut_off = unwrap(model)
        self._is_booster = is_booster(model)
        names = _feature_names(model)
        given = sample
        sample = to_pandas(given)
        if is_frame(given):
            self._takes_frames = True
        else:
            self._takes_frames = len(names) == sample.shape[1]
            sample.columns = names if self._takes_frames else [f"x{at}" for at in sample]
        if sample.empty or not sample.columns.is_unique:
            detail = "the sample is empty, or two of its columns have the same name"
            raise PalisadeError("input.refused", detail, "Pass rows of the training data.")
        self.sample = (_in_order(sample, names) if names and self._takes_frames else sample).copy()
        self._polars = given[list(self.sample)] if is_polars(given) else None
        self.classes: list[Any] = np.asarray(getattr(model, "classes_", ()), object).tolist()
        if self._is_booster and (forest := forest_of(model)):
            count = {"Sigmoid": 2, "Softmax": forest.target_count}.get(forest.link or "", 0)
            self.classes = list(range(count))
        elif self.classes and not hasattr(model, "predict_proba"):
            detail = f"{type(self._final).__name__} has no predict_proba"
            hint = "Train a classifier that gives probabilities, such as LogisticRegression."
            raise PalisadeError("model.refused", detail, hint)
        self.usage = Usage.of(model, self.data(self.sample))
        for at, known in () if self.takes_polars else self.usage.native.items():
            # XGBoost finds a name that is not ASCII only at the place that it had in training.
            column = self.sample.iloc[:, at].astype("category")
            unknown = [each for each in column.dropna().unique() if each not in known]
            self.sample[column.name] = column.cat.set_categories([*known, *unknown])

    @property
    def takes_polars(self) -> bool:
        return self._polars is not None

    def data(self, frame: pd.DataFrame) -> Any:
        """Returns rows in the form of the user's sample. A step may change this copy in place."""
        if self.takes_polars:
            return to_polars(frame, self._polars)
        return frame.copy() if self._takes_frames else frame.to_numpy(copy=True)

    def predict_sample(self) -> Answers:
        """Runs on the user's own frame, so that the comparison covers its conversion too."""
        return self._predict(self._polars if self.takes_polars else self.data(self.sample))

    def predict(self, frame: pd.DataFrame) -> Answers:
        return self._predict(self.data(frame))

    def _predict(self, data: Any) -> Answers:
        if self.classes and not self._is_booster and self._predicts_likeliest():
            scores = np.asarray(self.model.predict_proba(copied(data)))
            return Answers(scores, scores.argmax(axis=1))
        if is_xgboost_booster(self.model):
            predicted = self.model.inplace_predict(copied(data), missing=self.model.missing)
        else:
            predicted = self.model.predict(copied(data))
        if self.classes and not self._is_booster:
            indices = np.array([self.classes.index(each) for each in np.ravel(predicted).tolist()])
            return Answers(np.asarray(self.model.predict_proba(copied(data))), indices)
        results = np.asarray(predicted).reshape(len(data), -1)
        if self.classes and results.shape[1] == 1:
            results = np.hstack([1 - results, results])
        return Answers(results, results.argmax(axis=1))

    def _predicts_likeliest(self) -> bool:
        """Whether `predict` would only compute the probabilities again, and take the highest."""
        is_lightgbm = type(self._final).predict.__module__ == "lightgbm.sklearn"
        return is_lightgbm and self._cut_off is None and not callable(self._final.objective_)

    def accepts(self, frame: pd.DataFrame) -> bool:
        try:
            return bool(np.isfinite(self.predict(frame).results).all())
        except rejections():
            return False

    def cut_off(self, score_dtype: np.dtype[Any]) -> CutOff | None:
        """Returns the cut-off of a `FixedThresholdClassifier` or `TunedThresholdClassifierCV`."""
        if (wrapper := self._cut_off) is None:
            return None
        is_margin = wrapper.response_method == "decision_function"
        if hasattr(wrapper, "best_threshold_"):
            threshold = wrapper.best_threshold_
            positive = wrapper._curve_scorer._get_pos_label()
        else:
            default = 0.0 if is_margin else 0.5
            threshold = default if wrapper.threshold == "auto" else wrapper.threshold
            positive = wrapper.pos_label
        if is_margin:
            # The comparison refuses a model whose probability is another function of its margin.
            threshold = float(expit(threshold))
        limit = np.float32(threshold)
        # NumPy compares a float32 score in float32 or in float64, by the type of the threshold.
        if score_dtype == np.float32 and not (np.array([limit]) >= threshold)[0]:
            limit = np.nextafter(limit, np.float32(np.inf))
        label = 1 if positive is None else self.classes.index(positive)
        return CutOff(label, float(threshold), limit)


def _feature_names(model: Any) -> list[str]:
    """Returns the names of the columns that the model was trained on, if they had any."""
    names = getattr(model, "feature_names_in_", None)
    if names is None:
        steps, final, _ = unwrap(model)
        if steps:
            names = getattr(steps[0], "feature_names_in_", None)
        elif members := members_of(final):
            return _feature_names(members[0])
        elif library_of(final) == "lightgbm":
            names = getattr(final, "booster_", final).feature_name()
        else:
            names = getattr(final, "feature_names", None)
    found = [] if names is None else [str(name) for name in names]
    # LightGBM invents these names if it is trained without any.
    return [] if found == [f"Column_{at}" for at in range(len(found))] else found


def _in_order(sample: pd.DataFrame, names: list[str]) -> pd.DataFrame:
    """Returns the columns that have these names. LightGBM would take any columns by position."""
    # LightGBM stores a name with underscores for its spaces.
    columns = {str(column).replace(" ", "_"): column for column in sample}
    columns |= {str(column): column for column in sample}
    found = [columns[name] for name in names if name in columns]
    if not found:
        raise ValueError(f"it has none of the columns {names}")
    # The model complains if it needs one that is absent.
    return sample[found]
