"""Imported encoders give the values of `transformers` and `sentence-transformers`."""

import shlex

import numpy as np
import onnxruntime
import pytest
import torch
import transformers
from sentence_transformers import CrossEncoder, SentenceTransformer
from sentence_transformers.sentence_transformer import modules

TEXTS = [
    "Angela Merkel visited Paris, and liked it.",
    "No!",
    "Über den Wolken: 東京 is far away.",
    "The film was long, dull and much too loud. " * 11,
]
FAMILIES = ["bert", "distilbert", "roberta", "xlm-roberta", "mpnet"]
# The class and the number of labels for each task.
TASKS = {
    "embedding": (transformers.AutoModelForMaskedLM, 2),
    "classification": (transformers.AutoModelForSequenceClassification, 3),
    "reranking": (transformers.AutoModelForSequenceClassification, 1),
    "token-classification": (transformers.AutoModelForTokenClassification, 5),
}


def assert_close(found, expected):
    expected = np.asarray(expected)
    print(f"largest difference: {np.abs(found - expected).max():.1e}")
    np.testing.assert_allclose(found, expected, rtol=0, atol=1e-4, equal_nan=False, strict=True)


def inputs_of(palisade, imported, batch):
    """The tensors that the model takes. They are padded with 0, whatever the padding token is."""
    names = [port["name"] for port in palisade.json("model", "show", imported["root"])["inputs"]]
    return {name: (batch.get(name, 0) * batch["attention_mask"]).numpy() for name in names}


def run(palisade, imported, batch):
    return palisade.run(imported["root"], **inputs_of(palisade, imported, batch))[0]


def embed(palisade, imported, texts):
    truncate = {"tokens": imported["tokens_max"], "side": "right"}
    requests = [{"task": "embedding", "text": text, "truncate": truncate} for text in texts]
    results = palisade.ask(imported["root"], requests)
    return np.float32([result["outputs"][0]["values"] for result in results])


def responses(palisade, imported, requests):
    requests = [{"task": imported["task"], **request} for request in requests]
    return [result["response"] for result in palisade.ask(imported["root"], requests)]


def assert_same_answers(outputs, model, batch):
    mask = batch["attention_mask"]
    if "embedding" in outputs:
        states = model.base_model(**batch).last_hidden_state * mask[..., None]
        assert_close(outputs["embedding"], states.sum(1) / mask.sum(1, keepdim=True))
        return
    logits = model(**batch).logits
    scores = logits.sigmoid() if logits.shape[-1] == 1 else logits.softmax(-1)
    used = mask.numpy() == 1 if logits.ndim == 3 else ...
    assert_close(outputs["logits"][used], logits[used])
    assert_close(outputs["scores"][used], scores[used])


def tiny(family, task, **settings):
    """All parameters are random and large, since a bias of 0 or a scale of 1 would hide its absence."""
    loader, labels = TASKS[task]
    inner = "hidden_dim" if family == "distilbert" else "intermediate_size"
    shape = {"vocab_size": 16, "hidden_size": 24, "num_hidden_layers": 2, "num_attention_heads": 3, inner: 40}
    config = transformers.AutoConfig.for_model(
        family, max_position_embeddings=150, num_labels=labels, **shape, **settings
    )
    torch.manual_seed(0)
    model = loader.from_config(config).eval()
    for name, parameter in model.named_parameters():
        parameter.normal_(float(name.lower().endswith("norm.weight")), 0.25)
    return model


def random_batch(model, longest):
    """Rows of several lengths, which also contain the padding token as text."""
    mask = (torch.arange(longest) < torch.tensor([[longest], [1], [37]])).long()
    batch = {"input_ids": torch.randint(16, mask.shape), "attention_mask": mask}
    batch["input_ids"][0].clamp_(min=4)
    if types := getattr(model.config, "type_vocab_size", 0):
        batch["token_type_ids"] = torch.randint(types, mask.shape)
    return batch


@pytest.mark.parametrize("task", TASKS)
@pytest.mark.parametrize("family", FAMILIES)
def test_each_family_does_each_task(palisade, save_tiny, family, task):
    model = tiny(family, task)
    imported = palisade.import_model(save_tiny(model))
    assert imported["task"] == task
    batch = random_batch(model, imported["tokens_max"])
    assert_same_answers(run(palisade, imported, batch), model, batch)

    session = onnxruntime.InferenceSession(imported["file"])
    names = [output.name for output in session.get_outputs()]
    outputs = session.run(names, inputs_of(palisade, imported, batch))
    assert_same_answers(dict(zip(names, outputs, strict=True)), model, batch)


@pytest.mark.parametrize(
    ("family", "dtype", "settings"),
    [
        ("bert", torch.float16, {"hidden_act": "gelu_new", "type_vocab_size": 3}),
        ("bert", torch.bfloat16, {"hidden_act": "silu", "layer_norm_eps": 0.1}),
        ("distilbert", torch.float32, {"activation": "relu", "sinusoidal_pos_embds": True, "layer_norm_eps": 0.1}),
        ("roberta", torch.float32, {"pad_token_id": 3, "type_vocab_size": 1}),
        ("mpnet", torch.float32, {"pad_token_id": 3}),
    ],
)
def test_settings_and_sharded_weights(palisade, save_tiny, family, dtype, settings):
    model = tiny(family, "token-classification", **settings).to(dtype)
    imported = palisade.import_model(save_tiny(model, max_shard_size="10KB"))
    assert sum(file["name"].endswith(".safetensors") for file in imported["embedded"]) > 1
    batch = random_batch(model, imported["tokens_max"])
    assert_same_answers(run(palisade, imported, batch), model.float(), batch)


@pytest.mark.parametrize("include_prompt", [True, False])
def test_modules_of_sentence_transformers(palisade, save_tiny, tmp_path, include_prompt):
    layers = [
        modules.Transformer(str(save_tiny(tiny("bert", "embedding"))), max_seq_length=50),
        modules.Pooling(24, modules.Pooling.POOLING_MODES[::-1], include_prompt=include_prompt),
        modules.Dense(6 * 24, 20),
        modules.Dense(20, 10, bias=False, activation_function=None),
        modules.Normalize(),
    ]
    model = SentenceTransformer(modules=layers, prompts={"query": "k l "}, default_prompt_name="query", truncate_dim=8)
    model.save(str(tmp_path), create_model_card=False)
    imported = palisade.import_model(tmp_path)
    assert imported["tokens_max"] == 50
    texts = ["a", "b c d e f g h", "j a j"]
    assert_close(embed(palisade, imported, texts), model.encode(texts))


def test_a_text_inside_a_chat_template_is_refused(palisade, save_tiny, tmp_path):
    folder = save_tiny(tiny("bert", "embedding"))
    (folder / "chat_template.jinja").write_text("{% for message in messages %}k {{ message.content }} l{% endfor %}")
    model = SentenceTransformer(modules=[modules.Transformer(str(folder)), modules.Pooling(24)])
    model.save(str(tmp_path), create_model_card=False)
    assert "modality_config.message" in palisade.fails("model", "import", tmp_path)["detail"]


def test_the_user_chooses_the_limit_of_queries(palisade, save_tiny, tmp_path):
    transformer = modules.Transformer(str(save_tiny(tiny("bert", "embedding"))), query_length=5)
    model = SentenceTransformer(modules=[transformer, modules.Pooling(24)])
    model.save(str(tmp_path), create_model_card=False)
    assert "query_length" in palisade.fails("model", "import", tmp_path)["detail"]
    imported = palisade.import_model(tmp_path, "--tokens-max", 5)
    texts = ["a", "b c d e f g h"]
    assert_close(embed(palisade, imported, texts), model.encode_query(texts))


def test_settings_in_a_file_with_an_older_name(palisade, save_tiny, tmp_path):
    layers = [modules.Transformer(str(save_tiny(tiny("bert", "embedding")))), modules.Pooling(24)]
    SentenceTransformer(modules=layers).save(str(tmp_path), create_model_card=False)
    (tmp_path / "sentence_bert_config.json").unlink()
    (tmp_path / "sentence_camembert_config.json").write_text('{"max_seq_length": 5, "do_lower_case": true}')
    texts = ["A", "b C d e f g h"]
    expected = SentenceTransformer(str(tmp_path)).encode(texts)
    assert_close(embed(palisade, palisade.import_model(tmp_path), texts), expected)


def test_a_model_that_fails_its_trial_is_not_stored(palisade, save_tiny):
    model = tiny("bert", "classification")
    model.resize_token_embeddings(2)
    assert "fails on a trial text" in palisade.fails("model", "import", save_tiny(model))["detail"]
    assert not any(file.stat().st_size for file in palisade.folder.rglob("*") if file.is_file())


@pytest.mark.parametrize(
    "name",
    [
        "sentence-transformers/all-MiniLM-L6-v2",
        "sentence-transformers/all-mpnet-base-v2",
        "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2",
        "intfloat/e5-small-v2",
    ],
)
def test_published_embeddings(palisade, name):
    imported = palisade.import_model(name)
    model = SentenceTransformer(name, revision=imported["commit"])
    assert imported["tokens_max"] == model.max_seq_length
    assert_close(embed(palisade, imported, TEXTS), model.encode(TEXTS))


def test_a_published_classifier(palisade):
    name = "distilbert/distilbert-base-uncased-finetuned-sst-2-english"
    imported = palisade.import_model(name)
    pipeline = transformers.pipeline("text-classification", name, revision=imported["commit"])
    assert dict(enumerate(imported["labels"])) == pipeline.model.config.id2label
    found = responses(palisade, imported, [{"text": text} for text in TEXTS])
    for response, expected in zip(found, pipeline(TEXTS, top_k=None), strict=True):
        scores = [(one["label"], pytest.approx(one["score"], abs=1e-4)) for one in expected]
        assert [(one["label"], one["score"]) for one in response["labels"]] == scores


def test_a_published_model_for_entities(palisade):
    name = "dslim/bert-base-NER"
    imported = palisade.import_model(name)
    pipeline = transformers.pipeline("token-classification", name, revision=imported["commit"])
    ways = ["none", "simple", "first", "average", "max"]
    requests = [{"text": text, "aggregation": way} for text in TEXTS[:3] for way in ways]
    for request, response in zip(requests, responses(palisade, imported, requests), strict=True):
        options = {"aggregation_strategy": request["aggregation"], "ignore_labels": []}
        expected = pipeline(request["text"], **options)
        for found, one in zip(response["entities"], expected, strict=True):
            assert found["label"] == one.get("entity_group", one.get("entity")), request
            assert (found["word"], *found["span"]) == (one["word"], one["start"], one["end"])
            assert found["score"] == pytest.approx(one["score"], abs=1e-4)


def test_a_published_reranker_and_the_command_that_derives_its_root(palisade):
    name = "cross-encoder/ms-marco-MiniLM-L6-v2"
    imported = palisade.import_model(name)
    assert (imported["task"], imported["licence"]) == ("reranking", "apache-2.0")
    assert imported["precision"] == "f32"
    model = CrossEncoder(name, revision=imported["commit"])
    pairs = [("Who was in Paris?", text) for text in TEXTS]
    (response,) = responses(palisade, imported, [{"query": pairs[0][0], "documents": TEXTS}])
    ranks = sorted(response["ranking"], key=lambda rank: rank["index"])
    assert_close(np.float32([rank["logit"] for rank in ranks]), model.predict(pairs))

    command = palisade.json("model", "show", name)["origin"]["command"]
    assert palisade.json(*shlex.split(command)[1:])["root"] == imported["root"]


def test_the_command_that_derives_a_root_repeats_the_policy(palisade):
    name = "distilbert/distilbert-base-uncased-finetuned-sst-2-english"
    assert '"NEGATIVE", "POSITIVE"' in palisade.fails("model", "import", name, "--policy", "bad:a=0,b=0.5")["detail"]
    imported = palisade.import_model(name, "--policy", "POSITIVE:show=0.7,hide=0")
    found = responses(palisade, imported, [{"text": "A wonderful film."}, {"text": TEXTS[3]}])
    assert [response["decision"]["band"] for response in found] == ["show", "hide"]

    command = palisade.json("model", "show", name)["origin"]["command"]
    assert palisade.json(*shlex.split(command)[1:])["root"] == imported["root"]
