"""Proofs of made-up text jobs, of any size and with any tokens, labels and scores."""

from dataclasses import replace
from typing import get_args

import numpy as np

from driver import VECTORS
from mutants import Forgery
from palisade.proof import Note, Token, Vocabulary
from palisade.proof.model import Task
from palisade.protocol.encoding import items, text, u8, u32
from palisade.protocol.tensors import Tensor, elements_of

START, END = "<s>", "</s>"
ACTIVATIONS = ["identity", "softmax", "sigmoid"]
# Few, so that ties and repetitions are common.
WORDS = [START, END, "", "assistant", "\n", " Yes", "No", "\\", "xa9", b"\xc3", b"\xa9"]
LABELS = ["O", "B-O", "B-X", "I-X", "X", "I-Y", "B-I-X", "", "\n\u202e"]
SCORES = [0.0, -0.0, 0.1, 0.7, 1.0, -8.5, 1e-45, 3e38, -3e38]
LOGPROBS = [0.0, -0.0, -0.1, -0.1, -7.3, -np.inf, np.inf, 3e38]


class TextJob:
    """Tokens are given as strings or bytes, and get their ids as they are used."""

    def __init__(self, task, labels=(), activation="softmax"):
        self.task, self.labels, self.activation = task, labels, activation
        self.words, self.inputs, self.outputs, self.note = {START: 0, END: 1}, {}, {}, []

    def ids(self, words):
        return np.int64([self.words.setdefault(word, len(self.words)) for word in words])

    def forgery(self):
        vocabulary = Vocabulary.of(
            Token(word in (START, END), word if isinstance(word, bytes) else word.encode())
            for word in self.words
        )
        size = len(self.words)
        card = u8(1) + u8(get_args(Task).index(self.task) + 1) + u32(size)
        card += vocabulary.narrow(size, ())[0] + items([u32(self.words[END])]) + items([])
        head = items(map(text, self.labels)) + u8(ACTIVATIONS.index(self.activation))
        card += (u8(1) + head if self.labels else u8(0)) + u8(0)
        forgery = Forgery((VECTORS / "proofs/chat-with-lying-note.json").read_bytes())
        forgery.set("model", replace(forgery.proof.model, card=card).encode())
        forgery.set("note", Note(bytes(32), tuple(self.note)).encode())
        forgery.set_inputs(tensors(self.inputs))
        forgery.set_outputs(tensors(self.outputs))
        forgery.parts["vocabulary"] = vocabulary.encode()
        return forgery


def tensors(arrays):
    encoded = ((name, array.shape, *elements_of(array)) for name, array in arrays.items())
    return [Tensor(name, dtype, dims, elements) for name, dims, dtype, elements in encoded]


def generation(prompt, written, preferred):
    """A constrained job. The model gave its preferred tokens 90 %, and any other 2 %."""
    job = TextJob("generation")
    job.inputs = {
        "prompt": job.ids(prompt)[None],
        "random": np.zeros(len(written), np.float32),
        "temperature": np.float32([0]),
        "top_p": np.float32([1]),
        "stop": job.ids([END]),
        "scoring": np.zeros((0, 0), np.uint8),
        "top_k": np.int64([0]),
        "token_classes": np.uint16([0]),
        "transitions": np.int16([[0]]),
    }
    tokens, best = job.ids(written), job.ids(preferred)
    job.outputs = {
        "tokens": tokens,
        "logprobs": np.float32(np.log(np.where(tokens == best, 0.9, 0.02))),
        "top_tokens": best[:, None],
        "top_logprobs": np.full((len(best), 1), np.log(0.9), np.float32),
    }
    return job


def decision(task, rows, scores, labels, activation="softmax"):
    """The rows are padded, and second texts are marked, as a tokenizer would."""
    job, length = TextJob(task, labels, activation), max(map(len, rows))
    ids = np.stack([job.ids(row + [START] * (length - len(row))) for row in rows])
    mask = np.int64([np.arange(length) < len(row) for row in rows])
    ends = ids == job.words[END]
    types = mask * (ends.cumsum(axis=1) > ends)
    job.inputs = {"input_ids": ids, "attention_mask": mask, "token_type_ids": types}
    job.outputs = {"logits": np.float32(scores), "scores": np.float32(scores)}
    return job


def some_words(random, least=0):
    return random.choices(WORDS, k=random.randint(least, 4))


def some_numbers(random, choices, *shape):
    return np.float32(random.choices(choices, k=np.prod(shape))).reshape(shape)


def random_generation(random):
    prompt, written = some_words(random, 1), some_words(random) + random.choice([[], [END]])
    job = generation(prompt, written, written)
    scored, alternatives = random.choice([0, random.randint(0, len(prompt))]), random.randrange(3)
    shape = scored + len(written), max(alternatives, 1)
    job.inputs["scoring"] = np.zeros((scored, alternatives), np.uint8)
    job.inputs["stop"] = job.ids(some_words(random))
    if random.random() < 0.5:
        job.inputs |= {"token_classes": np.uint16([]), "transitions": np.zeros((0, 0), np.int16)}
    job.outputs["logprobs"] = some_numbers(random, LOGPROBS, shape[0])
    job.outputs["top_logprobs"] = some_numbers(random, LOGPROBS, *shape)
    job.outputs["top_tokens"] = np.int64(some_numbers(random, range(len(WORDS)), *shape))
    return job


def random_decision(random, task):
    query = [START, *some_words(random), END]
    rows = [
        [*query, *some_words(random), END] if random.random() < 0.8 else some_words(random, 1)
        for _ in range(random.randint(1, 3))
    ]
    labels = random.choices(LABELS, k=1 if task == "reranking" else random.randint(1, 4))
    lengths = [max(map(len, rows))] if task == "token-classification" else []
    scores = some_numbers(random, SCORES, len(rows), *lengths, len(labels))
    job = decision(task, rows, scores, labels, random.choice(ACTIVATIONS))
    job.inputs["token_type_ids"] *= random.random() < 0.7
    return job


def random_proof(random):
    """Returns a proof that can usually be shown in words, which few mutants can."""
    task = random.choice([*get_args(Task), "generation", "generation"])
    job = random_generation(random) if task == "generation" else random_decision(random, task)
    job.note = [(random.choice(["constraint", "truncated", "part", "metadata.case"]), "7")]
    for arrays in job.inputs, job.outputs:
        if random.random() < 0.1:
            del arrays[random.choice(list(arrays))]
    forgery = job.forgery()
    for withheld in ["input", "input_manifest", "note"], ["output"], ["model", "vocabulary"]:
        if random.random() < 0.1:
            forgery.parts |= dict.fromkeys(withheld)
    return forgery.seal()
