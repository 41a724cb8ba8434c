"""Proofs of made-up text jobs, of any size and with any tokens, labels and scores."""

from dataclasses import dataclass, replace

import numpy as np

from driver import VECTORS
from formats.encoding import U8, U32, U64, Hash, Record
from formats.proofs import Note, Token, Vocabulary
from formats.tensors import tensors_of
from mutants import CARD_VERSION, Forgery

START, END = "<s>", "</s>"
TASKS = ["embedding", "generation", "classification", "reranking", "token-classification"]
ACTIVATIONS = ["identity", "softmax", "sigmoid"]
# Few, so that ties and repetitions are common.
WORDS = [START, END, "", "assistant", "\n", " Yes", "No", "\\", "xa9", b"\xc3", b"\xa9"]
LABELS = ["O", "B-O", "B-X", "I-X", "X", "I-Y", "B-I-X", "", "\n\u202e"]
SCORES = [0.0, -0.0, 0.1, 0.7, 1.0, -8.5, 1e-45, 3e38, -3e38]
LOGPROBS = [0.0, -0.0, -0.1, -0.1, -7.3, -np.inf, np.inf, 3e38]


@dataclass
class Card(Record):
    """The card of a model without a fuel formula or an origin."""

    version: U8
    task: U8
    vocabulary_size: U32
    vocabulary_root: Hash
    end_tokens: list[U32]
    fuel_terms: U64
    head: tuple[list[str], U8] | None
    has_origin: U8


class TextJob:
    """Tokens are given as strings or bytes, and get their ids as they are used."""

    def __init__(self, task, labels=(), activation="softmax"):
        self.task, self.labels, self.activation = task, labels, activation
        self.words, self.inputs, self.outputs, self.note = {START: 0, END: 1}, {}, {}, []

    def ids(self, words):
        return np.int64([self.words.setdefault(word, len(self.words)) for word in words])

    def forgery(self):
        vocabulary = Vocabulary.whole(
            Token(word in (START, END), word if isinstance(word, bytes) else word.encode())
            for word in self.words
        )
        card = Card(
            version=CARD_VERSION,
            task=TASKS.index(self.task) + 1,
            vocabulary_size=len(self.words),
            vocabulary_root=vocabulary.root(len(self.words)),
            end_tokens=[self.words[END]],
            fuel_terms=0,
            head=(self.labels, ACTIVATIONS.index(self.activation)) if self.labels else None,
            has_origin=False,
        )
        forgery = Forgery((VECTORS / "proofs/chat-with-lying-note.json").read_bytes())
        forgery.set("model", replace(forgery.model, card=card.encode()).encode())
        forgery.set("note", Note(bytes(32), self.note).encode())
        forgery.set_inputs(tensors_of(self.inputs))
        forgery.set_outputs(tensors_of(self.outputs))
        forgery.parts["vocabulary"] = vocabulary.encode()
        return forgery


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
    task = random.choice([*TASKS, "generation", "generation"])
    job = random_generation(random) if task == "generation" else random_decision(random, task)
    job.note = [(random.choice(["constraint", "truncated", "part", "metadata.case"]), "7")]
    for arrays in job.inputs, job.outputs:
        if random.random() < 0.1:
            del arrays[random.choice(list(arrays))]
    forgery = job.forgery()
    for withheld in ["input", "input_manifest", "note"], ["output"], ["model", "vocabulary"]:
        if random.random() < 0.1:
            for name in withheld:
                del forgery.parts[name]
    return forgery.seal()
