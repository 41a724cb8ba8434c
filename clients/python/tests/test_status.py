"""A job has the same status wherever it is shown, also if its model traps."""

from __future__ import annotations

import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import numpy as np
import onnx
import pytest
from onnx import TensorProto, helper

from palisade import Client, JobError, JobProof, verify
from palisade.process import find_binary
from support import DIGITS, EXAMPLES, IMAGES, Net, wait_until

VALID = np.array([1])
TRAPPING = np.array([5])


@dataclass
class History:
    """Four jobs, oldest first, on a testnet that has no others."""

    net: Net
    succeeded: JobProof
    trapped: JobError
    out_of_fuel: JobError
    mixed: subprocess.CompletedProcess[str]
    """The command that has submitted a valid and an overlong text in one job."""
    gateway_metrics: str


def write_lookup_model(path: Path) -> Path:
    """The model looks up an index in a table of two numbers."""
    graph = helper.make_graph(
        [helper.make_node("Gather", ["table", "index"], ["value"])],
        "lookup",
        [helper.make_tensor_value_info("index", TensorProto.INT64, [1])],
        [helper.make_tensor_value_info("value", TensorProto.FLOAT, [1])],
        [helper.make_tensor("table", TensorProto.FLOAT, [2], [1, 2])],
    )
    model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)
    onnx.save(model, path)
    return path


def command(net: Net, *arguments: str) -> subprocess.CompletedProcess[str]:
    line = [str(find_binary()), *arguments]
    return subprocess.run(line, cwd=net.directory, capture_output=True, text=True, check=False)


def read(request: str | Request) -> str:
    with urlopen(request, timeout=60) as response:
        return str(response.read().decode())


def counts(metrics: str, name: str) -> Counter[str]:
    """The series of a counter, by labels such as `failed expired`."""
    series = re.findall(rf'^{name}{{reason="(\w*)",status="(\w+)"}} (\d+)$', metrics, re.MULTILINE)
    return +Counter({f"{status} {reason}".strip(): int(n) for reason, status, n in series})


@pytest.fixture(scope="module")
def history(tmp_path_factory: pytest.TempPathFactory) -> Iterator[History]:
    with Net(tmp_path_factory.mktemp("status")) as net:
        yield run_jobs(net)


def run_jobs(net: Net) -> History:
    net.run("model", "import", write_lookup_model(net.directory / "lookup.onnx"), "--name=lookup")
    net.run("model", "import", DIGITS, "--name=digits")
    net.run("model", "import", EXAMPLES / "demo/tiny-classifier", "--name=posts")
    with net.gateway("--model=lookup", "--model=digits") as (url, token):
        client = Client.gateway(url, token)
        # With a fuel limit there is no trial run, which would refuse the bad jobs for free.
        succeeded = client.run("lookup", VALID, fuel_limit=1_000_000)
        with pytest.raises(JobError) as trapped:
            client.run("lookup", TRAPPING, fuel_limit=1_000_000)
        with pytest.raises(JobError) as out_of_fuel:
            client.run("digits", np.repeat(IMAGES[0], 200, axis=0), fuel_limit=1_000_000)
        headers = {"Authorization": f"Bearer {token.strip()}"}
        metrics = read(Request(f"{url}/metrics", headers=headers))
    texts = ["--text=apples", "--text=" + "a " * 70]
    mixed = command(net, "run", "posts", *texts)
    wait_until(lambda: [job["payment"] for job in net.get("/v1/jobs")["jobs"]] == ["settled"] * 4)
    return History(net, succeeded.proof, trapped.value, out_of_fuel.value, mixed, metrics)


def test_python_has_the_status_and_says_what_was_charged(history: History) -> None:
    assert (history.succeeded.status, history.succeeded.reason) == ("succeeded", None)
    for error, code, reason in [
        (history.trapped, "request.failed", "requests_failed"),
        (history.out_of_fuel, "job.failed", "fuel_exhausted"),
    ]:
        assert (error.code, error.proof.status, error.proof.reason) == (code, "failed", reason)
        assert str(error.cost) in error.detail
    proof = history.trapped.proof
    proven = verify(proof.to_bytes(), checkpoint=proof.checkpoint, model="lookup")
    assert (bool(proven), proven.response["code"]) == (False, "model_trap")


def test_the_api_has_the_status_and_filters_by_it(history: History) -> None:
    net = history.net
    assert [(job["status"], job["reason"]) for job in net.get("/v1/jobs")["jobs"]] == [
        ("succeeded", None),
        ("failed", "fuel_exhausted"),
        ("failed", "requests_failed"),
        ("succeeded", None),
    ]
    pages = [net.get(path := "/v1/jobs?status=failed&limit=1")]
    while after := pages[-1]["after"]:
        pages.append(net.get(f"{path}&after={after}"))
    ids = [[job["id"] for job in page["jobs"]] for page in pages]
    assert ids == [[history.out_of_fuel.job], [history.trapped.job], []]
    with pytest.raises(HTTPError, match="400"):
        net.get("/v1/jobs?status=settled")


def test_the_explorer_shows_the_failure_but_not_the_private_error(history: History) -> None:
    job = history.trapped.job
    for path in ("/", "/jobs", f"/jobs/{job}"):
        page = read(history.net.url + path)
        assert re.search('<b class="failed">failed</b> <small[^>]*>requests_failed<', page), path
        assert "model_trap" not in page
    for path in (f"/v1/jobs/{job}", f"/v1/jobs/{job}/events"):
        assert "model_trap" not in read(history.net.url + path)
    assert "2 failed, 2 succeeded" in read(history.net.url)


def test_the_explorer_lists_jobs_by_status_with_age_and_duration(history: History) -> None:
    url = history.net.url
    assert 'href="/jobs?status=failed"' in read(f"{url}/jobs")
    page = read(f"{url}/jobs?status=failed")
    rows = re.findall(r'href="/jobs/(\w+)".*? ago</time></td><td[^>]*>[\d.]+ s<', page)
    assert rows == [history.out_of_fuel.job, history.trapped.job]
    assert '&amp;status=failed">More<' in read(f"{url}/jobs?status=failed&limit=1")
    assert "No running job." in read(f"{url}/jobs?status=running")


def test_the_commands_have_the_status(history: History) -> None:
    net = history.net
    job = history.trapped.proof.job
    status = "failed: every request was answered with an error (requests_failed)"
    for arguments, code in [
        (["job", "show", job], 0),
        (["--key=client-5", "job", "watch", job], 7),
    ]:
        done = command(net, *arguments)
        assert (done.returncode, status in done.stdout) == (code, True), done
    assert net.run("job", "show", job)["verified"]
    listed = command(net, "job", "list", "--status=failed").stdout.splitlines()
    assert [line.split()[:3] for line in listed] == [
        [history.out_of_fuel.proof.job, "failed", "fuel_exhausted"],
        [job, "failed", "requests_failed"],
    ]
    assert "0 queued 0 running 2 succeeded 2 failed" in command(net, "testnet", "status").stdout


def test_every_node_counts_the_failed_jobs(history: History) -> None:
    expected = {"succeeded": 2, "failed requests_failed": 1, "failed fuel_exhausted": 1}

    def finished() -> list[Counter[str]]:
        metrics = (read(node["metrics"]) for node in history.net.nodes)
        return [counts(each, "palisade_jobs_finished_total") for each in metrics]

    wait_until(lambda: all(each.total() >= 4 for each in finished()))
    assert [dict(each) for each in finished()] == [expected] * 4


def test_failed_requests_are_counted_by_those_who_see_them(history: History) -> None:
    net = history.net
    assert history.mixed.stdout.count("no answer: ") == 1, history.mixed
    at_gateway = counts(history.gateway_metrics, "palisade_gateway_job_requests_total")
    assert dict(at_gateway) == {"succeeded": 1, "failed model_trap": 1}
    mixed, _, trapped, _ = net.get("/v1/jobs")["jobs"]
    for job, labels in [(mixed, "failed too_long"), (trapped, "failed model_trap")]:
        seats = {seat["moniker"]: seat["state"] for seat in job["seats"]}
        for node in net.nodes:
            count = counts(read(node["metrics"]), "palisade_seats_requests_total")[labels]
            # A validator whose seat was no longer needed may or may not have finished its run.
            if (state := seats.get(node["name"])) in (None, "attested"):
                assert count == (state == "attested"), (node["name"], labels)
