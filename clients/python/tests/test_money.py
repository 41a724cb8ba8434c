"""Each job is paid once, and the reported costs are what the account has lost.

The tests of the Rust SDK and of the gateway have many more ways in which nodes lie or fail.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import numpy as np
import pytest

from palisade import Client, JobError, PalisadeError, QueueFullError, UnprovenError
from proxy import Liar
from support import DIGITS, ECHO, IMAGES, Net, Program, new_model, paid_for


def test_the_cost_has_the_push_and_all_fees(net: Net, client: Client, tmp_path: Path) -> None:
    before = net.balance(client.address)
    result = client.run(new_model(tmp_path), [1], priority_fee=5_000)
    assert result.model_deposit > result.model_fee > 0
    assert net.get(f"/v1/jobs/{result.proof.job}")["priority_fee"] == "5000"
    assert before - net.balance(client.address) == paid_for(result)


def test_all_attempts_count_in_the_cost_and_against_the_limit(net: Net, client: Client) -> None:
    client.push(DIGITS)
    before = net.balance(client.address)
    many = np.repeat(IMAGES[0], 12_000, axis=0)
    job = client.submit(DIGITS, many, outputs=["label"])
    first = job.id
    with ThreadPoolExecutor() as threads:
        result, same = threads.map(job.result, [None, None])
    assert first != job.id == result.proof.job == same.proof.job
    assert before - net.balance(client.address) == result.cost > result.proof.cost
    price = int(net.get(f"/v1/jobs/{first}")["locked"])
    with Client.testnet() as other, pytest.raises(JobError, match="fuel_exhausted"):
        other.run(DIGITS, many, outputs=["label"], max_price=price + 10_000)


def test_several_programs_share_a_wallet(net: Net, client: Client, tmp_path: Path) -> None:
    """They run equal jobs with a new model, while the command line pays too."""
    code = f"""
        client = Client.testnet()
        print(client.address), input()
        for result in client.map({str(new_model(tmp_path))!r}, [[1]] * 5):
            print(result.proof.job, int(result.cost), int(result.model_fee + result.model_deposit))
    """
    before = net.balance(client.address)
    with ExitStack() as stack:
        programs = [stack.enter_context(Program(code)) for _ in range(3)]
        assert {program.read() for program in programs} == {client.address}
        for program in programs:
            program.proceed()
        fee = int(net.run("account", "transfer", client.address, "5upal")["fee"])
        rows = [program.read().split() for program in programs for _ in range(5)]
    jobs, costs, pushes = zip(*rows, strict=True)
    assert (len(set(jobs)), pushes.count("0")) == (15, 14)
    assert before - net.balance(client.address) == sum(map(int, costs + pushes)) + fee


def test_a_job_outlives_its_client(client: Client) -> None:
    with Client.testnet() as first:
        job = first.submit(ECHO, [3])
    result = client.job(job.id).result()
    assert result.outputs["y"] == 3
    with pytest.warns(UserWarning, match="lacks its request"):
        assert b'"request"' not in result.proof.to_bytes()


def test_push_pays_once_and_remove_returns_the_deposit(
    net: Net, client: Client, tmp_path: Path
) -> None:
    model = new_model(tmp_path)
    with pytest.raises(PalisadeError, match=r"model\.price_too_high"):
        client.push(model, max_price=1)
    before = net.balance(client.address)
    first = client.push(model)
    again = client.push(model)
    assert before - net.balance(client.address) == first.model_fee + first.model_deposit
    assert again.model_fee == again.model_deposit == 0
    assert client.run(model, [1], priority_fee="auto").model_fee == 0

    before = net.balance(client.address)
    client.remove(model)
    transaction_fee = before + first.model_deposit - net.balance(client.address)
    assert 0 < transaction_fee < first.model_deposit / 10
    with pytest.raises(PalisadeError, match=r"model\.no_deposit"):
        client.remove(model)
    assert client.run(model, [1]).model_deposit > 0


def test_a_wallet_of_the_command_line_pays(net: Net, client: Client, tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.write_text("pass wörd\n")
    password.chmod(0o600)
    home = [f"--home={tmp_path}/home", f"--password-file={password}"]
    address = net.run(*home, "keys", "new", "--role=wallet")["address"]
    (wallet,) = tmp_path.glob("home/keys/*.json")
    with pytest.raises(PalisadeError, match=r"key\.password"):
        Client(net.url, wallet, chain=net.genesis, password="wrong").run(ECHO, [1])
    start = client.checkpoint()
    with Client(net.url, wallet, chain=net.genesis, password="pass wörd", checkpoint=start) as own:
        with pytest.raises(PalisadeError, match=f"{address} needs more PAL"):
            own.run(ECHO, [1])
        net.run("account", "transfer", address, "1PAL")
        assert own.run(ECHO, [1]).cost == 1_000_000 - net.balance(address)


def test_a_false_refusal_and_a_false_output_do_not_make_a_retry_pay(net: Net, liar: Liar) -> None:
    with Client(liar.url, chain=net.genesis) as client:
        before = net.balance(client.address)
        liar.jobs_to_refuse = 100
        liar.passes_refused_jobs_on = True
        with pytest.raises(QueueFullError) as refused:
            client.run(ECHO, [5])
        assert "\x1b" not in str(refused.value)
        assert net.balance(client.address) < before
        liar.jobs_to_refuse = 0
        liar.alters_outputs = True
        with pytest.raises(UnprovenError):
            client.run(ECHO, [5])
        liar.alters_outputs = False
        result = client.run(ECHO, [5])
        assert result.proof.job == refused.value.job
        assert before - net.balance(client.address) == result.cost
        assert client.run(ECHO, [5]).proof.job != result.proof.job, "this one is not a retry"


def test_a_refused_job_that_has_run_is_not_paid_again_for_a_higher_fee(
    net: Net, liar: Liar
) -> None:
    with Client(liar.url, chain=net.genesis) as client:
        before = net.balance(client.address)
        liar.jobs_to_refuse = 100
        liar.passes_refused_jobs_on = True
        with pytest.raises(QueueFullError):
            client.run(ECHO, [5])
        assert net.balance(client.address) < before
        liar.jobs_to_refuse = 0
        assert client.run(ECHO, [5], priority_fee=700).cost == before - net.balance(client.address)


def test_a_refused_job_can_be_repeated_with_a_higher_fee(net: Net, liar: Liar) -> None:
    with Client(liar.url, chain=net.genesis) as client:
        liar.jobs_to_refuse = 100
        with pytest.raises(QueueFullError):
            client.run(ECHO, [5])
        liar.jobs_to_refuse = 0
        job = client.run(ECHO, [5], priority_fee=700).proof.job
        assert net.get(f"/v1/jobs/{job}")["priority_fee"] == "700"


def test_map_waits_for_a_full_queue(net: Net, liar: Liar) -> None:
    with Client(liar.url, chain=net.genesis) as client:
        before = net.balance(client.address)
        liar.jobs_to_refuse = 3
        results = client.map(ECHO, [[1], [2], [3]])
        assert [result.outputs["y"] for result in results] == [1, 2, 3]
        assert liar.jobs_to_refuse == 0
        assert before - net.balance(client.address) == sum(result.cost for result in results)
