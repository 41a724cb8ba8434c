"""Goal: with `store: false`, the disk has nothing about a delivered request; the proofs that are kept can be found.

Method: give the gateway a home and a temporary folder of its own, and account for every file in them.
"""

import json

import pytest
from formats.proofs import ProofFile
from harness import wait_for
from paid import REQUESTS, SAMPLE, TEXT, job_of, jobs_held, listed, on_every_route

pytestmark = pytest.mark.usefixtures("tiny")


@pytest.fixture
def files(tmp_path, monkeypatch):
    """Returns the gateway's files, except its token, its costs, and the SDK's copies of what is on the chain."""
    for variable in "HOME", "TMPDIR", "XDG_STATE_HOME", "XDG_CACHE_HOME":
        monkeypatch.setenv(variable, str(tmp_path))
    harmless = ["token", "*lock", "spending/*", "palisade/sent/*", "palisade/trusted/*"]
    return lambda: [path for path in tmp_path.rglob("*") if path.is_file() and not any(map(path.match, harmless))]


@on_every_route
def test_an_unstored_request_leaves_no_file_and_its_proofs_can_be_fetched(start, files, tmp_path, capfd, asked):
    gateway = start()
    jobs = listed(gateway, request=job_of(asked.unstored().send(gateway)))
    assert files() == [] and len(jobs) == asked.jobs
    # A transaction has a hash of the input, which confirms a guess only together with the job's secret.
    (sent,) = tmp_path.glob("palisade/sent/*.txt")
    for job in jobs:
        assert ProofFile(gateway.proof(job)).parts["input"][:32].hex() not in sent.read_text()
    assert TEXT not in capfd.readouterr().err


def test_the_operator_sets_the_default_and_a_request_overrides_it(start, files):
    with start("--no-store") as gateway:
        unstored = gateway.openai.chat.completions.create(**SAMPLE.body).id
        assert files() == [] and gateway.proof(unstored)
        stored = gateway.openai.chat.completions.create(**SAMPLE.body, store=True).id
    gateway = start()
    assert listed(gateway) == [stored] and stored in {path.name for path in files()}
    assert gateway.http.get(f"/v1/proofs/{unstored}").json()["error"]["code"] == "proof_not_found"


def test_an_unstored_answer_that_nobody_has_fetched_survives_a_restart(start, files, node):
    with start("--api", node.url, "--no-store") as gateway:
        with jobs_held(node), SAMPLE.abandoned(gateway):
            wait_for(lambda: gateway.metric("jobs_signed_total") == 1)
        wait_for(lambda: listed(gateway))
        (job,) = listed(gateway)
    assert [path.parent.name for path in files()] == ["requests"]
    gateway = start("--no-store")
    assert job_of(SAMPLE.send(gateway)) == job and files() == []


def test_the_key_of_an_unstored_request_never_pays_twice(start, files):
    with start("--no-store") as gateway:
        assert job_of(SAMPLE.send(gateway, key="a")) == job_of(SAMPLE.send(gateway, key="a"))
    assert [list(json.loads(path.read_text())) for path in files()] == [["ended"]]
    gateway = start("--no-store")
    refused = SAMPLE.send(gateway, key="a")
    assert (refused.status_code, refused.json()["error"]["code"], gateway.metric("jobs_signed_total")) == (410, "answer_not_stored", 0)


def test_proofs_are_listed_in_pages_and_deleted(start, files):
    gateway = start()
    first, second, batch = (job_of(asked.send(gateway)) for asked in (SAMPLE, SAMPLE.unstored(), REQUESTS["completions"]))
    page = gateway.http.get("/v1/proofs?limit=2").json()
    assert [proof["id"] for proof in page["data"]] == [first, second] and page["has_more"]
    last = gateway.http.get(f"/v1/proofs?limit=2&after={page['last_id']}").json()
    assert [proof["id"] for proof in last["data"]] == listed(gateway, request=batch) and not last["has_more"]
    assert len(listed(gateway, since=page["data"][0]["created"])) == 4
    assert listed(gateway, since=last["data"][1]["created"] + 1) == []

    for job in listed(gateway):
        statuses = [gateway.http.request(method, f"/v1/proofs/{job}").status_code for method in ("DELETE", "GET", "DELETE")]
        assert statuses == [200, 404, 404] and job not in {path.name for path in files()}
    for param, value in ("limit", 0), ("limit", 1001), ("after", first), ("request", "../token"):
        refused = gateway.http.get("/v1/proofs", params={param: value})
        assert (refused.status_code, refused.json()["error"]["param"]) == (400, param)
