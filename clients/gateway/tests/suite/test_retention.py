"""Goal: with `store: false`, the disk never has the text of a request; the proofs that are kept can be found and erased.

Method: give the gateway a home, a temporary folder and a database of its own, and search every byte of them.
"""

import json

import pytest
from databases import on_both_databases
from harness import wait_for
from paid import REQUESTS, RESUBMITTED, SAMPLE, TEXT, UNDERESTIMATED, job_of, jobs_held, listed, on_every_route
from proxy import job_input
from together import Call

pytestmark = pytest.mark.usefixtures("tiny")


@pytest.fixture
def on_disk(database, tmp_path, monkeypatch):
    """Returns all that the gateway has written."""
    home = tmp_path / "home"
    home.mkdir()
    for variable in "HOME", "TMPDIR", "XDG_STATE_HOME", "XDG_CACHE_HOME":
        monkeypatch.setenv(variable, str(home))
    return lambda: database.content() + b"".join(path.read_bytes() for path in home.rglob("*") if path.is_file())


def states(gateway):
    return [record["state"] for record in gateway.http.get("/v1/proofs").json()["data"]]


@on_every_route
def test_an_unstored_request_is_not_written_and_its_proofs_can_be_fetched(start, on_disk, capfd, asked):
    gateway = start("--store-false", "honour")
    ids = listed(gateway, request=job_of(asked.unstored().send(gateway)))
    proofs = [json.loads(gateway.proof(one)) for one in ids]
    content = on_disk()
    assert [proof[half] for proof in proofs for half in ("request", "response") if proof[half].encode() in content] == []
    assert TEXT.encode() not in content and TEXT not in capfd.readouterr().err
    assert states(gateway) == ["unstored"] * asked.proofs == ["unstored"] * len(ids)


@on_both_databases
@pytest.mark.parametrize("store", [True, False])
def test_the_input_of_an_open_job_is_written_only_if_it_is_to_be_stored(start, node, on_disk, store):
    gateway = start("--api", node.url, "--store-false", "honour")
    with jobs_held(node):
        call = Call(gateway, REQUESTS["rows"].but(store=store))
        wait_for(lambda: gateway.metric("jobs_signed_total") == 1)
        assert (TEXT.encode() in on_disk()) == store
    job_of(call.answer())
    assert (TEXT.encode() in on_disk()) == store


def test_the_operator_sets_the_default_and_a_request_overrides_it(start, on_disk):
    with start("--no-store") as gateway:
        unstored = gateway.openai.chat.completions.create(**SAMPLE.body).id
        assert TEXT.encode() not in on_disk() and TEXT.encode() in gateway.proof(unstored)
        stored = gateway.openai.chat.completions.create(**SAMPLE.body, store=True).id
    gateway = start()
    assert listed(gateway) == [f"{unstored}-0", f"{stored}-0"] and states(gateway) == ["unstored", "kept"]
    assert TEXT.encode() in gateway.proof(stored)
    assert json.loads(gateway.proof(unstored)).keys().isdisjoint({"request", "response"})


def test_an_unstored_answer_that_nobody_has_fetched_survives_a_restart(start, on_disk, node):
    with start("--api", node.url, "--no-store") as gateway:
        with jobs_held(node), SAMPLE.abandoned(gateway):
            wait_for(lambda: gateway.metric("jobs_signed_total") == 1)
        wait_for(lambda: listed(gateway))
        (job,) = listed(gateway)
    gateway = start("--no-store")
    assert job_of(SAMPLE.send(gateway)) + "-0" == job and TEXT.encode() not in on_disk()


@on_both_databases
def test_the_key_of_an_unstored_request_never_pays_twice(start):
    with start("--no-store") as gateway:
        assert job_of(SAMPLE.send(gateway, key="a")) == job_of(SAMPLE.send(gateway, key="a"))
        gateway.process.terminate()
        gateway.process.wait()
    gateway = start("--no-store")
    refused = SAMPLE.send(gateway, key="a")
    assert (refused.status_code, refused.json()["error"]["code"], gateway.metric("jobs_signed_total")) == (410, "answer_not_stored", 0)


@on_both_databases
def test_proofs_are_listed_in_pages_exported_and_erased(start):
    gateway = start("--store-false", "honour")
    first, second, batch = (job_of(asked.send(gateway)) for asked in (SAMPLE, SAMPLE.unstored(), REQUESTS["embeddings"]))
    page = gateway.http.get("/v1/proofs?limit=2").json()
    assert [proof["id"] for proof in page["data"]] == [f"{first}-0", f"{second}-0"] and page["has_more"]
    last = gateway.http.get(f"/v1/proofs?limit=2&after={page['last_id']}").json()
    assert [proof["id"] for proof in last["data"]] == listed(gateway, request=batch) and not last["has_more"]
    assert listed(gateway, after=batch) == listed(gateway, after=batch, request=batch) == [f"{batch}-1"]
    exported = list(map(json.loads, gateway.http.get("/v1/proofs/export").text.splitlines()))
    assert ["request" in proof for proof in exported] == [True, False, True, True]
    assert exported[3] == json.loads(gateway.proof(f"{batch}-1"))

    assert gateway.http.delete("/v1/proofs").status_code == 400
    for one in listed(gateway):
        assert [gateway.http.delete(f"/v1/proofs/{one}").status_code for _ in range(2)] == [200, 200]
        assert json.loads(gateway.proof(one)).keys().isdisjoint({"request", "response"})
    assert "kept" not in states(gateway)
    unknown = "0" * 64
    assert [gateway.http.request(method, f"/v1/proofs/{unknown}").status_code for method in ("GET", "DELETE")] == [404, 404]
    for param, value in ("limit", 0), ("limit", 1001), ("after", unknown), ("request", "../token"):
        refused = gateway.http.get("/v1/proofs", params={param: value})
        assert (refused.status_code, refused.json()["error"]["param"]) == (400, param)


@on_both_databases
@pytest.mark.parametrize("store", [True, False])
def test_an_erased_text_is_in_no_byte_and_the_others_keep_their_proofs(start, node, on_disk, store):
    gateway = start("--api", node.url, "--store-false", "honour")
    sent = []
    node.lie = lambda request, honest: sent.append(job_input(request)) or honest()
    ids = listed(gateway, request=job_of(RESUBMITTED.but(store=store).send(gateway)))
    assert len(ids) == 3 and len({one[:64] for one in ids}) == 2
    last = gateway.proof(ids[2])
    for one, text in zip(ids, [TEXT, UNDERESTIMATED]):
        assert (text.encode() in on_disk()) == store
        gateway.http.delete(f"/v1/proofs/{one}").raise_for_status()
        assert text.encode() not in on_disk()
        assert all(text.encode() not in gateway.proof(other) for other in listed(gateway))
    assert gateway.proof(ids[2]) == last

    # With the job's secret, a leaf's hash would confirm a guess.
    secret = b"".join(sent)[:32]
    assert secret not in on_disk() and secret.hex().encode() not in on_disk()
