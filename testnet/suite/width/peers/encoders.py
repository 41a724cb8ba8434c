"""Text encoders in onnxruntime, with Hugging Face's tokenizers."""

import csv
import functools
import json
import pathlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray
from tokenizers import Encoding, Tokenizer

from width.peers.database import store_answers
from width.peers.runtime import session

# The inputs of a model, and the fields of an encoding that fill them.
FIELDS = {"input_ids": "ids", "attention_mask": "attention_mask", "token_type_ids": "type_ids"}
Entity = tuple[str, int, int]


@functools.cache
def load_tokenizer(file: pathlib.Path) -> Tokenizer:
    return Tokenizer.from_file(str(file))


@dataclass(frozen=True)
class Encoder:
    file: pathlib.Path
    tokenizer: pathlib.Path
    labels: Sequence[str]
    batch_size: int
    database: pathlib.Path | None

    def run(
        self, output: str, texts: Sequence[str | tuple[str, str]]
    ) -> list[tuple[Encoding, NDArray[Any]]]:
        """Batches have texts of similar length, so that they need little padding."""
        opened = session(self.file)
        encodings = load_tokenizer(self.tokenizer).encode_batch(texts)
        order = sorted(range(len(texts)), key=lambda at: len(encodings[at]))
        outputs: dict[int, NDArray[Any]] = {}
        for start in range(0, len(order), self.batch_size):
            positions = order[start : start + self.batch_size]
            batch = [encodings[at] for at in positions]
            for encoding in batch:
                encoding.pad(len(batch[-1]))
            inputs = {
                port.name: np.array([getattr(it, FIELDS[port.name]) for it in batch])
                for port in opened.get_inputs()
            }
            outputs.update(zip(positions, opened.run([output], inputs)[0], strict=True))
        return [(encoding, outputs[at]) for at, encoding in enumerate(encodings)]


Task = Callable[[Encoder, Sequence[str]], Any]


def on_file(task: Task, encoder: Encoder, file: pathlib.Path) -> Any:
    with file.open(newline="") as lines:
        return task(encoder, [row["text"] for row in csv.DictReader(lines)])


def embed(encoder: Encoder, texts: Sequence[str]) -> list[NDArray[Any]]:
    vectors = [vector for _, vector in encoder.run("embedding", texts)]
    store_answers(encoder.database, (vector.tobytes() for vector in vectors))
    return vectors


def classify(encoder: Encoder, texts: Sequence[str]) -> list[dict[str, float]]:
    outputs = encoder.run("scores", texts)
    answers = [dict(zip(encoder.labels, scores.tolist(), strict=True)) for _, scores in outputs]
    store_answers(encoder.database, map(json.dumps, answers))
    return answers


def rank(encoder: Encoder, texts: Sequence[str]) -> list[float]:
    """The first text is the query. Returns the score of each other one."""
    query, *documents = texts
    pairs = [(query, document) for document in documents]
    logits = np.concatenate([logit for _, logit in encoder.run("logits", pairs)])
    scores: list[float] = (1 / (1 + np.exp(-logits))).tolist()
    store_answers(encoder.database, [json.dumps(scores)])
    return scores


def tag(encoder: Encoder, texts: Sequence[str]) -> list[list[Entity]]:
    answers = [
        entities(encoding, [encoder.labels[best] for best in scores.argmax(-1)])
        for encoding, scores in encoder.run("scores", texts)
    ]
    store_answers(encoder.database, map(json.dumps, answers))
    return answers


def entities(encoding: Encoding, tags: Sequence[str]) -> list[Entity]:
    """Joins tokens of one kind, until a tag such as `B-PER` begins another entity."""
    found: list[Entity] = []
    tokens = zip(tags, encoding.offsets, encoding.special_tokens_mask, strict=True)
    for name, (start, end), is_special in tokens:
        if is_special:
            continue
        position, _, kind = name.rpartition("-")
        if found and found[-1][0] == kind and position != "B":
            found[-1] = (kind, found[-1][1], end)
        else:
            found.append((kind, start, end))
    return [entity for entity in found if entity[0] != "O"]
