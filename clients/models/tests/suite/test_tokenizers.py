"""Validators split a text as the publisher's `tokenizer.json` does, or else as `AutoTokenizer`.

Method: a tiny model that classifies tokens gets the tokenizer, and reports each token and its place.
"""

import itertools
import json
import pathlib
import shutil

import huggingface_hub
import onnx
import pytest
import tokenizers
import transformers

MINILM = "sentence-transformers/all-MiniLM-L6-v2"
MPNET = "sentence-transformers/all-mpnet-base-v2"
NER = "dslim/bert-base-NER"
ROBERTA = "FacebookAI/roberta-base"
SMOLLM = "HuggingFaceTB/SmolLM2-135M-Instruct"
PUBLISHED = [
    *(MINILM, MPNET, NER, ROBERTA, SMOLLM),
    "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2",
    "intfloat/e5-small-v2",
    "cross-encoder/ms-marco-MiniLM-L6-v2",
    "distilbert/distilbert-base-uncased-finetuned-sst-2-english",
    "HuggingFaceTB/SmolLM2-360M-Instruct",
    "FacebookAI/xlm-roberta-base",
]
FILE = "tokenizer.json"
CONFIG = "tokenizer_config.json"
ADDED = "added_tokens.json"
SPECIAL = "special_tokens_map.json"
FILES = [FILE, CONFIG, ADDED, SPECIAL, "config.json", "vocab.txt", "vocab.json", "merges.txt"]
TEXTS = [
    "",
    " ",
    "Hello, World! I'M sure it's Wolfgang's.",
    "  two  spaces,\ta tab\r\n\n\nand lines  ",
    "Café cafe\u0301 İstanbul STRAßE ΟΔΟΣ ﬁne Ｗｉｄｅ",
    "北京欢迎你 こんにちは 한국어 مرحبا नमस्ते ไทย",
    "👩\u200d👩\u200d👧 \x00\x7f\ufffd\u200b\u00a0\u00ad\U0010ffff ▁ ##ing Ġ",
    "3.14159  2024 x² ½ ١٢٣ if (a>=10) {\n    1\n}",
    "[CLS] a[SEP]b [MASK] [mask] [UNK] <s>a</s> b <mask> c <MASK> <pad><unk><bos>",
    "<|im_start|>user\nhi<|im_end|> <|endoftext|> <new> a<NEW>b <extra> <EXTRA> Palisade palisades",
    "Steps:\n\n1. Mix\n\n2. Bake for  45 minutes",
    "a" * 101,
    "more than any truncation allows " * 120,
]
# Stands in for the weights, which have no part in this.
ENCODER = """
<ir_version: 10, opset_import: ["": 21]>
encoder (int64[rows, tokens] input_ids, int64[rows, tokens] attention_mask)
    => (float[rows, tokens, 1] last_hidden_state) <int64[1] last = {2}> {
    numbers = Cast<to = 1>(input_ids)
    last_hidden_state = Unsqueeze(numbers, last)
}
"""


def download(repository, folder):
    for name in set(FILES) & set(huggingface_hub.list_repo_files(repository)):
        shutil.copy(huggingface_hub.hf_hub_download(repository, name), folder)


def change(folder, changes):
    """Updates JSON files by name; `None` deletes one."""
    for name, members in changes.items():
        path = folder / name
        if members is None:
            path.unlink()
        else:
            path.write_text(
                json.dumps((json.loads(path.read_text()) if path.exists() else {}) | members)
            )


def imported_file(palisade, folder):
    onnx.save(onnx.parser.parse_model(ENCODER), folder / "model.onnx")
    imported = palisade.import_model(folder, "--name=compared", "--pooling=mean", "--tokens-max=64")
    return onnx.load(imported["file"]).metadata_props[0].value.split("\n", 1)[1]


def compare_with_class(own, folder):
    reference = transformers.AutoTokenizer.from_pretrained(folder)
    for texts in [*zip(TEXTS), *itertools.pairwise(TEXTS)]:
        found = own.encode(*texts)
        expected = reference(*texts).encodings[0]
        assert (found.ids, found.type_ids) == (expected.ids, expected.type_ids), texts
        assert found.offsets == expected.offsets, texts
        assert own.decode(found.ids) == reference.backend_tokenizer.decode(found.ids), texts


def compare_with_job(palisade, file, reference, folder):
    sizes = {"hidden_size": 4, "intermediate_size": 4, "max_position_embeddings": 4096}
    config = transformers.BertConfig(
        vocab_size=reference.get_vocab_size(), num_hidden_layers=1, num_attention_heads=1, **sizes
    )
    transformers.BertForTokenClassification(config).save_pretrained(folder)
    (folder / FILE).write_text(file)
    added = reference.get_added_tokens_decoder()
    special = [token.content for token in added.values() if token.special]
    prose = pathlib.Path(__file__).with_name("prose.txt").read_text().splitlines()
    texts = [text for text in TEXTS + prose if text and not any(name in text for name in special)]
    task = {"task": "token-classification", "aggregation": "none"}
    palisade.import_model(folder, "--name=tokens")
    results = palisade.ask("tokens", [task | {"text": text} for text in texts])
    for text, result in zip(texts, results, strict=True):
        found = result["response"]
        expected = reference.encode(text)
        assert found["input"]["tokens"] == len(expected.ids), text
        assert len(found["entities"]) == expected.special_tokens_mask.count(0), text
        for entity in found["entities"]:
            token = expected.ids[entity["token"]]
            # We name an added token as the file does, not as its normaliser would.
            piece = added[token].content if token in added else reference.id_to_token(token)
            if piece in ("[UNK]", "<unk>"):
                assert any(part["reason"] == "unknown" for part in found["input"]["unread"]), text
            else:
                assert entity["word"] == piece, text
            # Ours also cover the marks that a normaliser has joined to a letter.
            if text.isascii():
                assert tuple(entity["span"]) == expected.offsets[entity["token"]], text


def compare(palisade, folder):
    file = imported_file(palisade, folder)
    reference = tokenizers.Tokenizer.from_str(file)
    reference.no_padding()
    reference.no_truncation()
    if (folder / FILE).exists():
        assert file == (folder / FILE).read_text()
    else:
        compare_with_class(reference, folder)
    compare_with_job(palisade, file, reference, folder / "classifier")


@pytest.mark.parametrize("repository", PUBLISHED)
def test_published_tokenizers(palisade, tmp_path, repository):
    download(repository, tmp_path)
    compare(palisade, tmp_path)


STRIPPING = {"content": "<new>", "lstrip": True, "rstrip": True}
CHANGES = {
    "cased": (
        MINILM,
        {
            FILE: None,
            CONFIG: {
                "do_lower_case": False,
                "strip_accents": True,
                "tokenize_chinese_chars": False,
            },
        },
    ),
    "no-configuration": (NER, {CONFIG: None, SPECIAL: None}),
    "added": (
        NER,
        {
            ADDED: {"Palisade": 28996, "<new>": 28997},
            SPECIAL: {"additional_special_tokens": ["<extra>"]},
        },
    ),
    "stripping": (
        MINILM,
        {FILE: None, ADDED: {"Palisade": 30522}, SPECIAL: {"cls_token": STRIPPING}},
    ),
    "added-in-configuration": (
        ROBERTA,
        {FILE: None, CONFIG: {"added_tokens_decoder": {"50265": STRIPPING}}},
    ),
    "mpnet-vocabulary": (MPNET, {FILE: None}),
    "prefix-space": (ROBERTA, {FILE: None, CONFIG: {"add_prefix_space": True}}),
    "bos-without-file": (
        SMOLLM,
        {FILE: None, CONFIG: {"add_bos_token": True, "add_eos_token": True}},
    ),
    "qwen-vocabulary": (SMOLLM, {FILE: None, "config.json": {"model_type": "qwen2"}}),
    "wrong-class": (SMOLLM, {CONFIG: {"tokenizer_class": "LlamaTokenizerFast"}}),
}


@pytest.mark.parametrize(("repository", "changes"), CHANGES.values(), ids=CHANGES)
def test_configuration_files_count_only_without_a_published_file(
    palisade, tmp_path, repository, changes
):
    download(repository, tmp_path)
    change(tmp_path, changes)
    compare(palisade, tmp_path)


@pytest.mark.parametrize("layout", ["llama", "mistral", "gemma"])
def test_tokenizers_with_byte_fallback(palisade, tmp_path, layout):
    """A small vocabulary with the steps that conversions from SentencePiece have."""
    special = ["<unk>", "<s>", "</s>", "<bos>", "<eos>", "<pad>", "<mask>"]
    merges = [("▁", "a"), ("▁", "▁"), ("▁a", "n"), ("▁", "b")]
    pieces = [*special, *(f"<0x{byte:02X}>" for byte in range(256)), *"▁abn", *map("".join, merges)]
    vocabulary = {piece: number for number, piece in enumerate(pieces)}
    file = tokenizers.Tokenizer(
        tokenizers.models.BPE(vocabulary, merges, unk_token="<unk>", byte_fallback=True)
    )
    before = tokenizers.normalizers
    after = tokenizers.decoders
    if layout == "mistral":
        file.pre_tokenizer = tokenizers.pre_tokenizers.Metaspace("▁", "first", split=False)
    else:
        prefix = [before.Prepend("▁")] if layout == "llama" else []
        file.normalizer = before.Sequence([*prefix, before.Replace(" ", "▁")])
    file.decoder = after.Sequence(
        [after.Replace("▁", " "), after.ByteFallback(), after.Fuse(), after.Strip(" ", 1)]
    )
    file.post_processor = tokenizers.processors.TemplateProcessing(
        "<s> $A", "<s> $A <s>:1 $B:1", [("<s>", 1)]
    )
    file.add_special_tokens(special)
    file.add_tokens(["<new>"])
    file.save(str(tmp_path / FILE))
    change(tmp_path, {"config.json": {"model_type": layout}})
    compare(palisade, tmp_path)
