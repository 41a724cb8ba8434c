"""Python records into the database of the command line, and each row is known by its reference."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import numpy as np
import pandas as pd
import pytest
from sklearn.linear_model import Ridge

from palisade import Client, Model, PalisadeError, RetentionError, import_model, verify
from palisade.process import find_binary, run_command
from support import ECHO, Net, wait_until

SAMPLE = pd.DataFrame(np.random.default_rng(3).integers(18, 80, (50, 2)), columns=["age", "months"])


@pytest.fixture(scope="module")
def model(palisade_session_net: Net) -> Model:
    imported = import_model(Ridge().fit(SAMPLE, SAMPLE["age"]), sample=SAMPLE, name="cases")
    palisade_session_net.run("model", "push", "cases")
    return imported


def applicants(*references: object) -> pd.DataFrame:
    return SAMPLE[: len(references)].assign(reference=references)


def recorded(net: Net, reference: str, *options: str) -> list[str]:
    """Returns the ids that the command line finds for a case."""
    found = net.run(*options, "decisions", "find", reference)
    return [record["id"] for record in found["decisions"]]


def test_one_search_finds_a_case_however_it_was_asked(
    net: Net, client: Client, model: Model, tmp_path: Path
) -> None:
    frame = applicants("loan-001", "loan-002")
    files_before = set(net.directory.iterdir())
    mapped = client.map(model, frame)[1]
    alone = client.run(model, frame.iloc[1], again=True)
    frame.to_csv(tmp_path / "rows.csv", index=False)
    typed = net.run("run", "cases", tmp_path / "rows.csv", "--again")
    expected = [mapped.proof.id, alone.proof.id, f"{typed['job']}-1"]
    assert recorded(net, "loan-002") == expected
    assert set(net.directory.iterdir()) == files_before

    net.run("decisions", "erase", "loan-002", "--yes")
    assert not recorded(net, "loan-002")
    assert len(recorded(net, "loan-001")) == 2
    stored = net.database_bytes()
    assert (b"loan-001" in stored, b"loan-002" in stored) == (True, False)


def test_the_register_is_a_data_frame_of_any_length(net: Net, client: Client) -> None:
    policy = {"young": 0, "old": 50}
    fitted = Ridge().fit(SAMPLE, SAMPLE["age"])
    model = import_model(fitted, sample=SAMPLE, name="register", policy=policy)
    more_than_a_page = SAMPLE.sample(1_001, replace=True, random_state=0)
    results = client.map(model, more_than_a_page, references=range(70_000, 71_001))
    bands = [result.decision.band for result in results if result.decision]
    net.run("decisions", "erase", "70000", "--yes")

    register = client.decisions(model=model)
    assert list(register["id"]) == [result.proof.id for result in results]
    assert list(register["state"]) == ["erased"] + ["kept"] * 1_000
    assert register.loc[0, ["reference", "decision", "score"]].isna().all()
    assert list(register["decision"][1:]) == bands[1:]
    assert len(client.decisions(model=model, decision="old")) == bands[1:].count("old") > 0
    assert list(client.decisions(70_114)["id"]) == [results[114].proof.id]

    inputs = client.decisions(model=model, inputs=True)
    assert list(inputs.columns) == [*register.columns, "input.age", "input.months"]
    assert inputs["input.age"].isna().tolist() == [True] + [False] * 1_000
    assert list(inputs["input.age"][1:]) == list(more_than_a_page["age"][1:])

    nothing = client.decisions("no such case")
    assert (nothing.empty, list(nothing.columns)) == (True, list(register.columns))
    assert (nothing["time"].dtype, nothing["score"].dtype) == (register["time"].dtype, float)


def test_the_register_needs_a_token_that_may_read(net: Net) -> None:
    token = net.token("website", "spend")
    with (
        Client.gateway(net.gateway_url, token) as client,
        pytest.raises(PalisadeError) as refused,
    ):
        client.decisions()
    assert refused.value.code == "wrong_role"


@pytest.mark.parametrize("per_job", [None, 1, 2])
def test_each_file_has_the_row_of_the_case_that_names_it(
    client: Client, model: Model, tmp_path: Path, per_job: int | None
) -> None:
    results = client.map(model, applicants(114, 115, 116), per_job=per_job)
    assert [result.reference for result in results] == ["114", "115", "116"]
    assert repr(results[1]).startswith("Result(115: value=")
    for at, result in enumerate(results):
        file = result.proof.save(tmp_path)
        assert file == tmp_path / f"{114 + at}.json"
        request = verify(file, checkpoint=result.proof.checkpoint, model=model).request
        assert request["reference"] == file.stem
        assert request["row"] == SAMPLE.iloc[at].to_dict()


def test_files_have_the_names_that_the_command_line_gives_them(
    net: Net, client: Client, model: Model, tmp_path: Path
) -> None:
    frame = applicants("../up", "a/b", "a:b", "-rf", ".hidden", "Zoë 7", "x" * 300, "a_b.1")
    frame.to_csv(tmp_path / "rows.csv", index=False)
    net.run("run", "cases", tmp_path / "rows.csv", f"--proof={tmp_path}/typed/")
    (tmp_path / "python").mkdir()
    saved = {result.proof.save(tmp_path / "python") for result in client.map(model, frame)}
    assert saved == {tmp_path / "python" / file.name for file in (tmp_path / "typed").iterdir()}
    assert len(saved) == len(frame)


def test_a_second_decision_does_not_replace_the_first(client: Client, tmp_path: Path) -> None:
    proofs = [client.run(ECHO, [x], reference="twice").proof for x in (1, 2)]
    files = [proof.save(tmp_path) for proof in proofs * 2]
    assert len(set(files)) == 2
    assert [file.read_bytes() for file in files] == [proof.to_bytes() for proof in proofs * 2]


def test_one_reference_for_several_rows_is_refused(net: Net, client: Client, model: Model) -> None:
    rows = SAMPLE[:2]
    mistakes: list[tuple[Any, dict[str, Any], str]] = [
        (rows, {"reference": "a"}, "one reference cannot stand for several"),
        (rows, {"references": ["a", "a"]}, r"inputs\[1\], case 'a': inputs\[0\] has the same"),
        (applicants("a", "b", "a"), {}, r"inputs\[2\], case 'a': inputs\[0\] has the same"),
        (applicants("a", None), {}, r"inputs\[1\]: it has no reference"),
        (applicants("a", " "), {}, r"inputs\[1\]: it has no reference"),
        (applicants("a", "b"), {"references": ["a", "c"]}, r"inputs\[1\]: it has the references"),
    ]
    before = net.balance(client.address)
    for inputs, options, message in mistakes:
        with pytest.raises(PalisadeError, match=message):
            client.map(model, inputs, **options)
    assert net.balance(client.address) == before


def test_a_column_that_the_model_reads_is_no_reference(client: Client) -> None:
    sample = SAMPLE.rename(columns={"months": "reference"})
    model = import_model(Ridge().fit(sample, sample["age"]), sample=sample, name="reads")
    result = client.run(model, {"age": 41, "reference": 24})
    request = json.loads(json.loads(result.proof.to_bytes())["request"])
    assert (result.reference, request["row"]["reference"]) == (None, 24)


def test_another_database_is_chosen_by_argument_or_environment(
    net: Net, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PALISADE_DATABASE", str(tmp_path / "variable.db"))
    for database in ("argument.db", None):
        with Client.testnet(account="client-3", directory=net.directory, database=database) as own:
            result = own.run(ECHO, [1], reference="elsewhere")
        option = f"--database={tmp_path}/{database or 'variable.db'}"
        assert recorded(net, "elsewhere", option) == [result.proof.id]
    monkeypatch.delenv("PALISADE_DATABASE")
    assert not recorded(net, "elsewhere")


@pytest.fixture
def real_client(tmp_path: Path) -> Iterator[Callable[..., Client]]:
    """Makes clients with a funded wallet, on a running chain that is not local."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    # Every node has the same port for its peers, so this one needs an address of its own.
    address = f"127.76.{port // 256}.{port % 256}"
    chain = ["--names=alice", "--keys=random", "--chain-name=real-1", "--client=carl"]
    run_command("testnet", "up", f"--files-only={tmp_path}/real", f"--addr={address}", *chain)
    (wallet,) = tmp_path.glob("real/clients/carl/keys/wallet-*.json")
    password = (tmp_path / "real/clients/carl/password").read_text()
    # A copy, because a testnet's own genesis would choose that testnet's database.
    genesis = shutil.copy(tmp_path / "real/genesis.toml", tmp_path)
    settings = {
        "PALISADE__API__LISTEN": f"127.0.0.1:{port}",
        "PALISADE__SANDBOX__ALLOW_DEGRADED": '["cgroup"]',
    }
    url = f"http://127.0.0.1:{port}"
    command = [str(find_binary()), f"--home={tmp_path}/real/nodes/alice", "node", "run"]
    with subprocess.Popen(command, env=os.environ | settings) as node:

        def is_ready() -> bool:
            assert node.poll() is None
            with suppress(OSError), urlopen(f"{url}/readyz"):
                return True
            return False

        try:
            wait_until(is_ready)
            yield partial(Client, url, wallet, chain=genesis, password=password)
        finally:
            node.terminate()


def test_a_real_chain_needs_a_retention_period(
    real_client: Callable[..., Client], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    with real_client() as client, pytest.raises(RetentionError, match='keep="10y"') as refused:
        client.run(ECHO, [1])
    assert str(tmp_path / "state/palisade/records.db") in refused.value.detail
    with real_client(keep="10y") as client:
        result = client.run(ECHO, [1], reference="real")
    assert result.model_fee > 0, "the refused call has not even paid for the model"
    with real_client(keep="1d") as client:
        client.run(ECHO, [1])
    assert run_command("database", "retention", cwd=tmp_path)["retention"] == "10y"
    (record,) = run_command("decisions", "find", "real", cwd=tmp_path)["decisions"]
    assert record["id"] == result.proof.id
