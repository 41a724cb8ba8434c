"""Goal: end tokens, control tokens, dates and hostile templates, on the whole way of a paid request."""

import pathlib
import subprocess
import time

import openai
import pytest
from clerk import WORDS, import_clerk
from harness import wait_for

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
    # The clerk would follow the token `</s>` with "Loan:".
    assert answer.usage.prompt_tokens == len("</s>") and "Loan:" not in answer.choices[0].message.content


def test_a_retry_has_the_time_of_its_first_attempt(palisade, start):
    import_clerk(palisade, "dated", "{{ 'the ' * (strftime_now('%S') | int) }}blue?")
    key = {"Idempotency-Key": "dated"}
    with start() as gateway:
        first, second = ask(gateway, "dated", "", extra_headers=key), int(time.time())
    wait_for(lambda: int(time.time()) > second)
    retry = ask(start(), "dated", "", extra_headers=key)
    assert (retry.id, retry.usage) == (first.id, first.usage)


def test_a_hostile_template_fails_one_request_and_sees_no_environment(palisade, start):
    doubling = "{% set a = 'a' %}" + "{% set a = a ~ a %}" * 40
    import_clerk(palisade, "hostile", "{% if messages[0].content == 'Is' %}" + doubling + "{% endif %}" + ECHO)
    gateway = start()
    with pytest.raises(openai.BadRequestError, match="exceeded its memory"):
        ask(gateway, "hostile", "Is")
    assert gateway.metric("jobs_signed_total") == 0
    assert ask(gateway, "hostile", "blue?").choices[0].message.content == "Yes"
    worker = pathlib.Path("/proc", subprocess.check_output(["pgrep", "-P", str(gateway.process.pid)], text=True).strip())
    assert (worker / "environ").read_bytes() == b""
    # It opens the source of random numbers itself.
    assert {str(file.readlink()) for file in (worker / "fd").iterdir() if int(file.name) > 2} <= {"/dev/urandom"}
