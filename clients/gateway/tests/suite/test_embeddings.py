"""Goal: stock clients get the embeddings of the model as its authors use it."""

import json
import os
import pathlib
import random
import shutil

import numpy as np
import onnxruntime
import openai
import pytest
import tokenizers
from formats.proofs import ProofFile
from harness import MINILM, Palisade
from langchain_openai import OpenAIEmbeddings
from langchain_tests.integration_tests import EmbeddingsIntegrationTests
from llama_index.embeddings.openai_like import OpenAILikeEmbedding

pytestmark = pytest.mark.usefixtures("minilm", "export")
# The same model, published as ONNX files.
EXPORT = "Xenova/all-MiniLM-L6-v2"
EXPORT_COMMIT = "751bff37182d3f1213fa05d7196b954e230abad9"
SNAPSHOT = pathlib.Path(os.environ["HF_HOME"], "hub", f"models--{EXPORT.replace('/', '--')}", "snapshots", EXPORT_COMMIT)
# The longest is beyond the 128 tokens at which tokenizer.json cuts, and at the model's limit of 256.
TEXTS = ["a sentence", "", "Größere Straßen, 東京 and 🙂!", "word " * 254, "Two dogs run over a wide, green field."]


@pytest.fixture(scope="module")
def export(import_published):
    return import_published(EXPORT, EXPORT_COMMIT)


def reference(texts, pooling="mean"):
    """The published ONNX file in onnxruntime, one text at a time."""
    tokenizer = tokenizers.Tokenizer.from_file(str(SNAPSHOT / "tokenizer.json"))
    tokenizer.no_padding()
    tokenizer.no_truncation()
    session = onnxruntime.InferenceSession(SNAPSHOT / "onnx/model.onnx")
    vectors = []
    for text in texts:
        ids = np.array([tokenizer.encode(text).ids])
        inputs = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
        ((hidden,),) = session.run(["last_hidden_state"], inputs)
        pooled = hidden.mean(axis=0) if pooling == "mean" else hidden[0]
        vectors.append(pooled / np.linalg.norm(pooled))
    return np.array(vectors)


def embed(gateway, texts, model=MINILM, **options):
    answer = gateway.openai.embeddings.create(model=model, input=texts, **options)
    assert [one.index for one in answer.data] == list(range(len(texts)))
    return np.array([one.embedding for one in answer.data], np.float32)


@pytest.mark.parametrize("options", [{}, {"encoding_format": "float"}])
def test_embeddings_are_those_of_onnxruntime(gateway, options):
    np.testing.assert_allclose(embed(gateway, TEXTS, **options), reference(TEXTS), rtol=0, atol=1e-5)


def test_the_first_token_can_be_the_embedding(palisade, gateway):
    palisade.json("model", "import", SNAPSHOT, "--pooling", "cls", "--name", "first")
    texts = TEXTS[:3]
    together = embed(gateway, texts, "first")
    np.testing.assert_allclose(together, reference(texts, "cls"), rtol=0, atol=1e-5)
    assert together[0].tobytes() == embed(gateway, texts[:1], "first").tobytes()


def test_the_bits_of_a_row_do_not_depend_on_its_batch(gateway):
    texts = ["word " * count for count in (1, 7, 15, 20)]
    assert len({one.id[:64] for one in gateway.openai.embeddings.create(model=MINILM, input=texts).data}) == 1
    assert embed(gateway, texts).tobytes() == b"".join(embed(gateway, [text]).tobytes() for text in texts)


def test_rows_of_a_dynamically_quantised_model_do_not_affect_each_other(palisade, gateway):
    palisade.json("model", "import", EXPORT, "--revision", EXPORT_COMMIT, "--file", "onnx/model_quantized.onnx", "--name", "dynamic")
    texts = ["a sentence", "another text", "a somewhat longer text"]
    assert embed(gateway, texts, "dynamic").tobytes() == b"".join(embed(gateway, [text], "dynamic").tobytes() for text in texts)


def test_the_default_prompt_is_put_before_each_text(palisade, gateway, tmp_path):
    shutil.copytree(SNAPSHOT, tmp_path / "prompted")
    prompts = {"prompts": {"query": "query: ", "document": "passage: "}, "default_prompt_name": "query"}
    (tmp_path / "prompted/config_sentence_transformers.json").write_text(json.dumps(prompts))
    palisade.json("model", "import", tmp_path / "prompted", "--pooling", "mean")
    np.testing.assert_allclose(embed(gateway, ["a dog"], "prompted"), reference(["query: a dog"]), rtol=0, atol=1e-5)


def test_many_texts_are_split_into_a_few_jobs(gateway):
    texts = [f"number {number} " + "a " * random.Random(number).randrange(4) for number in range(700)]
    answer = gateway.openai.embeddings.create(model=MINILM, input=texts)
    assert 1 < len({one.id[:64] for one in answer.data}) < 10
    found = np.array([one.embedding for one in answer.data[::97]])
    np.testing.assert_allclose(found, reference(texts[::97]), rtol=0, atol=1e-5)
    assert [gateway.proven(one.id)[0]["text"] for one in answer.data[::97]] == texts[::97]


@pytest.mark.parametrize(("rows", "tokens"), [(1, 2), (1, 5), (1, 17), (1, 256), (7, 33), (2, 255), (20, 17), (64, 2)])
def test_the_default_fuel_limit_is_enough_and_at_most_thrice_the_fuel_used(gateway, rows, tokens):
    signed = gateway.metric("jobs_signed_total")
    answer = gateway.openai.embeddings.create(model=MINILM, input=["fuel " * (tokens - 2)] * rows)
    assert (answer.usage.total_tokens, gateway.metric("jobs_signed_total")) == (rows * tokens, signed + 1)
    statement = ProofFile(gateway.proof(answer.id)).statement
    assert statement.fuel_limit <= 3 * statement.run.fuel


def test_a_text_is_refused_one_token_above_the_limit_of_the_models_authors(gateway):
    with pytest.raises(openai.BadRequestError) as refused:
        gateway.openai.embeddings.create(model=MINILM, input=["a", "word " * 255])
    assert refused.value.param == "input[1]"


def test_job_and_model_are_named(gateway, minilm):
    answer = gateway.openai.embeddings.create(model=MINILM, input="who")
    assert answer._request_id == answer.id and answer.system_fingerprint == minilm["root"]
    assert ProofFile(gateway.proof(answer.id)).statement.job.hex() == answer.id
    assert MINILM in [model.id for model in gateway.openai.models.list()]
    model = gateway.openai.models.retrieve(MINILM)
    assert (model.root, model.task, model.precision) == (minilm["root"], "embedding", "f32")


def test_a_copy_of_the_source_has_the_same_root(palisade, export, tmp_path):
    shutil.copytree(SNAPSHOT, tmp_path / "copy")
    elsewhere = Palisade(palisade.program, tmp_path, XDG_DATA_HOME=tmp_path / "data")
    imported = elsewhere.json("model", "import", "copy", "--name", "mine")
    assert (imported["root"], imported["task"], imported["tokens_max"]) == (export["root"], "embedding", 256)
    # The root must not change with the machine, or with a release that has the same engine.
    assert export["root"] == "9863803d3d3a123904b01fa07e83813e8d25902df89ff081e9269ea5905790d7"


def test_llama_index(gateway):
    model = OpenAILikeEmbedding(model_name=MINILM, api_base=f"{gateway.url}/v1", api_key=gateway.token)
    np.testing.assert_allclose(model.get_text_embedding_batch(TEXTS[::4]), reference(TEXTS[::4]), rtol=0, atol=1e-5)


def test_langchain_is_told_not_to_send_token_ids(gateway):
    with pytest.raises(openai.BadRequestError, match="check_embedding_ctx_length=False"):
        gateway.openai.embeddings.create(model=MINILM, input=[[64, 11914]])


class TestLangChain(EmbeddingsIntegrationTests):
    @pytest.fixture(autouse=True)
    def connect(self, gateway):
        self.gateway = gateway

    @property
    def embeddings_class(self):
        return OpenAIEmbeddings

    @property
    def embedding_model_params(self):
        url = f"{self.gateway.url}/v1"
        token = self.gateway.token
        return {"model": MINILM, "base_url": url, "api_key": token, "check_embedding_ctx_length": False}
