"""Goal: stock clients get typed answers with a confidence, and each parameter either works or is refused for free."""

import json
from typing import Literal

import pydantic
import pytest
import tokenizers
from clerk import WORDS, import_clerk
from harness import CHAT, marked, warnings
from langchain_openai import ChatOpenAI
from paid import SAMPLE, job_of
from tiny import CHAT as TINY

pytestmark = pytest.mark.usefixtures("tiny")
HELLO = [{"role": "user", "content": "Hello"}]
CLAIM = "Is Paris the capital of France? Answer in JSON, with a verdict and a short reason."
BOOLEAN = {"type": "boolean"}


class Verdict(pydantic.BaseModel):
    verdict: Literal["yes", "no"]
    reason: str = pydantic.Field(max_length=40)


class Capital(pydantic.BaseModel):
    capital: str


def ask(gateway, model=TINY, messages=HELLO, **parameters):
    return gateway.openai.chat.completions.create(model=model, messages=messages, max_tokens=8, extra_body=parameters)


def test_a_typed_verdict_reaches_the_browser_with_its_confidence_and_case(gateway, smollm, in_browser):
    messages = [{"role": "user", "content": CLAIM}]
    verdict = gateway.openai.chat.completions.parse(model=CHAT, messages=messages, response_format=Verdict, logprobs=True, metadata={"case": "2027-115"})
    (choice,) = verdict.choices
    assert b"".join(bytes(token.bytes) for token in choice.logprobs.content).decode() == choice.message.content
    assert all(token.logprob <= 0 and token.top_logprobs == [] for token in choice.logprobs.content)
    shown = in_browser(gateway.proof(verdict.id), model=smollm["root"])
    assert all(text in shown.text() for text in (CLAIM, choice.message.parsed.reason, "2027-115", "%"))
    proven = gateway.proven(verdict.id)[1]["logprobs"]["answer"]
    assert [token["logprob"] for token in proven] == pytest.approx([token.logprob for token in choice.logprobs.content])
    for echoed in (choice.message, choice.message.model_dump(warnings=False)):
        request, _ = gateway.proven(ask(gateway, messages=[*messages, echoed, *HELLO]).id)
        assert request["prompt"]["chat"]["messages"][1]["content"] == choice.message.content


@pytest.mark.parametrize("method", ["json_schema", "function_calling", "json_mode"])
def test_langchain_gets_structured_output(gateway, smollm, method):
    model = ChatOpenAI(model=CHAT, base_url=f"{gateway.url}/v1", api_key=gateway.token, max_tokens=48)
    chat = [("user", "What is the capital of Italy?"), ("assistant", '{"capital": "Rome"}'), ("user", "What is the capital of France?")]
    assert model.with_structured_output(Capital, method=method).invoke(chat) == Capital(capital="Paris")


def test_the_default_and_a_top_k_of_one_take_the_most_likely_tokens(gateway):
    def ranks(**sampling):
        tokens = ask(gateway, logprobs=True, top_logprobs=3, seed=1, **sampling).choices[0].logprobs.content
        return {sum(other.logprob > token.logprob for other in token.top_logprobs) for token in tokens}

    assert ranks() == ranks(temperature=2, top_k=1) == {0}
    assert ranks(temperature=2, top_k=2) == {0, 1}
    assert 3 in ranks(temperature=2, top_k=-1)


def test_a_stream_has_the_same_logprobs(gateway):
    request = {"model": TINY, "messages": HELLO, "max_tokens": 4, "logprobs": True, "top_logprobs": 20}
    whole = gateway.openai.chat.completions.create(**request).choices[0].logprobs.content
    with gateway.openai.chat.completions.stream(**request) as stream:
        assert stream.until_done().current_completion_snapshot.choices[0].logprobs.content == whole
    assert [len(token.top_logprobs) for token in whole] == [20] * 4


@pytest.mark.parametrize(
    ("parameters", "allowed"),
    [
        ({"structured_outputs": {"choice": [" é .", " no ,"]}}, [" é .", " no ,"]),
        ({"structured_outputs": {"regex": "x[12]"}}, ["x1", "x2"]),
        ({"structured_outputs": {"json": BOOLEAN}}, ["true", "false", " true", " false"]),
        ({"guided_choice": ["Y", "N"], "temperature": 2}, ["Y", "N"]),
        ({"guided_regex": "y[12]"}, ["y1", "y2"]),
        ({"guided_json": json.dumps({"const": 7})}, ["7", " 7"]),
    ],
)
def test_each_form_of_a_constraint_holds(gateway, parameters, allowed):
    (choice,) = ask(gateway, **parameters).choices
    assert choice.finish_reason == "stop" and choice.message.content in allowed


def test_a_forced_token_keeps_the_probability_that_the_model_gave_it(gateway):
    free, forced = (ask(gateway, logprobs=True, top_logprobs=2, guided_choice=choices).choices[0].logprobs.content[0] for choices in (None, ["Y"]))
    assert forced.token == "Y" and forced.logprob < free.logprob and forced.top_logprobs == free.top_logprobs


def test_an_answer_that_ends_before_its_constraint_does_is_not_complete(gateway):
    (choice,) = ask(gateway, guided_choice=["approved unless audited"]).choices
    assert (choice.message.content, choice.finish_reason) == ("approved", "length")


def test_a_choice_is_exact_where_the_decoder_drops_a_leading_space(palisade, gateway):
    # As with SentencePiece, a word also has a token without the space. The clerk does not favour those.
    pieces = ["approved", "Yes", *(word if "<" in word else f"▁{word}" for word in WORDS[2:])]
    tokenizer = tokenizers.Tokenizer(tokenizers.models.WordLevel({piece: at for at, piece in enumerate(pieces)}, "<unk>"))
    tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.Metaspace()
    tokenizer.decoder = tokenizers.decoders.Metaspace()
    tokenizer.add_special_tokens(["</s>"])
    import_clerk(palisade, "spaced", "{{ messages[0].content }}", tokenizer=json.loads(tokenizer.to_str()))
    for choices in (["approved", "Yes"], [" approved", " Yes"]):
        assert ask(gateway, "spaced", [{"role": "user", "content": "blue?"}], guided_choice=choices).choices[0].message.content == choices[1]


def test_names_and_variables_reach_the_template(palisade, gateway):
    import_clerk(palisade, "named", "{{ messages[0].content }} {{ messages[0].name }} {{ last }}")
    messages = [{"role": "user", "content": "the", "name": "blue?"}]
    assert ask(gateway, "named", messages).choices[0].message.content == "Yes"
    (choice,) = ask(gateway, "named", messages, chat_template_kwargs={"last": "Loan:"}, stop=" audited", logprobs=True, top_logprobs=20).choices
    assert choice.message.content == "approved unless"
    assert [token.token for token in choice.logprobs.content] == [" approved", " unless"]


@pytest.mark.parametrize(("truncation", "kept"), [(30, 30), (-1, 2040)])
def test_a_prompt_is_cut_on_request_and_the_proof_says_so(gateway, auditor, truncation, kept):
    answer = ask(gateway, messages=[{"role": "user", "content": "word " * 20_000}], truncate_prompt_tokens=truncation)
    assert answer.usage.prompt_tokens == kept
    report = auditor.report(gateway.proof(answer.id), TINY)
    (cut,) = marked(report["question"], "truncated")
    assert "shortened_input" in warnings(report) and 100_000 - kept < len(cut) < 100_000


@pytest.mark.parametrize(
    ("parameters", "param", "advice"),
    [
        ({"reasoning_effort": "high"}, "reasoning_effort", "cannot think"),
        ({"n": 2}, "n", "send 1"),
        ({"logit_bias": {"1": 100}}, "logit_bias", "omit it"),
        ({"min_p": 0.1}, "min_p", "not supported"),
        ({"temperature": -1}, "temperature", "between 0 and 2"),
        ({"top_k": -2}, "top_k", "-1 for all"),
        ({"max_tokens": 0}, "max_tokens", "echo"),
        ({"max_tokens": 2**32 - 1}, "max_tokens", "allow at most"),
        ({"top_logprobs": 2}, "top_logprobs", "logprobs: true"),
        ({"logprobs": True, "top_logprobs": 21}, "top_logprobs", "at most 20"),
        ({"truncate_prompt_tokens": 0}, "truncate_prompt_tokens", "at least 1"),
        ({"stop": "}", "response_format": {"type": "json_object"}}, "stop", "violates its format"),
        ({"guided_choice": ["a"], "guided_regex": "b"}, "guided_regex", "guided_choice"),
        ({"guided_json": "{"}, "guided_json", "JSON schema"),
        ({"response_format": {"type": "json_schema"}}, "response_format.json_schema", "required"),
        ({"messages": []}, "messages", "at least one"),
        ({"messages": [{"role": "user", "content": "a" * 70_000}]}, "messages", "truncate_prompt_tokens"),
        ({"messages": [{"role": "user", "content": [{"type": "image_url", "image_url": {}}]}]}, "messages[0].content", "text"),
        ({"messages": [{"role": "tool", "content": "1"}]}, "messages[0].tool_call_id", "required"),
    ],
)
def test_a_refusal_names_its_parameter_and_costs_nothing(gateway, parameters, param, advice):
    signed = gateway.metric("jobs_signed_total")
    response = gateway.http.post("/v1/chat/completions", json={"model": TINY, "messages": HELLO} | parameters)
    error = response.json()["error"]
    assert (response.status_code, error["param"], gateway.metric("jobs_signed_total")) == (400, param, signed)
    assert advice in error["message"]


def test_parameters_that_change_nothing_are_accepted(gateway, tiny):
    neutral = {"service_tier": "auto", "modalities": ["text"], "verbosity": "medium", "prompt_cache_key": "a", "safety_identifier": "b"}
    job_of(SAMPLE.but(**neutral, stream=True, stream_options={"include_obfuscation": False}).send(gateway))
    for name, value in [("modalities", ["audio"]), ("verbosity", "low")]:
        assert SAMPLE.but(**{name: value}).send(gateway).json()["error"]["param"] == name
