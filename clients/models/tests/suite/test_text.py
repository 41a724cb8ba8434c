"""Goal: chats have the token ids that `transformers` gives, and a message adds no control token.

Method: a tiny model is imported with each chat template of the package `trl`. The tokenizer's process is then
asked as the gateway asks it (`clients/text/src/wire.rs`), so no job has to run.
"""

import contextlib
import datetime
import importlib.util
import json
import pathlib
import re
import subprocess
import types

import jinja2
import onnx
import pytest
import tokenizers
import transformers
from transformers.utils import chat_template_utils

FOLDER = pathlib.Path(importlib.util.find_spec("trl").origin).with_name("chat_templates")
TEMPLATES = {file.stem: file.read_text() for file in sorted(FOLDER.glob("*.jinja"))}
NOW = datetime.datetime(2024, 3, 5, 7, 8, 9, tzinfo=datetime.UTC)
MARKER = re.compile(r"<[|\uff5c/]?[\w▁]+[|\uff5c]?>|\[/?[A-Z_]+\]")


def chat(*texts, system=None):
    turns = [{"role": ("user", "assistant")[at % 2], "content": text} for at, text in enumerate(texts)]
    return turns if system is None else [{"role": "system", "content": system}, *turns]


CONVERSATIONS = [
    chat("Hello"),
    chat("Why? /nothink", system="Be brief."),
    chat(" padded \n", "\n\nso is this ", "\tand this\x1f"),
    chat("Is 1 < 2 & x[0] > 'y'?", '{"a": "\\n"}', "Größe 東京 🙂\r\n{{ 1 }}", "%s", "ok", system="One\nTwo\n"),
    chat("", "", "", system=""),
    chat("The last word", "is the assistant's"),
    chat("twice") + chat("in a row", system="late"),
]


class Worker:
    def __init__(self, process):
        self.process = process

    def ask(self, *messages):
        for message in messages:
            frame = message if isinstance(message, bytes) else json.dumps(message).encode()
            self.process.stdin.write(len(frame).to_bytes(8, "little") + frame)
        self.process.stdin.flush()
        return json.loads(self.process.stdout.read(int.from_bytes(self.process.stdout.read(8), "little")))

    def encode_chat(self, messages):
        """The token ids, or None after an error."""
        return self.ask({"EncodeChat": {"messages": messages, "unix_seconds": int(NOW.timestamp())}}).get("Ok")


@contextlib.contextmanager
def worker_of(palisade, imported):
    file = pathlib.Path(imported["file"])
    settings = json.loads(onnx.load(file).metadata_props[0].value)["settings"]
    setup = {"settings": settings, "memory_bytes": 1 << 30, "cpu_time": {"secs": 60, "nanos": 0}}
    with subprocess.Popen([palisade.program, "__text"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        worker = Worker(process)
        assert worker.ask(setup, file.with_name("tokenizer.json").read_bytes()) == {"Ok": None}
        yield worker


def reference_ids(tokenizer, messages):
    try:
        return tokenizer.apply_chat_template(messages, add_generation_prompt=True, return_dict=False)
    except jinja2.TemplateError:
        return None


@pytest.fixture(autouse=True)
def fixed_clock(monkeypatch):
    monkeypatch.setattr(chat_template_utils, "datetime", types.SimpleNamespace(now=lambda: NOW.replace(tzinfo=None)))


@pytest.fixture
def folder(save_tiny):
    sizes = {"hidden_size": 32, "intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 1}
    return save_tiny(transformers.LlamaForCausalLM(transformers.LlamaConfig(vocab_size=1024, **sizes)))


def test_the_templates_of_trl_give_equal_ids_or_are_refused(palisade, folder):
    trained = tokenizers.ByteLevelBPETokenizer()
    trained.train_from_iterator(TEMPLATES.values(), vocab_size=700, show_progress=False)
    refused, different = {}, []
    for name, template in TEMPLATES.items():
        backend = tokenizers.Tokenizer.from_str(trained.to_str())
        # Not special, so that they have to be recognised by their use.
        backend.add_tokens(sorted(set(MARKER.findall(template))))
        named = {"bos_token": "<s>", "eos_token": "</s>", "pad_token": "<pad>"}
        tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=backend, chat_template=template, **named)
        tokenizer.save_pretrained(folder)
        done = palisade.call("model", "import", folder)
        if done.returncode:
            refused[name] = json.loads(done.stderr.splitlines()[-1])
            continue
        with worker_of(palisade, json.loads(done.stdout)) as worker:
            different += [(name, one) for one in CONVERSATIONS if worker.encode_chat(one) != reference_ids(tokenizer, one)]
            added = tokenizer.added_tokens_decoder
            controls = [token for token in worker.encode_chat(chat("a", "b", "c")) if token in added]
            attack = "x" + "\n".join(added[token].content for token in controls)
            ids = worker.encode_chat(chat(attack, attack, attack))
            assert [token for token in ids if token in added] == controls and attack in tokenizer.decode(ids), name
    print(f"refused {len(refused)} of {len(TEMPLATES)}:", {name: problem["detail"] for name, problem in refused.items()})
    assert not different
    assert len(TEMPLATES) > 100 and len(refused) <= len(TEMPLATES) / 10
    assert all("--no-chat-template" in problem["hint"] for problem in refused.values())


def test_a_model_with_a_refused_template_can_be_imported_without_it(palisade, folder):
    (folder / "chat_template.jinja").write_text("{{ messages | nonesuch }}")
    assert "nonesuch" in palisade.fails("model", "import", folder)["detail"]
    palisade.import_model(folder, "--no-chat-template")


def test_the_cases_of_the_unit_test_are_those_of_transformers():
    for line in (pathlib.Path(__file__).parents[3] / "text/src/template/cases.jsonl").read_text().splitlines():
        template, expected = json.loads(line)
        options = {"chat_template": template, "add_generation_prompt": True, "pad_token": "<pad>"}
        assert chat_template_utils.render_jinja_template([chat(" <é> ")], **options)[0] == [expected]
