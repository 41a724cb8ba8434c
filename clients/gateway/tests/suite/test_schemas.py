"""Goal: a schema is enforced or is refused unpaid.

Method: a model that writes random bytes answers, so only the constraint makes an answer valid. Local runs of
the same request with other seeds give more answers than jobs could.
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
import openai.types.responses
import pydantic
import pytest
from harness import CHAT, account, warnings
from parrot import import_parrot

PACKAGES = [openai.types, openai.types.responses, cohere.types, langsmith.schemas]
SCHEMAS_PER_PACKAGE = 25


@pytest.fixture(scope="module", autouse=True)
def babbler(palisade):
    """It favours what ends a string, a number or a list, so most of its answers are complete."""
    import_parrot(palisade, "babbler", [], favoured='",]}')


def published_schemas():
    """Those of the Pydantic classes of other projects, drawn at random."""
    for package in PACKAGES:
        members = (getattr(package, name) for name in sorted(dir(package)))
        classes = [one for one in members if hasattr(one, "__pydantic_fields__") and isinstance(one, type) and one.model_fields]
        for one in random.Random(0).sample(classes, SCHEMAS_PER_PACKAGE):
            # A class that holds an open file has no schema.
            with contextlib.suppress(pydantic.PydanticInvalidForJsonSchema):
                yield one.model_json_schema()


def ask(gateway, schema):
    form = {"type": "json_schema", "json_schema": {"name": "answer", "schema": schema}}
    # Equal requests that overlap would share one job.
    request = {"model": "babbler", "messages": [{"role": "user", "content": "Hi"}], "metadata": {"case": str(uuid.uuid4())}}
    return gateway.http.post("/v1/chat/completions", json=request | {"response_format": form, "max_tokens": 1500, "temperature": 1, "seed": 0})


def samples(palisade, gateway, answer, count):
    """The complete answers to the same request with some seeds, of which the job had the first."""
    request, response = gateway.proven(answer.raise_for_status().json()["id"])
    # Several rows cannot have one reference.
    del request["reference"]
    lines = (json.dumps(request | {"sampling": request["sampling"] | {"seed": seed}}) for seed in range(count))
    (palisade.folder / "samples.jsonl").write_text("\n".join(lines))
    results = palisade.json("run", "--local", "babbler", "--requests", "samples.jsonl")["results"]
    assert results[0]["response"]["text"] == response["text"]
    return [one["response"]["text"] for one in results if one["response"]["end"] == "complete"]


def validate(schema, texts):
    validator = jsonschema.Draft202012Validator(schema, format_checker=jsonschema.Draft202012Validator.FORMAT_CHECKER)
    for text in texts:
        validator.validate(json.loads(text))


def test_schemas_of_other_projects_are_enforced_or_refused_unpaid(palisade, gateway):
    schemas = list(published_schemas())
    signed = gateway.metric("jobs_signed_total")
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        answers = list(pool.map(lambda schema: ask(gateway, schema), schemas))
    paid = complete = 0
    for schema, answer in zip(schemas, answers, strict=True):
        if answer.status_code == 400:
            assert answer.json()["error"]["param"] == "response_format", answer.text
            continue
        texts = samples(palisade, gateway, answer, 5)
        validate(schema, texts)
        paid = paid + 1
        complete = complete + len(texts)
    print(f"{len(schemas)} schemas, {paid} accepted, {complete} complete answers")
    assert len(schemas) >= 50 and paid >= len(schemas) / 2 and complete >= 4 * paid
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


def test_pydantic_parses_every_answer_to_its_schema(palisade, gateway):
    schema = Decision.model_json_schema()
    texts = samples(palisade, gateway, ask(gateway, schema), 100)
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


def test_the_example_of_the_book(gateway, smollm, auditor):
    names = {"client": gateway.openai}
    exec(*book.blocks("docs/run/chat.md", "python", "Structured outputs"), names)
    assert isinstance(names["review"], names["Review"])
    assert warnings(auditor.report(gateway.proof(names["answer"].id), CHAT)) == []


class Sentiment(pydantic.BaseModel):
    sentiment: Literal["positive", "negative"]


class Rating(pydantic.BaseModel):
    stars: Literal[1, 2, 3, 4, 5]
    complaint: bool


@pytest.mark.parametrize("form", [Sentiment, Rating])
def test_honest_answers_have_no_warning_and_small_proofs(gateway, smollm, recipient, form):
    reviews = "Great!|Awful.|I love it.|Never again.|It broke.|Just fine.|Too dear.|Superb.|So slow.|Thanks!"
    for review in reviews.split("|"):
        messages = [{"role": "system", "content": "Rate it in JSON."}, {"role": "user", "content": review}]
        answer = gateway.openai.chat.completions.parse(model=CHAT, messages=messages, response_format=form)
        proof = gateway.proof(answer.id)
        report = recipient.report(proof, smollm["root"], "--text", review)
        assert warnings(report) == [] and "only allowed" not in report["headline"]
        assert sum("score" in row for row in report["answer"]) == len(form.model_fields)
        assert len(proof) <= len(review) + 4_000
