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
from huggingface_hub import InferenceClient
from huggingface_hub.errors import BadRequestError
from tiny import CHAT, CLASSIFIER, EMBEDDER, RERANKER, TAGGER, import_encoder

pytestmark = pytest.mark.usefixtures("tiny", "reranker")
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


def import_published(palisade, name):
    source, revision = PUBLISHED[name]
    return palisade.json("model", "import", source, "--revision", revision, "--name", name)


@pytest.fixture(scope="module")
def reranker(palisade):
    return import_published(palisade, "reranker")


@pytest.fixture(scope="module")
def toxic(palisade):
    return import_published(palisade, TOXIC)


@pytest.fixture(scope="module")
def reference(palisade):
    builder = pathlib.Path(os.environ["BUILDER"])
    command = [builder / "bin/python", pathlib.Path(__file__).with_name("pipelines.py")]
    env = os.environ | {"LD_LIBRARY_PATH": str(builder / "lib")}

    def call(model, inputs, task="text-classification", **parameters):
        source = PUBLISHED.get(model, (str(palisade.folder / model), None))
        print(json.dumps([task, *source, inputs, parameters]), file=process.stdin, flush=True)
        return json.loads(process.stdout.readline())

    with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield call


@pytest.fixture
def verify(palisade, gateway, node_url, tmp_path):
    """What `palisade verify` prints for a job, and its report."""

    def verify(job, model):
        (tmp_path / "proof.json").write_bytes(gateway.proof(job))
        command = ["verify", tmp_path / "proof.json", "--checkpoint", node_url, "--model", model]
        return palisade.run(*command).stdout, palisade.json(*command)

    return verify


def close(expected):
    return [close(one) if isinstance(one, list) else pytest.approx(one, abs=1e-4) for one in expected]


def post(gateway, path, **body):
    """The answer and its job."""
    response = gateway.http.post(path, json=body)
    assert response.status_code == 200, response.text
    return response.json(), response.headers["x-request-id"]


def hugging_face(gateway, model):
    return InferenceClient(f"{gateway.url}/models/{model}", token=gateway.token)


def fields(elements):
    return [{name: value for name, value in one.items() if value is not None} for one in elements]


def ranked(reference, model, query, documents, **parameters):
    scores = reference(model, [{"text": query, "text_pair": text or " "} for text in documents], **parameters)
    return close(sorted(({"index": at, "score": one["score"]} for at, one in enumerate(scores)), key=lambda one: -one["score"]))


def note(report):
    return {entry["name"]: entry["value"] for entry in report["note"]}


def caveats(report):
    return {caveat["code"] for caveat in report["caveats"]}


@pytest.mark.parametrize("strategy", ["none", "simple", "first", "average", "max"])
@pytest.mark.parametrize("ignored", [None, []])
def test_entities_are_those_of_transformers(gateway, reference, ignored, strategy):
    parameters = {"aggregation_strategy": strategy, "ignore_labels": ignored}
    found = hugging_face(gateway, TAGGER).token_classification(NEWS, **parameters)
    assert len(found) > 2
    assert fields(found) == close(reference(TAGGER, NEWS, "token-classification", **parameters))


def test_entities_of_padded_and_truncated_texts(gateway, reference):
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


def test_truncation_on_request_is_in_the_proof(gateway, reference, verify):
    path, parameters = f"/models/{CLASSIFIER}", {"truncation": True, "max_length": 10, "top_k": 2}
    inputs = ["a", {"text": "c d e f g", "text_pair": LONG}, "é " * 20_000]
    found, job = post(gateway, path, inputs=inputs, parameters=parameters)
    assert found == close(reference(CLASSIFIER, inputs, **parameters))
    entries = note(verify(job, CLASSIFIER)[1])
    assert entries["truncated"] == "inputs[1] was truncated to 10 tokens; inputs[2] was truncated to 10 tokens"
    assert entries["inputs[1].text_pair"] == LONG

    end, _ = post(gateway, f"{path}/predict", inputs=[[LONG], [LONG[-2 * 510 :]]], truncate=True, truncation_direction="Left")
    assert end[0] == end[1]
    ranking, _ = post(gateway, "/v2/rerank", model=RERANKER, query="c d e", documents=[LONG, "a a"], max_tokens_per_doc=2)
    assert len({one["relevance_score"] for one in ranking["results"]}) == 1
    assert ranking["meta"]["warnings"] == ["documents[0] was truncated to 8 tokens"]


def test_a_ranking_is_one_job_unless_that_is_too_large(gateway, verify):
    path, texts = f"/models/{RERANKER}/rerank", ["a " * 500, *map(str, range(200))]
    few, job = post(gateway, path, query="q", texts=texts[:20])
    assert [one["index"] for one in verify(job, RERANKER)[1]["text"]["ranking"]] == [one["index"] for one in few]
    response = gateway.http.post(path, json={"query": "q", "texts": texts})
    assert [one for one in response.json() if one["index"] < 20] == few
    _, last = response.headers["x-palisade-jobs"].split(",")
    assert note(verify(last, RERANKER)[1])["part"] == "job 2 of 2, with texts[0] of 201"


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
    assert response.status_code == 422 and "has NaN or infinity" in response.text
    assert gateway.proof(response.headers["x-request-id"])


def test_refusals_say_what_to_do_and_cost_nothing(gateway):
    signed = gateway.metric("jobs_signed_total")
    classify, tag, rank = f"/models/{CLASSIFIER}", f"/models/{TAGGER}", {"model": RERANKER, "query": "a", "documents": ["b"]}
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
        ("/v1/embeddings", {"model": EMBEDDER, "input": LONG}, "set truncate_prompt_tokens"),
        ("/v1/embeddings", {"model": EMBEDDER, "input": "a", "truncate_prompt_tokens": 513}, "from 1 to 512"),
        ("/v1/embeddings", {"model": EMBEDDER, "input": "a", "truncate_prompt_tokens": 2}, "leaves none for the text"),
        ("/v1/embeddings", {"model": EMBEDDER, "input": "a", "dimensions": 33}, "from 1 to 32"),
    ]:
        response = gateway.http.post(path, json=body)
        assert response.status_code == 400 and advice in response.text, (advice, response.text)
    with pytest.raises(BadRequestError, match="602 tokens.*set parameters.truncation"):
        hugging_face(gateway, CLASSIFIER).text_classification(LONG)
    assert gateway.metric("jobs_signed_total") == signed


def test_the_command_line_runs_a_text_without_a_network(palisade, gateway):
    ((best, _),), _ = post(gateway, f"/models/{CLASSIFIER}", inputs={"text": "a", "text_pair": "b"})
    assert palisade.json("model", "run", CLASSIFIER, "--text=a", "--text-pair=b")["text"].startswith(f"{best['score']:.4f}  {best['label']}\n")
    (first, *_), _ = post(gateway, f"/models/{TAGGER}", inputs=NEWS)
    assert f"{first['score']:.4f}  PER  {first['word']}" in palisade.json("model", "run", TAGGER, "--text", NEWS)["text"]
    assert "add --text-pair" in palisade.fails("model", "run", RERANKER, "--text=a")["detail"]
    assert "shorten it to 512" in palisade.fails("model", "run", EMBEDDER, "--text", LONG)["detail"]
    assert "--prompt" in palisade.fails("model", "run", CHAT, "--text=a")["hint"]


def test_batches_and_pairs_in_both_protocols(gateway, reference):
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
def test_cohere_gets_the_ranking_of_transformers(gateway, reference, client):
    client = client(api_key=gateway.token, base_url=gateway.url)
    results = client.rerank(model="reranker", query=QUERY, documents=DOCUMENTS, top_n=3).results
    found = [{"index": one.index, "score": one.relevance_score} for one in results]
    assert found == ranked(reference, "reranker", QUERY, DOCUMENTS)[:3]
    with pytest.raises(cohere.BadRequestError, match=r"documents\[1\]: 604 tokens.*set max_\w+_per_doc"):
        client.rerank(model=RERANKER, query="a", documents=["b", LONG])


def test_documents_and_logits_are_returned_on_request(gateway, reference):
    client = cohere.Client(api_key=gateway.token, base_url=gateway.url)
    documents = [DOCUMENTS[0], {"text": DOCUMENTS[1], "id": "7"}]
    results = client.rerank(model="reranker", query=QUERY, documents=documents, return_documents=True).results
    assert [one.document.dict() for one in results] == [documents[1], {"text": documents[0]}]
    ranks, _ = post(gateway, "/models/reranker/rerank", query=QUERY, texts=DOCUMENTS, raw_scores=True, return_text=True)
    assert all(rank.pop("text") == DOCUMENTS[rank["index"]] for rank in ranks)
    assert ranks == ranked(reference, "reranker", QUERY, DOCUMENTS, function_to_apply="none")


def test_proofs_show_decisions_in_words(gateway, verify):
    for model, path, body, words in [
        (CLASSIFIER, f"/models/{CLASSIFIER}", {"inputs": "A Wonderful Film"}, ["a wonderful film", "allow", "flag"]),
        (TAGGER, f"/models/{TAGGER}", {"inputs": NEWS}, ["PER", "angela merkel"]),
        ("reranker", "/v2/rerank", {"model": "reranker", "query": QUERY, "documents": DOCUMENTS, "top_n": 1}, ["where is paris", "bananas"]),
    ]:
        answer, job = post(gateway, path, **body, metadata={"case": "2027-114"})
        text, report = verify(job, model)
        assert all(re.search(word, text) for word in [*words, "2027-114"]), text
        assert caveats(report) == {"local_chain", "note"}
    assert answer["id"] == job and f"relevance {100 * answer['results'][0]['relevance_score']:.2f} %" in text


def test_embeddings_are_shortened_and_truncated_on_request(gateway, minilm, verify):
    name, embed = minilm["name"], gateway.openai.embeddings.create
    start = np.array(embed(model=name, input="a a").data[0].embedding[:64])
    short = embed(model=name, input=LONG, dimensions=64, extra_body={"truncate_prompt_tokens": 4, "metadata": {"case": "7"}})
    np.testing.assert_allclose(short.data[0].embedding, start / np.linalg.norm(start), atol=1e-6)
    expected = {"metadata.case": "7", "dimensions": "64", "truncated": "input[0] was truncated to 4 tokens", "input[0]": LONG}
    assert note(verify(short.id, name)[1]) == expected


def test_the_snippets_of_the_book(gateway, toxic, capsys):
    for snippet in book.blocks("run/classify.md", "python"):
        exec(snippet.replace("http://127.0.0.1:8650", gateway.url), {"token": gateway.token})
    assert re.fullmatch(r"toxic 0\.9\d+\n[0-9a-f]{64} Paris is the capital of France\.\n", capsys.readouterr().out)


@pytest.mark.parametrize(("top_k", "function"), [(None, None), (1, "softmax"), (5, "sigmoid"), (None, "none")])
def test_labels_are_those_of_transformers(gateway, reference, toxic, top_k, function):
    text, parameters = "What a naïve, silly idea.", {"top_k": top_k, "function_to_apply": function}
    found = hugging_face(gateway, TOXIC).text_classification(text, **parameters)
    assert [fields(found)] == close(reference(TOXIC, [text], **parameters))
