"""A lender's gateway with real decisions of the credit example, for the tests of the register."""

import json
import random
import sqlite3
import subprocess
import time
import urllib.request
from contextlib import closing, contextmanager
from datetime import datetime, timedelta, timezone

import pandas as pd
from sklearn.compose import make_column_transformer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

import local_net
import palisade
from driver import REPOSITORY

MODEL = "audit.example/credit"
POLICY = {"score": "bad", "approved": 0, "referred": 0.3, "declined": 0.5}
WORDS = ["housing", "purpose", "checking", "savings", "employed"]
LOANS = pd.read_csv(REPOSITORY / "examples/credit/loans.csv")
RISKS = LOANS.pop("risk")
WEEKEND_SHARE = 0.3
PATIENCE_SECONDS = 120


def wait_for(condition):
    """Returns the first true value of a condition."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (value := condition()):
        assert time.monotonic() < deadline
        time.sleep(0.05)
    return value


class Lender:
    """The member bank.example on a testnet. Its model is listed by audit.example."""

    def __init__(self, net, client, url):
        self.net = net
        self.client = client
        self.url = url
        (self.database,) = net.folder.glob("*/*/records.db")
        self.dated_until = 0

    def create_token(self, name, role):
        """Returns once the gateway accepts it."""
        token = self.net.json("gateway", "token", "create", name, "--role", role)["token"]
        wait_for(lambda: self.status_of(token) == 200)
        return token

    def revoke_token(self, name, token):
        """Returns once the gateway refuses it."""
        self.net.json("gateway", "token", "revoke", name)
        wait_for(lambda: self.status_of(token) == 401)

    def status_of(self, token):
        headers = {"Authorization": f"Bearer {token}"}
        request = urllib.request.Request(f"{self.url}/v1/register/session", headers=headers)
        try:
            with urllib.request.urlopen(request) as response:
                return response.status
        except urllib.error.HTTPError as refusal:
            return refusal.code

    def decide(self, references, month):
        """Has an application decided for each reference, and returns the decisions."""
        rows = LOANS.sample(len(references), replace=True, random_state=0)
        results = self.client.map(MODEL, rows, references=references, again=True)
        self.move_to(month)
        return [result.decision.band for result in results]

    def move_to(self, month):
        """Spreads the new records over a month, such as 2027-03, with fewer at weekends.

        A chain needs 1,440 blocks for a day, so only the register's dates move. Each proof keeps
        the time of its block.
        """
        first = datetime.fromisoformat(f"{month}-01").replace(tzinfo=timezone.utc)
        days = [first + timedelta(days=number) for number in range(31)]
        days = [day for day in days if day.month == first.month]
        weights = [WEEKEND_SHARE if day.weekday() > 4 else 1 for day in days]
        generator = random.Random(0)
        with closing(sqlite3.connect(self.database, timeout=60)) as database, database:
            query = "SELECT id FROM records WHERE id > ? ORDER BY id"
            ids = [number for (number,) in database.execute(query, [self.dated_until])]
            starts = generator.choices(days, weights, k=len(ids))
            times = sorted(start + timedelta(hours=generator.uniform(8, 18)) for start in starts)
            milliseconds = (int(moment.timestamp() * 1000) for moment in times)
            changes = zip(milliseconds, ids, strict=True)
            database.executemany("UPDATE records SET time_ms = ? WHERE id = ?", changes)
        self.dated_until = ids[-1]

    def find(self, reference):
        return self.net.json("decisions", "find", reference)["decisions"]

    def access_log(self):
        return self.net.json("decisions", "log", "--limit", "10000")["entries"]


def list_credit_model(net):
    columns = make_column_transformer((OneHotEncoder(), WORDS), remainder=StandardScaler())
    pipeline = make_pipeline(columns, LogisticRegression()).fit(LOANS, RISKS)
    file = net.folder / "credit.onnx"
    palisade.import_model(pipeline, sample=LOANS, name="credit", policy=POLICY, file=file)
    net.palisade("--key", "client-1", "model", "publish", file, "credit", "--yes")


@contextmanager
def running(program):
    with local_net.running(program) as net, palisade.Client.testnet(directory=net.folder) as client:
        list_credit_model(net)
        command = [program, "gateway", "--listen", "127.0.0.1:0", "--output", "json"]
        with subprocess.Popen(command, cwd=net.folder, stdout=subprocess.PIPE) as gateway:
            try:
                yield Lender(net, client, json.loads(gateway.stdout.readline())["url"])
            finally:
                gateway.kill()
