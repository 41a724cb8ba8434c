"""A batch is checked as a whole before anything is paid, and each row has its own reference."""

from __future__ import annotations

import io
import json
import pickle
from collections.abc import Callable, Iterator
from datetime import date
from decimal import Decimal
from typing import Any

import pandas as pd
import polars as pl
import pytest

from applications import DECLINED, applications, import_lender
from palisade import (
    BadRowError,
    BadRowsError,
    Client,
    Model,
    PalisadeError,
    PalisadeWarning,
    Result,
)
from support import Net, paid_for

HEADER = "reference,income,late_payments,job\n"
GOOD = "A-1,52000,4,clerk\nA-2,61000,0,Bäcker\n"
LONG = "20270000000000000000001"
Read = Callable[[str], Any]
frames = pytest.mark.parametrize(
    "read",
    [lambda text: pd.read_csv(io.StringIO(text)), lambda text: pl.read_csv(text.encode())],
    ids=["pandas", "polars"],
)


@pytest.fixture(scope="module")
def model(palisade_session_net: Net) -> Model:
    return import_lender(palisade_session_net, "bad-rows")


@pytest.fixture
def _nothing_is_paid(net: Net, client: Client, model: Model) -> Iterator[None]:  # noqa: ARG001
    account = f"/v1/accounts/{client.address}"
    before = net.get(account)["next_nonce"]
    yield
    assert net.get(account)["next_nonce"] == before


free = pytest.mark.usefixtures("_nothing_is_paid")


def bands(results: list[Result]) -> list[tuple[str | None, str]]:
    return [(result.reference, result.decision.band) for result in results]


def request_of(result: Result) -> Any:
    return json.loads(json.loads(result.proof.to_bytes())["request"])


@frames
@pytest.mark.parametrize(
    "text",
    [
        HEADER + GOOD,
        "Reference,Income,LATE_PAYMENTS,Job\n" + GOOD,
        HEADER + GOOD.replace("ä", "a\u0308").replace("A-1", " A-1 "),
        HEADER.replace("\n", ",branch\n") + GOOD.replace("\n", ",north\n"),
    ],
    ids=["clean", "header case", "accents and spaces", "extra column"],
)
def test_ordinary_forms_are_the_clean_rows(
    client: Client, model: Model, read: Read, text: str
) -> None:
    results = client.map(model, read(text))
    assert bands(results) == [("A-1", "declined"), ("A-2", "approved")]
    assert request_of(results[1])["row"] == {"income": 61000, "late_payments": 0, "job": "Bäcker"}


def test_an_extra_column_may_hold_what_json_cannot(client: Client, model: Model) -> None:
    extra = {"born": date(1990, 1, 1), "ratio": float("inf"), "tags": ["new"]}
    result = client.run(model, DECLINED | extra)
    assert (result.decision.band, request_of(result)["row"]) == ("declined", DECLINED)


@free
@frames
def test_every_bad_row_is_listed(client: Client, model: Model, read: Read) -> None:
    bad = {
        "B-1,52000,,clerk": "late_payments",
        "B-2,52.000,0,clerk": "income",
        "B-3,52000,-3,clerk": "late_payments",
        "B-4,52000,0,pilot": "job",
        ",52000,0,clerk": "no reference",
        "A-1,61000,0,nurse": "inputs[0] has the same reference",
        "Total,113000,,": "late_payments",
    }
    with pytest.raises(BadRowsError) as caught:
        client.map(model, read(HEADER + GOOD + "\n".join(bad)))
    error = pickle.loads(pickle.dumps(caught.value))
    cases = [line.split(",")[0] or None for line in bad]
    assert [(row.position, row.reference) for row in error.rows] == list(enumerate(cases, 2))
    first, *lines, hint = str(error).splitlines()
    assert first == "7 inputs are refused (input.refused):"
    assert lines[0].startswith("  inputs[2], case 'B-1': ")
    assert [cause in line for cause, line in zip(bad.values(), lines, strict=True)] == [True] * 7
    assert "skip_bad_rows=True" in hint


@free
@frames
def test_a_total_without_a_gap_is_no_case(client: Client, model: Model, read: Read) -> None:
    with pytest.raises(BadRowsError, match=r"inputs\[2\], case 'Total': the row is a total"):
        client.map(model, read(HEADER + GOOD + "Total,113000,4,"))


@free
@pytest.mark.parametrize("call", ["map", "imap"])
def test_the_last_of_many_rows_is_checked_first(client: Client, model: Model, call: str) -> None:
    frame = applications("late", 2_500).set_axis(range(10_000, 12_500))
    frame.loc[12_498, "reference"] = "late-3"
    frame.loc[12_499, "late_payments"] = -3
    with pytest.raises(BadRowsError) as caught:
        getattr(client, call)(model, frame)
    twice, negative = caught.value.rows
    assert twice.detail == (
        "inputs[2498], index 12498, case 'late-3': inputs[3] has the same reference"
    )
    assert (negative.position, negative.label, negative.reference) == (2499, 12_499, "late-2499")


@free
@frames
def test_a_column_that_the_file_has_twice(client: Client, model: Model, read: Read) -> None:
    frame = read("reference,income,late_payments,job,late_payments\nA-1,52000,0,clerk,4\n")
    with pytest.raises(PalisadeError, match='"late_payments" is there twice'):
        client.map(model, frame)
    with pytest.raises(PalisadeError, match='"late_payments" is there twice'):
        client.run(model, frame)


@free
def test_a_column_that_the_frame_has_twice(client: Client, model: Model) -> None:
    frame = applications("twice", 2)
    for copy in (frame["income"], frame["income"].rename("Income")):
        with pytest.raises(PalisadeError, match='"income" is there twice'):
            client.map(model, pd.concat([frame, copy], axis=1))


@free
def test_a_column_that_a_series_has_twice(client: Client, model: Model) -> None:
    frame = applications("series", 1)
    row = pd.concat([frame, frame["income"] + 1], axis=1).iloc[0]
    with pytest.raises(PalisadeError, match='"income" is there twice'):
        client.run(model, row)
    with pytest.raises(BadRowsError, match='"income" is there twice'):
        client.map(model, [row])


@pytest.mark.parametrize("call", ["map", "imap"])
def test_the_good_rows_can_be_decided_anyway(
    net: Net, client: Client, model: Model, call: str
) -> None:
    frame = applications(f"skip-{call}", 9)
    bad = [0, 3, 4, 8]
    frame.loc[bad, "late_payments"] = -3
    before = net.balance(client.address)
    with pytest.warns(PalisadeWarning, match="skipped") as warned:
        entries = list(getattr(client, call)(model, frame, skip_bad_rows=True, per_job=3))
    assert [warning.filename for warning in warned] == [__file__]
    assert [entry.reference for entry in entries] == list(frame["reference"])
    assert [entry.position for entry in entries if isinstance(entry, BadRowError)] == bad
    results = [entry for entry in entries if isinstance(entry, Result)]
    assert (len(results), len({result.proof.job for result in results})) == (5, 2)
    assert before - net.balance(client.address) == sum(map(paid_for, results))


def test_the_column_of_references_can_be_named(client: Client, model: Model) -> None:
    frame = applications("named", 2).rename(columns={"reference": "application_id"})
    forms = [
        frame,
        frame.set_index("application_id"),
        frame.assign(reference="a letter"),
        frame.to_dict("records"),
        pl.DataFrame(frame.to_dict("list")),
    ]
    for at, form in enumerate(forms):
        results = client.map(model, form, reference_column="application_id")
        assert [(it.reference, it.earlier) for it in results] == [
            ("named-0", at > 0),
            ("named-1", at > 0),
        ]
    alone = client.run(model, frame.iloc[1], reference_column="application_id")
    assert alone.proof.id == results[1].proof.id


def test_references_keep_every_character(client: Client, model: Model) -> None:
    given = [int(LONG), LONG[:-1] + "2", Decimal(LONG[:-1] + "3"), "00123", "123", "1E5", "1e5"]
    results = client.map(model, [DECLINED | {"reference": each} for each in given])
    assert [request_of(result)["reference"] for result in results] == list(map(str, given))
    text = f"{HEADER}{LONG},52000,4,clerk\n"
    for frame in (pd.read_csv(io.StringIO(text)), pl.read_csv(text.encode())):
        assert client.map(model, frame)[0].proof.id == results[0].proof.id


@free
def test_a_float_is_no_reference(client: Client, model: Model) -> None:
    frame = applications("float", 2).assign(reference=[float(LONG), 114.0])
    with pytest.raises(BadRowsError, match=r"2\.027e\+22\n.*114\.0\n.*dtype="):
        client.map(model, frame)


@free
def test_decisions_need_references(client: Client, model: Model) -> None:
    frame = applications("none", 2).rename(columns={"reference": "application_id"})
    for inputs in (frame, [DECLINED], iter([frame])):
        with pytest.raises(PalisadeError, match=r"no references.*\n.*reference_column="):
            list(client.imap(model, inputs, skip_bad_rows=True))
    with pytest.raises(PalisadeError, match="no references"):
        client.map(model, frame)
    with pytest.raises(PalisadeError, match='no column or index "application"'):
        client.map(model, frame, reference_column="application", skip_bad_rows=True)
    with pytest.raises(BadRowsError, match=r"1 input .*\n  inputs\[0\]: it has no reference"):
        client.map(model, [DECLINED, DECLINED | {"reference": "one"}])
    with pytest.raises(PalisadeError, match="exclude each other"):
        client.map(model, frame, reference_column="application_id", no_references=True)


def test_the_user_can_say_that_there_are_none(client: Client, model: Model) -> None:
    results = client.map(model, [DECLINED] * 2, no_references=True)
    assert bands(results) == [(None, "declined")] * 2
