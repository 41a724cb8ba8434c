"""A language model in onnxruntime, with Hugging Face's tokenizers."""

import functools
import json
import pathlib
from dataclasses import dataclass
from typing import Any

import jinja2
import numpy as np
from numpy.typing import NDArray

from width.peers.database import store_answers
from width.peers.encoders import load_tokenizer
from width.peers.runtime import session

Caches = list[NDArray[Any]]


@functools.cache
def compiled(template: str) -> jinja2.Template:
    return jinja2.Environment().from_string(template)


@dataclass(frozen=True)
class Decoder:
    """docs/reference/models.md describes the inputs and outputs of its graph."""

    file: pathlib.Path
    tokenizer: pathlib.Path
    template: str
    database: pathlib.Path | None

    def prompt_of(self, message: str) -> str:
        chat = [{"role": "user", "content": message}]
        return compiled(self.template).render(messages=chat, add_generation_prompt=True)

    def chat(self, message: str, tokens: int) -> tuple[str, int]:
        return self.complete(self.prompt_of(message), tokens)

    def complete(self, prompt: str, tokens: int) -> tuple[str, int]:
        """Returns the text of that many likeliest tokens, and their number."""
        tokenizer = load_tokenizer(self.tokenizer)
        unread = tokenizer.encode(prompt).ids
        caches = self.empty_caches()
        written: list[int] = []
        for _ in range(tokens):
            logits, *caches = self.step(unread, 1, caches)
            unread = [int(logits.argmax())]
            written += unread
        text = tokenizer.decode(written)
        store_answers(self.database, [text])
        return text, len(written)

    def score(self, text: str) -> list[float]:
        """Returns the log-probability of each token but the first."""
        tokens = load_tokenizer(self.tokenizer).encode(text).ids
        logits, *_ = self.step(tokens[:-1], len(tokens) - 1, self.empty_caches())
        logits -= logits.max(axis=1, keepdims=True)
        chosen = logits[np.arange(len(logits)), tokens[1:]]
        scores: list[float] = (chosen - np.log(np.exp(logits).sum(axis=1))).tolist()
        store_answers(self.database, [json.dumps(scores)])
        return scores

    def empty_caches(self) -> Caches:
        ports = session(self.file).get_inputs()[3:]
        return [np.zeros((1, port.shape[1], 0, port.shape[3]), np.float32) for port in ports]

    def step(self, tokens: list[int], scored: int, caches: Caches) -> list[NDArray[Any]]:
        opened = session(self.file)
        values = [np.array([tokens]), np.array([caches[0].shape[2]]), np.array([scored]), *caches]
        names = [port.name for port in opened.get_inputs()]
        return list(opened.run(None, dict(zip(names, values, strict=True))))
