"""Embeddings, classification, entities and rankings. The peer runs the ONNX file of the import."""

import base64
import csv
import dataclasses
import functools
import random
import time
from collections.abc import Sequence
from typing import Any, ClassVar

import numpy as np
from tokenizers import BertWordPieceTokenizer

from palisade import Model
from width import published
from width.feature import Feature, Sizes, interface, peer
from width.peers import encoders
from width.peers.process import in_new_process
from width.stopwatch import Stopwatch

BATCH_SIZES = (1, 8, 32)
SCORE_DIFFERENCE_MAX = 1e-3
CLAUSES = (
    "the train from Paris arrived two hours late",
    "the hotel in Lisbon was clean and quiet",
    "nobody at the airport could find our luggage",
    "the United Nations published a hopeful report",
    "it rained for a whole week in Scotland",
    "we loved the food in Japan",
    "the European Central Bank raised its rates again",
    "the museum was closed",
)


def sentences(count: int) -> list[str]:
    """Each has one to three clauses. The first has an entity."""
    draw = random.Random(count)
    texts = [CLAUSES[0]]
    texts += [", and ".join(draw.sample(CLAUSES, draw.randint(1, 3))) for _ in range(count - 1)]
    return [f"On day {day}, {text}." for day, text in enumerate(texts, 1)]


class Texts(Feature):
    """The command line and Python, which are alike for all encoders."""

    model: ClassVar[published.Published]
    task: ClassVar[encoders.Task]

    def prepare(self) -> None:
        self.texts = self.make_texts()
        self.file = self.bench.new_path(".csv")
        with self.file.open("w", newline="") as lines:
            csv.writer(lines).writerows([text] for text in ["text", *self.texts])
        is_uncased = self.model.json("tokenizer_config.json")["do_lower_case"]
        tokenizer = self.bench.new_path(".json")
        vocabulary = str(self.model.file("vocab.txt"))
        BertWordPieceTokenizer(vocabulary, lowercase=is_uncased).save(str(tokenizer))
        labels = self.model.json("config.json").get("id2label", {})
        graph = published.pushed(self.bench, self.model)
        ordered = [labels[str(at)] for at in range(len(labels))]
        unbatched = encoders.Encoder(graph, tokenizer, ordered, 1, None)
        self.ask(unbatched, self.texts[:2])
        candidates = {min(size, self.count) for size in BATCH_SIZES}
        seconds = functools.partial(self.peer_seconds, unbatched)
        self.batch_size = min(candidates, key=seconds)
        self.local_encoder = dataclasses.replace(unbatched, batch_size=self.batch_size)
        self.encoder = dataclasses.replace(self.local_encoder, database=self.bench.peer_database)

    def make_texts(self) -> list[str]:
        return sentences(self.count)

    def ask(self, encoder: encoders.Encoder, texts: Sequence[str]) -> Any:
        return type(self).task(encoder, texts)

    def peer_seconds(self, encoder: encoders.Encoder, batch_size: int) -> float:
        start = time.process_time()
        self.ask(dataclasses.replace(encoder, batch_size=batch_size), self.texts)
        return time.process_time() - start

    def read(self, responses: list[Any]) -> Any:
        """Gives the responses of validators the form of the peer's answer."""
        raise NotImplementedError

    def read_report(self, results: list[Any]) -> Any:
        return self.read([result["response"] for result in results])

    def call(self, watch: Stopwatch, model: Model) -> Any:
        with watch:
            results = self.bench.client.map(model, self.texts)
        return self.read([result.response for result in results])

    def run(self, watch: Stopwatch, *options: str) -> Any:
        report = self.bench.timed_command(watch, "run", self.model.name, *self.inputs(), *options)
        return self.read_report(report["results"])

    def inputs(self) -> list[object]:
        return [self.file]

    def post(self, watch: Stopwatch, route: str, body: object) -> Any:
        """Calls a route of Hugging Face or TEI."""
        return self.bench.timed_post(watch, f"/models/{self.model.name}{route}", body)

    @peer("a script: onnxruntime in batches of {0.batch_size}, SQLite")
    def script(self, watch: Stopwatch) -> Any:
        with watch:
            return in_new_process(encoders.on_file, type(self).task, self.encoder, self.file)

    @peer("a script: onnxruntime in batches of {0.batch_size}")
    def local_script(self, watch: Stopwatch) -> Any:
        with watch:
            return in_new_process(encoders.on_file, type(self).task, self.local_encoder, self.file)

    @peer("onnxruntime in batches of {0.batch_size}, SQLite")
    def library(self, watch: Stopwatch) -> Any:
        with watch:
            return self.ask(self.encoder, self.texts)

    @interface("`run`", script)
    def command(self, watch: Stopwatch) -> Any:
        return self.run(watch)

    @interface("`run --local`", local_script)
    def local_command(self, watch: Stopwatch) -> Any:
        return self.run(watch, "--local")

    @interface("Python", library)
    def python(self, watch: Stopwatch) -> Any:
        return self.call(watch, self.bench.client.model(self.model.name))


class Embeddings(Texts):
    name = "embeddings"
    sizes = Sizes("sentence", small=1, large=128)
    model = published.EMBEDDER
    task = encoders.embed

    def check(self, ours: Any, theirs: Any) -> None:
        assert len(ours) == self.count
        np.testing.assert_allclose(ours, theirs, atol=1e-4)

    def read_report(self, results: list[Any]) -> Any:
        return [result["outputs"][0]["values"] for result in results]

    def call(self, watch: Stopwatch, model: Model) -> Any:
        with watch:
            return [result.vector for result in self.bench.client.map(model, self.texts)]

    @interface("OpenAI embeddings", Texts.library)
    def embeddings_route(self, watch: Stopwatch) -> Any:
        # OpenAI's client asks for this format by default.
        body = {"model": self.model.name, "input": self.texts, "encoding_format": "base64"}
        data = self.bench.timed_post(watch, "/v1/embeddings", body)["data"]
        return [np.frombuffer(base64.b64decode(it["embedding"]), np.float32) for it in data]


def scores_by_label(lists: list[Any]) -> list[dict[str, float]]:
    return [{it["label"]: it["score"] for it in labels} for labels in lists]


class Classification(Texts):
    name = "classification"
    sizes = Sizes("sentence", small=1, large=32)
    model = published.CLASSIFIER
    task = encoders.classify

    def check(self, ours: Any, theirs: Any) -> None:
        assert len(ours) == self.count
        for own, other in zip(ours, theirs, strict=True):
            scores = [own[label] for label in other]
            np.testing.assert_allclose(scores, list(other.values()), atol=SCORE_DIFFERENCE_MAX)

    def read(self, responses: list[Any]) -> Any:
        return scores_by_label([response["labels"] for response in responses])

    @interface("Hugging Face", Texts.library)
    def pipeline_route(self, watch: Stopwatch) -> Any:
        body = {"inputs": self.texts, "parameters": {"top_k": None}}
        return scores_by_label(self.post(watch, "", body))

    @interface("TEI", Texts.library)
    def predict_route(self, watch: Stopwatch) -> Any:
        body = {"inputs": [[text] for text in self.texts]}
        return scores_by_label(self.post(watch, "/predict", body))


class TokenClassification(Texts):
    name = "token classification"
    sizes = Sizes("sentence", small=1, large=16)
    model = published.TAGGER
    task = encoders.tag

    def check(self, ours: Any, theirs: Any) -> None:
        assert ours[0], "the first sentence has an entity"
        assert ours == theirs, (ours, theirs)

    def read(self, responses: list[Any]) -> Any:
        return [
            [(it["label"], *it["span"]) for it in response["entities"] if it["label"] != "O"]
            for response in responses
        ]

    @interface("Hugging Face", Texts.library)
    def pipeline_route(self, watch: Stopwatch) -> Any:
        body = {"inputs": self.texts, "parameters": {"aggregation_strategy": "simple"}}
        lists = self.post(watch, "", body)
        return [[(it["entity_group"], it["start"], it["end"]) for it in each] for each in lists]


def in_given_order(ranking: list[Any], member: str) -> list[float]:
    return [it[member] for it in sorted(ranking, key=lambda it: it["index"])]


class Reranking(Texts):
    name = "reranking"
    sizes = Sizes("document", small=2, large=100)
    model = published.RERANKER
    task = encoders.rank
    query = "Was the train from Paris late?"

    def make_texts(self) -> list[str]:
        self.documents = sentences(self.count)
        return [self.query, *self.documents]

    def check(self, ours: Any, theirs: Any) -> None:
        assert len(ours) == self.count
        np.testing.assert_allclose(ours, theirs, rtol=0.01)

    def inputs(self) -> list[object]:
        return [self.query, *(f"--document={document}" for document in self.documents)]

    def read(self, responses: list[Any]) -> Any:
        (response,) = responses
        return in_given_order(response["ranking"], "score")

    def call(self, watch: Stopwatch, model: Model) -> Any:
        with watch:
            result = self.bench.client.run(model, self.query, documents=self.documents)
        return self.read([result.response])

    def cohere(self, watch: Stopwatch, path: str) -> Any:
        body = {"model": self.model.name, "query": self.query, "documents": self.documents}
        ranking = self.bench.timed_post(watch, path, body)["results"]
        return in_given_order(ranking, "relevance_score")

    @interface("TEI", Texts.library)
    def rerank_route(self, watch: Stopwatch) -> Any:
        body = {"query": self.query, "texts": self.documents}
        return in_given_order(self.post(watch, "/rerank", body), "score")

    @interface("Cohere 1", Texts.library)
    def first_cohere_route(self, watch: Stopwatch) -> Any:
        return self.cohere(watch, "/v1/rerank")

    @interface("Cohere 2", Texts.library)
    def second_cohere_route(self, watch: Stopwatch) -> Any:
        return self.cohere(watch, "/v2/rerank")
