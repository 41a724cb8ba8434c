"""Texts go in and answers come out, with models that the client's machine has never had."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import numpy as np
import pandas as pd
import pytest

from palisade import (
    BadRowError,
    Client,
    FalseProofError,
    JobError,
    MapError,
    PalisadeError,
    PalisadeWarning,
    Result,
    Verified,
    verify,
)
from support import ECHO, EXAMPLES, Net

Roots = dict[str, str]


@pytest.fixture(scope="module")
def roots(palisade_session_net: Net, tmp_path_factory: pytest.TempPathFactory) -> Roots:
    """Another user registers these models. They have a token for each letter, and read 64."""
    sources = {"generation": "chat", "classification": "classifier", "embedding": "classifier"}
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_DATA_HOME", str(tmp_path_factory.mktemp("publisher")))
        for task, source in sources.items():
            folder = EXAMPLES / f"demo/tiny-{source}"
            palisade_session_net.run("model", "import", folder, f"--task={task}", f"--name={task}")
        return {task: palisade_session_net.run("model", "push", task)["root"] for task in sources}


def verified(result: Result | JobError, **expected: Any) -> Verified:
    file = result.proof.to_bytes()
    return verify(file, checkpoint=result.proof.checkpoint, **expected)


def test_a_proof_has_the_very_text_and_its_labels(client: Client, roots: Roots) -> None:
    model = roots["classification"]
    text = "a post\n"
    result = client.run(model, text, reference="case 7")
    assert set(result.labels) == {"allow", "flag"}
    assert sum(result.labels.values()) == pytest.approx(1)
    proven = verified(result, model=model, text=text)
    assert proven
    assert (proven.labels, proven.warnings) == (result.labels, ("local_chain",))
    assert (proven.request["text"], proven.request["reference"]) == (text, "case 7")
    assert not verified(result, text=text), "any model could have given this answer"
    with pytest.raises(FalseProofError):
        verified(result, model=model, text="a p\u043est\n")
    with pytest.raises(PalisadeError, match="line breaks"):
        verified(result, model=model, text="a post")
    with pytest.raises(PalisadeError, match="classification, not generation"):
        _ = result.text


def test_each_text_of_a_map_has_its_own_vector_and_proof(client: Client, roots: Roots) -> None:
    texts = ["apples", "pears", "apples"]
    first, second, third = results = client.map(roots["embedding"], texts)
    assert first.vector.shape == (8,)
    assert first.vector.tolist() == third.vector.tolist() != second.vector.tolist()
    for text, result in zip(texts, results, strict=True):
        np.testing.assert_array_equal(verified(result, text=text).vector, result.vector)


def test_a_language_model_takes_a_text_a_chat_or_a_request(client: Client, roots: Roots) -> None:
    model = client.model(roots["generation"])
    chat = [{"role": "user", "content": "b"}]
    whole = {"task": "generation", "prompt": {"chat": {"messages": chat}}}
    first, *others = client.map(model, ["b", chat, whole], choices=["yes", "no"])
    assert first.text in ("yes", "no")
    assert [other.response for other in others] == [first.response] * 2
    assert json.loads(client.run(model, chat, schema={"const": "ok"}).text) == "ok"
    assert verified(client.run(model, "b", max_tokens=2)).request["max_tokens"] == 2


def test_a_long_text_is_an_error_unless_it_may_be_shortened(client: Client, roots: Roots) -> None:
    model = roots["classification"]
    text = "a " * 70
    with pytest.raises(JobError, match=r"64.*request\.failed") as caught:
        client.run(model, text)
    proven = verified(caught.value, model=model)
    assert not proven
    assert proven.response["code"] == "too_long"
    with pytest.warns(PalisadeWarning, match="shortened_input"):
        result = client.run(model, text, truncate=True)
    assert set(verified(result, model=model).warnings) == {"local_chain", *result.warnings}


@pytest.mark.parametrize("call", ["map", "imap"])
def test_many_texts_with_a_warning_give_one(client: Client, roots: Roots, call: str) -> None:
    texts = ["apples", *["a " * 70] * 20]
    with pytest.warns(PalisadeWarning, match=r"inputs\[1\].*shortened_input") as warned:
        results = list(getattr(client, call)(roots["classification"], texts, truncate=True))
    assert [warning.filename for warning in warned] == [__file__]
    assert [list(result.warnings) for result in results] == [[]] + [["shortened_input"]] * 20


@pytest.mark.parametrize("per_job", [None, 1])
def test_skipped_texts_keep_their_places(client: Client, roots: Roots, per_job: int | None) -> None:
    texts: list[Any] = ["apples", None, "a " * 70, "pears"]
    with pytest.warns(PalisadeWarning, match="skipped"):
        entries = client.map(roots["classification"], texts, skip_bad_rows=True, per_job=per_job)
    assert list(map(type, entries)) == [Result, BadRowError, JobError, Result]
    assert "inputs[1]" not in str(entries[2])


def test_a_text_that_fails_affects_no_other_of_its_job(
    net: Net, client: Client, roots: Roots
) -> None:
    model = roots["classification"]
    texts = ["apples", "a " * 70, "pears"]
    with pytest.raises(MapError, match=r"inputs\[1\].*64") as caught:
        client.map(model, texts)
    first, failed, last = results = caught.value.results
    assert isinstance(first, Result)
    assert isinstance(failed, JobError)
    assert isinstance(last, Result)
    assert first.proof.job == failed.job == last.proof.job
    assert verified(failed, model=model).response["code"] == "too_long"
    assert verified(last, model=model, text="pears").labels == client.run(model, "pears").labels
    before = net.balance(client.address)
    with pytest.raises(MapError) as again:
        client.map(model, texts)
    assert again.value.results == results
    assert net.balance(client.address) == before


def test_mistakes_are_named_and_cost_nothing(net: Net, client: Client, roots: Roots) -> None:
    classifier = roots["classification"]
    chat = roots["generation"]
    mistakes: list[tuple[Callable[[], object], str]] = [
        (lambda: client.run(classifier, ["a", "b"]), "use client.map"),
        (lambda: client.map(classifier, "ab"), "use client.run"),
        (lambda: client.map(classifier, pd.DataFrame({"text": ["a"]})), "one column"),
        (lambda: client.map(classifier, ["a", "b"], references=["1"]), "for each input"),
        (lambda: client.run(classifier, "a", piar="b"), "piar"),
        (lambda: client.run(classifier, "\ud800"), "surrogate"),
        (lambda: client.run(chat, [{"role": "judge", "content": "a"}]), "judge"),
        (lambda: client.run(chat, "a", schema={"not": {}}), "no answer satisfies"),
        (lambda: client.run(ECHO, "a"), "takes x float32"),
        (lambda: client.run(ECHO, [1], max_tokens=1), "max_tokens"),
    ]
    before = net.balance(client.address)
    for call, words in mistakes:
        with pytest.raises(PalisadeError, match=words):
            call()
    assert net.balance(client.address) == before
