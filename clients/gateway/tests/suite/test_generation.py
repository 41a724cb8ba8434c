"""Goal: a chat is one paid job, whose text follows from its seed. Method: SmolLM2 in 4 bits."""

import hashlib
import struct

import jinja2
import numpy as np
import onnx
import onnxruntime
import openai
import pytest
import tokenizers
from harness import CHAT
from langchain_openai import ChatOpenAI
from llama_index.core.llms import ChatMessage
from llama_index.llms.openai_like import OpenAILike
from palisade.proof import Proof

pytestmark = pytest.mark.usefixtures("smollm")
STORY = [{"role": "user", "content": "Tell me a long story about a dragon."}]


@pytest.fixture(scope="module")
def reference(palisade):
    """Generates with the exported decoder in onnxruntime, and samples in NumPy."""
    folder = palisade.folder / "exported"
    tokenizer = tokenizers.Tokenizer.from_file(str(folder / "tokenizer.json"))
    model = onnx.load(folder / "model.onnx")
    # The builder declares some wrong shapes, and lets onnxruntime round activations to 8 bits.
    del model.graph.value_info[:]
    for attribute in (attribute for node in model.graph.node for attribute in node.attribute):
        if attribute.name == "accuracy_level":
            attribute.i = 1
    session = onnxruntime.InferenceSession(model.SerializeToString())
    caches = [port.name for port in session.get_inputs() if port.name.startswith("past")]
    template = jinja2.Template((folder / "chat_template.jinja").read_text())

    def generate(messages, max_tokens, temperature, top_p=1.0, seed=0):
        prompt = tokenizer.encode(template.render(messages=messages, add_generation_prompt=True)).ids
        tokens, past = [], [np.zeros((1, 3, 0, 64), np.float32)] * len(caches)
        for step in range(max_tokens):
            mask = np.ones((1, len(prompt) + step), np.int64)
            inputs = {"input_ids": np.array([tokens[-1:] or prompt]), "attention_mask": mask, **dict(zip(caches, past))}
            logits, *past = session.run(["logits", *(name.replace("past_key_values", "present") for name in caches)], inputs)
            scores = logits[0, -1].astype(np.float64)
            order = np.argsort(-scores, kind="stable") if top_p < 1 else np.arange(len(scores))
            sums = np.cumsum(np.exp((scores[order] - scores.max()) / (temperature or 1e-20)))
            random = int.from_bytes(hashlib.sha256(struct.pack("<qI", seed, step)).digest()[:3]) / 2**24
            nucleus = sums[np.searchsorted(sums, top_p * sums[-1])]
            tokens.append(order[np.searchsorted(sums, nucleus * random, side="right")])
        return tokenizer.decode(tokens)

    return generate


@pytest.mark.parametrize(
    "sampling",
    [
        {"max_tokens": 64, "temperature": 0},
        {"max_tokens": 8, "temperature": 0.7, "seed": 3},
        {"max_tokens": 8, "temperature": 1.2, "top_p": 0.8, "seed": -5},
    ],
)
def test_tokens_are_those_of_onnxruntime(gateway, reference, sampling):
    answer = gateway.openai.chat.completions.create(model=CHAT, messages=STORY, **sampling)
    assert (answer.choices[0].finish_reason, answer.usage.completion_tokens) == ("length", sampling["max_tokens"])
    assert answer.choices[0].message.content == reference(STORY, **sampling)


def test_one_seed_gives_one_text_in_two_jobs_streamed_and_not(gateway, smollm):
    request = {"model": CHAT, "messages": STORY, "max_completion_tokens": 16, "seed": 7}
    whole = gateway.openai.chat.completions.create(**request)
    *chunks, usage = gateway.openai.chat.completions.create(**request, stream=True, stream_options={"include_usage": True})
    assert "".join(chunk.choices[0].delta.content or "" for chunk in chunks) == whole.choices[0].message.content
    assert [chunk.choices[0].finish_reason for chunk in chunks] == [None, "length"]
    assert (usage.choices, usage.usage, whole.system_fingerprint) == ([], whole.usage, smollm["root"])
    assert whole.id != usage.id
    assert all(Proof.parse(gateway.proof(job)).statement.job.hex() == job for job in (whole.id, usage.id))


def test_an_answer_ends_at_the_stop_token(gateway):
    llm = OpenAILike(model=CHAT, api_base=f"{gateway.url}/v1", api_key=gateway.token, is_chat_model=True, temperature=0)
    answer = llm.chat([ChatMessage(role="user", content="What is the capital of France? Be brief.")])
    assert "Paris" in answer.message.content and "<|" not in answer.message.content
    assert answer.raw.choices[0].finish_reason == "stop"


def test_a_completion_ends_before_a_stop_text(gateway):
    request = {"model": CHAT, "prompt": "one, two, three,", "temperature": 0, "max_tokens": 8}
    (choice,) = gateway.openai.completions.create(**request, stop=" six").choices
    assert (choice.text, choice.finish_reason) == (" four, five,", "stop")


def test_langchain_keeps_the_job_of_a_long_prompt(gateway):
    """The fuel limit is extrapolated from prompts of up to 128 tokens."""
    model = ChatOpenAI(model=CHAT, base_url=f"{gateway.url}/v1", api_key=gateway.token, max_tokens=2)
    signed = gateway.metric("jobs_signed_total")
    answer = model.invoke("word " * 400)
    statement = Proof.parse(gateway.proof(answer.response_metadata["id"])).statement
    assert gateway.metric("jobs_signed_total") == signed + 1 and statement.limits.fuel <= 1.5 * statement.run.fuel


def test_an_answer_that_no_job_could_hold_is_refused(gateway):
    with pytest.raises(openai.BadRequestError, match=r"leave room for \d+, not for 8000"):
        gateway.openai.chat.completions.create(model=CHAT, messages=STORY, max_tokens=8000)
