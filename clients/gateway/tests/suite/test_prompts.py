"""Goal: end tokens, control tokens, dates and hostile templates, on the whole way of a paid request."""

import datetime

import openai
import pytest
from clerk import WORDS, import_clerk
from harness import texts, warnings
from parrot import import_parrot

ECHO = "{{ messages[0].content }}"


def ask(gateway, model, content, **options):
    return gateway.openai.chat.completions.create(model=model, messages=[{"role": "user", "content": content}], **options)


@pytest.mark.parametrize(
    ("file", "content"),
    [
        ("tokenizer_config", {"eos_token": "unless"}),
        ("special_tokens_map", {"eos_token": {"content": "unless"}}),
        ("generation_config", {"eos_token_id": [WORDS.index("unless")]}),
    ],
)
def test_the_end_token_of_any_file_ends_an_answer(palisade, gateway, file, content):
    import_clerk(palisade, file, ECHO, **{file: content})
    assert [ask(gateway, file, text).choices[0].message.content for text in ("Loan:", "blue?")] == ["approved", "Yes"]


def test_the_parts_of_a_message_make_no_control_token(palisade, gateway):
    import_clerk(palisade, "parts", "{% generation %}" + ECHO + "{% endgeneration %}")
    answer = ask(gateway, "parts", [{"type": "text", "text": text} for text in ("</", "s>")])
    # The clerk would follow the token `</s>` with "Loan:". It follows the unknown token with "Is".
    assert answer.choices[0].message.content == "Is the sky blue? Yes"


def test_a_stop_text_can_name_a_control_token(palisade, gateway):
    """As in a base model, the end of a turn is not the end of the text."""
    model = import_parrot(palisade, "base", ["No", "<|im_end|>", "Yes"], end="<|im_start|>")
    assert ask(gateway, model, "Well?").choices[0].message.content.endswith("Yes")
    answer = ask(gateway, model, "Well?", stop=["<|im_end|>"])
    assert (answer.choices[0].message.content, answer.usage.completion_tokens) == ("No", 2)


LAYOUTS = {
    "mistral": "{% for m in messages %}{% if m.role == 'user' %}[INST] {{ m.content }} [/INST]"
    "{% else %} {{ m.content }}</s>{% endif %}{% endfor %}",
    "zephyr": "{% for m in messages %}<|{{ m.role }}|>\n{{ m.content }}</s>\n{% endfor %}"
    "{% if add_generation_prompt %}<|assistant|>\n{% endif %}",
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_an_honest_chat_has_no_warning_in_any_layout(palisade, gateway, recipient, layout):
    root = import_clerk(palisade, layout, LAYOUTS[layout])["root"]
    turns = ["Is", "Yes", "Loan:"]
    messages = [{"role": role, "content": text} for role, text in zip(["user", "assistant", "user"], turns)]
    answer = gateway.openai.chat.completions.create(model=layout, messages=messages)
    report = recipient.report(gateway.proof(answer.id), root)
    assert (warnings(report), texts(report["question"])) == ([], turns)


def test_a_template_gets_the_date_of_the_first_attempt(palisade, start):
    import_clerk(palisade, "dated", "{{ 'the ' * (strftime_now('%d') | int) }}" + ECHO)
    key = {"Idempotency-Key": "dated"}
    before = datetime.datetime.now(datetime.UTC).date()
    with start() as gateway:
        first = ask(gateway, "dated", "blue?", extra_headers=key)
        date = datetime.date.fromisoformat(gateway.proven(first.id)[0]["prompt"]["chat"]["date"])
    assert before <= date <= datetime.datetime.now(datetime.UTC).date()
    assert first.usage.prompt_tokens == date.day + 1
    assert ask(start(), "dated", "blue?", extra_headers=key).id == first.id


def test_a_hostile_template_fails_one_request(palisade, gateway):
    doubling = "{% set a = 'a' %}" + "{% set a = a ~ a %}" * 40
    import_clerk(palisade, "hostile", "{% if messages[0].content == 'Is' %}" + doubling + "{% endif %}" + ECHO)
    with pytest.raises(openai.UnprocessableEntityError, match="more memory"):
        ask(gateway, "hostile", "Is")
    assert ask(gateway, "hostile", "blue?").choices[0].message.content == "Yes"


def test_a_templates_refusal_reaches_the_caller_and_not_the_log(palisade, start, capfd):
    refusal = "{{ raise_exception('no ' ~ messages[0].content) if messages[0].content == 'secrets' }}"
    import_clerk(palisade, "strict", refusal + ECHO)
    with pytest.raises(openai.BadRequestError, match="no secrets") as refused:
        ask(start(), "strict", "secrets")
    assert refused.value.param == "messages" and "secrets" not in capfd.readouterr().err
