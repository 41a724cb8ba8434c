"""Goal: a model gets what its caller wrote, each decision has its own reference, and a caller gets
the warnings of its proof."""

import json

import pytest
from paid import REQUESTS, ROW, SAMPLE, job_of, listed, rows
from tiny import CLASSIFIER, LOAN

pytestmark = pytest.mark.usefixtures("tiny")

# The tiny encoders have no token for it.
UNKNOWN = "東京"
PHONE = "call \u202a+49 30 1234\u202c, it\u00adem"
SHORTENED = [{"code": "shortened_input", "message": "The model did not get all of the input."}]
HEADER = "x-palisade-warnings"


def of_texts(*texts):
    """The calls that make a decision for each text."""
    return {
        "classification": REQUESTS["classification"].but(inputs=texts),
        "entities": REQUESTS["entities"].but(inputs=texts, parameters={"ignore_labels": []}),
        "predict": REQUESTS["predict"].but(inputs=[[text] for text in texts]),
        "completions": REQUESTS["completions"].but(prompt=texts),
    }


def test_parts_are_joined_by_line_feeds(gateway):
    def parts(kind):
        return [{"type": kind, "text": text} for text in ("Debt: 900", "52000 income")]

    call = {"type": "function_call", "call_id": "1", "name": "f", "arguments": "{}"}
    items = [
        {"role": "user", "content": parts("input_text")},
        call,
        {"type": "function_call_output", "call_id": "1", "output": parts("input_text")},
    ]
    for asked, count in (
        (SAMPLE.but(messages=[{"role": "user", "content": parts("text")}]), 1),
        (REQUESTS["responses"].but(input=items), 2),
    ):
        messages = gateway.proven(job_of(asked.send(gateway)))[0]["prompt"]["chat"]["messages"]
        assert [one["content"] for one in messages if one["content"]] == [
            "Debt: 900\n52000 income"
        ] * count


@pytest.mark.parametrize("route", [*of_texts(), "embeddings"])
def test_each_text_has_its_own_reference(gateway, route):
    texts = ["ann", "bob"]
    asked = of_texts(*texts).get(route) or REQUESTS[route].but(input=texts)
    job_of(asked.but(references=[f"{route}-{text}" for text in texts]).send(gateway))
    for text in texts:
        (request,) = (
            gateway.proven(one)[0] for one in listed(gateway, reference=f"{route}-{text}")
        )
        assert request.get("prompt", request)["text"] == text


def test_one_reference_for_several_decisions_is_refused_for_free(start):
    gateway = start()
    for asked in *of_texts("ann", "bob").values(), rows(ROW, ROW):
        for refused, words in [
            (
                asked.but(metadata={"case": "7"}).send(gateway),
                "metadata: is one reference for 2 decisions",
            ),
            (
                asked.send(gateway, reference="7"),
                "Palisade-Reference: is one reference for 2 decisions",
            ),
            (asked.but(references=["7", 7]).send(gateway), "[0] has the same reference"),
            (asked.but(references=["7"]).send(gateway), "one entry for each of 2 inputs"),
        ]:
            assert refused.status_code == 400, refused.text
            assert words in refused.text
    assert gateway.metric("spent_today_upal") == 0


def test_chunks_and_rankings_may_share_a_reference(gateway):
    for route, proofs in ("embeddings", 2), ("rerank", 1), ("cohere-v2", 1):
        job_of(REQUESTS[route].but(metadata={"reference": f"shared-{route}"}).send(gateway))
        assert len(listed(gateway, reference=f"shared-{route}")) == proofs


def test_a_key_that_is_there_twice_is_refused(gateway):
    for path, body, place in [
        (
            f"/v1/models/{LOAN}:predict",
            '{"instances": [{"age": 1, "housing": "own", "verified": true, "age": 2}]}',
            "instances[0].age",
        ),
        (f"/models/{CLASSIFIER}", '{"inputs": "a", "inputs": "b"}', "inputs"),
        (
            f"/models/{CLASSIFIER}",
            '{"inputs": "a", "metadata": {"case": "1", "case": "2"}}',
            "metadata.case",
        ),
        ("/v2/models/digits/infer", '{"inputs": [{"data": [1], "data": [2]}]}', "inputs[0].data"),
    ]:
        refused = gateway.http.post(path, content=body)
        assert (refused.status_code, refused.json()["error"]) == (
            400,
            f"{place}: is there twice; remove one",
        )


@pytest.mark.parametrize("route", ["classification", "entities", "predict", "embeddings"])
def test_only_the_text_of_unknown_words_has_a_warning_also_in_an_earlier_answer(gateway, route):
    texts = [PHONE, UNKNOWN]
    asked = of_texts(*texts).get(route) or REQUESTS[route].but(input=texts)
    ids = []
    for _ in range(2):
        answer = (
            asked.but(references=[f"warned-{route}-{at}" for at in range(2)])
            .send(gateway)
            .raise_for_status()
        )
        items = (
            answer.json()["data"]
            if route == "embeddings"
            else [entries[0] for entries in answer.json()]
        )
        assert [item.get("warnings") for item in items] == [None, SHORTENED]
        assert answer.headers[HEADER] == "shortened_input=(1)"
        ids.append([item["id"] for item in items])
    assert ids[0] == ids[1]


def test_a_pasted_phone_number_raises_nothing_anywhere(gateway, recipient):
    answer = REQUESTS["classification"].but(inputs=PHONE).send(gateway)
    report = recipient.report(
        gateway.proof(job_of(answer)), gateway.http.get(f"/v1/models/{CLASSIFIER}").json()["root"]
    )
    assert HEADER not in answer.headers
    assert report["conclusive"]
    assert report["marks"] == []


def test_rankings_and_the_client_api_have_warnings(gateway, tiny):
    ranks = REQUESTS["rerank"].but(query=UNKNOWN).send(gateway).json()
    cohere = REQUESTS["cohere-v2"].but(query=UNKNOWN).send(gateway).json()
    assert [one["warnings"] for one in ranks + cohere["results"]] == [SHORTENED] * 4
    assert cohere["meta"]["warnings"] == [SHORTENED[0]["message"]]
    requests = [{"task": "classification", "text": text} for text in (PHONE, UNKNOWN)]
    for inputs, expected in (
        ({"requests": requests}, [[], SHORTENED]),
        ({"text": UNKNOWN}, SHORTENED),
    ):
        answer = gateway.http.post(
            "/client/jobs?step=run", json={"model": tiny[CLASSIFIER]["root"], **inputs}
        )
        assert json.loads(answer.content.split(b"\n")[0])["warnings"] == expected


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("route", ["stream", "responses", "completions"])
def test_a_generated_answer_has_the_warnings_of_its_verifier(
    gateway, recipient, tiny, route, stream
):
    asked = REQUESTS[route].but(stream=stream, temperature=1)
    answer = (asked.but(prompt="a") if route == "completions" else asked).send(gateway)
    _, *verified = recipient.report(
        gateway.proof(job_of(answer)), tiny[asked.body["model"]]["root"]
    )["warnings"]
    events = [
        line.removeprefix("data: ")
        for line in answer.text.splitlines()
        if line.startswith("data: {")
    ]
    last = json.loads(events[-1] if stream else answer.text)
    holder = last["choices"][0] if "choices" in last else last.get("response", last)
    assert holder["warnings"] == [{"code": one["code"], "message": one["text"]} for one in verified]
    assert "sampled=(0)" in answer.headers[HEADER]
