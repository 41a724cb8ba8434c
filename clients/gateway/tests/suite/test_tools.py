"""Goal: unmodified clients call tools, and what a request demands of the calls is enforced or refused."""

import json
from typing import Literal

import openai
import pydantic
import pytest
from harness import CHAT, warnings
from langchain_openai import ChatOpenAI
from parrot import import_parrot
from tiny import TEMPLATE

QUESTION = {"role": "user", "content": "What is the weather in Paris?"}


class Weather(pydantic.BaseModel):
    """Get the weather in a city."""

    city: Literal["Oslo", "Paris"]


def tool(name="Weather", **fields):
    return {"type": "function", "function": {"name": name, "parameters": Weather.model_json_schema()} | fields}


def cities(answer):
    return [json.loads(call.function.arguments)["city"] for call in answer.choices[0].message.tool_calls or []]


@pytest.fixture(scope="module")
def caller(palisade):
    """Its second call violates the schema."""
    calls = [
        f'<tool_call>\n{{"name": "Weather", "arguments": {{"city": "{city}"}}}}\n</tool_call>'
        for city in ("Paris", "Rome")
    ]
    return import_parrot(palisade, "caller", ["Wait. ", *calls])


@pytest.fixture
def ask(gateway, caller):
    return lambda **fields: gateway.openai.chat.completions.create(
        **{"model": caller, "messages": [QUESTION], "tools": [tool()]} | fields
    )


def test_a_model_without_a_tool_template_calls_a_tool_and_reads_its_result(gateway, smollm, auditor):
    request = {"model": CHAT, "tools": [openai.pydantic_function_tool(Weather)]}
    first = gateway.openai.chat.completions.parse(
        messages=[QUESTION], tool_choice="required", parallel_tool_calls=False, max_tokens=100, **request
    )
    message = first.choices[0].message
    (call,) = message.tool_calls
    assert (first.choices[0].finish_reason, message.content) == ("tool_calls", None)
    assert isinstance(call.function.parsed_arguments, Weather)
    report = auditor.report(gateway.proof(first.id), CHAT)
    assert warnings(report) == [] and "a call was required" in report["headline"]

    result = {"role": "tool", "tool_call_id": call.id, "content": "Snow"}
    second = gateway.openai.chat.completions.create(messages=[QUESTION, message, result], max_tokens=1, **request)
    # It is false unless the model has read the text.
    report = auditor.report(gateway.proof(second.id), CHAT, "--text", "Snow")
    assert Weather.__doc__ in json.dumps(report["settings"]) and "shortened_input" not in warnings(report)


@pytest.mark.parametrize(
    ("fields", "content", "expected", "reason"),
    [
        ({}, "Wait.", ["Paris", "Rome"], "tool_calls"),
        ({"parallel_tool_calls": False}, "Wait.", ["Paris"], "tool_calls"),
        ({"tools": [tool(strict=True)]}, "Wait.", ["Paris"], "tool_calls"),
        ({"max_tokens": 2}, "Wait.", ["Paris"], "length"),
        ({"stop": "."}, "Wait", [], "stop"),
        ({"tool_choice": "required"}, None, ["Oslo"], "tool_calls"),
        (
            {
                "tools": [tool("Air", parameters={}), tool()],
                "tool_choice": {"type": "function", "function": {"name": "Weather"}},
            },
            None,
            ["Oslo"],
            "tool_calls",
        ),
    ],
)
def test_the_request_decides_which_calls_are_possible(ask, fields, content, expected, reason):
    answer = ask(**fields)
    assert (answer.choices[0].message.content, cities(answer), answer.choices[0].finish_reason) == (
        content,
        expected,
        reason,
    )


@pytest.mark.parametrize("fields", [{"tool_choice": "none"}, {"tools": [tool("Other")]}])
def test_a_call_that_was_not_offered_stays_text(ask, fields):
    answer = ask(**fields)
    assert not cities(answer) and "Rome" in answer.choices[0].message.content


def test_calls_keep_their_ids_only_in_a_retry(ask):
    answers = [ask(extra_headers={"Idempotency-Key": key}) for key in ("calls-1", "calls-1", "calls-2")]
    first, retry, other = ([call.id for call in answer.choices[0].message.tool_calls] for answer in answers)
    assert first == retry and len({*first, *other}) == 4


def test_streamed_calls_can_be_sent_back(gateway, caller, ask):
    with gateway.openai.chat.completions.stream(model=caller, messages=[QUESTION], tools=[tool()]) as stream:
        answer = stream.get_final_completion()
    assert (cities(answer), answer.choices[0].finish_reason) == (["Paris", "Rome"], "tool_calls")
    assert ask(messages=[QUESTION, answer.choices[0].message.model_dump()]).usage.prompt_tokens > 0


def test_a_control_token_can_announce_a_call(palisade, ask):
    template = TEMPLATE.replace("<tool_call>\n", "[TOOL_CALLS]").replace("\n</tool_call>", "")
    model = import_parrot(
        palisade, "announcer", ["[TOOL_CALLS]", '{"name": "Weather", "arguments": {"city": "Paris"}}'], template
    )
    for choice in ("auto", "required"):
        answer = ask(model=model, tool_choice=choice)
        assert (cities(answer), answer.usage.completion_tokens) == (["Paris"], 3)


@pytest.mark.parametrize("use_responses_api", [False, True])
def test_langchain_binds_tools(gateway, caller, use_responses_api):
    model = ChatOpenAI(
        model=caller, base_url=f"{gateway.url}/v1", api_key=gateway.token, use_responses_api=use_responses_api
    )
    bound = model.bind_tools([Weather])
    called = bound.invoke([QUESTION])
    results = [{"role": "tool", "tool_call_id": call["id"], "content": "Snow"} for call in called.tool_calls]
    first, *rest = bound.stream([QUESTION, called, *results])
    for message in (called, sum(rest, first)):
        assert (message.text, [call["args"]["city"] for call in message.tool_calls]) == ("Wait.", ["Paris", "Rome"])
    for method in ("function_calling", "json_schema"):
        assert model.with_structured_output(Weather, method=method).invoke([QUESTION]) == Weather(city="Oslo")


def test_what_cannot_be_honoured_is_refused_before_paying(palisade, gateway, ask):
    xml = TEMPLATE.replace("{{ call.function.arguments | tojson }}", "<city>{{ call.function.arguments.city }}</city>")
    broken = {"role": "assistant", "tool_calls": [{"id": "1", "function": {"name": "Weather", "arguments": "{"}}]}
    unsupported = {"properties": {"city": {"$ref": "https://example.com/city"}}, "required": ["city"]}
    paid = gateway.metric("jobs_signed_total")
    for fields, param, words in [
        ({"model": import_parrot(palisade, "xml", ["Hi"], xml)}, "tools", "JSON schema"),
        ({"tools": [tool(parameters=unsupported, strict=True)]}, "tools", "ref"),
        ({"tools": [tool(parameters={"type": "string"})], "tool_choice": "required"}, "tools", "object"),
        ({"tools": [tool(), tool()]}, "tools", "two functions"),
        ({"tools": [tool('a"b')]}, "tools", "letters"),
        ({"tools": [{"type": "custom"}]}, "tools[0].type", "function"),
        ({"tools": [], "tool_choice": "required"}, "tool_choice", "at least one"),
        ({"tool_choice": {"type": "function", "function": {"name": "Other"}}}, "tool_choice", "not among"),
        ({"messages": [QUESTION, broken]}, "messages[1].tool_calls[0]", "JSON object"),
        ({"extra_body": {"chat_template_kwargs": {"tools": []}}}, "chat_template_kwargs", "cannot"),
    ]:
        with pytest.raises(openai.BadRequestError, match=words) as refused:
            ask(**fields)
        assert refused.value.param == param
    assert gateway.metric("jobs_signed_total") == paid
