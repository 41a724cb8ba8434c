"""The lender's applications in the rehearsal. They ask the gateways for decisions, and note what they receive."""

import collections
import csv
import dataclasses
import http.client
import itertools
import json
import threading
import time
import urllib.error
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor

from machines import ROOT, wait

MODEL = "audit.example/credit"
CALLERS = 6
# All callers ask at the same moments. That makes their calls share jobs, and lets the chain rest in between.
PERIOD_SECONDS = 2
TIMEOUT_SECONDS = 30
BACKOFF_SECONDS = 2
# What docs/run/gateway.md lets a caller retry, without the codes for damage and for lying nodes.
RETRIED = {429, 503}
NO_RESPONSE = "no response"


def read_applications():
    with (ROOT / "examples/credit/loans.csv").open() as file:
        loans = list(csv.DictReader(file))
    typed = lambda text: int(text) if text.isdigit() else text
    return [{column: typed(text) for column, text in loan.items() if column != "risk"} for loan in loans]


APPLICATIONS = read_applications()


@dataclasses.dataclass(frozen=True)
class Received:
    """One decision, as its caller got it. `reasons` are names of columns, and `seconds` includes all retries."""

    reference: str
    row: dict
    id: str
    decision: str
    reasons: list
    gateway: str
    began: float
    seconds: float


class Callers:
    def __init__(self, gateways, token, tls, log):
        self.gateways = gateways
        self.token = token
        self.log = log
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
        self.lock = threading.Lock()
        self.numbers = itertools.count(1)
        self.received = []
        self.attempts = collections.Counter()
        self.is_ending = threading.Event()
        self.is_aborted = threading.Event()
        self.pool = ThreadPoolExecutor(CALLERS)
        self.loops = []

    def __enter__(self):
        self.loops = [self.pool.submit(self.keep_asking) for _ in range(CALLERS)]
        return self

    def __exit__(self, error, *_):
        """Without an error, each open call has to get its answer."""
        self.is_ending.set()
        try:
            if error is None:
                wait("the last answers", lambda: all(loop.done() for loop in self.loops))
                self.raise_errors()
        finally:
            self.is_aborted.set()
            self.pool.shutdown()

    def raise_errors(self):
        for loop in self.loops:
            if loop.done():
                loop.result()

    def wait_for_answers(self):
        """Waits until every gateway has answered a call that begins from now on."""
        now = time.monotonic()
        answering = lambda: {it.gateway for it in list(self.received) if it.began > now}
        wait("answers", lambda: self.raise_errors() or len(answering()) == len(self.gateways))

    def keep_asking(self):
        while not self.is_ending.wait(PERIOD_SECONDS - time.monotonic() % PERIOD_SECONDS):
            number = next(self.numbers)
            row = APPLICATIONS[number % len(APPLICATIONS)]
            self.ask(number, row, f"/v1/models/{MODEL}:predict", {"instances": [row]}, read_prediction)

    def ask_with_fuel_limit(self, row, fuel_limit):
        """Only the Open Inference Protocol lets a caller set that limit."""
        kinds = {int: "INT64", str: "BYTES"}
        inputs = [{"name": name, "shape": [1], "datatype": kinds[type(value)], "data": [value]} for name, value in row.items()]
        body = {"inputs": inputs, "parameters": {"fuel_limit": fuel_limit}}
        return self.ask(next(self.numbers), row, f"/v2/models/{MODEL}/infer", body, read_inference)

    def ask(self, number, row, path, body, read):
        """Repeats a call under one idempotency key, at the gateways in turn, until it is answered."""
        reference = f"application {number}"
        headers = {"Authorization": f"Bearer {self.token}", "Idempotency-Key": str(uuid.uuid4()), "Palisade-Reference": reference}
        began = time.monotonic()
        for turn in itertools.count(number):
            gateway = self.gateways[turn % len(self.gateways)]
            status, request_id, text = self.post(gateway.host.url + path, headers, body)
            with self.lock, self.log.open("a") as file:
                self.attempts[status] += 1
                print(time.strftime("%T"), reference, gateway, status, request_id, text, file=file)
            if status == 200:
                decision, reasons = read(json.loads(text))
                # A job's id alone names its first request.
                whole_id = request_id if "-" in request_id else f"{request_id}-0"
                answer = Received(reference, row, whole_id, decision, reasons, gateway.name, began, time.monotonic() - began)
                self.received.append(answer)
                return answer
            assert status in {*RETRIED, NO_RESPONSE}, f"{gateway} has refused {reference}: {status} {text}"
            assert not self.is_aborted.wait(BACKOFF_SECONDS), f"{reference} has no answer"

    def post(self, url, headers, body):
        """Returns the status, the id of the proof, and the body."""
        request = urllib.request.Request(url, json.dumps(body).encode(), headers | {"Content-Type": "application/json"})
        try:
            try:
                response = self.opener.open(request, timeout=TIMEOUT_SECONDS)
            except urllib.error.HTTPError as refusal:
                response = refusal
            with response:
                return response.status, response.headers["x-request-id"], response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return NO_RESPONSE, None, repr(error)


def read_prediction(answer):
    (prediction,) = answer["predictions"]
    return prediction["decision"]["band"], [reason["column"] for reason in prediction.get("reasons", [])]


def read_inference(answer):
    outputs = {output["name"]: output["data"] for output in answer["outputs"]}
    (decision,) = outputs["decision"]
    return decision, [column for column in outputs["reasons"] if column]
