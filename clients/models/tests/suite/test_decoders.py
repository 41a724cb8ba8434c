"""Imported decoders compute what `transformers` computes, within the fuel that their cards name."""

import json
import pathlib
import shutil
import sys

import numpy as np
import onnx
import onnxruntime
import onnxruntime_genai.models
import pytest
import safetensors.torch
import tokenizers
import torch
import transformers

VOCABULARY = 50
# No width is a multiple of the block of quantisation.
SIZES = {
    "vocab_size": VOCABULARY,
    "hidden_size": 48,
    "intermediate_size": 75,
    "num_hidden_layers": 3,
    "num_attention_heads": 4,
    "num_key_value_heads": 2,
    "max_position_embeddings": 1024,
    "pad_token_id": 1,
    # It has no logit, so no answer ends early.
    "eos_token_id": VOCABULARY,
}
WINDOW = {"sliding_window": 20}
UPPER = WINDOW | {"use_sliding_window": True, "max_window_layers": 1}
GEMMA = WINDOW | {"head_dim": 16, "query_pre_attn_scalar": 24}
ORIGINAL = "original_max_position_embeddings"
FAMILIES = {
    "llama": {},
    "mistral": WINDOW,
    "qwen2": UPPER,
    "qwen3": UPPER | {"head_dim": 16},
    "phi3": WINDOW,
    "gemma2": GEMMA | {"attn_logit_softcapping": 2.0, "final_logit_softcapping": 3.0},
    "gemma3_text": GEMMA | {"sliding_window_pattern": 3, "rope_local_base_freq": 500.0},
}
SCALINGS = [
    {"rope_type": "linear", "factor": 4.0},
    {"rope_type": "llama3", "factor": 8.0, "low_freq_factor": 1.0, "high_freq_factor": 4.0, ORIGINAL: 64},
    {"rope_type": "yarn", "factor": 4.0, ORIGINAL: 256},
]
LONG_ROPE = {"type": "longrope", "short_factor": [1.0, 1.5, 2.5], "long_factor": [2.0, 4.0, 8.0]}
YARN = {"type": "yarn", "factor": 4.0, "beta_fast": 8.0, "beta_slow": 2.0, "truncate": False}
CASES = [
    *FAMILIES.items(),
    # All defaults.
    *((family, {}) for family in FAMILIES if family != "llama"),
    # Phi-3 has no static scaling.
    *((family, FAMILIES[family] | {"rope_scaling": one}) for family in FAMILIES if family != "phi3" for one in SCALINGS),
    ("llama", {"attention_bias": True, "mlp_bias": True, "tie_word_embeddings": True, "hidden_act": "gelu"}),
    ("llama", {"num_key_value_heads": None, "head_dim": 20, "rms_norm_eps": 0.01, "rope_theta": 50.0}),
    ("llama", {"rope_scaling": {"type": "dynamic", "factor": 2.0}}),
    ("llama", {"rope_scaling": YARN | {"mscale": 2.0, "mscale_all_dim": 0.5}}),
    ("llama", {"rope_scaling": YARN | {"attention_factor": 0.8}, ORIGINAL: 256}),
    ("mistral", {"sliding_window": None}),
    ("qwen2", UPPER | {"use_sliding_window": False}),
    ("qwen3", UPPER | {"attention_bias": True, "layer_types": ["sliding_attention", *["full_attention"] * 2]}),
    ("phi3", {"rope_scaling": LONG_ROPE, "partial_rotary_factor": 0.5, ORIGINAL: 256}),
    ("gemma2", GEMMA | {"attn_logit_softcapping": None, "final_logit_softcapping": None, "tie_word_embeddings": False}),
    ("gemma3_text", GEMMA | {"num_hidden_layers": 6, "final_logit_softcapping": 3.0}),
]
# Longer than a piece.
PROMPT = np.random.default_rng(0).integers(VOCABULARY, size=150)


def tiny(family, settings, loader=transformers.AutoModelForCausalLM):
    """A model whose attention scores and logits are near 1, so that every setting shows in its outputs."""
    torch.manual_seed(0)
    config = transformers.AutoConfig.for_model(family, **json.loads(json.dumps(SIZES | settings)))
    model = loader.from_config(config, attn_implementation="eager").eval()
    for weights in model.parameters():
        weights += torch.randn_like(weights) * weights.shape[-1] ** -0.5
    return model


@pytest.fixture
def save_tiny(tmp_path_factory):
    """Saves a model with a tokenizer whose words are their own ids, and returns the folder."""

    def save(model):
        folder = tmp_path_factory.mktemp("tiny")
        model.save_pretrained(folder)
        words = {str(number): number for number in range(model.config.vocab_size)}
        tokenizer = tokenizers.Tokenizer(tokenizers.models.WordLevel(words, "1"))
        tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
        transformers.PreTrainedTokenizerFast(tokenizer_object=tokenizer).save_pretrained(folder)
        return folder

    return save


def generation(ids, max_tokens=0, alternatives=None):
    """With a number of alternatives, the prompt is scored too."""
    logprobs = alternatives and {"alternatives": alternatives, "prompt": True}
    prompt = {"tokens": list(map(int, ids))}
    return {"task": "generation", "prompt": prompt, "max_tokens": max_tokens, "logprobs": logprobs}


def embedding(ids):
    return {"task": "embedding", "text": " ".join(map(str, ids))}


def ask(palisade, root, *requests):
    """The results of one local job, and the ratio of its card's fuel limit to its fuel."""
    file = palisade.folder / "requests.jsonl"
    file.write_text("\n".join(map(json.dumps, requests)))
    report = palisade.json("run", "--local", root, "--requests", file)
    assert report["fuel"] <= report["fuel_limit"]
    return report["results"], report["fuel_limit"] / report["fuel"]


def logprobs_of(model, text):
    return model(torch.tensor(text[None, :-1]), use_cache=False).logits[0].log_softmax(-1).numpy()


def among(model, prompt, continuations):
    """The probability of each continuation, divided by that of all."""

    def score(ids):
        rows = logprobs_of(model, np.concatenate([prompt, ids]))
        return rows[range(-len(ids), 0), ids].sum()

    return torch.tensor([score(ids) for ids in continuations]).softmax(0).tolist()


def compare(palisade, root, model):
    """Compares the log-probabilities of a prompt, of its answer and of their alternatives."""
    (result,), _ = ask(palisade, root, generation(PROMPT, 8, 20))
    scores = result["response"]["logprobs"]
    answer = [token["id"] for token in scores["answer"]]
    expected = logprobs_of(model, np.concatenate([PROMPT, answer]))
    assert answer == list(expected[-8:].argmax(-1))
    for token, row in zip(scores["prompt"][1:] + scores["answer"], expected, strict=True):
        listed = [token, *token["alternatives"]]
        found = np.array([one["logprob"] for one in listed])
        assert np.abs(found - row[[one["id"] for one in listed]]).max() < 1e-4
        assert np.abs(found[1:] - np.sort(row)[::-1][:20]).max() < 1e-4


@pytest.mark.parametrize(("family", "settings"), CASES)
def test_log_probabilities_with_the_configuration_in_both_spellings(palisade, save_tiny, family, settings):
    model = tiny(family, settings)
    folder = save_tiny(model)
    compare(palisade, palisade.import_model(folder, "--precision=f32")["root"], model)
    (folder / "config.json").write_text(json.dumps({"model_type": family} | SIZES | settings))
    compare(palisade, palisade.import_model(folder, "--precision=f32")["root"], model)


@pytest.mark.parametrize("family", FAMILIES)
@pytest.mark.parametrize("loader", [transformers.AutoModel, transformers.AutoModelForCausalLM])
def test_embedding_by_the_last_token(palisade, save_tiny, family, loader):
    model = tiny(family, FAMILIES[family], loader)
    lengths = np.array([1, 150, 33])
    root = palisade.import_model(save_tiny(model), "--precision=f32", "--task=embedding")["root"]
    results, _ = ask(palisade, root, *(embedding(PROMPT[:length]) for length in lengths))
    found = [result["outputs"][0]["values"] for result in results]
    expected = model.base_model(torch.tensor(PROMPT[None])).last_hidden_state[0].numpy()[lengths - 1]
    assert np.abs(found - expected).max() < 1e-4


@pytest.mark.parametrize("family", ["qwen2", "phi3", "gemma3_text"])
@pytest.mark.parametrize("bits", [4, 8])
def test_a_quantised_model_is_the_original_with_rounded_weights(palisade, save_tiny, family, bits):
    model = tiny(family, FAMILIES[family])
    zero = 2 ** (bits - 1)
    root = palisade.import_model(save_tiny(model), f"--precision=int{bits}")["root"]
    for block in (block for weights in model.parameters() if weights.ndim == 2 for block in weights.split(32, 1)):
        scale = block.gather(1, block.abs().argmax(1, keepdim=True)) / -zero
        block.copy_(((block / scale + (zero + 0.5)).floor() - zero).clamp(max=zero - 1) * scale)
    compare(palisade, root, model)


@pytest.mark.parametrize("stored", ["twice", "as the output matrix", "with different values"])
def test_tied_weights_are_stored_once_unless_they_differ(palisade, save_tiny, stored):
    folder = save_tiny(tiny("llama", {"tie_word_embeddings": True}))
    size = palisade.import_model(folder, "--precision=f32")["size"]
    weights = safetensors.torch.load((folder / "model.safetensors").read_bytes())
    weights["lm_head.weight"] = weights["model.embed_tokens.weight"].clone()
    if stored == "as the output matrix":
        del weights["model.embed_tokens.weight"]
    if stored == "with different values":
        weights["lm_head.weight"][-1] *= 2
    safetensors.torch.save_file(weights, folder / "model.safetensors", {"format": "pt"})
    imported = palisade.import_model(folder, "--precision=f32")
    assert (imported["size"] > size) == (stored == "with different values")
    compare(palisade, imported["root"], transformers.AutoModelForCausalLM.from_pretrained(folder))


@pytest.mark.parametrize("value", ["nan", "inf"])
def test_weights_that_are_not_finite_are_not_quantised(palisade, save_tiny, value):
    model = tiny("llama", {})
    model.model.layers[1].mlp.up_proj.weight[3, 5] = float(value)
    assert "layers.1.mlp.up_proj.weight" in str(palisade.fails("model", "import", save_tiny(model)))


@pytest.mark.parametrize("precision", ["f32", "int8", "int4"])
def test_onnxruntime_runs_the_file(palisade, save_tiny, precision):
    imported = palisade.import_model(save_tiny(tiny("gemma2", FAMILIES["gemma2"])), "--precision", precision)
    session = onnxruntime.InferenceSession(imported["file"])
    numbers = np.random.default_rng(1)
    inputs = {"input_ids": [PROMPT[:9]], "tokens_before": [30], "scored_tokens": [3]}
    inputs = {name: np.int64(value) for name, value in inputs.items()}
    for cache in session.get_inputs()[3:]:
        inputs[cache.name] = numbers.standard_normal((1, 2, 30, 16), np.float32)
    outputs, _ = palisade.run(imported["root"], **inputs)
    for found, expected in zip(outputs.values(), session.run(list(outputs), inputs), strict=True):
        np.testing.assert_allclose(found, expected, atol=1e-4)


def test_an_export_with_a_sliding_cache_generates(palisade, save_tiny, tmp_path, monkeypatch):
    # The builder imports its own modules by their bare names.
    monkeypatch.setattr(sys, "path", [*sys.path, onnxruntime_genai.models.__path__[0]])
    from onnxruntime_genai.models import builder

    # The builder rounds the square root of the width.
    model = tiny("gemma2", FAMILIES["gemma2"] | {"hidden_size": 64})
    arguments = None, str(save_tiny(model)), str(tmp_path / "onnx"), "fp32", "cpu", str(tmp_path / "cache")
    builder.create_model(*arguments, **builder.parse_extra_options(*arguments, ["hf_token=false"]))
    nodes = onnx.load(tmp_path / "onnx/model.onnx").graph.node
    assert any(attribute.name == "sliding_window_cache" for node in nodes for attribute in node.attribute)
    root = palisade.import_model(tmp_path / "onnx")["root"]
    compare(palisade, root, model)
    for length, limit in [(1000, 1), (1, 1000), (400, 400)]:
        ask(palisade, root, generation([3] * length, limit))
    # Scoring a choice shortens the cache again.
    choices = {"format": {"choices": [" 7 8 9", " 7 9", " 8 9"]}}
    (result,), _ = ask(palisade, root, generation(PROMPT, 3) | choices)
    (choice,) = result["response"]["choices"]
    rivals = [list(map(int, value.split())) for value in choice["allowed"]]
    expected = among(model, PROMPT, rivals)[choice["chosen"]]
    assert choice["probability"] == pytest.approx(expected, rel=0.01)


@pytest.mark.parametrize(
    ("family", "precision", "sizes", "longest"),
    [
        pytest.param("llama", "f32", [576, 1536, 9, 3, 64, 8192, 1638], 4000, id="SmolLM2-135M"),
        pytest.param("qwen3", "int8", [1024, 3072, 16, 8, 128, 40960, 5426], 1000, id="Qwen3-0.6B"),
        pytest.param("gemma2", "int8", [2304, 9216, 8, 4, 256, 8192, 9846], 300, id="Gemma-2-2B"),
        pytest.param("llama", "int4", [4096, 14336, 32, 8, 128, 131072, 4008], 300, id="Llama-3.1-8B"),
    ],
)
def test_the_fuel_limit_is_close_for_published_shapes(palisade, save_tiny, family, precision, sizes, longest):
    """One layer of each shape, with its share of the vocabulary."""
    keys = "hidden_size intermediate_size num_attention_heads num_key_value_heads head_dim max_position_embeddings vocab_size"
    settings = SIZES | dict(zip(keys.split(), sizes, strict=True)) | {"num_hidden_layers": 1}
    with torch.device("meta"):
        config = transformers.AutoConfig.for_model(family, **settings)
        model = transformers.AutoModelForCausalLM.from_config(config, dtype=torch.bfloat16)
    for weights in model.to_empty(device="cpu").parameters():
        weights.fill_(0.01)
    folder = save_tiny(model)
    generator, embedder = (
        palisade.import_model(folder, "--precision", precision, "--task", task, "--name", task)["root"]
        for task in ["generation", "embedding"]
    )
    shutil.rmtree(folder)
    sizes = [(30, 1, None), (130, 1, 1), (10, 50, None), (longest, longest // 10, None)]
    ratios = [ask(palisade, generator, generation([3] * size[0], *size[1:]))[1] for size in sizes]
    ratios += [ask(palisade, embedder, embedding([3] * length))[1] for length in [9, longest]]
    print(np.round(ratios, 2))
    # The limit also counts a pass for the last token, which is never read, and the allowance for
    # scoring does not shrink with the number of layers. Both show in the two smallest jobs.
    assert max(ratios[:2]) <= 2
    assert max(ratios[2:]) <= 1.45


@pytest.mark.parametrize("name", ["HuggingFaceTB/SmolLM2-135M-Instruct", "HuggingFaceTB/SmolLM2-360M-Instruct"])
def test_smollm2_picks_the_token_of_the_original(palisade, name):
    prose = (pathlib.Path(__file__).parent / "prose.txt").read_text()
    text = np.array(transformers.AutoTokenizer.from_pretrained(name).encode(prose))
    expected = logprobs_of(transformers.AutoModelForCausalLM.from_pretrained(name, dtype=torch.float32), text).argmax(-1)
    for flags, least in [([], 0.95), (["--precision=int4"], 0.6)]:
        root = palisade.import_model(name, *flags)["root"]
        (result,), ratio = ask(palisade, root, generation(text, 0, 1))
        scored = result["response"]["logprobs"]["prompt"][1:]
        agreement = np.mean([token["alternatives"][0]["id"] for token in scored] == expected)
        print(name, *flags, f"{agreement:.1%} of {len(expected)} positions")
        assert agreement >= least
        assert ratio <= 1.4


# Words of one token and of several, and words that share their first tokens.
DECISIONS = [
    ("Is this review positive or negative? Great phone, I love it!", "positive", "negative"),
    ("Is this review positive or negative? It broke after a day.", "Positive", "Negative"),
    ("Is Oslo in Sweden?", "Yes", "No"),
    ("Is this mail spam? You have won a prize.", "SPAM", "legitimate"),
    ("The applicant has no income. Decide on the loan.", "disapproved", "disbursed"),
    ("Describe a room with a broken bed in one word.", "unacceptable", "uncomfortable"),
    ("Which is larger, New York or New Orleans?", "New York", "New Orleans"),
]


def test_smollm2_is_as_sure_of_a_choice_as_the_original(palisade):
    name = "HuggingFaceTB/SmolLM2-135M-Instruct"
    tokenizer = transformers.AutoTokenizer.from_pretrained(name)
    model = transformers.AutoModelForCausalLM.from_pretrained(name, dtype=torch.float32)
    cases = []
    requests = []
    for question, *words in DECISIONS:
        messages = [{"role": "user", "content": question}]
        request = {"task": "generation", "prompt": {"chat": {"messages": messages}}}
        schema = {"properties": {"answer": {"enum": words}}, "required": ["answer"]}
        for form in [{"choices": words}, {"json_schema": schema}]:
            cases.append((messages, words))
            requests.append(request | {"max_tokens": 32, "format": form})
    results, _ = ask(palisade, palisade.import_model(name)["root"], *requests)
    for (messages, words), result in zip(cases, results, strict=True):
        (choice,) = result["response"]["choices"]
        text = result["response"]["text"]
        assert [value.strip('"') for value in choice["allowed"]] == words
        prompt = tokenizer.apply_chat_template(messages, add_generation_prompt=True, tokenize=False)
        before = tokenizer.encode(prompt) + tokenizer.encode(text.split(words[choice["chosen"]])[0])
        expected = among(model, before, map(tokenizer.encode, words))[choice["chosen"]]
        print(f"{text!r}: {choice['probability']:.1%}, and {expected:.1%} in transformers")
        assert choice["probability"] == pytest.approx(expected, abs=0.05)
