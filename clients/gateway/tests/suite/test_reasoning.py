"""Goal: a reasoning model's thinking is returned apart from its answer, and can be sent back."""

import openai
import pytest
from parrot import import_parrot

# As Qwen3's, it turns thinking off by writing an empty thought.
TEMPLATE = (
    "{% for message in messages %}<|im_start|>{{ message.role }}\n"
    "{% if message.reasoning_content %}<think>{{ message.reasoning_content }}</think>{% endif %}"
    "{{ message.content }}<|im_end|>\n{% endfor %}<|im_start|>assistant\n"
    "{% if enable_thinking is false %}<think></think>{% endif %}"
)
QUESTION = {"role": "user", "content": "Is it so?"}
EARLIER = {"role": "assistant", "content": "true", "reasoning_content": "Hm."}
FORMAT = {"type": "json_schema", "json_schema": {"name": "answer", "schema": {"type": "boolean"}}}


@pytest.fixture(scope="module")
def thinker(palisade):
    return import_parrot(palisade, "thinker", ["<think>", "Hm.", "</think>", "true"], TEMPLATE)


def messages_of(gateway, answer):
    return gateway.proven(answer.id)[0]["prompt"]["chat"]["messages"]


@pytest.mark.parametrize(
    ("fields", "thought"),
    [
        ({}, "Hm."),
        ({"reasoning_effort": "none"}, None),
        ({"chat_template_kwargs": {"enable_thinking": False}}, None),
        ({"response_format": FORMAT}, None),
        ({"response_format": FORMAT, "reasoning_effort": "low"}, "Hm."),
        ({"response_format": FORMAT, "chat_template_kwargs": {"enable_thinking": True}}, "Hm."),
    ],
)
def test_a_schema_turns_thinking_off_unless_it_is_asked_for(gateway, thinker, fields, thought):
    create = gateway.openai.chat.completions.create
    message = create(model=thinker, messages=[QUESTION], extra_body=fields).choices[0].message
    assert (message.to_dict().get("reasoning_content"), message.content) == (thought, "true")


def test_streamed_thinking_can_be_sent_back(gateway, thinker):
    chats = gateway.openai.chat.completions
    with chats.stream(model=thinker, messages=[QUESTION]) as stream:
        message = stream.get_final_completion().choices[0].message
    second = chats.create(model=thinker, messages=[QUESTION, message, QUESTION])
    assert messages_of(gateway, second) == [QUESTION, EARLIER, QUESTION]


def test_a_response_has_a_reasoning_item_that_can_be_sent_back(gateway, thinker):
    options = {"api_key": gateway.token, "_strict_response_validation": True}
    responses = openai.OpenAI(base_url=f"{gateway.url}/v1", **options).responses
    with responses.stream(model=thinker, input=[QUESTION], reasoning={"effort": "low"}) as stream:
        events = list(stream)
        first = stream.get_final_response()
    assert [event.delta for event in events if event.type.endswith(".delta")] == ["Hm.", "true"]
    items = [QUESTION, *first.output, QUESTION]
    second = responses.create(model=thinker, input=items, reasoning={"effort": "none"})
    assert messages_of(gateway, second) == [QUESTION, EARLIER, QUESTION]
    assert [item.type for item in second.output] == ["message"]
