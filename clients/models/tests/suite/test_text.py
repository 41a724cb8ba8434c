"""Goal: chats have the token ids that `transformers` gives, and a message adds no control token.

Method: a tiny model is imported with each chat template of the package `trl`. It is then asked to
score prompts, which lists their tokens.
"""

import datetime
import importlib.util
import json
import pathlib
import re
import types

import jinja2
import pytest
import tokenizers
import transformers
from transformers.utils import chat_template_utils

FOLDER = pathlib.Path(importlib.util.find_spec("trl").origin).with_name("chat_templates")
TEMPLATES = {file.stem: file.read_text() for file in sorted(FOLDER.glob("*.jinja"))}
NOW = datetime.datetime(2024, 3, 5, tzinfo=datetime.UTC)
MARKER = re.compile(r"<[|\uff5c/]?[\w▁]+[|\uff5c]?>|\[/?[A-Z_]+\]")
# Templates write the keys of a schema as such tags, which no real tokenizer has as tokens.
SCHEMA_TAGS = {
    f"<{end}{key}>" for end in ("", "/") for key in ("type", "description", "enum", "required")
}
HERMES = '<tool_call>\n{"name": "f", "arguments": {}}\n</tool_call>'
CALLS = {
    **dict.fromkeys(["qwen2_5", "qwen3", "qwen3_instruct_2507"], HERMES),
    **dict.fromkeys(["smollm2", "gemma", "gemma3", "phi3"], HERMES),
    **dict.fromkeys(["llama3_1", "llama3_2"], '{"name": "f", "parameters": {}}'),
    "mistral_medium_3_5": "[TOOL_CALLS]f[ARGS]{}",
}
WITHOUT_CALLS = {"qwen3_coder", "gptoss"}


def chat(*texts, system=None):
    turns = [
        {"role": ("user", "assistant")[at % 2], "content": text} for at, text in enumerate(texts)
    ]
    return turns if system is None else [{"role": "system", "content": system}, *turns]


CONVERSATIONS = [
    chat("Hello"),
    chat("Why? /nothink", system="Be brief."),
    chat(" padded \n", "\n\nso is this ", "\tand this\x1f"),
    chat(
        "Is 1 < 2 & x[0] > 'y'?",
        '{"a": "\\n"}',
        "Größe 東京 🙂\r\n{{ 1 }}",
        "%s",
        "ok",
        system="One\nTwo\n",
    ),
    chat("", "", "", system=""),
    chat("The last word", "is the assistant's"),
    chat("twice") + chat("in a row", system="late"),
]


def with_tools(text="city", count=1):
    """Tools, and a conversation that calls them. The keys are not in alphabetical order."""
    properties = {
        "zone": {"type": "number", "minimum": 0.5},
        text: {"type": "string", "description": "é < [1]", "enum": [text]},
    }
    parameters = {"type": "object", "properties": properties, "required": [text]}
    tools = [
        {
            "type": "function",
            "function": {"name": name, "description": text, "parameters": parameters},
        }
        for name in ("get_rain", "get_wind")
    ]
    function = {"name": "get_rain", "arguments": {"zone": 7031, text: text}}
    calls = [
        {"type": "function", "id": f"call0000{at}", "function": function} for at in range(count)
    ]
    results = [
        {"role": "tool", "content": f"drizzle {text}", "tool_call_id": call["id"]} for call in calls
    ]
    question = {"role": "user", "content": "Weather?"}
    return [question, {"role": "assistant", "content": "", "tool_calls": calls}, *results], tools


def request_of(template, messages, tools=None, enable_thinking=False, **variables):
    def calls(message):
        return [{"id": call["id"]} | call["function"] for call in message.get("tool_calls", [])]

    functions = [tool["function"] | {"strict": False} for tool in tools or []]
    prompt = {
        "messages": [message | {"tool_calls": calls(message)} for message in messages],
        "tools": tools and {"functions": functions, "choice": "auto", "parallel": True},
        "thinking": enable_thinking,
        "date": NOW.date().isoformat() if "strftime_now" in template else None,
        "variables": variables,
    }
    logprobs = {"alternatives": 0, "prompt": True}
    return {"task": "generation", "prompt": {"chat": prompt}, "max_tokens": 0, "logprobs": logprobs}


def responses_to(palisade, requests):
    """Also those that are errors. `None` if the client refuses to send the requests."""
    file = palisade.folder / "requests.jsonl"
    file.write_text("\n".join(map(json.dumps, requests)))
    done = palisade.call("run", "--local", "chat", "--requests", file)
    if not done.stdout:
        assert "tool" in done.stderr, done.stderr
        return None
    return [result["response"] for result in json.loads(done.stdout)["results"]]


def ids_of(response):
    if response["type"] == "error":
        assert response["code"] in ("chat_refused", "template_failed"), response
        return None
    return [token["id"] for token in response["logprobs"]["prompt"]]


def reference_ids(tokenizer, messages, tools=None, **variables):
    options = {"add_generation_prompt": True, "return_dict": False, "enable_thinking": False}
    try:
        ids = tokenizer.apply_chat_template(messages, tools, **options | variables)
    except (jinja2.TemplateError, TypeError):
        return None
    # Some templates begin to think whatever they are told. The runner then ends that at once.
    if tokenizer.decode(ids[-8:]).rstrip().endswith("<think>"):
        ids += tokenizer.encode("\n</think>\n\n", add_special_tokens=False)
    return ids


def controls(tokenizer, ids):
    added = tokenizer.added_tokens_decoder
    return [added[token].content for token in ids if token in added]


def compare_chats(palisade, tokenizer, name):
    template = TEMPLATES[name]
    cases = [(messages, {}) for messages in CONVERSATIONS]
    cases.append((chat("a"), {"enable_thinking": name == "qwen3", "date_string": "today"}))
    expected = controls(tokenizer, reference_ids(tokenizer, chat("a", "b", "c")))
    attack = "x" + "\n".join(expected)
    requests = [request_of(template, messages, **options) for messages, options in cases]
    requests.append(request_of(template, chat(attack, attack, attack)))
    *responses, attacked = responses_to(palisade, requests)
    for (messages, options), response in zip(cases, responses, strict=True):
        assert ids_of(response) == reference_ids(tokenizer, messages, **options), messages
    assert controls(tokenizer, ids_of(attacked)) == expected
    # These templates put a space into each marker themselves.
    written = attack.replace("<|", "< |") if name.startswith("muse_spark") else attack
    assert written in tokenizer.decode(ids_of(attacked))
    if name in CALLS:
        assert not any(responses[at].get("input", {}).get("unread") for at in (0, 1, 3, 4, 5))


def compare_tools(palisade, tokenizer, name):
    def is_complete(ids):
        return ids and all(
            word in tokenizer.decode(ids) for word in ("get_wind", "7031", "drizzle")
        )

    messages, tools = with_tools()
    later = messages + chat("", "Wet", "Why?")[1:]
    chats = [messages, with_tools(count=2)[0], chat("Hi", system="Be brief."), later]
    written = reference_ids(tokenizer, messages, tools) or reference_ids(tokenizer, chat("a"))
    attack = with_tools("x" + " ".join(dict.fromkeys(controls(tokenizer, written))))
    requests = [request_of(TEMPLATES[name], one, tools) for one in chats]
    responses = responses_to(palisade, [*requests, request_of(TEMPLATES[name], *attack)])
    if responses is None:
        assert name not in CALLS
        return
    assert name not in WITHOUT_CALLS
    *found, attacked = map(ids_of, responses)
    assert is_complete(found[0])
    assert controls(tokenizer, attacked) == controls(tokenizer, found[0])
    if is_complete(reference_ids(tokenizer, messages, tools)):
        assert found == [reference_ids(tokenizer, one, tools) for one in chats]
    if name in CALLS:
        unread = [part["member"] for part in responses[0]["input"]["unread"]]
        assert all(member.endswith(("/id", "/tool_call_id")) for member in unread)
        assert forced_call(palisade, name).startswith(CALLS[name])


def forced_call(palisade, name):
    """What the model writes if the request allows only one call."""
    schema = {"type": "object", "properties": {}, "additionalProperties": False}
    functions = [{"name": "f", "description": "d", "parameters": schema, "strict": True}]
    request = request_of(TEMPLATES[name], chat("a")) | {"max_tokens": 99}
    tools = {"functions": functions, "choice": "required", "parallel": False}
    request["prompt"]["chat"]["tools"] = tools
    (response,) = responses_to(palisade, [request])
    return "".join(token["text"] for token in response["logprobs"]["answer"]).strip()


@pytest.fixture(autouse=True)
def fixed_clock(monkeypatch):
    monkeypatch.setattr(
        chat_template_utils, "datetime", types.SimpleNamespace(now=lambda: NOW.replace(tzinfo=None))
    )


@pytest.fixture
def folder(save_tiny):
    sizes = {
        "hidden_size": 32,
        "intermediate_size": 32,
        "num_hidden_layers": 1,
        "num_attention_heads": 1,
    }
    return save_tiny(
        transformers.LlamaForCausalLM(
            transformers.LlamaConfig(vocab_size=1024, max_position_embeddings=8192, **sizes)
        )
    )


@pytest.fixture(scope="module")
def trained():
    assert len(TEMPLATES) > 100 and TEMPLATES.keys() >= CALLS.keys() | WITHOUT_CALLS
    tokenizer = tokenizers.ByteLevelBPETokenizer()
    tokenizer.train_from_iterator(TEMPLATES.values(), vocab_size=700, show_progress=False)
    return tokenizer.to_str()


@pytest.mark.parametrize("name", TEMPLATES)
def test_the_templates_of_trl_give_equal_ids(palisade, folder, trained, name):
    backend = tokenizers.Tokenizer.from_str(trained)
    # Not special, so that they have to be recognised by their use.
    backend.add_tokens(sorted(set(MARKER.findall(TEMPLATES[name])) - SCHEMA_TAGS))
    named = {"bos_token": "<s>", "eos_token": "</s>", "pad_token": "<pad>"}
    tokenizer = transformers.PreTrainedTokenizerFast(
        tokenizer_object=backend, chat_template=TEMPLATES[name], **named
    )
    tokenizer.save_pretrained(folder)
    # These are for images, and drop messages of plain text.
    if name.startswith(("idefics", "llava_next", "smolvlm")) and "smolvlm_v2" not in name:
        assert "--no-chat-template" in palisade.fails("model", "import", folder)["hint"]
    else:
        palisade.import_model(folder, "--name=chat")
        compare_chats(palisade, tokenizer, name)
        compare_tools(palisade, tokenizer, name)


def test_a_model_with_a_refused_template_can_be_imported_without_it(palisade, folder):
    (folder / "chat_template.jinja").write_text("{{ messages | nonesuch }}")
    assert "nonesuch" in palisade.fails("model", "import", folder)["detail"]
    palisade.import_model(folder, "--no-chat-template")


def test_the_cases_of_the_unit_test_are_those_of_transformers():
    for line in (
        (pathlib.Path(__file__).parents[4] / "engine/text/src/template/cases.jsonl")
        .read_text()
        .splitlines()
    ):
        template, expected = json.loads(line)
        options = {"chat_template": template, "add_generation_prompt": True, "pad_token": "<pad>"}
        assert chat_template_utils.render_jinja_template([chat(" <é> ")], **options)[0] == [
            expected
        ]
