"""Arrays go in and come out, and a mistake costs nothing."""

from __future__ import annotations

import pickle
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import pytest
from onnx import helper, numpy_helper

from palisade import Amount, BadRowsError, Client, JobError, MapError, PalisadeError, Result, verify
from support import DIGITS, ECHO, EXAMPLES, IMAGES, LABELS, Net, paid_for


def model_of(nodes: list[Any], types: dict[str, Any], weights: Any = ()) -> Any:
    """Each node has its own output, of the type of its first input."""
    inputs = [helper.make_tensor_value_info(name, kind, None) for name, kind in types.items()]
    outputs = [helper.make_tensor_value_info(n.output[0], types[n.input[0]], None) for n in nodes]
    graph = helper.make_graph(nodes, "test", inputs, outputs, weights)
    return helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)])


def test_arrays_of_every_type_and_layout_survive(client: Client) -> None:
    codes = ["?", "u1", "u2", "u4", "u8", "i1", "i2", "i4", "i8", "f2", "f4", "f8"]
    arrays = {f"x/{code}": np.arange(6).astype(code).reshape(2, 3).T for code in codes}
    arrays["text\\"] = np.array(["", "größer"], object)
    arrays["scalar"] = np.array(7)
    arrays["empty"] = np.zeros((0, 2))
    types = {name: helper.np_dtype_to_tensor_dtype(array.dtype) for name, array in arrays.items()}
    model = model_of([helper.make_node("Identity", [name], [f"{name}!"]) for name in arrays], types)
    result = client.run(model, {**arrays, "x/i4": arrays["x/i4"].astype(">i4")})
    file = result.proof.to_bytes()
    proven = verify(file, checkpoint=result.proof.checkpoint, model=model, inputs=arrays)
    assert proven.inputs
    assert proven.outputs
    for name, array in arrays.items():
        for found in (result.outputs[f"{name}!"], proven.outputs[f"{name}!"], proven.inputs[name]):
            np.testing.assert_array_equal(found, array, strict=True)


def test_a_file_with_external_data_is_read_again_after_a_change(
    client: Client, tmp_path: Path
) -> None:
    path = tmp_path / "add.onnx"
    for value in (1, 2):
        weights = [numpy_helper.from_array(np.full(1_000, value, "f4"), "w")]
        model = model_of([helper.make_node("Add", ["x", "w"], ["y"])], {"x": 1}, weights)
        onnx.save(model, path, save_as_external_data=True, location="add.onnx.data")
        assert client.run(path, [10]).outputs["y"][0] == 10 + value


def test_a_model_runs_by_name_by_root_and_with_another_client(net: Net, client: Client) -> None:
    net.run("model", "import", DIGITS, "--name=mine/digits")
    assert client.run("mine/digits", IMAGES[0]).outputs["label"] == LABELS[0]
    echo = client.model(ECHO)
    assert repr(echo) == "Model(echo: x float32[N] -> y)"
    with Client.testnet(account="client-1") as other:
        assert other.address != client.address
        assert other.run(echo.root, [1]).outputs["y"] == other.run(echo, [1]).outputs["y"] == 1


def test_each_trial_run_of_the_gateway_needs_the_sandbox(
    net: Net, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    net.run("model", "import", ECHO, "--name=tried")
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with net.gateway("--model=tried") as gateway:
        assert Client.gateway(*gateway).run("tried", [1]).outputs == {"y": [1]}
        tmp_path.rmdir()
        with pytest.raises(PalisadeError, match="the sandbox needs a temporary folder"):
            Client.gateway(*gateway).run("tried", [1, 2])


def test_the_last_of_many_outputs_is_chosen(client: Client) -> None:
    """The long names make the manifest longer than a chunk, as that of a 2 GiB model is."""
    names = [f"{number:0250}" for number in range(1_024)]
    model = model_of([helper.make_node("Neg", ["x"], [name]) for name in names], {"x": 1})
    assert client.run(model, [1.0], outputs=names[-1:]).outputs == {names[-1]: [-1]}


def test_mistakes_are_named_and_cost_nothing(net: Net, client: Client) -> None:
    unknown = model_of([helper.make_node("Nope", ["x"], ["y"])], {"x": 1})
    wrong: Any = 0.5
    unset: Any = None
    result: Any = client.run(ECHO, [1])
    mistakes: list[tuple[Callable[[], object], str]] = [
        (lambda: client.run("missing.onnx", [1]), r"missing.onnx.*\(file.unreadable\)"),
        (lambda: client.run("missing", [1]), "palisade model import"),
        (lambda: client.run("ab" * 32, [1]), r"no node knows.*\(model_not_found\)"),
        (lambda: client.run(b"not a model", [1]), "model.refused"),
        (lambda: client.run(wrong, [1]), "float is not an ONNX model"),
        (lambda: client.run(unknown, [1]), "Nope"),
        (lambda: client.run(ECHO, np.ones(1)), r"astype\('float32'\)"),
        (lambda: client.run(ECHO, {"z": [1]}), r"takes x float32\[N\]"),
        (lambda: client.run(ECHO, [1], outputs=["z"]), 'unknown output "z"'),
        (lambda: client.run(ECHO, [1], outputs="y"), "must be a list"),
        (lambda: client.run(ECHO, [1], max_price=wrong), 'Write max_price="0.5 PAL"'),
        (lambda: client.run(ECHO, [1], max_price="2"), 'Write max_price="2 PAL"'),
        (lambda: client.run(ECHO, [1], max_price="0,5 PAL"), "not an amount"),
        (lambda: client.run(ECHO, [1], max_price=10**30), "not an amount"),
        (lambda: client.run(ECHO, [1], max_price=5), "an int counts upal"),
        (lambda: client.run(ECHO, [1], max_price="0.002 PAL"), "0.002 PAL.*job.price_limit"),
        (lambda: client.run(ECHO, [1], max_price="7upal"), "0.000007 PAL.*job.price_limit"),
        (lambda: client.run(ECHO, [1], maxprice=5), "maxprice: is not supported"),
        (lambda: client.run(ECHO, [1], priority_fee=True), "not an amount"),
        (
            lambda: client.run(ECHO, [1], priority_fee="900000 PAL"),
            r"900000\.\d+ PAL.*tx.insufficient_balance",
        ),
        (lambda: client.run(ECHO, [1], priority_fee=-1), "not an amount"),
        (lambda: client.run(ECHO, [1], fuel_limit=1 << 60), "fuel limit"),
        (lambda: client.run(ECHO, [1], reference=wrong), "is a string"),
        (lambda: client.run(ECHO, [1], reference="x" * 100_000), "reference"),
        (lambda: client.run(ECHO, [1], timeout=-1), "not a time limit"),
        (lambda: client.map(ECHO, [[1], [[1]]]), r"inputs\[1\]: x has the shape \[1, 1\]"),
        (lambda: client.map(ECHO, [[1]], parallel=0), "parallel=0"),
        (lambda: client.push(ECHO, max_price=-1), "not an amount"),
        (lambda: client.job("17").result(), "64 hexadecimal digits"),
        (lambda: client.job(result), "result.proof.id"),
        (lambda: client.run(ECHO, [1], fuel_limit=1 << 64), r"fuel_limit=\d+ is too large"),
        (lambda: client.map(ECHO, wrong), "For one, use client.run"),
        (lambda: client.run(ECHO, "x.npy"), "np.load reads a file"),
        (lambda: client.run("see you soon", "echo"), "neither a file nor the name"),
        (lambda: client.run(EXAMPLES / "demo/tiny-chat", "Hi"), "model import .*tiny-chat"),
        (lambda: Client("localhost:8645", chain=net.genesis), "with its scheme"),
        (lambda: Client(f"{net.url}/v1", chain=net.genesis), "ends in /v1"),
        (lambda: Client(net.url, chain=unset), "chain: there is no file"),
        (lambda: Client(net.url, chain=ECHO).address, "takes the network's genesis.toml"),
        (lambda: Client(net.url, '{"secret": 1}', chain=net.genesis), "no file of that name"),
        (lambda: Client.testnet(account="client0").address, "client-1"),
        (lambda: Client.gateway("http://host:port", "token"), "not an address"),
        (lambda: Client.gateway(net.gateway_url, unset), "palisade gateway token"),
        (lambda: Client.gateway("https://host", "token", ca="no.pem"), "ca: there is no file"),
        (lambda: verify(result), "result.proof.to_bytes"),
    ]
    before = net.balance(client.address)
    for call, words in mistakes:
        with pytest.raises(PalisadeError, match=words) as caught:
            call()
        assert type(caught.value) in (PalisadeError, BadRowsError), words
    assert net.balance(client.address) == before
    with pytest.raises(TypeError, match=r"Amount.pal\(0.5\)"):
        Amount(wrong)
    with pytest.raises(OSError, match=f"no folder {Path.home()}/no-such-folder$"):
        result.proof.save("~/no-such-folder/proof.json")


def test_map_keeps_the_order_and_can_join_inputs(client: Client) -> None:
    inputs = [[number] * (1 + number % 3) for number in range(40)]
    alone = client.map(ECHO, inputs)
    joined = client.map(ECHO, iter(inputs), per_job=13)
    for results, jobs in ((alone, 40), (joined, 4)):
        assert [result.outputs["y"].tolist() for result in results] == inputs
        costs = {result.proof.job: result.proof.cost for result in results}
        assert (len(costs), sum(costs.values())) == (jobs, sum(it.cost for it in results))
    assert client.map(ECHO, []) == []


def test_a_job_with_too_large_outputs_has_a_proof_and_others_can_be_chosen(client: Client) -> None:
    wide = EXAMPLES / "demo/wide.onnx"
    with pytest.raises(JobError, match=r"request\.failed") as caught:
        client.run(wide, [1])
    proof = pickle.loads(pickle.dumps(caught.value)).proof
    proven = verify(proof.to_bytes(), checkpoint=proof.checkpoint, model=wide)
    assert proven.request["task"] == "tensors"
    assert (bool(proven), proven.response["code"]) == (False, "response_too_large")
    assert (proof.status, proof.reason) == ("failed", "limits_too_low")
    with pytest.raises(JobError, match=r"request\.failed"):
        client.job(proof.job).result()
    assert client.run(wide, [1], outputs=["y"]).outputs == {"y": [1]}


def test_map_stops_after_a_failure_and_loses_nothing(net: Net, client: Client) -> None:
    inputs = [IMAGES[0], np.repeat(IMAGES[0], 200, axis=0), IMAGES[1]]
    before = net.balance(client.address)
    with pytest.raises(MapError, match="fuel_exhausted") as caught:
        client.map(DIGITS, inputs, parallel=1, fuel_limit=1_000_000)
    result, error, unsent = caught.value.results
    assert isinstance(result, Result)
    assert isinstance(error, JobError)
    assert unsent is None
    assert before - net.balance(client.address) == paid_for(result) + error.cost
    before = net.balance(client.address)
    with pytest.raises(MapError, match="fuel_exhausted") as caught:
        client.map(DIGITS, inputs, parallel=1, fuel_limit=1_000_000)
    same, error, _ = caught.value.results
    assert same is result
    assert isinstance(error, JobError)
    assert before - net.balance(client.address) == error.cost
