"""Goal: a schema is enforced or is refused unpaid, and a client cannot claim another one than its job had.

Method: a model with random weights answers, so only the constraint makes an answer valid. Random walks through the
automaton in the job's proof give more answers than jobs could.
"""

import concurrent.futures
import contextlib
import datetime
import ipaddress
import json
import random
import uuid
from typing import Annotated, Literal

import book
import cohere.types
import jsonschema
import langsmith.schemas
import numpy as np
import openai.types.responses
import pydantic
import pytest
import tiny as tiny_models
from formats.proofs import Note, ProofFile
from harness import CHAT, account
from mutants import Forgery

PACKAGES = [openai.types, openai.types.responses, cohere.types, langsmith.schemas]
SCHEMAS_PER_PACKAGE = 25
# The tokens of the tiny model: printable bytes, other bytes, and two control tokens.
PRINTABLE = [*range(33, 127), *range(161, 173), *range(174, 256)]
BYTES, END = PRINTABLE + [byte for byte in range(256) if byte not in PRINTABLE], 257

pytestmark = pytest.mark.usefixtures("tiny")


def published_schemas():
    """Those of the Pydantic classes of other projects, drawn at random."""
    for package in PACKAGES:
        members = (getattr(package, name) for name in sorted(dir(package)))
        classes = [one for one in members if hasattr(one, "__pydantic_fields__") and isinstance(one, type) and one.model_fields]
        for one in random.Random(0).sample(classes, SCHEMAS_PER_PACKAGE):
            # A class that holds an open file has no schema.
            with contextlib.suppress(pydantic.PydanticInvalidForJsonSchema):
                yield one.model_json_schema()


def ask(gateway, schema, max_tokens=1):
    form = {"type": "json_schema", "json_schema": {"name": "answer", "schema": schema}}
    # Equal requests that overlap would share one job.
    request = {"model": tiny_models.CHAT, "messages": [{"role": "user", "content": "Hi"}], "metadata": {"case": str(uuid.uuid4())}}
    return gateway.http.post("/v1/chat/completions", json=request | {"response_format": form, "max_tokens": max_tokens, "temperature": 1, "seed": 0})


def job_input(gateway, answer):
    """The tensors of the answer's job, and the constraint in its note."""
    assert answer.status_code == 200, answer.text
    proof = ProofFile(gateway.proof(answer.json()["id"]))
    return {tensor.name: tensor.array() for tensor in proof.inputs}, dict(proof.note.entries)["constraint"]


def walks(gateway, answer, count):
    """Other complete answers that the job allowed."""
    tensors, _ = job_input(gateway, answer)
    table, choose = tensors["transitions"][:, tensors["token_classes"]], random.Random(0).choice
    for _ in range(count):
        state, tokens = 0, []
        while END not in tokens[-1:]:
            # Choosing among states makes the end of a string as likely as all of its letters together.
            row = table[state]
            state = choose(sorted(set(row.tolist()) - {-1}))
            tokens.append(choose(np.flatnonzero(row == state).tolist()))
        yield bytes(BYTES[token] for token in tokens[:-1]).decode()


def validate(schema, texts):
    validator = jsonschema.Draft202012Validator(schema, format_checker=jsonschema.Draft202012Validator.FORMAT_CHECKER)
    for text in texts:
        validator.validate(json.loads(text))


def test_schemas_of_other_projects_are_enforced_or_refused_unpaid(gateway):
    schemas, signed = list(published_schemas()), gateway.metric("jobs_signed_total")
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        answers = list(pool.map(lambda schema: ask(gateway, schema, max_tokens=300), schemas))
    paid = complete = 0
    for schema, answer in zip(schemas, answers, strict=True):
        if answer.status_code == 400:
            assert answer.json()["error"]["param"] == "response_format", answer.text
            continue
        validate(schema, walks(gateway, answer, 10))
        paid += 1
        (choice,) = answer.json()["choices"]
        if choice["finish_reason"] == "stop":
            validate(schema, [choice["message"]["content"]])
            complete += 1
    print(f"{len(schemas)} schemas, {paid} accepted, {complete} complete answers")
    # Random weights often run out of tokens inside a string, but each walk is a complete answer.
    assert len(schemas) >= 50 and paid >= len(schemas) / 2 and complete > 0
    assert gateway.metric("jobs_signed_total") == signed + paid


class Allow(pydantic.BaseModel):
    action: Literal["allow"]
    until: tuple[datetime.date, datetime.time] | pydantic.AwareDatetime | datetime.timedelta


class Block(pydantic.BaseModel):
    action: Literal["block"]
    source: ipaddress.IPv4Address | ipaddress.IPv6Address | pydantic.HttpUrl | pydantic.UUID4


class Decision(pydantic.BaseModel):
    rule: str = pydantic.Field(pattern=r"^\w+\W\S.", max_length=6)
    measure: Annotated[Allow | Block, pydantic.Field(discriminator="action")]
    confidence: float = pydantic.Field(gt=0, lt=1)
    weights: dict[str, pydantic.FiniteFloat]
    votes: list[Annotated[int, pydantic.Field(ge=-3, le=12)]] | None = pydantic.Field(None, min_length=1, max_length=3)


def test_pydantic_parses_every_answer_to_its_schema(gateway):
    schema = Decision.model_json_schema()
    texts = list(walks(gateway, ask(gateway, schema), 500))
    validate(schema, texts)
    assert {Decision.model_validate_json(text).measure.action for text in texts} == {"allow", "block"}


@pytest.mark.parametrize(
    ("tags", "message"),
    [({"uniqueItems": True}, "`uniqueItems` at #/properties/tags is not supported"), ({"maxLength": 60000}, "remove or lower `maxLength`")],
)
def test_a_refusal_says_what_to_change_and_costs_nothing(gateway, node_url, tags, message):
    nonce, _ = account(node_url, gateway.account)
    answer = ask(gateway, {"properties": {"tags": tags}})
    assert answer.status_code == 400 and message in answer.json()["error"]["message"]
    assert account(node_url, gateway.account)[0] == nonce


@pytest.fixture
def caveats(palisade, node_url, tmp_path):
    """What `palisade verify` says about the constraint of a proof."""

    def verify(proof, *options, checkpoint=node_url):
        (tmp_path / "proof.json").write_bytes(proof)
        report = palisade.json("verify", tmp_path / "proof.json", "--checkpoint", checkpoint, *options)
        return {caveat["code"] for caveat in report["caveats"] if caveat["code"].startswith("constrain")}

    return verify


def test_the_example_of_the_book_matches_its_note(gateway, smollm, caveats):
    names = {"client": gateway.openai}
    exec(*book.blocks("run/structured.md", "python"), names)
    assert isinstance(names["review"], names["Review"])
    proof = gateway.proof(names["answer"].id)
    assert caveats(proof) == {"constrained", "constraint_unchecked"}
    assert caveats(proof, "--model", CHAT) == {"constrained"}


def test_a_client_cannot_claim_a_fairer_schema_than_its_job_had(python_client, gateway, caveats):
    fair, claim = job_input(gateway, ask(gateway, {"enum": ["Y", "N"]}))
    forced, _ = job_input(gateway, ask(gateway, {"enum": ["Y"]}))
    without_no = fair["token_classes"].copy()
    without_no[BYTES.index(ord("N"))] = without_no[BYTES.index(0)]
    for tensors, claimed, expected in [
        (fair, claim, set()),
        (forced, None, {"constraint_unchecked"}),
        (forced, claim, {"constraint_mismatch"}),
        (forced, "Y or N", {"constraint_mismatch"}),
        (fair | {"token_classes": without_no}, claim, {"constraint_mismatch"}),
        (fair | {"transitions": fair["transitions"].clip(max=1)}, claim, {"constraint_mismatch"}),
    ]:
        note = {"constraint": claimed} if claimed else None
        proof = python_client.run(tiny_models.CHAT, tensors, note=note).proof.to_bytes(with_input=True)
        assert caveats(proof, "--model", tiny_models.CHAT) == {"constrained"} | expected, claimed


def test_a_client_cannot_claim_a_fairer_schema_beside_the_true_one(gateway, caveats):
    """No client of ours repeats a name in a note, so this proof is of a made-up history."""
    _, claim = job_input(gateway, ask(gateway, {"enum": ["Y", "N"]}))
    answer = ask(gateway, {"enum": ["Y"]})
    _, truth = job_input(gateway, answer)
    forgery = Forgery(gateway.proof(answer.json()["id"]))
    for claims, expected in ([truth], set()), ([truth, claim], {"constraint_mismatch"}):
        forgery.set("note", Note(bytes(32), [("constraint", one) for one in claims]).encode())
        proof, checkpoint = forgery.seal()
        assert caveats(proof, "--model", tiny_models.CHAT, checkpoint=str(checkpoint)) == {"constrained"} | expected
