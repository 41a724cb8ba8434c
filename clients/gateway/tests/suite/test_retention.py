"""Goal: with `store: false`, the disk has nothing about a delivered request; the proofs that are kept can be found.

Method: give the gateway a home and a temporary folder of its own, and account for every file in them.
"""

import json
import os
import time

import pytest
from harness import wait_for
from paid import REQUESTS, RESUBMITTED, SAMPLE, TEXT, UNDERESTIMATED, job_of, jobs_held, listed, on_every_route
from proxy import job_input

pytestmark = pytest.mark.usefixtures("tiny")


@pytest.fixture
def files(tmp_path, monkeypatch):
    """Returns the gateway's files, except its token, its costs, its audit trail, and the SDK's copies of what is on the chain."""
    for variable in "HOME", "TMPDIR", "XDG_STATE_HOME", "XDG_CACHE_HOME":
        monkeypatch.setenv(variable, str(tmp_path))
    harmless = ["token", "*lock", "spending/*", "audit/*", "palisade/sent/*", "palisade/trusted/*"]
    return lambda: [path for path in tmp_path.rglob("*") if path.is_file() and not any(map(path.match, harmless))]


@on_every_route
def test_an_unstored_request_leaves_no_file_and_its_proofs_can_be_fetched(start, files, capfd, asked):
    gateway = start()
    ids = listed(gateway, request=job_of(asked.unstored().send(gateway)))
    assert files() == [] and len(set(map(gateway.proof, ids))) == asked.proofs
    assert TEXT not in capfd.readouterr().err


def test_the_operator_sets_the_default_and_a_request_overrides_it(start, files):
    with start("--no-store") as gateway:
        unstored = gateway.openai.chat.completions.create(**SAMPLE.body).id
        assert files() == [] and gateway.proof(unstored)
        stored = gateway.openai.chat.completions.create(**SAMPLE.body, store=True).id
    gateway = start()
    assert listed(gateway) == [f"{stored}-0"] and stored in {path.name for path in files()}
    assert gateway.http.get(f"/v1/proofs/{unstored}").json()["error"]["code"] == "proof_not_found"


def test_an_unstored_answer_that_nobody_has_fetched_survives_a_restart(start, files, node):
    with start("--api", node.url, "--no-store") as gateway:
        with jobs_held(node), SAMPLE.abandoned(gateway):
            wait_for(lambda: gateway.metric("jobs_signed_total") == 1)
        wait_for(lambda: listed(gateway))
        (job,) = listed(gateway)
    assert [path.parent.name for path in files()] == ["requests"]
    gateway = start("--no-store")
    assert job_of(SAMPLE.send(gateway)) + "-0" == job and files() == []


def test_the_key_of_an_unstored_request_never_pays_twice(start, files):
    with start("--no-store") as gateway:
        assert job_of(SAMPLE.send(gateway, key="a")) == job_of(SAMPLE.send(gateway, key="a"))
    assert [list(json.loads(path.read_text())) for path in files()] == [["ended"]]
    gateway = start("--no-store")
    refused = SAMPLE.send(gateway, key="a")
    assert (refused.status_code, refused.json()["error"]["code"], gateway.metric("jobs_signed_total")) == (410, "answer_not_stored", 0)


def test_proofs_are_listed_in_pages_and_deleted(start, files):
    gateway = start()
    first, second, batch = (job_of(asked.send(gateway)) for asked in (SAMPLE, SAMPLE.unstored(), REQUESTS["embeddings"]))
    page = gateway.http.get("/v1/proofs?limit=2").json()
    assert [proof["id"] for proof in page["data"]] == [f"{first}-0", f"{second}-0"] and page["has_more"]
    last = gateway.http.get(f"/v1/proofs?limit=2&after={page['last_id']}").json()
    assert [proof["id"] for proof in last["data"]] == listed(gateway, request=batch) and not last["has_more"]
    assert listed(gateway, after=batch) == listed(gateway, after=batch, request=batch) == [f"{batch}-1"]
    assert len(listed(gateway, since=page["data"][0]["created"])) == 4
    assert listed(gateway, since=last["data"][1]["created"] + 1) == []

    for job in listed(gateway):
        statuses = [gateway.http.request(method, f"/v1/proofs/{job}").status_code for method in ("DELETE", "GET", "DELETE")]
        assert statuses == [200, 404, 404]
    # The list of the ids of a call stays until it expires.
    assert [path.name for path in files() if path.parent.name == "proofs"] == [f"{batch}-0.ids"]
    for param, value in ("limit", 0), ("limit", 1001), ("after", first), ("request", "../token"):
        refused = gateway.http.get("/v1/proofs", params={param: value})
        assert (refused.status_code, refused.json()["error"]["param"]) == (400, param)


@pytest.mark.parametrize("store", [True, False])
def test_a_deleted_text_is_in_no_file_and_the_others_keep_their_proofs(start, node, files, tmp_path, store):
    def on_disk():
        return b"".join(path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())

    gateway, sent = start("--api", node.url), []
    node.lie = lambda request, honest: sent.append(job_input(request)) or honest()
    ids = listed(gateway, request=job_of(RESUBMITTED.but(store=store).send(gateway)))
    assert sorted(ids) == sorted(listed(gateway)) and len({one[:64] for one in ids}) == 2
    last, times = gateway.proof(ids[2]), {path: path.stat().st_mtime_ns for path in files()}
    for one, text in zip(ids, [TEXT, UNDERESTIMATED]):
        assert on_disk().count(text.encode()) == store
        gateway.http.delete(f"/v1/proofs/{one}").raise_for_status()
        assert text.encode() not in on_disk()
    assert listed(gateway) == ids[2:] and gateway.proof(ids[2]) == last
    assert all(path.stat().st_mtime_ns == times[path] for path in files())

    # With the job's secret, a leaf's hash would confirm a guess.
    secret = b"".join(sent)[:32]
    assert secret not in on_disk() and secret.hex().encode() not in on_disk()


@pytest.mark.parametrize("change", ["nothing", "wallet", "chain"])
def test_everything_expires_whatever_has_changed(start, tmp_path, change):
    with start() as gateway:
        job_of(RESUBMITTED.send(gateway, key="a"))
        for path in tmp_path.glob("state/*/*/*"):
            os.utime(path, (time.time() - 3 * 86_400,) * 2)
    (folder,) = (path.parent for path in tmp_path.glob("state/*/proofs"))
    if change == "chain":
        folder = folder.rename(folder.with_name("0" * 16 + folder.name[16:]))
    wallet = ["--key", "client-1"] if change == "wallet" else []

    def kept():
        return {path.parent.name for path in folder.glob("*/*")}

    with start(*wallet, "--keep-days", "4"):
        wait_for(lambda: "requests" not in kept())
    assert kept() == {"proofs", "spending"}
    start(*wallet, "--keep-days", "2")
    wait_for(lambda: not kept())
