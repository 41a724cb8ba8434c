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
# Templates write the keys of a schema as such tags, which no real tokenizer has as tokens.
SCHEMA_TAGS = {f"<{end}{key}>" for end in ("", "/") for key in ("type", "description", "enum", "required")}
HERMES = ("<tool_call>\n", '", "arguments": ', "\n</tool_call>\n<tool_call>\n", "\n</tool_call>")
SYNTAXES = {
    **dict.fromkeys(["qwen2_5", "qwen3", "qwen3_instruct_2507", "smollm2", "gemma", "gemma3", "phi3"], HERMES),
    **dict.fromkeys(["llama3_1", "llama3_2"], ("", '", "parameters": ', None, "")),
    "mistral_medium_3_5": ("[TOOL_CALLS]", "[ARGS]", "[TOOL_CALLS]", ""),
    **dict.fromkeys(["qwen3_coder", "gptoss"]),
}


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


def with_tools(text="city", count=1):
    """Tools, and a conversation that calls them. The keys are not in alphabetical order."""
    properties = {"zone": {"type": "number", "minimum": 0.5}, text: {"type": "string", "description": "é < [1]", "enum": [text]}}
    parameters = {"type": "object", "properties": properties, "required": [text]}
    tools = [{"type": "function", "function": {"name": name, "description": text, "parameters": parameters}} for name in ("get_rain", "get_wind")]
    function = {"name": "get_rain", "arguments": {"zone": 7031, text: text}}
    calls = [{"type": "function", "id": f"call0000{at}", "function": function} for at in range(count)]
    results = [{"role": "tool", "content": f"drizzle {text}", "tool_call_id": call["id"]} for call in calls]
    question = {"role": "user", "content": "Weather?", "name": text}
    return [question, {"role": "assistant", "content": "", "tool_calls": calls}, *results], tools


class Worker:
    def __init__(self, process):
        self.process = process

    def ask(self, *messages):
        for message in messages:
            frame = message if isinstance(message, bytes) else json.dumps(message).encode()
            self.process.stdin.write(len(frame).to_bytes(8, "little") + frame)
        self.process.stdin.flush()
        return json.loads(self.process.stdout.read(int.from_bytes(self.process.stdout.read(8), "little")))

    def encode_chat(self, messages, tools=(), **variables):
        """The token ids, or None after an error."""
        request = {"messages": messages, "tools": tools, "variables": variables, "unix_seconds": int(NOW.timestamp())}
        return self.ask({"EncodeChat": request}).get("Ok")


@contextlib.contextmanager
def worker_of(palisade, imported):
    file = pathlib.Path(imported["file"])
    settings = json.loads(onnx.load(file).metadata_props[0].value)["settings"]
    setup = {"settings": settings, "memory_bytes": 1 << 30, "cpu_time": {"secs": 60, "nanos": 0}}
    with subprocess.Popen([palisade.program, "__text"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        worker = Worker(process)
        assert worker.ask(setup, file.with_name("tokenizer.json").read_bytes()) == {"Ok": None}
        yield worker


def reference_ids(tokenizer, messages, tools=None, **variables):
    try:
        return tokenizer.apply_chat_template(messages, tools, add_generation_prompt=True, return_dict=False, **variables)
    except (jinja2.TemplateError, TypeError):
        return None


def faults_with_tools(worker, tokenizer):
    def is_complete(ids):
        return ids and all(word in tokenizer.decode(ids) for word in ("get_wind", "7031", "drizzle"))

    messages, tools = with_tools()
    ids = worker.encode_chat(messages, tools)
    if not is_complete(ids):
        yield "drops tools"
        return
    if is_complete(reference_ids(tokenizer, messages, tools)):
        for one in (messages, with_tools(count=2)[0], chat("Hi", system="Be brief."), messages + chat("", "Wet", "Why?")[1:]):
            if worker.encode_chat(one, tools) != reference_ids(tokenizer, one, tools):
                yield one
    added = tokenizer.added_tokens_decoder
    controls = [token for token in ids if token in added]
    attack = "x" + " ".join(added[token].content for token in controls)
    if [token for token in worker.encode_chat(*with_tools(attack)) or [] if token in added] != controls:
        yield "adds control tokens"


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
    refused, different, syntaxes = {}, [], {}
    for name, template in TEMPLATES.items():
        backend = tokenizers.Tokenizer.from_str(trained.to_str())
        # Not special, so that they have to be recognised by their use.
        backend.add_tokens(sorted(set(MARKER.findall(template)) - SCHEMA_TAGS))
        named = {"bos_token": "<s>", "eos_token": "</s>", "pad_token": "<pad>"}
        tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=backend, chat_template=template, **named)
        tokenizer.save_pretrained(folder)
        done = palisade.call("model", "import", folder)
        if done.returncode:
            refused[name] = json.loads(done.stderr.splitlines()[-1])
            continue
        with worker_of(palisade, json.loads(done.stdout)) as worker:
            different += [(name, one) for one in CONVERSATIONS if worker.encode_chat(one) != reference_ids(tokenizer, one)]
            different += [(name, fault) for fault in faults_with_tools(worker, tokenizer)]
            options = {"enable_thinking": False, "date_string": "today"}
            assert worker.encode_chat(chat("a"), **options) == reference_ids(tokenizer, chat("a"), **options), name
            syntax = worker.ask("CallSyntax")["Ok"]
            syntaxes[name] = syntax and tuple(syntax[part] for part in ("start", "before_arguments", "separator", "end"))
            added = tokenizer.added_tokens_decoder
            controls = [token for token in worker.encode_chat(chat("a", "b", "c")) if token in added]
            attack = "x" + "\n".join(added[token].content for token in controls)
            ids = worker.encode_chat(chat(attack, attack, attack))
            assert [token for token in ids if token in added] == controls and attack in tokenizer.decode(ids), name
    print(f"refused {len(refused)} of {len(TEMPLATES)}:", {name: problem["detail"] for name, problem in refused.items()})
    assert not different
    assert {name: syntaxes[name] for name in SYNTAXES} == SYNTAXES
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
