"""Goal: the proof of a decision shows question, answer, confidence and case number, whichever verifier opens it.

Method: a stock client asks a real model, and each proof goes to the command line and to a browser.
"""

from typing import Literal

import openai
import pydantic
import pytest
from harness import CHAT, warnings

QUESTION = "Is this spam? Win a free phone now!"
MESSAGES = [{"role": "user", "content": QUESTION}]
METADATA = {"case": "2027-114"}


class Verdict(pydantic.BaseModel):
    label: Literal["spam", "legitimate"]


def parse(client):
    answer = client.chat.completions.parse(model=CHAT, messages=MESSAGES, response_format=Verdict, metadata=METADATA)
    return answer._request_id, answer.choices[0].message.parsed


def call_tool(client):
    tools = {"tools": [openai.pydantic_function_tool(Verdict)], "tool_choice": "required", "parallel_tool_calls": False}
    answer = client.chat.completions.parse(model=CHAT, messages=MESSAGES, max_tokens=48, metadata=METADATA, **tools)
    return answer._request_id, answer.choices[0].message.tool_calls[0].function.parsed_arguments


def respond(client):
    response = client.responses.parse(model=CHAT, input=QUESTION, text_format=Verdict, max_output_tokens=24, metadata=METADATA)
    return response._request_id, response.output_parsed


@pytest.mark.parametrize("ask", [parse, call_tool, respond])
def test_both_verifiers_show_question_answer_confidence_and_case(gateway, smollm, recipient, in_browser, ask):
    job, verdict = ask(gateway.openai)
    proof = gateway.proof(job)
    root = smollm["root"]
    page = in_browser(proof, model=root)
    report = recipient.report(proof, root)
    on_page = page.report()
    assert all(on_page[name] == report[name] for name in ("headline", "question", "answer", "warnings"))
    assert warnings(report) == []

    choice = gateway.proven(job)[1]["choices"][-1]
    assert choice["allowed"][choice["chosen"]] == f'"{verdict.label}"'
    expected = [QUESTION, "legitimate", f"{min(100 * choice['probability'], 99.99):.2f} %", METADATA["case"]]
    for shown in recipient.reads(proof, root), page.text():
        assert not [part for part in expected if part not in shown], shown
