"""Imports a model of scikit-learn, XGBoost or LightGBM that takes rows of a table."""

from __future__ import annotations

import shutil
import uuid
import warnings
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Literal

import numpy as np

from palisade.arguments import PathLike
from palisade.errors import PalisadeError
from palisade.models import NAME, Model
from palisade.private_files import temporary_folder
from palisade.process import run_command


def import_model(
    model: Any,
    *,
    sample: Any,
    name: str,
    labels: Mapping[Any, str] | Sequence[str] | None = None,
    policy: Mapping[str, Any] | None = None,
    baseline: Any = "medians",
    rules: Mapping[Any, Mapping[str, Any]] | None = None,
    ranges: Literal["sample"] | None = "sample",
    scores: Any = None,
    missing: float | None = None,
    rounds: int | None = None,
    max_differing: float = 0,
    file: PathLike | None = None,
) -> Model:
    """Converts a fitted classifier, regressor or pipeline, and stores it on this machine as `name`.

    `sample` is a DataFrame of pandas or Polars, or a matrix, with rows as the model takes them,
    such as a few thousand of the training data. It gives the columns their names and types. Rows
    with a category that the model has not learnt are left out. The original and the export both
    run on the sample, and on rows that try what it lacks. `max_differing` is the share of either,
    from 0 to 1, in which they may differ.

    `scores` is what your own program predicts for the sample: a row of probabilities for each row,
    the probability of the second class, or a regressor's value. The import fails unless the model
    gives the same. A `Booster` of XGBoost needs them, because it does not store how you call it:
    `missing` is the code for a missing value that you give to `DMatrix`, and `rounds` the number of
    boosting rounds with which you predict. A `Booster` of LightGBM takes `rounds` too.

    `labels` names the classes, as a mapping or in the order of `classes_`. `file` is a path for a
    copy of the ONNX file, which is all that an auditor needs.

    `policy` turns a score into a decision. Its key "score" names the label whose probability
    counts, and is left out for a regressor. The other keys are the bands, from the most favourable
    to the least, each with its lower limit. The lowest band is open below, and starts at 0:

        {"score": "bad", "approved": 0, "referred": 0.15, "declined": 0.30}

    `baseline` is the favourable row with which a request is compared to give reasons. By default it
    has the medians and commonest categories of the sample's favourable rows. With `None`, decisions
    have no reasons.

    Validators refuse a row that breaks a column's rules. By default, a value may be missing only if
    the sample has gaps there, and a number must lie in a wide range around the sample's. The import
    prints these rules, and `rules` changes those that it names. `None` removes a limit:

        {"age": {"min": 18, "max": 120}, "income": {"max": None, "codes": [-1], "missing": True}}

    With `ranges=None`, a number has no limits but those in `rules`. A chain that still has
    protocol 1 runs only models without any.

    Policy, baseline and rules are as public as the model's card.

    Raises `PalisadeError`: `model.differs` with some rows that differ, `model.refused`, or
    `input.refused` for an argument.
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
    if ranges not in ("sample", None):
        hint = 'Give "sample" or None, and the limits of single columns in rules=.'
        raise PalisadeError("input.refused", f"ranges is {ranges!r:.80}", hint)
    # This is imported late because the rest of the package needs only NumPy.
    from palisade.conversion.boosters import with_settings
    from palisade.conversion.export import Export

    with (
        temporary_folder() as folder,
        # The import tries extreme values, of which the original would warn.
        np.errstate(all="ignore"),
        warnings.catch_warnings(),
    ):
        warnings.simplefilter("ignore")
        # Proofs show the stem of the file as the model's name.
        path = Path(folder, f"{stem}.onnx")
        original = with_settings(model, missing, rounds)
        export = Export(original, sample, scores, labels, policy, rules, ranges, path)
        if isinstance(baseline, str) and baseline == "medians":
            export.derive_baseline()
        elif baseline is not None:
            export.set_baseline(baseline)
        export.compare(max_differing)
        card = export.finish()
        if file is not None:
            shutil.copyfile(path, file)
        root = str(run_command("model", "import", str(path), f"--name={name}")["root"])
    return Model(name, root, (), (), _card=card, _source=root, _opened_by=uuid.uuid4())
