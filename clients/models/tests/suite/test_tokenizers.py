"""The `tokenizer.json` that an import writes gives the ids of `AutoTokenizer`."""

import json
import shutil

import huggingface_hub
import onnx
import pytest
import tokenizers
import transformers

MINILM, MPNET = "sentence-transformers/all-MiniLM-L6-v2", "sentence-transformers/all-mpnet-base-v2"
NER, ROBERTA, SMOLLM = "dslim/bert-base-NER", "FacebookAI/roberta-base", "HuggingFaceTB/SmolLM2-135M-Instruct"
PUBLISHED = [
    *(MINILM, MPNET, NER, ROBERTA, SMOLLM),
    "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2",
    "intfloat/e5-small-v2",
    "cross-encoder/ms-marco-MiniLM-L6-v2",
    "distilbert/distilbert-base-uncased-finetuned-sst-2-english",
    "HuggingFaceTB/SmolLM2-360M-Instruct",
    "FacebookAI/xlm-roberta-base",
]
FILE, CONFIG = "tokenizer.json", "tokenizer_config.json"
ADDED, SPECIAL = "added_tokens.json", "special_tokens_map.json"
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
            path.write_text(json.dumps((json.loads(path.read_text()) if path.exists() else {}) | members))


def compare(palisade, folder):
    reference = transformers.AutoTokenizer.from_pretrained(folder)
    onnx.save(onnx.parser.parse_model(ENCODER), folder / "model.onnx")
    palisade.import_model(folder, "--name=compared", "--pooling=mean", "--tokens-max=8")
    (written,) = palisade.folder.rglob(FILE)
    own = tokenizers.Tokenizer.from_file(str(written))
    for texts in [*zip(TEXTS), *zip(TEXTS, TEXTS[1:], strict=False)]:
        found, expected = own.encode(*texts), reference(*texts).encodings[0]
        assert (found.ids, found.type_ids, found.offsets) == (expected.ids, expected.type_ids, expected.offsets), texts
        assert own.decode(found.ids) == reference.backend_tokenizer.decode(found.ids), texts


@pytest.mark.parametrize("repository", PUBLISHED)
def test_published_tokenizers(palisade, tmp_path, repository):
    download(repository, tmp_path)
    compare(palisade, tmp_path)


STRIPPING = {"content": "<new>", "lstrip": True, "rstrip": True}
CHANGES = {
    "cased": (MINILM, {CONFIG: {"do_lower_case": False, "strip_accents": True, "tokenize_chinese_chars": False}}),
    "no-configuration": (NER, {CONFIG: None, SPECIAL: None}),
    "added": (NER, {ADDED: {"Palisade": 28996, "<new>": 28997}, SPECIAL: {"additional_special_tokens": ["<extra>"]}}),
    "added-to-file": (MINILM, {ADDED: {"Palisade": 30522}, SPECIAL: {"cls_token": STRIPPING}}),
    "added-in-configuration": (ROBERTA, {FILE: None, CONFIG: {"added_tokens_decoder": {"50265": STRIPPING}}}),
    "mpnet-vocabulary": (MPNET, {FILE: None}),
    "prefix-space": (ROBERTA, {CONFIG: {"add_prefix_space": True}}),
    "bos-with-file": (SMOLLM, {CONFIG: {"add_bos_token": True}}),
    "bos-without-file": (SMOLLM, {FILE: None, CONFIG: {"add_bos_token": True, "add_eos_token": True}}),
    "qwen-vocabulary": (SMOLLM, {FILE: None, "config.json": {"model_type": "qwen2"}}),
    "wrong-class": (SMOLLM, {CONFIG: {"tokenizer_class": "LlamaTokenizerFast"}}),
    "generic-class": (SMOLLM, {CONFIG: {"tokenizer_class": "PreTrainedTokenizerFast", "pad_token": "<new>"}}),
}


@pytest.mark.parametrize(("repository", "changes"), CHANGES.values(), ids=CHANGES)
def test_configuration_files_are_applied(palisade, tmp_path, repository, changes):
    download(repository, tmp_path)
    change(tmp_path, changes)
    compare(palisade, tmp_path)


@pytest.mark.parametrize(
    ("family", "settings"),
    [
        ("llama", {}),
        ("llama", {"legacy": True}),
        ("llama", {"add_prefix_space": False}),
        ("mistral", {}),
        ("phi3", {}),
        ("gemma2", {"tokenizer_class": "GemmaTokenizer"}),
        ("gemma3_text", {"tokenizer_class": None}),
    ],
)
def test_tokenizers_with_byte_fallback(palisade, tmp_path, family, settings):
    """A small vocabulary with the steps that conversions from SentencePiece have."""
    special = ["<unk>", "<s>", "</s>", "<bos>", "<eos>", "<pad>", "<mask>"]
    merges = [("▁", "a"), ("▁", "▁"), ("▁a", "n"), ("▁", "b")]
    pieces = [*special, *(f"<0x{byte:02X}>" for byte in range(256)), *"▁abn", *map("".join, merges)]
    vocabulary = {piece: number for number, piece in enumerate(pieces)}
    file = tokenizers.Tokenizer(tokenizers.models.BPE(vocabulary, merges, unk_token="<unk>", byte_fallback=True))
    before, after = tokenizers.normalizers, tokenizers.decoders
    file.normalizer = before.Sequence([before.Prepend("▁"), before.Replace(" ", "▁")])
    file.decoder = after.Sequence([after.Replace("▁", " "), after.ByteFallback(), after.Fuse(), after.Strip(" ", 1)])
    file.post_processor = tokenizers.processors.TemplateProcessing("<s> $A", "<s> $A <s>:1 $B:1", [("<s>", 1)])
    file.add_special_tokens(special)
    file.add_tokens(["<new>"])
    file.save(str(tmp_path / FILE))
    change(tmp_path, {"config.json": {"model_type": family}, CONFIG: {"tokenizer_class": "LlamaTokenizer"} | settings})
    compare(palisade, tmp_path)
