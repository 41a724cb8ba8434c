"""Goal: `/v1/responses` is a chat in another form. The client checks every body against OpenAI's types."""

import functools

import openai
import pydantic
import pytest
from parrot import import_parrot
from tiny import CHAT

CALL = '<tool_call>\n{"name": "Verdict", "arguments": {"ok": true}}\n</tool_call>'


class Verdict(pydantic.BaseModel):
    ok: bool


@pytest.fixture
def responses(gateway, tiny):
    return openai.OpenAI(
        base_url=f"{gateway.url}/v1", api_key=gateway.token, _strict_response_validation=True
    ).responses


@pytest.fixture(scope="module")
def judge(palisade):
    return import_parrot(palisade, "responder", ["Fine. ", CALL])


def test_a_response_equals_the_chat_of_the_same_conversation(gateway, responses):
    function = {"name": "f", "description": "d"}
    call = {"name": "f", "arguments": '{"b": 1, "a": 2}'}
    items = [
        {"role": "user", "content": [{"type": "input_text", "text": text} for text in "Hi"]},
        {"role": "assistant", "content": "So"},
        *({"type": "function_call", "call_id": one, **call} for one in "12"),
        {"type": "function_call_output", "call_id": "1", "output": "3"},
    ]
    messages = [
        {"role": "system", "content": "Be brief"},
        {"role": "user", "content": "H\ni"},
        {"role": "assistant", "content": "So", "tool_calls": [{"id": one, "function": call} for one in "12"]},
        {"role": "tool", "tool_call_id": "1", "content": "3"},
    ]
    shared = {"model": CHAT, "top_logprobs": 2, "temperature": 1, "top_p": 0.9, "extra_body": {"seed": 1, "top_k": 9}}
    response = responses.create(
        instructions="Be brief", input=items, tools=[{"type": "function", **function}], max_output_tokens=4, **shared
    )
    chat = gateway.openai.chat.completions.create(
        messages=messages, tools=[{"type": "function", "function": function}], max_tokens=4, logprobs=True, **shared
    )
    assert response.output_text == chat.choices[0].message.content
    assert response.output[0].content[0].to_dict()["logprobs"] == chat.choices[0].logprobs.to_dict()["content"]
    assert (response.usage.input_tokens, response.usage.output_tokens) == (chat.usage.prompt_tokens, 4)
    assert (response.status, response.incomplete_details.reason) == ("incomplete", "max_output_tokens")


def test_a_parsed_response_has_a_proof_with_its_metadata(gateway, responses, in_browser):
    options = {"metadata": {"case": "2027-114"}, "include": ["message.output_text.logprobs"]}
    response = responses.parse(model=CHAT, input="Is it fair?", text_format=Verdict, **options)
    assert isinstance(response.output_parsed, Verdict)
    assert (response.status, response.metadata, response.store) == ("completed", options["metadata"], True)
    assert "".join(one.token for one in response.output[0].content[0].logprobs) == response.output_text
    shown = in_browser(gateway.proof(response.id))
    assert "2027-114" in shown.text("#reference") and "Is it fair?" in shown.text("#question")


def test_a_stream_has_text_and_calls_that_can_be_sent_back(responses, judge):
    with responses.stream(model=judge, input="Well?", tools=[openai.pydantic_function_tool(Verdict)]) as stream:
        events = list(stream)
        response = stream.get_final_response()
    assert [event.sequence_number for event in events] == list(range(13))
    assert [event.snapshot for event in events if event.type.endswith(".delta")] == ["Fine.", '{"ok": true}']
    assert response.output[1].parsed_arguments == Verdict(ok=True)
    result = {"type": "function_call_output", "call_id": response.output[1].call_id, "output": "noted"}
    *_, last = responses.create(model=judge, input=[*response.output, result], max_output_tokens=1, stream=True)
    assert (last.type, last.response.output_text) == ("response.incomplete", "Fine. ")


def test_a_long_input_is_cut_only_on_request(responses, judge):
    ask = functools.partial(responses.create, model=judge, input="a" * 3000, max_output_tokens=8)
    with pytest.raises(openai.BadRequestError) as refused:
        ask()
    assert (refused.value.param, refused.value.code) == ("input", "context_length_exceeded")
    assert ask(truncation="auto").usage.input_tokens == 2040


def test_unsupported_parameters_are_refused_by_name(gateway, responses):
    paid = gateway.metric("jobs_signed_total")
    for param, fields in [
        ("previous_response_id", {"previous_response_id": "1"}),
        ("conversation", {"conversation": {"id": "1"}}),
        ("background", {"background": True}),
        ("reasoning", {"reasoning": {"effort": "high"}}),
        ("tools[0].type", {"tools": [{"type": "web_search"}]}),
        ("text.format.schema", {"text": {"format": {"type": "json_schema"}}}),
        ("max_output_tokens", {"max_output_tokens": 5000}),
        ("input", {"input": []}),
        ("input[0].type", {"input": [{"type": "item_reference", "id": "1"}]}),
        ("input[0]", {"input": [{"role": "user", "content": "a", "output": "b"}]}),
        ("input[0]", {"input": [{"role": "user", "content": [{"type": "input_image", "file_id": "1"}]}]}),
    ]:
        with pytest.raises(openai.BadRequestError) as refused:
            responses.create(**{"model": CHAT, "input": "Hi"} | fields)
        assert refused.value.param == param and refused.value.body["message"].startswith(param)
    assert gateway.metric("jobs_signed_total") == paid
