"""Goal: completions score given texts as `transformers` does, in the form that evaluation tools read."""

import json
import os
import pathlib
import subprocess

import pytest
from clerk import WORDS, import_clerk
from harness import CHAT
from langchain_openai import OpenAI
from tiny import CHAT as TINY

pytestmark = pytest.mark.usefixtures("tiny")
EXACT = "smollm-f32"
TEXT = "Zoë's café in 東京 opens at:\n\n  1. nine\n  2. ten"
MESSAGES = [{"role": "user", "content": "Is ice cold?"}]


@pytest.fixture(scope="module")
def clerk(palisade):
    import_clerk(palisade, "completing", "{{ messages[0].content }}")
    return "completing"


@pytest.fixture(scope="module")
def reference(palisade, gateway, builder, tmp_path_factory):
    """What `scoring_reference.py` finds for SmolLM2 with f32 weights."""
    model = pathlib.Path(os.environ["MODELS"], CHAT)
    palisade.json("model", "import", model, "--name", EXACT, "--precision", "f32")
    palisade.json("model", "push", EXACT, "--key", "client-1")
    folder = tmp_path_factory.mktemp("reference")
    script = pathlib.Path(__file__).with_name("scoring_reference.py")
    env = {"LD_LIBRARY_PATH": builder / "lib", "OPENAI_API_KEY": gateway.token, "HF_HOME": folder, "HF_HUB_OFFLINE": "1", "OMP_NUM_THREADS": "1"}
    subprocess.run([builder / "bin/python", script, model, gateway.url, EXACT, TEXT, json.dumps(MESSAGES)], cwd=folder, env=os.environ | env, check=True)
    return json.loads((folder / "reference.json").read_text())


def test_each_form_of_prompt_gets_a_choice_and_a_job_for_each_prompt(gateway, clerk):
    texts = ["sky blue?", "Loan: approved"]
    answers = [" Yes", " unless audited"]
    ids = [[WORDS.index(word) for word in text.split()] for text in texts]
    for prompt, expected in ((texts[0], answers[:1]), (ids[0], answers[:1]), (texts, answers), (ids, answers)):
        completion = gateway.openai.completions.create(model=clerk, prompt=prompt)
        assert [(choice.index, choice.text) for choice in completion.choices] == list(enumerate(expected))
        assert len({gateway.proof(choice.id) for choice in completion.choices}) == len(expected)
        assert completion.usage.prompt_tokens == 2 * len(expected)
    chunks = [chunk.choices[0] for chunk in gateway.openai.completions.create(model=clerk, prompt=ids, stream=True)]
    assert [(one.index, one.text, one.finish_reason) for one in chunks] == [(0, answers[0], None), (0, "", "stop"), (1, answers[1], None), (1, "", "stop")]
    assert OpenAI(model=clerk, base_url=f"{gateway.url}/v1", api_key=gateway.token, temperature=0, max_tokens=4).batch(texts) == answers


def test_an_echo_lists_every_token_including_the_end_token(gateway, clerk):
    (choice,) = gateway.openai.completions.create(model=clerk, prompt="the blue?", echo=True, logprobs=1).choices
    assert (choice.text, choice.logprobs.tokens, choice.logprobs.text_offset) == ("the blue? Yes", [" the", " blue?", " Yes", "</s>"], [0, 3, 9, 13])
    assert [top and list(top) for top in choice.logprobs.top_logprobs] == [None, [" sky", " blue?"], [" Yes"], ["</s>"]]


@pytest.mark.parametrize(("text", "offsets"), [("a", [0]), ("né!", [0, 1, 1, 2])])
def test_a_text_is_scored_without_an_answer(gateway, text, offsets):
    scored = gateway.openai.completions.create(model=TINY, prompt=text, echo=True, logprobs=2, max_tokens=0)
    (choice,) = scored.choices
    assert (choice.text, choice.logprobs.text_offset, scored.usage.completion_tokens) == (text, offsets, 0)
    assert choice.logprobs.token_logprobs[0] is None and len(choice.logprobs.token_logprobs) == len(offsets)


@pytest.mark.parametrize(
    ("parameters", "status", "advice"),
    [
        ({"prompt": []}, 400, "at least one token"),
        ({"prompt": ["a", ""]}, 400, "at least one token"),
        ({"prompt": [[1], [258]]}, 400, "ids are below 258"),
        ({"prompt": [-1]}, 400, "array of token ids"),
        ({"prompt": ["a"] * 257}, 400, "1 to 256 prompts"),
        ({"logprobs": 21}, 400, "logprobs: at most 20"),
        ({"suffix": "b"}, 400, "suffix"),
        ({"echo": True, "guided_choice": ["b"]}, 400, "violates guided_choice"),
        ({"prompt": ["1" * 2000] * 256, "echo": True, "logprobs": 20}, 413, "memory"),
    ],
)
def test_no_prompt_of_a_refused_request_is_paid_for(gateway, parameters, status, advice):
    signed = gateway.metric("jobs_signed_total")
    response = gateway.http.post("/v1/completions", json={"model": TINY, "prompt": "a"} | parameters)
    assert (response.status_code, gateway.metric("jobs_signed_total")) == (status, signed)
    assert advice in response.json()["error"]["message"]


def test_logprobs_are_those_of_transformers(gateway, reference):
    scored = gateway.openai.completions.create(model=EXACT, prompt=TEXT, echo=True, logprobs=0, max_tokens=0)
    assert scored.choices[0].logprobs.token_logprobs[1:] == pytest.approx(reference["text"], abs=1e-3)
    chat = gateway.openai.chat.completions.create(model=EXACT, messages=MESSAGES, logprobs=True, top_logprobs=5, max_tokens=4)
    for token, expected in zip(chat.choices[0].logprobs.content, reference["chat"], strict=True):
        assert {top.token: top.logprob for top in token.top_logprobs} == pytest.approx(expected, abs=1e-3)
        assert token.logprob == pytest.approx(expected[token.token], abs=1e-3)


def test_lm_eval_gives_the_accuracy_of_its_own_backend(reference):
    ours = reference["local-completions"]
    theirs = reference["hf"]
    assert 0 < ours["accuracy"] == theirs["accuracy"] < 1
    assert ours["logprobs"] == pytest.approx(theirs["logprobs"], abs=1e-3)
    assert ours["greedy"] == theirs["greedy"] and any(ours["greedy"])
