"""Goal: a chat is one paid job, whose text follows from its seed. Method: SmolLM2."""

import hashlib
import json
import os
import pathlib
import re
import struct

import jinja2
import numpy as np
import onnxruntime
import openai
import pytest
import tokenizers
from formats.proofs import ProofFile
from harness import CHAT, warnings
from langchain_openai import ChatOpenAI
from llama_index.core.llms import ChatMessage
from llama_index.llms.openai_like import OpenAILike

pytestmark = pytest.mark.usefixtures("smollm")
STORY = [{"role": "user", "content": "Tell me a long story about a dragon."}]


@pytest.fixture(scope="module")
def reference(smollm):
    """Runs the imported file in onnxruntime, and samples from its logits in NumPy."""
    folder = pathlib.Path(os.environ["MODELS"], CHAT)
    tokenizer = tokenizers.Tokenizer.from_file(str(folder / "tokenizer.json"))
    template = jinja2.Template(json.loads((folder / "tokenizer_config.json").read_text())["chat_template"])
    session = onnxruntime.InferenceSession(smollm["file"])

    def generate(messages, max_tokens, temperature, top_p=1.0, seed=0):
        prompt = tokenizer.encode(template.render(messages=messages, add_generation_prompt=True)).ids
        inputs = session.get_inputs()
        tokens = []
        caches = [np.zeros((1, cache.shape[1], 0, cache.shape[3]), np.float32) for cache in inputs[3:]]
        for step in range(max_tokens):
            values = [np.int64([tokens[-1:] or prompt]), np.int64([caches[0].shape[2]]), np.int64([1]), *caches]
            (logits,), *caches = session.run(None, {one.name: value for one, value in zip(inputs, values)})
            number = int.from_bytes(hashlib.sha256(struct.pack("<iI", seed, step)).digest()[:4]) / 2**32
            order = np.argsort(-logits) if top_p < 1 else np.arange(len(logits))
            sums = np.cumsum(np.exp(np.float64(logits[order] - logits.max()) / (temperature or 1e-20)))
            nucleus = sums[np.searchsorted(sums, top_p * sums[-1])]
            tokens.append(order[np.searchsorted(sums, nucleus * number, side="right")])
        return tokenizer.decode(tokens)

    return generate


@pytest.mark.parametrize(
    "sampling",
    [
        {"max_tokens": 32, "temperature": 0},
        {"max_tokens": 8, "temperature": 0.7, "seed": 3},
        {"max_tokens": 8, "temperature": 1.2, "top_p": 0.8, "seed": -5},
    ],
)
def test_tokens_are_those_of_onnxruntime(gateway, reference, sampling):
    answer = gateway.openai.chat.completions.create(model=CHAT, messages=STORY, **sampling)
    assert (answer.choices[0].finish_reason, answer.usage.completion_tokens) == ("length", sampling["max_tokens"])
    assert answer.choices[0].message.content == reference(STORY, **sampling)


def test_one_seed_gives_one_text_in_two_jobs_streamed_and_not(gateway, smollm):
    request = {"model": CHAT, "messages": STORY, "max_completion_tokens": 16, "temperature": 1, "seed": 7}
    whole = gateway.openai.chat.completions.create(**request)
    *chunks, usage = gateway.openai.chat.completions.create(**request, stream=True, stream_options={"include_usage": True})
    assert "".join(chunk.choices[0].delta.content or "" for chunk in chunks) == whole.choices[0].message.content
    assert [chunk.choices[0].finish_reason for chunk in chunks] == [None, "length"]
    assert (usage.choices, usage.usage, whole.system_fingerprint) == ([], whole.usage, smollm["root"])
    assert whole.id != usage.id
    assert all(ProofFile(gateway.proof(job)).statement.job.hex() == job for job in (whole.id, usage.id))


def test_an_answer_ends_at_the_stop_token(gateway):
    llm = OpenAILike(model=CHAT, api_base=f"{gateway.url}/v1", api_key=gateway.token, is_chat_model=True, temperature=0)
    answer = llm.chat([ChatMessage(role="user", content="What is the capital of France? Be brief.")])
    assert "Paris" in answer.message.content and "<|" not in answer.message.content
    assert answer.raw.choices[0].finish_reason == "stop"


def test_a_stop_text_ends_the_job_and_its_cost(gateway, auditor):
    answer = gateway.openai.chat.completions.create(model=CHAT, messages=STORY, max_tokens=64, stop=[","])
    (choice,) = answer.choices
    proof = gateway.proof(answer.id)
    assert choice.finish_reason == "stop" and "," not in choice.message.content
    assert answer.usage.completion_tokens <= 2 * len(choice.message.content.split()) < 32
    statement = ProofFile(proof).statement
    assert statement.run.fuel < statement.fuel_limit / 2
    assert warnings(auditor.report(proof, CHAT)) == ["shortened_answer"]


def test_langchain_keeps_the_job_of_a_long_prompt(gateway):
    """The default limits of gateway and testnet admit 2,000 tokens."""
    model = ChatOpenAI(model=CHAT, base_url=f"{gateway.url}/v1", api_key=gateway.token, max_tokens=2)
    signed = gateway.metric("jobs_signed_total")
    answer = model.invoke("word " * 2000)
    statement = ProofFile(gateway.proof(answer.response_metadata["id"])).statement
    assert gateway.metric("jobs_signed_total") == signed + 1 and statement.fuel_limit <= 3 * statement.run.fuel


def test_the_gateway_does_not_read_the_weights_of_a_registered_model(palisade, start, smollm):
    palisade.json("model", "push", CHAT, "--key", "client-1")
    gateway = start("--model", CHAT)
    gateway.openai.completions.create(model=CHAT, prompt="one,", max_tokens=1)
    read = re.search(r"rchar: (\d+)", pathlib.Path(f"/proc/{gateway.process.pid}/io").read_text())
    assert int(read[1]) < pathlib.Path(smollm["file"]).stat().st_size / 10


def test_an_answer_that_no_job_could_hold_is_refused(gateway):
    with pytest.raises(openai.BadRequestError, match=r"allow at most \d+, not 8192"):
        gateway.openai.chat.completions.create(model=CHAT, messages=STORY, max_tokens=8192)
