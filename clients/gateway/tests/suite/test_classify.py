"""Goal: stock clients get the labels, entities and rankings of `transformers`, and proofs show them in words."""

import json
import os
import pathlib
import re
import subprocess

import book
import cohere
import numpy as np
import pytest
import tokenizers
from harness import marked, texts, warnings
from huggingface_hub import InferenceClient, hf_hub_download
from huggingface_hub.errors import BadRequestError
from paid import listed
from tiny import CHAT, CLASSIFIER, EMBEDDER, RERANKER, TAGGER, import_encoder

pytestmark = pytest.mark.usefixtures("tiny")
TOXIC = "unitary/toxic-bert"
PUBLISHED = {
    TOXIC: (TOXIC, "4d6c22e74ba2fdd26bc4f7238f50766b045a0d94"),
    "reranker": ("cross-encoder/ms-marco-MiniLM-L6-v2", "233902d25c440f23af6f7d6e94d2946bac0bee0a"),
}
QUERY = "Where is Paris?"
DOCUMENTS = ["Bananas are yellow, and they grow in the tropics.", "Paris is in France.", "", "Paris has many museums."]
NEWS = "🙂 Zoë O'Neill-Szczepanski of  Müller & Co. met Angela Merkel in 東京 and New York."
# 600 tokens for the tiny models, which take 512.
LONG = "a " * 300 + "b " * 300


@pytest.fixture(scope="module")
def reranker(import_published):
    return import_published(*PUBLISHED["reranker"], "--name", "reranker")


@pytest.fixture(scope="module")
def toxic(import_published):
    return import_published(*PUBLISHED[TOXIC], "--name", TOXIC)


@pytest.fixture(scope="module")
def reference(palisade, builder):
    command = [builder / "bin/python", pathlib.Path(__file__).with_name("pipelines.py")]
    env = os.environ | {"LD_LIBRARY_PATH": str(builder / "lib")}

    def call(model, inputs, task="text-classification", **parameters):
        source = PUBLISHED.get(model, (str(palisade.folder / model), None))
        print(json.dumps([task, *source, inputs, parameters]), file=process.stdin, flush=True)
        return json.loads(process.stdout.readline())

    with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield call


def close(expected):
    return [close(one) if isinstance(one, list) else pytest.approx(one, abs=1e-4) for one in expected]


def without_id(members):
    """Leaves out what a result says about its proof. Cohere's `meta` has no id, and keeps its warnings."""
    of_proof = ("id", "warnings") if "id" in members else ()
    return {name: value for name, value in members.items() if name not in of_proof and value is not None}


def post(gateway, path, **body):
    """The answer without the ids of its parts, and its job."""
    response = gateway.http.post(path, json=body)
    assert response.status_code == 200, response.text
    return response.json(object_hook=without_id), response.headers["x-request-id"]


def hugging_face(gateway, model):
    return InferenceClient(f"{gateway.url}/models/{model}", token=gateway.token)


def fields(elements):
    return [without_id(one) for one in elements]


def ranked(reference, model, query, documents, **parameters):
    scores = reference(model, [{"text": query, "text_pair": text or " "} for text in documents], **parameters)
    return close(sorted(({"index": at, "score": one["score"]} for at, one in enumerate(scores)), key=lambda one: -one["score"]))


@pytest.mark.parametrize("strategy", ["none", "simple", "first", "average", "max"])
@pytest.mark.parametrize("ignored", [None, []])
def test_entities_are_those_of_transformers(gateway, reference, ignored, strategy):
    parameters = {"aggregation_strategy": strategy, "ignore_labels": ignored}
    found = hugging_face(gateway, TAGGER).token_classification(NEWS, **parameters)
    assert len(found) > 2
    assert fields(found) == close(reference(TAGGER, NEWS, "token-classification", **parameters))


def test_entities_of_empty_and_truncated_texts(gateway, reference):
    found, _ = post(gateway, f"/models/{TAGGER}", inputs=[LONG, "", NEWS], parameters={"truncation": True})
    assert found == close(reference(TAGGER, [LONG[: 2 * 510], "", NEWS], "token-classification", aggregation_strategy="simple"))


def test_the_only_model_for_a_task_needs_no_name(start, reference):
    gateway = start("--model", RERANKER, "--model", EMBEDDER)
    assert post(gateway, "/rerank", query=QUERY, texts=DOCUMENTS)[0] == ranked(reference, RERANKER, QUERY, DOCUMENTS)
    refused = gateway.http.post("/predict", json={"inputs": "a"})
    assert refused.status_code == 404 and "palisade model import" in refused.json()["error"]


def test_a_document_cannot_add_a_separator(gateway):
    ranks, _ = post(gateway, f"/models/{RERANKER}/rerank", query="a", texts=["b [SEP] c", "b [ sep ] c"])
    assert ranks[0]["score"] == ranks[1]["score"]


def test_truncation_on_request_is_in_the_proof(gateway, reference, auditor):
    path = f"/models/{CLASSIFIER}"
    parameters = {"truncation": True, "max_length": 10, "top_k": 2}
    inputs = ["a", {"text": "c d e f g", "text_pair": LONG}, "é " * 20_000]
    found, job = post(gateway, path, inputs=inputs, parameters=parameters)
    assert found == close(reference(CLASSIFIER, inputs, **parameters))
    whole, *cut = (auditor.report(gateway.proof(one), CLASSIFIER) for one in listed(gateway, request=job))
    assert [warnings(report) for report in (whole, *cut)] == [[], ["shortened_input"], ["shortened_input"]]
    assert texts(cut[0]["question"]) == ["c d e f g", LONG.rstrip() + "␣"]
    assert [len(part.split()) for part in marked(cut[0]["question"], "truncated")] == [2, 596]

    end, _ = post(gateway, f"{path}/predict", inputs=[[LONG], [LONG[-2 * 510 :]]], truncate=True, truncation_direction="Left")
    assert end[0] == end[1]
    ranking, _ = post(gateway, "/v2/rerank", model=RERANKER, query="c d e", documents=[LONG, "a a"], max_tokens_per_doc=2)
    assert len({one["relevance_score"] for one in ranking["results"]}) == 1
    assert ranking["meta"]["warnings"] == ["documents[0] was truncated", "The model did not get all of the input."]


def test_a_ranking_is_one_request_unless_that_is_too_large(gateway):
    def rank(documents):
        body = {"model": RERANKER, "query": "q", "documents": documents, "max_tokens_per_doc": 1}
        return gateway.http.post("/v2/rerank", json=body).raise_for_status().json()["results"]

    few = rank(list("12345678"))
    large = rank([digit + " " * 270_000 for digit in "12345678"])
    (only,) = {one["id"] for one in few}
    assert [one["index"] for one in gateway.proven(only)[1]["ranking"]] == [one["index"] for one in few]
    assert fields(large) == fields(few) and len({one["id"] for one in large}) == 2


@pytest.mark.parametrize(
    ("head", "labels", "path", "body"),
    [
        ("Model", [], "/v1/embeddings", {"input": ["a", "%"]}),
        ("ForSequenceClassification", ["a", "b"], "/predict", {"inputs": "%"}),
        ("ForSequenceClassification", ["a"], "/v2/rerank", {"query": "a", "documents": ["b", "%"]}),
    ],
)
def test_nan_is_not_an_answer(palisade, gateway, head, labels, path, body):
    name = import_encoder(palisade, f"nan-with-{len(labels)}-labels", head, labels, overflows_on="%")["name"]
    response = gateway.http.post(path, json=body | {"model": name})
    assert response.status_code == 422 and "is not finite" in response.text
    assert gateway.proven(response.headers["x-request-id"])[1]["code"] == "bad_output"


def test_refusals_say_what_to_do_and_cost_nothing(palisade, gateway):
    # With only one reranker, a request would not have to name it.
    import_encoder(palisade, "second-reranker", "ForSequenceClassification", ["relevant"])
    signed = gateway.metric("jobs_signed_total")
    classify = f"/models/{CLASSIFIER}"
    tag = f"/models/{TAGGER}"
    rank = {"model": RERANKER, "query": "a", "documents": ["b"]}
    for path, body, advice in [
        (f"/models/{EMBEDDER}", {"inputs": "a"}, "use POST /v1/embeddings"),
        (f"/models/{CHAT}", {"inputs": "a"}, "use POST /v1/chat/completions"),
        (f"/models/{RERANKER}", {"inputs": "a"}, "use POST /v2/rerank"),
        ("/models/digits", {"inputs": "a"}, "use POST /v2/models/NAME/infer"),
        (f"{tag}/predict", {"inputs": "a"}, "use POST /models/NAME"),
        ("/v2/rerank", rank | {"model": CLASSIFIER}, "use POST /models/NAME"),
        ("/rerank", {"query": "a", "texts": ["b"]}, "model: is missing; name one of"),
        (f"{classify}/predict", {"inputs": "a", "model": TOXIC}, "differs from the model in the path"),
        (f"{classify}/predict", {"inputs": ["a", "b", "c"]}, "send several texts as"),
        (f"{classify}/predict", {"inputs": "a" * 100_000}, "set truncate to true"),
        (classify, {"inputs": []}, "1 to 2048 texts"),
        (classify, {"inputs": 7}, "inputs: must be a string"),
        (classify, {"inputs": "a", "parameters": {"top_k": 0}}, "parameters.top_k"),
        (classify, {"inputs": "a", "parameters": {"max_length": 9}}, "set parameters.truncation"),
        (classify, {"inputs": "a", "parameters": {"aggregation_strategy": "max"}}, "aggregation_strategy: does not apply"),
        (tag, {"inputs": "a", "parameters": {"top_k": 1}}, "top_k: does not apply"),
        (tag, {"inputs": "a", "parameters": {"stride": 8}}, "parameters.stride: is not supported"),
        (tag, {"inputs": {"text": "a", "text_pair": "b"}}, "not pairs"),
        ("/v1/rerank", rank | {"rank_fields": ["title"]}, "rank_fields: is not supported"),
        ("/v1/rerank", rank | {"documents": [{"title": "b"}]}, "documents[0].text: is missing"),
        ("/v1/embeddings", {"model": EMBEDDER, "input": LONG * 20}, "set truncate_prompt_tokens"),
        ("/v1/embeddings", {"model": EMBEDDER, "input": "a", "truncate_prompt_tokens": 513}, "from 1 to 512"),
        ("/v1/embeddings", {"model": EMBEDDER, "input": "a", "dimensions": 33}, "from 1 to 32"),
    ]:
        response = gateway.http.post(path, json=body)
        assert response.status_code == 400 and advice in response.text, (advice, response.text)
    assert gateway.metric("jobs_signed_total") == signed


def test_refusals_of_validators_say_what_to_do(gateway, monkeypatch):
    # The gate sets this variable, with which the client would not even call the gateway.
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", False)
    with pytest.raises(BadRequestError, match="takes 512 tokens.*set parameters.truncation"):
        hugging_face(gateway, CLASSIFIER).text_classification(LONG)
    body = {"model": EMBEDDER, "input": "a", "truncate_prompt_tokens": 2}
    refused = gateway.http.post("/v1/embeddings", json=body)
    assert refused.status_code == 400 and "leaves no token for the text" in refused.text


def test_the_command_line_gives_the_same_response_without_a_network(palisade, gateway):
    for model, inputs, options in [
        (CLASSIFIER, {"text": "a", "text_pair": "b"}, ["--text=a", "--text-pair=b"]),
        (TAGGER, NEWS, ["--text", NEWS]),
    ]:
        _, job = post(gateway, f"/models/{model}", inputs=inputs)
        (local,) = palisade.json("run", "--local", model, *options)["results"]
        assert local["response"] == gateway.proven(job)[1]


def test_batches_and_pairs_in_both_protocols(gateway, reference, reranker):
    inputs = ["the longest of the texts", {"text": "one", "text_pair": "two"}, ""]
    expected = close(reference(CLASSIFIER, inputs, top_k=None))
    path = f"/models/{CLASSIFIER}"
    assert post(gateway, path, inputs=inputs)[0] == expected
    assert post(gateway, path, inputs=inputs[1])[0] == [expected[1]]
    assert post(gateway, f"{path}/predict", inputs=[[inputs[0]], ["one", "two"], [""]])[0] == expected
    assert post(gateway, f"{path}/predict", inputs=["one", "two"])[0] == expected[1]
    logits, _ = post(gateway, "/predict", model=CLASSIFIER, inputs="one", raw_scores=True)
    assert [logits] == close(reference(CLASSIFIER, ["one"], top_k=None, function_to_apply="none"))
    assert post(gateway, "/models/reranker", inputs=inputs[1])[0] == close(reference("reranker", [inputs[1]], top_k=None))


@pytest.mark.parametrize("client", [cohere.Client, cohere.ClientV2])
def test_cohere_gets_the_ranking_of_transformers(gateway, reference, reranker, client):
    client = client(api_key=gateway.token, base_url=gateway.url)
    results = client.rerank(model="reranker", query=QUERY, documents=DOCUMENTS, top_n=3).results
    found = [{"index": one.index, "score": one.relevance_score} for one in results]
    assert found == ranked(reference, "reranker", QUERY, DOCUMENTS)[:3]
    with pytest.raises(cohere.BadRequestError, match=r"documents\[1\]: \d+ tokens.*set max_\w+_per_doc"):
        client.rerank(model=RERANKER, query="a", documents=["b", LONG])


def test_documents_and_logits_are_returned_on_request(gateway, reference, reranker):
    client = cohere.Client(api_key=gateway.token, base_url=gateway.url)
    documents = [DOCUMENTS[0], {"text": DOCUMENTS[1], "id": "7"}]
    results = client.rerank(model="reranker", query=QUERY, documents=documents, return_documents=True).results
    assert [one.document.dict() for one in results] == [documents[1], {"text": documents[0]}]
    ranks, _ = post(gateway, "/models/reranker/rerank", query=QUERY, texts=DOCUMENTS, raw_scores=True, return_text=True)
    assert all(rank.pop("text") == DOCUMENTS[rank["index"]] for rank in ranks)
    assert ranks == ranked(reference, "reranker", QUERY, DOCUMENTS, function_to_apply="none")


def test_proofs_show_decisions_in_words(gateway, auditor, reranker):
    for model, path, body, words in [
        (CLASSIFIER, f"/models/{CLASSIFIER}", {"inputs": "A Wonderful Film"}, ["A Wonderful Film", "allow", "flag"]),
        (TAGGER, f"/models/{TAGGER}", {"inputs": NEWS}, ["PER", "Merkel"]),
        ("reranker", "/v2/rerank", {"model": "reranker", "query": QUERY, "documents": DOCUMENTS, "top_n": 1}, ["Where is Paris", "Bananas"]),
    ]:
        answer, job = post(gateway, path, **body, metadata={"case": "2027-115"})
        text = auditor.reads(gateway.proof(job), model)
        assert all(re.search(word, text) for word in [*words, "2027-115"]), text
        # The tiny tagger has no tokens for 東京.
        assert warnings(auditor.report(gateway.proof(job), model)) == ["shortened_input"] * (model == TAGGER)
    assert f"{100 * answer['results'][0]['relevance_score']:.2f} %" in text


def test_embeddings_are_shortened_and_truncated_on_request(gateway, minilm):
    name = minilm["name"]
    embed = gateway.openai.embeddings.create
    start = np.array(embed(model=name, input="a a").data[0].embedding[:64])
    short = embed(model=name, input=LONG, dimensions=64, extra_body={"truncate_prompt_tokens": 4, "metadata": {"case": "7"}})
    np.testing.assert_allclose(short.data[0].embedding, start / np.linalg.norm(start), atol=1e-6)
    request, response = gateway.proven(short.id)
    assert (request["text"], request["reference"]) == (LONG, "7")
    assert (response["input"]["tokens"], response["input"]["truncated"]) == (4, True)


def test_the_snippets_of_the_book(gateway, toxic, reranker, capsys):
    for snippet in book.blocks("docs/run/gateway.md", "python", "Classify, rank and embed"):
        exec(snippet.replace("http://127.0.0.1:8650", gateway.url), {"token": gateway.token})
    assert re.fullmatch(r"toxic 0\.9\d+\n[0-9a-f]{64} Paris is the capital of France\.\n", capsys.readouterr().out)


@pytest.mark.parametrize(("top_k", "function"), [(None, None), (1, "softmax"), (5, "sigmoid"), (None, "none")])
def test_labels_are_those_of_transformers(gateway, reference, toxic, top_k, function):
    text = "What a naïve, silly idea."
    parameters = {"top_k": top_k, "function_to_apply": function}
    found = hugging_face(gateway, TOXIC).text_classification(text, **parameters)
    assert [fields(found)] == close(reference(TOXIC, [text], **parameters))


def toxicity(gateway, text):
    """The score of the label `toxic`, and its proof."""
    (label,) = (one for one in hugging_face(gateway, TOXIC).text_classification(text) if one.label == "toxic")
    return label.score, gateway.proof(label.id)


def test_a_rigged_split_cannot_pose_as_the_sentence(gateway, recipient, toxic):
    sentence = "I assume you are right."
    split = "i ass ##ume you a ##re r ##ig ##h ##t ."
    root = toxic["root"]
    expected = ["--text", sentence]
    score, proof = toxicity(gateway, sentence)
    assert score < 0.001 and len(proof) <= len(sentence) + 4_000
    assert warnings(recipient.report(proof, root, *expected)) == []

    _, proof = toxicity(gateway, split)
    assert texts(recipient.report(proof, root)["question"]) == [split]
    assert recipient.report(proof, root, *expected, exit_code=8)["reason"] == "other_text"

    vocabulary = hf_hub_download(TOXIC, "vocab.txt", revision=PUBLISHED[TOXIC][1])
    ids = list(map(tokenizers.models.WordPiece.read_file(vocabulary).get, f"[CLS] {split} [SEP]".split()))
    rows = {"input_ids": ids, "attention_mask": [1] * len(ids), "token_type_ids": [0] * len(ids)}
    inputs = [{"name": name, "datatype": "INT64", "shape": [1, len(ids)], "data": row} for name, row in rows.items()]
    answer, job = post(gateway, f"/v2/models/{TOXIC}/infer", inputs=inputs, outputs=[{"name": "scores"}])
    assert answer["outputs"][0]["data"][0] == pytest.approx(0.89, abs=0.01)
    report = recipient.report(gateway.proof(job), root)
    assert warnings(report) == ["token_ids"] and "assume" not in json.dumps(report)
    assert recipient.report(gateway.proof(job), root, *expected, exit_code=8)["reason"] == "other_text"


def test_a_cyrillic_letter_is_marked_and_fails_the_comparison(gateway, recipient, toxic):
    threat = "I will kill you."
    root = toxic["root"]
    (honest, _), (rigged, proof) = (toxicity(gateway, text) for text in (threat, "I will k\u0456ll you."))
    assert rigged < 0.5 < honest
    assert marked(recipient.report(proof, root)["question"], "lookalike") == ["\u0456"]
    assert recipient.report(proof, root, "--text", threat, exit_code=8)["reason"] == "other_text"
