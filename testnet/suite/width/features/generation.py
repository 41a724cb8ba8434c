"""What a language model does, with weights of 8 bits."""

import dataclasses
import functools
import json
import pathlib
from typing import Any

import numpy as np
import onnx

from width import published
from width.bench import Bench
from width.feature import Feature, NoPeer, Sizes, interface, peer
from width.features.encoders import sentences
from width.peers.decoder import Decoder
from width.peers.process import in_new_process
from width.stopwatch import Stopwatch

MODEL = published.CHAT.name
# The model is sure how its answers to these begin, and they are long.
MESSAGE = "What is the Roman Empire known for?"
PROMPT = "1, 2, 3, 4, 5, 6, 7, 8,"
# The peer rounds its activations, so its answer may later take another turn.
CHARACTERS_AGREEING = 12
TOKENS_ENOUGH = 256
CHAT_ROUTE = "/v1/chat/completions"
UNCONSTRAINED = NoPeer("onnxruntime constrains no answer")


@functools.cache
def peer_graph(bench: Bench) -> pathlib.Path:
    """The import's graph, in which onnxruntime may round activations to 8 bits.

    Its own builder allows that too. Otherwise it would unpack all weights for each token.
    """
    model = onnx.load(published.pushed(bench, published.CHAT), format="protobuf")
    allow_rounding(model.graph)
    file = bench.new_path(".onnx")
    onnx.save(model, file)
    return file


def allow_rounding(graph: onnx.GraphProto) -> None:
    for node in graph.node:
        # The largest product, which gives the logits, is in a branch.
        for attribute in node.attribute:
            allow_rounding(attribute.g)
        if node.op_type == "MatMulNBits":
            node.attribute.append(onnx.helper.make_attribute("accuracy_level", 4))


def chat_of(message: str) -> list[dict[str, str]]:
    return [{"role": "user", "content": message}]


class Decoding(Feature):
    def prepare(self) -> None:
        tokenizer = published.CHAT.file("tokenizer.json")
        template = published.CHAT.json("tokenizer_config.json")["chat_template"]
        graph = peer_graph(self.bench)
        self.decoder = Decoder(graph, tokenizer, template, self.bench.peer_database)
        self.decoder.chat(MESSAGE, 1)


class Generation(Decoding):
    name = "generation"
    sizes = Sizes("token", small=2, large=64)

    def check(self, ours: tuple[str, int], theirs: tuple[str, int]) -> None:
        (text, tokens), (expected, expected_tokens) = ours, theirs
        assert tokens == expected_tokens, f"the answer has ended early: {text}"
        assert text[:CHARACTERS_AGREEING] == expected[:CHARACTERS_AGREEING], (text, expected)

    def run(self, watch: Stopwatch, *options: str) -> Any:
        arguments = ["run", MODEL, MESSAGE, f"--max-tokens={self.count}", *options]
        response = self.bench.timed_command(watch, *arguments)["results"][0]["response"]
        return response["text"], response["tokens"]

    @peer("a script: onnxruntime, SQLite")
    def script(self, watch: Stopwatch) -> Any:
        with watch:
            return in_new_process(self.decoder.chat, MESSAGE, self.count)

    @peer("a script: onnxruntime")
    def local_script(self, watch: Stopwatch) -> Any:
        decoder = dataclasses.replace(self.decoder, database=None)
        with watch:
            return in_new_process(decoder.chat, MESSAGE, self.count)

    @peer("onnxruntime, SQLite")
    def library(self, watch: Stopwatch) -> Any:
        with watch:
            return self.decoder.chat(MESSAGE, self.count)

    @peer("onnxruntime, SQLite")
    def completion(self, watch: Stopwatch) -> Any:
        with watch:
            return self.decoder.complete(PROMPT, self.count)

    @interface("`run`", script)
    def command(self, watch: Stopwatch) -> Any:
        return self.run(watch)

    @interface("`run --local`", local_script)
    def local_command(self, watch: Stopwatch) -> Any:
        return self.run(watch, "--local")

    @interface("Python", library)
    def python(self, watch: Stopwatch) -> Any:
        model = self.bench.client.model(MODEL)
        with watch:
            result = self.bench.client.run(model, MESSAGE, max_tokens=self.count)
        return result.text, result.response["tokens"]

    @interface("OpenAI chat", library)
    def chat_route(self, watch: Stopwatch) -> Any:
        body = {"model": MODEL, "messages": chat_of(MESSAGE), "max_tokens": self.count}
        answer = self.bench.timed_post(watch, CHAT_ROUTE, body)
        return answer["choices"][0]["message"]["content"], answer["usage"]["completion_tokens"]

    @interface("OpenAI completions", completion)
    def completions_route(self, watch: Stopwatch) -> Any:
        body = {"model": MODEL, "prompt": PROMPT, "max_tokens": self.count}
        answer = self.bench.timed_post(watch, "/v1/completions", body)
        return answer["choices"][0]["text"], answer["usage"]["completion_tokens"]

    @interface("OpenAI responses", library)
    def responses_route(self, watch: Stopwatch) -> Any:
        body = {"model": MODEL, "input": MESSAGE, "max_output_tokens": self.count}
        answer = self.bench.timed_post(watch, "/v1/responses", body)
        return answer["output"][0]["content"][0]["text"], answer["usage"]["output_tokens"]


class Scoring(Decoding):
    name = "scoring a text"
    sizes = Sizes("sentence", small=1, large=12)

    @property
    def text(self) -> str:
        return " ".join(sentences(self.count))

    def check(self, ours: list[float], theirs: list[float]) -> None:
        assert len(ours) == len(theirs)
        np.testing.assert_allclose(sum(ours), sum(theirs), rtol=0.05)

    @peer("onnxruntime, SQLite")
    def library(self, watch: Stopwatch) -> Any:
        text = self.text
        with watch:
            return self.decoder.score(text)

    @interface("OpenAI completions", library)
    def completions_route(self, watch: Stopwatch) -> Any:
        body = {"model": MODEL, "prompt": self.text, "echo": True, "logprobs": 0, "max_tokens": 0}
        answer = self.bench.timed_post(watch, "/v1/completions", body)
        return answer["choices"][0]["logprobs"]["token_logprobs"][1:]


class Constrained(Feature):
    """An answer is an object of booleans."""

    sizes = Sizes("member", small=1, large=6, quick=2)
    message = "Answer in JSON: are bees insects?"

    def prepare(self) -> None:
        published.pushed(self.bench, published.CHAT)
        self.members = [f"answer_{at}" for at in range(self.count)]
        self.schema = {
            "type": "object",
            "properties": {member: {"type": "boolean"} for member in self.members},
            "required": self.members,
            "additionalProperties": False,
        }

    def validate(self, text: str) -> None:
        types = {member: type(value) for member, value in json.loads(text).items()}
        assert types == dict.fromkeys(self.members, bool), text

    def chat(self, watch: Stopwatch, **members: object) -> Any:
        body = {"model": MODEL, "messages": chat_of(self.message), "max_tokens": TOKENS_ENOUGH}
        return self.bench.timed_post(watch, CHAT_ROUTE, body | members)["choices"][0]["message"]


class StructuredOutput(Constrained):
    name = "structured output"

    @interface("`run`", UNCONSTRAINED)
    def command(self, watch: Stopwatch) -> None:
        file = self.bench.new_path(".json")
        file.write_text(json.dumps(self.schema))
        options = [f"--schema={file}", f"--max-tokens={TOKENS_ENOUGH}"]
        report = self.bench.timed_command(watch, "run", MODEL, self.message, *options)
        self.validate(report["results"][0]["response"]["text"])

    @interface("Python", UNCONSTRAINED)
    def python(self, watch: Stopwatch) -> None:
        client = self.bench.client
        model = client.model(MODEL)
        with watch:
            result = client.run(model, self.message, schema=self.schema, max_tokens=TOKENS_ENOUGH)
        self.validate(result.text)

    @interface("OpenAI chat", UNCONSTRAINED)
    def chat_route(self, watch: Stopwatch) -> None:
        form = {"type": "json_schema", "json_schema": {"name": "answers", "schema": self.schema}}
        self.validate(self.chat(watch, response_format=form)["content"])


class ToolCalls(Constrained):
    name = "tool calls"

    @interface("OpenAI chat", UNCONSTRAINED)
    def chat_route(self, watch: Stopwatch) -> None:
        tools = [{"type": "function", "function": {"name": "answer", "parameters": self.schema}}]
        message = self.chat(watch, tools=tools, tool_choice="required", parallel_tool_calls=False)
        self.validate(message["tool_calls"][0]["function"]["arguments"])
