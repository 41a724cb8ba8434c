"""A bare `Booster` of XGBoost or LightGBM, which gets some of its settings only with each call."""

from __future__ import annotations

from numbers import Integral, Real
from typing import Any

import numpy as np

from palisade.conversion.forests import library_of
from palisade.conversion.structure import refuse_overrides
from palisade.errors import PalisadeError


def is_booster(model: Any) -> bool:
    return type(model).__name__ == "Booster"


def is_xgboost_booster(model: Any) -> bool:
    return is_booster(model) and library_of(model) == "xgboost"


def with_settings(model: Any, missing: float | None, rounds: int | None) -> Any:
    """Returns a model that has these settings in itself, and leaves the user's as it is."""
    if missing is not None and not (is_xgboost_booster(model) and isinstance(missing, Real)):
        detail = f"missing is {missing!r}, and the model is a {type(model).__name__}"
        hint = "Only a Booster of XGBoost takes it: the number that you give to DMatrix as missing."
        raise PalisadeError("input.refused", detail, hint)
    refuse_overrides(model)
    if rounds is not None:
        model = _first_rounds(model, rounds)
    if is_xgboost_booster(model):
        model = model.copy()
        # XGBoost's estimators have this attribute too, so both are converted alike.
        model.missing = np.nan if missing is None else float(missing)
    return model


def _first_rounds(model: Any, rounds: int) -> Any:
    if not is_booster(model):
        detail = f"rounds is for a Booster, and the model is a {type(model).__name__}"
        raise PalisadeError("input.refused", detail, "Leave it out: an estimator knows its rounds.")
    is_xgboost = is_xgboost_booster(model)
    trained = model.num_boosted_rounds() if is_xgboost else model.current_iteration()
    if not isinstance(rounds, Integral) or not 1 <= int(rounds) <= trained:
        detail = f"rounds is {rounds!r}, and the Booster has {trained}"
        raise PalisadeError("input.refused", detail, f"Give a whole number from 1 to {trained}.")
    if is_xgboost:
        return model[: int(rounds)]
    return type(model)(model_str=model.model_to_string(num_iteration=int(rounds)))


def scores_hint(model: Any) -> str:
    """Says what to do if the user's scores are absent, or are not the model's."""
    hint = "Pass as scores= the probabilities or values that your program predicts for the sample."
    if is_xgboost_booster(model):
        hint += " If it gives DMatrix a code for missing values, pass that as missing=."
    if is_booster(model):
        hint += " If it predicts with the first rounds only, pass their number as rounds=."
    if is_xgboost_booster(model) and (best := model.attr("best_iteration")) is not None:
        hint += f" Early stopping chose rounds={int(best) + 1}."
    return hint
