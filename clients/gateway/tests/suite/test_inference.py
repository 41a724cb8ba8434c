"""Goal: the clients of Triton and KServe work as they are."""

import asyncio

import kserve
import numpy as np
import onnx
import pytest
import tritonclient.http as triton
from harness import IMAGE, LABEL
from onnx import TensorProto, helper
from tritonclient.utils import InferenceServerException, np_to_triton_dtype

ARRAYS = {
    "flags": np.array([[True, False]]),
    "bytes": np.array([0, 255], np.uint8),
    "large": np.array([-(2**63), 2**63 - 1]),
    "doubles": np.array([0.1, 5e-324, 1.2345678901234567e200]),
    "texts": np.array([b"", "Straße".encode()], object),
}


def import_graph(palisade, name, nodes, inputs, outputs):
    graph = helper.make_graph(nodes, name, inputs, outputs)
    onnx.save(helper.make_model(graph, opset_imports=[helper.make_opsetid("", 18)], ir_version=8), palisade.folder / f"{name}.onnx")
    palisade.json("model", "import", f"{name}.onnx", "--name", f"tests/{name}")


@pytest.fixture
def client(gateway):
    return triton.InferenceServerClient(gateway.url.removeprefix("http://"))


def tensors(arrays, binary):
    inputs = [triton.InferInput(name, array.shape, np_to_triton_dtype(array.dtype)) for name, array in arrays.items()]
    return [one.set_data_from_numpy(array, binary) for one, array in zip(inputs, arrays.values())]


def test_triton_reads_the_metadata(gateway, client):
    assert client.is_server_live() and client.is_server_ready()
    assert client.is_model_ready("digits", "1", gateway.headers) and not client.is_model_ready("none", "", gateway.headers)
    assert "binary_tensor_data" in client.get_server_metadata(gateway.headers)["extensions"]
    model = client.get_model_metadata("digits", headers=gateway.headers)
    assert [(port["name"], port["datatype"]) for port in model["outputs"]] == [("probs", "FP32"), ("label", "INT64")]


@pytest.mark.parametrize("binary", [True, False])
def test_triton_classifies(gateway, client, binary):
    outputs = None if binary else [triton.InferRequestedOutput("label", binary_data=False)]
    result = client.infer("digits", tensors({"image": IMAGE}, binary), outputs=outputs, headers=gateway.headers)
    assert result.as_numpy("label").tolist() == [LABEL]
    answer = result.get_response()
    assert answer["id"] == answer["parameters"]["job"] and ("data" in answer["outputs"][0]) != binary


@pytest.mark.parametrize("binary", [True, False])
def test_triton_gets_every_type_back(palisade, gateway, client, binary):
    def ports(suffix):
        kinds = {name: helper.np_dtype_to_tensor_dtype(array.dtype) for name, array in ARRAYS.items()}
        return [helper.make_tensor_value_info(name + suffix, kinds[name], array.shape) for name, array in ARRAYS.items()]

    import_graph(palisade, "same", [helper.make_node("Identity", [name], [name + "_out"]) for name in ARRAYS], ports(""), ports("_out"))
    outputs = [triton.InferRequestedOutput(name + "_out", binary) for name in ARRAYS]
    result = client.infer("tests/same", tensors(ARRAYS, binary), outputs=outputs, headers=gateway.headers)
    for name, array in ARRAYS.items():
        found = [one.encode() if isinstance(one, str) else one for one in result.as_numpy(name + "_out").tolist()]
        assert found == array.tolist()


def test_triton_shows_the_reason_of_an_error(gateway, client):
    with pytest.raises(InferenceServerException, match="must be f32"):
        client.infer("digits", tensors({"image": IMAGE.astype(np.float64)}, True), headers=gateway.headers)


@pytest.mark.parametrize("binary", [True, False])
def test_kserve(gateway, binary):
    async def infer():
        client = kserve.InferenceRESTClient(kserve.RESTConfig(protocol="v2"))
        assert await client.is_server_ready(gateway.url) and await client.is_server_live(gateway.url)
        assert await client.is_model_ready(gateway.url, "digits", gateway.headers)
        image = kserve.InferInput("image", list(IMAGE.shape), "FP32")
        image.set_data_from_numpy(IMAGE, binary)
        return await client.infer(gateway.url, kserve.InferRequest("digits", [image]), "digits", gateway.headers)

    assert asyncio.run(infer()).get_output_by_name("label").as_numpy().tolist() == [LABEL]


def test_only_a_fuel_limit_that_the_gateway_chose_is_raised(palisade, gateway):
    """The fuel of this model depends on the value of its input."""
    nodes = [helper.make_node("ConstantOfShape", ["length"], ["zeros"]), helper.make_node("ReduceSum", ["zeros"], ["sum"])]
    length = helper.make_tensor_value_info("length", TensorProto.INT64, [1])
    total = helper.make_tensor_value_info("sum", TensorProto.FLOAT, [1])
    import_graph(palisade, "fill", nodes, [length], [total])

    def fill(count, **parameters):
        body = {"inputs": [{"name": "length", "datatype": "INT64", "shape": [1], "data": [count]}], "parameters": parameters}
        return gateway.http.post("/v2/models/tests/fill/infer", json=body, headers={"Idempotency-Key": f"fill {count} {parameters}"})

    assert fill(-1).status_code == 400
    assert fill(1).status_code == 200
    signed = gateway.metric("jobs_signed_total")
    for failed in fill(10**7, fuel_limit=1), fill(10**7, fuel_limit=1):
        assert (failed.status_code, failed.headers["x-should-retry"]) == (422, "false")
        assert "fuel_exhausted" in failed.json()["error"] and failed.headers["x-request-id"] in failed.json()["error"]
    assert gateway.metric("jobs_signed_total") == signed + 1
    # The first job gets the fuel of the earlier one with this shape, and the second that of a trial run.
    assert [fill(10**7).status_code for _ in range(2)] == [200, 200]
    assert gateway.metric("jobs_signed_total") == signed + 3
