"""An export of a family without a recipe gives the labels and scores of onnxruntime, from a text."""

import numpy as np
import onnxruntime
import pytest
import torch
import transformers

TEXTS = ["a", "b c d e f g h", "j a j l " * 9]
INPUTS = ["input_ids", "attention_mask"]
SHAPE = {"vocab_size": 16, "hidden_size": 24, "num_hidden_layers": 2, "num_attention_heads": 3, "intermediate_size": 40}
FAMILIES = {
    "modernbert": {"local_attention": 8, "cls_token_id": 0, "bos_token_id": 0, "sep_token_id": 2, "eos_token_id": 2},
    "deberta-v2": {"relative_attention": True, "position_buckets": 8, "pos_att_type": ["p2c", "c2p"]},
}


@pytest.fixture
def export(save_tiny):
    """Exports a model with large random parameters, with the names that Optimum gives its tensors."""

    def export(family, loader, labels):
        settings = SHAPE | FAMILIES[family] | {"id2label": dict(enumerate(labels))}
        config = transformers.AutoConfig.for_model(family, max_position_embeddings=64, pad_token_id=1, **settings)
        torch.manual_seed(0)
        model = loader.from_config(config, attn_implementation="eager").eval()
        for name, parameter in model.named_parameters():
            parameter.normal_(float(name.lower().endswith("norm.weight")), 0.25)
        folder = save_tiny(model)
        example = {name: torch.ones(2, 12, dtype=torch.long) for name in INPUTS}
        axes = {name: {0: "rows", 1: "length"} for name in INPUTS}
        names = {"input_names": INPUTS, "output_names": ["logits"], "dynamic_axes": axes}
        torch.onnx.export(model, (), folder / "model.onnx", kwargs=example, dynamo=False, **names)
        return folder

    return export


def logits_of(folder, *texts):
    tokens = transformers.PreTrainedTokenizerFast.from_pretrained(folder)(*texts)
    session = onnxruntime.InferenceSession(folder / "model.onnx")
    (logits,) = session.run(None, {name: np.int64([tokens[name]]) for name in INPUTS})
    return torch.tensor(logits[0])


def responses(palisade, imported, requests):
    requests = [{"task": imported["task"], **request} for request in requests]
    return [result["response"] for result in palisade.ask(imported["root"], requests)]


@pytest.mark.parametrize("family", FAMILIES)
def test_an_export_classifies_texts_and_decides(palisade, export, family):
    labels = ["fine", "rude", "toxic"]
    folder = export(family, transformers.AutoModelForSequenceClassification, labels)
    scores = [dict(zip(labels, logits_of(folder, text).softmax(-1).tolist(), strict=True)) for text in TEXTS]
    lowest, second, _ = sorted(score["toxic"] for score in scores)
    limit = (lowest + second) / 2

    imported = palisade.import_model(folder, "--policy", f"toxic:keep=0,remove={limit}")
    assert (imported["task"], imported["labels"], imported["tokens_max"]) == ("classification", labels, 64)
    found = responses(palisade, imported, [{"text": text} for text in TEXTS])
    for response, expected in zip(found, scores, strict=True):
        assert {one["label"]: one["score"] for one in response["labels"]} == pytest.approx(expected, abs=1e-5)
        assert response["decision"]["band"] == ("remove" if expected["toxic"] >= limit else "keep")


def test_an_export_ranks_documents(palisade, export):
    folder = export("modernbert", transformers.AutoModelForSequenceClassification, ["relevant"])
    imported = palisade.import_model(folder)
    assert imported["task"] == "reranking"
    (response,) = responses(palisade, imported, [{"query": "k l", "documents": TEXTS}])
    expected = {index: logits_of(folder, "k l", text).sigmoid().item() for index, text in enumerate(TEXTS)}
    assert {rank["index"]: rank["score"] for rank in response["ranking"]} == pytest.approx(expected, abs=1e-5)


def test_an_export_classifies_tokens(palisade, export):
    labels = ["B-PER", "I-PER", "B-LOC"]
    folder = export("deberta-v2", transformers.AutoModelForTokenClassification, labels)
    imported = palisade.import_model(folder)
    assert imported["task"] == "token-classification"
    (response,) = responses(palisade, imported, [{"text": TEXTS[1], "aggregation": "none"}])
    best = logits_of(folder, TEXTS[1])[1:-1].softmax(-1).max(-1)
    assert [entity["label"] for entity in response["entities"]] == [labels[index] for index in best.indices]
    assert [entity["score"] for entity in response["entities"]] == pytest.approx(best.values.tolist(), abs=1e-5)
