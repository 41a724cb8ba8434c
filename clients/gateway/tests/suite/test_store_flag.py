"""Goal: only the operator lets `store: false` lose a proof, and an overruled caller is told."""

import tarfile

import openai
import pytest
from databases import on_both_databases
from harness import ROOT
from llama_index.llms.openai_like import OpenAILikeResponses
from paid import REQUESTS, SAMPLE, TEXT, job_of, listed
from tiny import CHAT

pytestmark = pytest.mark.usefixtures("tiny")
HEADER = "x-palisade-store"


def states(gateway):
    return {record["state"] for record in gateway.http.get("/v1/proofs").json()["data"]}


@on_both_databases
def test_every_route_refuses_it_with_both_remedies_until_the_operator_decides(start):
    gateway = start()
    for name, asked in REQUESTS.items():
        refused = asked.unstored().send(gateway, key="a")
        assert refused.status_code in (400, 422), name
        assert "--store-false overrule" in refused.text, name
        assert "--store-false honour" in refused.text, name
    with pytest.raises(openai.BadRequestError, match="Nothing was paid"):
        gateway.openai.responses.create(**REQUESTS["responses"].body, store=False)
    assert gateway.metric("jobs_signed_total") == 0
    assert listed(gateway) == []
    stored = SAMPLE.but(store=True).send(gateway, key="a")
    assert job_of(stored)
    assert HEADER not in stored.headers


@on_both_databases
def test_an_overruled_request_is_recorded_and_its_caller_is_told(start):
    gateway = start("--store-false", "overrule")
    for name, asked in REQUESTS.items():
        answer = asked.unstored().send(gateway)
        assert job_of(answer), name
        assert answer.headers[HEADER] == "overruled", name
    assert states(gateway) == {"kept"}
    response = gateway.openai.responses.create(**REQUESTS["responses"].body, store=False)
    assert response.store is True
    assert TEXT.encode() in start().proof(response.id)
    assert HEADER not in SAMPLE.send(gateway).headers


@on_both_databases
@pytest.mark.parametrize(
    "options", [["--store-false", "honour"], ["--no-store"]], ids=["honour", "no-store"]
)
def test_an_honoured_request_is_not_recorded(start, options):
    gateway = start(*options)
    answer = REQUESTS["responses"].unstored().send(gateway)
    assert job_of(answer)
    assert answer.json()["store"] is False
    assert HEADER not in answer.headers
    assert states(gateway) == {"unstored"}


@on_both_databases
def test_a_paid_call_gets_its_answer_from_a_replica_that_has_not_decided(start):
    first = SAMPLE.unstored().send(start("--store-false", "overrule"), key="a")
    retry = SAMPLE.unstored().send(start(), key="a")
    assert job_of(retry) == job_of(first)
    assert retry.headers[HEADER] == "overruled"


def test_llama_index_is_refused_until_its_default_is_overruled(start):
    def complete(gateway):
        llm = OpenAILikeResponses(
            model=CHAT, api_base=f"{gateway.url}/v1", api_key=gateway.token, max_output_tokens=16
        )
        return llm.complete(TEXT).raw

    with pytest.raises(openai.BadRequestError, match="--store-false overrule"):
        complete(start())
    gateway = start("--store-false", "overrule")
    response = complete(gateway)
    assert response.store is True
    assert TEXT.encode() in gateway.proof(response.id)


def test_a_migrated_database_with_unstored_records_honours_it_unless_it_is_overruled(
    start, palisade, database
):
    with tarfile.open(ROOT / "compatibility/0.3/installation.tar.gz") as archive:
        (member,) = [member for member in archive if member.name.endswith("palisade/records.db")]
        database.file.write_bytes(archive.extractfile(member).read())
    database.file.chmod(0o600)
    palisade.json("database", "migrate", *database.options)
    asked = REQUESTS["responses"].unstored()
    assert asked.send(start()).json()["store"] is False
    assert asked.send(start("--store-false", "overrule")).json()["store"] is True


def test_the_choice_can_come_from_the_environment_and_must_not_contradict_no_store(
    start, palisade, database, monkeypatch
):
    monkeypatch.setenv("PALISADE_STORE_FALSE", "")
    assert "Nothing was paid" in SAMPLE.unstored().send(start()).text
    monkeypatch.setenv("PALISADE_STORE_FALSE", "yes")
    assert (
        "honour or overrule"
        in palisade.fails("gateway", "--listen", "127.0.0.1:0", *database.options)["detail"]
    )
    monkeypatch.setenv("PALISADE_STORE_FALSE", "overrule")
    assert SAMPLE.unstored().send(start()).headers[HEADER] == "overruled"
    assert (
        "--no-store"
        in palisade.fails("gateway", "--listen", "127.0.0.1:0", *database.options, "--no-store")[
            "detail"
        ]
    )
