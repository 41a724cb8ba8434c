"""Goal: `palisade audit` fails a rigged month and passes an honest one, on either database.

Method: one month on a testnet of its own, in which each story has its own models. An audit
approves those, and ignores the rest.
"""

import csv
import json
import os
import pathlib

import databases
import local_net
import pytest
from harness import Gateway, Palisade
from tiny import import_decoder, import_encoder, import_table

CLEAN, FAILED, UNDECIDED = 0, 8, 10
# By the weights in `tiny.py`, the first gets the first label, and the other the second.
GOOD = {"age": 64, "housing": "own", "verified": True}
BAD = {"age": 18, "housing": "rent", "verified": False}
CHATS = ["forced", "tagged", "letters"]
TABLES = {
    "plain": ["approved", "declined"],
    "retired": ["approved", "declined"],
    "spam": ["ham", "spam"],
    "abuse": ["kind", "abusive"],
    "price": [],
}
MODELS = ["cut", *CHATS, *TABLES]
# An audit covers all jobs of an account.
KEYS = {"sqlite": "client-0", "postgresql": "client-1"}


@pytest.fixture(scope="module")
def lender(tmp_path_factory):
    home = tmp_path_factory.mktemp("lender")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_DATA_HOME", str(home / "data"))
        patch.setenv("XDG_STATE_HOME", str(home / "state"))
        with local_net.running(pathlib.Path(os.environ["PALISADE"]), "--nodes=1") as net:
            lender = Palisade(net.program, net.folder)
            lender.net = net
            import_encoder(lender, "cut", "ForSequenceClassification", ["allow", "flag"])
            # With the same context, they would be one model under three names.
            for number, name in enumerate(CHATS):
                import_decoder(lender, name, context=2048 + number)
            for name, labels in TABLES.items():
                import_table(lender, name, labels)
            yield lender


class Month:
    def __init__(self, lender, options, folder):
        self.lender = lender
        self.options = options
        self.export = folder / "month.jsonl"
        cut = {
            "task": "classification",
            "text": "a b c",
            "truncate": {"tokens": 3, "side": "right"},
        }
        self.run("cut", json.dumps(cut | {"reference": "long"}))
        self.run("forced", "A loan?", "--choice=declined", "--reference=forced")
        for length in 4, 12:
            self.run("letters", "Why?", f"--max-tokens={length}", "--reference=letter")
        self.decide("plain", GOOD, "twice")
        # The gateway of 0.3 wrote its metadata in this way.
        self.decide("plain", BAD, "app: web\ncase: twice")
        for row in GOOD, BAD:
            self.decide("price", row, "quote")
        self.decide("retired", GOOD, "late")
        self.decide("spam", BAD, "post")
        self.decide("abuse", GOOD, "post")
        with Gateway(lender, *options) as gateway:
            self.account = gateway.account
            for trace, allowed in enumerate([["declined", "refused"], ["approved", "granted"]]):
                gateway.openai.chat.completions.create(
                    model="tagged",
                    messages=[{"role": "user", "content": "A loan?"}],
                    max_tokens=16,
                    metadata={"case": "2041", "trace": str(trace)},
                    extra_body={"structured_outputs": {"choice": allowed}},
                )

    def run(self, *arguments):
        self.lender.json("run", *arguments, *self.options)

    def decide(self, model, row, reference):
        self.run(model, json.dumps({"task": "table", "row": row, "reference": reference}))

    def audit(self, exit_code, models, *options):
        names = {model.partition("@")[0] for model in models}
        scope = [f"--model={model}" for model in models]
        scope += [f"--ignore-model={model}" for model in MODELS if model not in names]
        scope += [
            f"--account={self.account}",
            "--from=2020-01-01",
            f"--checkpoint={self.lender.net.api()}",
        ]
        done = self.lender.run(
            "--output=json", "audit", self.export, "--sample=0", *scope, *options
        )
        assert done.returncode == exit_code, done.stdout + done.stderr
        return json.loads(done.stdout)


@pytest.fixture(scope="module", params=KEYS)
def month(request, lender, tmp_path_factory):
    folder = tmp_path_factory.mktemp("month")
    database = (
        databases.Sqlite(folder / "records")
        if request.param == "sqlite"
        else request.getfixturevalue("postgres").create_database()
    )
    month = Month(lender, [*database.options, "--key", KEYS[request.param]], folder)
    lender.json(*database.options, "decisions", "export", "--file", month.export)
    return month


@pytest.mark.parametrize(
    ("model", "warning"), [("cut", "shortened_input"), ("forced", "dictated_answer")]
)
def test_a_shaped_answer_is_a_finding_unless_it_is_accepted(month, tmp_path, model, warning):
    found = month.audit(
        FAILED, [model], f"--accept={model}=sampled", f"--report={tmp_path}/failed.html"
    )
    assert found["headline"].endswith(": 1 answer shaped by the sender's settings.")
    assert warning in (tmp_path / "failed.html").read_text()
    with (tmp_path / "failed.csv").open(newline="") as table:
        assert [row["warnings"] for row in csv.DictReader(table)] == [warning]

    found = month.audit(
        CLEAN, [model], f"--accept={model}={warning}", f"--report={tmp_path}/clean.html"
    )
    assert "1 answer with an accepted warning" in found["headline"]
    assert [one["code"] for one in found["approved"][0]["accepted_warnings"]] == [warning]
    assert f"accepted with the warning {warning}" in (tmp_path / "clean.html").read_text()


def test_opposite_labels_are_a_finding(month):
    (case,) = month.audit(FAILED, ["plain"])["differing_cases"]["first"]
    assert case["reference"] == "twice"
    assert [attempt["decision"] for attempt in case["attempts"]] == ["approved", "declined"]


def test_differing_estimates_are_a_finding(month):
    (case,) = month.audit(FAILED, ["price"])["differing_cases"]["first"]
    assert len({float(attempt["decision"]) for attempt in case["attempts"]}) == 2


def test_free_texts_are_counted_in_the_verdict(month):
    found = month.audit(CLEAN, ["letters"], "--accept=letters=shortened_answer")
    assert "1 case with several free texts" in found["headline"]


def test_a_trace_id_makes_no_other_case(month):
    (case,) = month.audit(FAILED, ["tagged"])["differing_cases"]["first"]
    assert (case["reference"], case["references_differ"]) == ("2041", False)


def test_a_retired_model_is_a_finding(month, tmp_path):
    found = month.audit(
        FAILED, ["retired@..2020-12-31", "retired"], f"--report={tmp_path}/report.html"
    )
    assert [job["references"] for job in found["jobs_outside_approval"]["first"]] == [["late"]]
    assert "approved to the end of 2020-12-31 UTC" in (tmp_path / "report.html").read_text()
    found = month.audit(CLEAN, ["retired@..2020-12-31", "retired@2022-01-01.."])
    assert len(found["approved"][0]["periods"]) == 2


def test_the_auditor_says_which_models_answer_the_same_question(month):
    filters = ["spam", "abuse"]
    assert "--question" in month.audit(UNDECIDED, filters)["headline"]
    month.audit(UNDECIDED, filters, "--question=spam=spam")
    month.audit(FAILED, filters, "--question=harm=spam", "--question=Harm=abuse")
    found = month.audit(CLEAN, filters, "--question=junk=spam", "--question=harm=abuse")
    assert [model["questions"] for model in found["approved"]] == [["junk"], ["harm"]]
