"""Goal: the proof of a decision shows question, answer, confidence and case number, whichever verifier opens it.

Method: a stock client asks a real model, and each proof goes to the command line and to a browser.
"""

import json
import math
import re
from typing import Literal

import openai
import pydantic
import pytest
from harness import CHAT

QUESTION = "Is this spam? Win a free phone now!"
MESSAGES = [{"role": "user", "content": QUESTION}]
METADATA = {"case": "2027-114"}


class Verdict(pydantic.BaseModel):
    label: Literal["spam", "legitimate"]


def parse(client):
    answer = client.chat.completions.parse(model=CHAT, messages=MESSAGES, response_format=Verdict, logprobs=True, metadata=METADATA)
    (choice,) = answer.choices
    assert choice.logprobs.content
    return answer._request_id, choice.message.parsed, choice.logprobs.content


def call_tool(client):
    tools = {"tools": [openai.pydantic_function_tool(Verdict)], "tool_choice": "required", "parallel_tool_calls": False}
    answer = client.chat.completions.parse(model=CHAT, messages=MESSAGES, max_tokens=48, metadata=METADATA, **tools)
    return answer._request_id, answer.choices[0].message.tool_calls[0].function.parsed_arguments, []


def respond(client):
    response = client.responses.parse(model=CHAT, input=QUESTION, text_format=Verdict, max_output_tokens=24, metadata=METADATA)
    return response._request_id, response.output_parsed, []


@pytest.mark.parametrize("ask", [parse, call_tool, respond])
def test_both_verifiers_show_question_answer_confidence_and_case(palisade, gateway, smollm, in_browser, tmp_path, ask):
    job, verdict, logprobs = ask(gateway.openai)
    proof, file = gateway.proof(job), tmp_path / "proof.json"
    file.write_bytes(proof)
    # The page checks the proof with the node, so the command may take the file's own checkpoint.
    page, checkpoint = in_browser(proof), json.loads(proof)["checkpoint"]
    command = ["verify", file, "--checkpoint", checkpoint]
    report, on_page = palisade.json(*command), page.report()
    assert all(on_page[name] == report[name] for name in ("headline", "overridden", "note", "caveats"))
    assert on_page["text"]["written"] == report["text"]["written"]
    assert "constrained" in [caveat["code"] for caveat in report["caveats"]]

    proven = [token["logprob"] for token in report["text"]["tokens"]]
    assert [token.logprob for token in logprobs] == pytest.approx(proven[: len(logprobs)])
    confidences = [f"{100 * share:.2f} %" for share in map(math.exp, proven) if 0.01 < share < 0.99]
    assert confidences
    assert QUESTION in page.text("#input")
    assert len(page.texts("#overridden tbody tr")) == report["overridden"]["count"]
    answer = re.search(rf'"label": *"{verdict.label}"', page.text("#answer .passage"))[0]
    for shown in palisade.run(*command).stdout, page.text():
        # A terminal shows quotation marks escaped.
        assert not [part for part in (QUESTION, answer, *confidences, METADATA["case"]) if part not in shown.replace('\\"', '"')], shown
