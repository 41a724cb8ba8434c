"""A batch of any size is decided once, however it is cut off."""

from __future__ import annotations

import io
import os
import random
import signal
import time
import tracemalloc
from collections.abc import Iterator
from itertools import count, islice
from pathlib import Path
from typing import Any

import pandas as pd
import polars as pl
import pytest

from applications import DECLINED, applications, import_lender
from palisade import BadRowsError, Client, JobError, MapError, Model, Result
from support import DIGITS, ECHO, IMAGES, Net, Program, children_of, paid_for, wait_until

NAME = "batches"


@pytest.fixture(scope="module")
def model(palisade_session_net: Net) -> Model:
    return import_lender(palisade_session_net, NAME)


def cases(prefix: str) -> Iterator[dict[str, Any]]:
    return (DECLINED | {"reference": f"{prefix}-{number}"} for number in count())


def recorded(client: Client, prefix: str) -> pd.DataFrame:
    register = client.decisions(model=NAME)
    return register[register["reference"].str.startswith(f"{prefix}-", na=False)]


def paid_jobs(net: Net, client: Client) -> int:
    """Counts the account's transactions once all are settled. Each is a job in these tests."""
    net.balance(client.address)
    return int(net.get(f"/v1/accounts/{client.address}")["nonce"])


def jobs_of(results: list[Result]) -> int:
    return len({result.proof.job for result in results})


def test_a_case_is_decided_once_unless_it_is_asked_again(
    net: Net, client: Client, model: Model
) -> None:
    before = net.balance(client.address)
    first = client.run(model, DECLINED, reference="once-1")
    same = [
        client.run(model, DECLINED, reference="once-1"),
        client.submit(model, DECLINED, reference="once-1").result(),
    ]
    batch = client.map(model, islice(cases("once"), 3))
    assert [result.earlier for result in (first, *batch)] == [False, False, True, False]
    for result in (*same, batch[1]):
        assert (result.earlier, result.cost, result.proof.id) == (True, 0, first.proof.id)
        assert (result.decision, result.reference) == (first.decision, "once-1")
    assert repr(batch[1]).endswith("; decided earlier)")
    anew = [
        client.run(model, DECLINED | {"income": 52_001}, reference="once-1"),
        client.run(model, DECLINED, reference="once-1", again=True),
        client.submit(model, DECLINED, reference="once-1", again=True).result(),
        *client.map(model, islice(cases("once"), 2), again=True),
    ]
    assert not any(result.earlier for result in anew)
    assert len({result.proof.id for result in (*batch, *anew)}) == 8
    assert before - net.balance(client.address) == sum(map(paid_for, [first, *batch, *anew]))


@pytest.mark.filterwarnings("ignore::palisade.PalisadeWarning")
def test_the_id_of_a_job_with_a_recorded_answer_names_its_own_case(
    client: Client, model: Model
) -> None:
    _, second = client.map(model, islice(cases("named"), 2))
    job = client.submit(model, DECLINED, reference="named-1")
    assert job.id == f"{second.proof.job}-1"
    assert client.job(job.id).result().proof.id == job.result().proof.id == second.proof.id


@pytest.mark.filterwarnings("ignore::palisade.PalisadeWarning")
def test_imap_does_not_pile_up_skipped_rows(client: Client, model: Model) -> None:
    good = [1, 17_000, 39_999]
    read = 0

    def rows() -> Iterator[dict[str, Any]]:
        nonlocal read
        for read, row in enumerate(islice(cases("piled"), 40_000)):
            yield row if read in good else row | {"late_payments": -3}

    results = client.imap(model, rows(), skip_bad_rows=True)
    first = next(results)
    assert read < 20_000
    everything: list[Any] = [first, *results]
    assert [it.reference for it in everything] == [f"piled-{at}" for at in range(40_000)]
    assert [at for at, it in enumerate(everything) if isinstance(it, Result)] == good


def test_a_map_that_is_killed_resumes(
    net: Net, client: Client, model: Model, tmp_path: Path
) -> None:
    frame = applications("killed", 600)
    frame.to_csv(file := tmp_path / "rows.csv", index=False)
    code = f"""
        import csv
        rows = list(csv.DictReader(open({str(file)!r}, encoding="utf-8")))
        for row in rows:
            row |= {{name: int(row[name]) for name in ("income", "late_payments")}}
            row["job"] = row["job"] or None
        Client.testnet().map({NAME!r}, rows, per_job=20, parallel=3)
        input()
    """
    account = f"/v1/accounts/{client.address}"
    jobs_before = paid_jobs(net, client)
    moments = random.Random(7)
    for attempt in range(4):
        nonce = net.get(account)["next_nonce"]
        with Program(code) as program:
            wait_until(lambda: net.get(account)["next_nonce"] > nonce)  # noqa: B023
            time.sleep(moments.uniform(0, 0.6))
            # Every other time its gateway dies too, as in a power cut.
            for gateway in children_of(program.process.pid) if attempt % 2 else ():
                os.kill(gateway, signal.SIGKILL)
            program.process.kill()

    results = client.map(model, frame)
    assert 0 < sum(result.earlier for result in results) < len(frame)
    assert paid_jobs(net, client) - jobs_before == jobs_of(results)
    register = recorded(client, "killed")
    assert sorted(register["id"]) == sorted(result.proof.id for result in results)

    before = net.balance(client.address)
    assert [row["id"] for row in net.run_csv(NAME, file)] == [it.proof.id for it in results]
    assert net.balance(client.address) == before


def test_chunks_give_the_results_of_the_whole(client: Client, model: Model) -> None:
    frame = applications("chunks", 70)
    text = frame.to_csv(index=False)
    chunks = pd.read_csv(io.StringIO(text), chunksize=16)
    streamed = list(client.imap(model, chunks, per_job=9, parallel=3))
    assert [result.reference for result in streamed] == list(frame["reference"])
    declined = [result.decision.band == "declined" for result in streamed]
    assert declined == list(frame["late_payments"] > 2)
    for inputs in (frame, pl.read_csv(text.encode()).iter_slices(16)):
        assert [it.proof.id for it in client.imap(model, inputs)] == [
            it.proof.id for it in streamed
        ]
    assert list(client.imap(model, iter(()))) == []


def test_leaving_an_endless_loop_loses_nothing(net: Net, client: Client, model: Model) -> None:
    jobs_before = paid_jobs(net, client)
    rows = cases("left")
    with net.client() as first:
        seen = list(islice(first.imap(model, rows, per_job=10, parallel=3), 15))
    assert int(next(rows)["reference"].removeprefix("left-")) <= 128, "it has read too far ahead"
    results = client.map(model, islice(cases("left"), 60))
    assert [it.proof.id for it in results[:15]] == [it.proof.id for it in seen]
    assert paid_jobs(net, client) - jobs_before == jobs_of(results)
    assert len(recorded(client, "left")) == 60


def test_the_client_keeps_the_jobs_of_a_loop_without_references(
    net: Net, client: Client, model: Model
) -> None:
    rows = [DECLINED | {"income": 50_000 + number} for number in range(9)]
    before = net.balance(client.address)
    seen = list(islice(client.imap(model, rows, no_references=True, per_job=3), 2))
    results = list(client.imap(model, rows, no_references=True, per_job=3))
    assert [result.earlier for result in results] == [True] * 2 + [False] * 7
    assert before - net.balance(client.address) == sum(map(paid_for, seen + results))


@pytest.mark.parametrize("cause", ["bad row", "repeated reference", "broken source"])
def test_a_fault_in_a_stream_follows_all_that_was_paid(
    net: Net, client: Client, model: Model, cause: str
) -> None:
    def rows() -> Iterator[dict[str, Any]]:
        yield from islice(cases(cause), 150)
        if cause == "broken source":
            raise OSError("the disk is gone")
        yield DECLINED | {"reference": f"{cause}-0" if cause != "bad row" else None}

    before = net.balance(client.address)
    results: list[Result] = []
    with pytest.raises((OSError, BadRowsError), match=r"disk is gone|inputs\[150\]"):
        results.extend(client.imap(model, rows(), per_job=16, parallel=2))
    assert results
    assert [it.reference for it in results] == [f"{cause}-{at}" for at in range(len(results))]
    assert before - net.balance(client.address) == sum(map(paid_for, results))


def test_a_failed_job_ends_a_stream_with_the_state_of_the_rest(net: Net, client: Client) -> None:
    inputs = [IMAGES[0], IMAGES[0].repeat(200, axis=0), IMAGES[1]]
    before = net.balance(client.address)
    results: list[Result] = []
    with pytest.raises(MapError, match="fuel_exhausted") as caught:
        results.extend(client.imap(DIGITS, inputs, fuel_limit=1_000_000))
    error, last = caught.value.results
    assert isinstance(error, JobError)
    assert isinstance(last, Result)
    assert len(results) == 1
    assert before - net.balance(client.address) == sum(map(paid_for, [*results, last])) + error.cost


def test_the_timeout_of_a_stream_is_not_for_its_reader(client: Client) -> None:
    client.run(ECHO, [0])
    stream = client.imap(ECHO, [[1], [2]], parallel=1, timeout=8)
    assert next(stream).outputs["y"] == 1
    time.sleep(8)
    assert next(stream).outputs["y"] == 2


def test_memory_does_not_grow_with_the_rows(client: Client, model: Model) -> None:
    def peak_bytes(rows: int) -> int:
        # A second job adds up to 0.7 MB to the peak, but only if it ends together with the first.
        stream = client.imap(model, islice(cases(f"memory {rows}"), rows), per_job=100, parallel=1)
        tracemalloc.start()
        try:
            assert sum(result.decision.band == "declined" for result in stream) == rows
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    small = peak_bytes(1_500)
    # Keeping only the references would take 0.7 MB more, and keeping the results 20 MB.
    assert peak_bytes(9_000) < small + 250_000
