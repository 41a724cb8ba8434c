"""Goal: a table model takes rows in every client's form, and each row has a proof that can be found again."""

import asyncio
import datetime
import math

import kserve
import numpy as np
import pytest
import tritonclient.http as triton
from harness import ROOT, account, warnings
from paid import REQUESTS, ROW, SAMPLE, Request, job_of, listed, rows
from tiny import EMBEDDER, LOAN, import_table
from tritonclient.utils import InferenceServerException, np_to_triton_dtype

pytestmark = pytest.mark.usefixtures("tiny")

ROWS = [ROW, {"age": 8, "housing": None, "verified": True}]
# What the weights in `tiny.py` give for them.
SUMS = [-0.75, 3.25]
COLUMNS = {"verified": np.array([False, True]), "age": np.array([[40.0], [8.0]]), "housing": np.array([b"rent", b""], object)}
WINES = np.load(ROOT / "examples/wine/samples.npy")[:3].astype(np.float32)
WINES[1, 0] = np.nan


@pytest.fixture(scope="module")
def wine(palisade):
    palisade.json("model", "import", ROOT / "examples/wine/wine.onnx", "--name", "tests/wine")
    return "tests/wine"


def predictions(gateway, asked):
    return asked.send(gateway).raise_for_status().json()["predictions"]


def infer(gateway, model, arrays, binary, outputs=None):
    inputs = [triton.InferInput(name, array.shape, np_to_triton_dtype(array.dtype)).set_data_from_numpy(array, binary) for name, array in arrays.items()]
    client = triton.InferenceServerClient(gateway.url.removeprefix("http://"))
    return client.infer(model, inputs, outputs=outputs and [triton.InferRequestedOutput(name, binary) for name in outputs], headers=gateway.headers)


def strings(array):
    return [one.decode() if isinstance(one, bytes) else one for one in array.tolist()]


def test_records_and_lists_get_a_label_and_a_proof_each(gateway, recipient, tiny):
    found = predictions(gateway, rows(dict(reversed(ROW.items())), list(ROWS[1].values()), references=["case-1", "case-2"]))
    assert [(one["label"], list(one["scores"])) for one in found] == [("declined", ["declined", "approved"]), ("approved", ["approved", "declined"])]
    assert [one["scores"]["approved"] for one in found] == pytest.approx([1 / (1 + math.exp(-one)) for one in SUMS])
    for one, row, reference in zip(found, ROWS, ["case-1", "case-2"]):
        assert gateway.proven(one["id"])[0] == {"task": "table", "row": row, "reference": reference}
        assert warnings(recipient.report(gateway.proof(one["id"]), tiny[LOAN]["root"])) == []


def test_a_regressor_gives_a_value(palisade, gateway):
    import_table(palisade, "premium")
    found = predictions(gateway, Request("/v1/models/premium:predict", {"instances": ROWS}))
    assert [(set(one), one["value"]) for one in found] == [({"id", "value"}, value) for value in SUMS]
    assert infer(gateway, "premium", COLUMNS, True).as_numpy("value").tolist() == SUMS


def test_a_wrong_row_is_named_with_its_column_and_costs_nothing(start, node_url):
    gateway = start()
    before, _ = account(node_url, gateway.account)
    for asked, words in [
        (rows(ROW, ROW | {"Age": 1}), ["instances[1]", "there twice"]),
        (rows({"age": 1, "housing": "own"}), ["instances[0]", '"verified" is absent']),
        (rows(ROW | {"age": None}), ['"age" needs a value']),
        (rows(ROW | {"age": "40"}), ['"age" takes a number']),
        (rows(ROW | {"verified": 1}), ['"verified" takes true or false']),
        (rows(ROW | {"housing": "boat"}), ['"housing" has no category', "rent"]),
        (rows(ROW, [40, "rent"]), ["instances[1]", "list of 3 values"]),
        (rows(), ["instances", "1 to 16384 rows"]),
        (rows(ROW, references=["a", "b"]), ["references"]),
        (rows(ROW, ROW, ROW, references=["a", "b", "a"]), ['instances[2] (case "a"): instances[0] has the same reference']),
        (rows(ROW, references=[""]), ["instances[0]: it has no reference"]),
        (rows(ROW, ROW, references=["a", " "]), ["instances[1]: it has no reference"]),
        (rows(ROW, references=["a"], metadata={"case": "b"}), ["references"]),
        (Request(f"/v1/models/{EMBEDDER}:predict", {"instances": [ROW]}), ["/v1/embeddings"]),
        (REQUESTS["embeddings"].but(model=LOAN), [":predict"]),
    ]:
        refused = asked.send(gateway)
        assert refused.status_code == 400 and all(one in str(refused.json()["error"]) for one in words), refused.text
    for arrays, words in [
        (COLUMNS | {"reference": np.float32([16_777_217, 7])}, "may have lost digits"),
        (COLUMNS | {"age": np.zeros(3)}, r"inputs\[1\].*shape \[2\]"),
        (COLUMNS | {"age": np.array([1, np.nan])}, 'row 1.*"age" needs a value'),
        (COLUMNS | {"age": np.float32([1, np.inf])}, 'row 1.*"age" takes a number'),
        ({"age": np.zeros(2)}, '"housing".* absent'),
        ({"rows": np.array([[b"\xff"] * 3], object)}, "inputs"),
    ]:
        with pytest.raises(InferenceServerException, match=rf"^\[400\].*{words}"):
            infer(gateway, LOAN, arrays, True)
    with pytest.raises(InferenceServerException, match="outputs.*scores"):
        infer(gateway, LOAN, COLUMNS, True, ["value"])
    assert (account(node_url, gateway.account)[0], gateway.metric("spent_today_upal")) == (before, 0)


def test_a_row_is_read_as_in_a_file_and_keeps_the_digits_of_its_reference(gateway):
    digits = 20270000000000000000001
    saved = {"Verified": False, "branch": "north", "HOUSING": " Rent", "age": 40}
    for asked, reference in (rows(saved | {"reference": digits}), digits), (rows(saved, references=[digits + 1]), digits + 1):
        (found,) = predictions(gateway, asked)
        assert gateway.proven(found["id"])[0] == {"task": "table", "row": ROW, "reference": str(reference)}
    more = {"branch": np.zeros(2), "reference": np.array([b"00123", b"1E5"], object)}
    proven = [gateway.proven(one)[0] for one in strings(infer(gateway, LOAN, COLUMNS | more, True).as_numpy("id"))]
    assert [(one["row"], one["reference"]) for one in proven] == list(zip(ROWS, ["00123", "1E5"]))


def test_every_bad_row_is_listed_with_its_case_before_anything_is_paid(start, tiny):
    gateway = start()
    instances = [ROW, ROW | {"age": None}, ROW, ROW | {"housing": "boat"}, ROW]
    references = ["a", "b", "c", "d", "c"]
    messages = {
        1: 'the column "age" needs a value; it was never missing in the model\'s data',
        3: 'the column "housing" has no category "boat"; it has "own", "rent"',
        4: "instances[2] has the same reference, and each needs its own",
    }
    refused = rows(*instances, references=references).send(gateway)
    assert refused.status_code == 400
    assert refused.json()["error"].splitlines() == [f'instances[{at}] (case "{references[at]}"): {why}' for at, why in messages.items()]
    *listed, rest = rows(*[instances[1]] * 5000).send(gateway).json()["error"].splitlines()
    assert rest == f"and {5000 - len(listed)} more"

    requests = [{"task": "table", "row": row, "reference": case} for row, case in zip(instances, references)]
    body = {"model": tiny[LOAN]["root"], "requests": requests, "offset": 100}
    expected = [{"index": 100 + at, "reference": references[at], "message": why.replace("instances[2]", "inputs[102]")} for at, why in messages.items()]
    assert gateway.http.post("/client/jobs/check", json=body).json() == {"refused": expected}
    assert gateway.http.post("/client/jobs/check", json=body | {"requests": requests[:1]}).json() == {"refused": []}
    run = gateway.http.post("/client/jobs?step=run", json=body)
    assert run.status_code == 400 and len(run.json()["detail"].splitlines()) == 3
    assert gateway.metric("spent_today_upal") == 0


def test_the_metadata_has_the_columns(gateway):
    model = triton.InferenceServerClient(gateway.url.removeprefix("http://")).get_model_metadata(LOAN, headers=gateway.headers)
    inputs, outputs = ([(port["name"], port["datatype"], port["shape"]) for port in model[side]] for side in ("inputs", "outputs"))
    assert inputs == [("age", "FP64", [-1]), ("housing", "BYTES", [-1]), ("verified", "BOOL", [-1])]
    assert outputs == [("label", "BYTES", [-1]), ("scores", "FP32", [-1, 2]), ("id", "BYTES", [-1])]


@pytest.mark.parametrize("binary", [True, False])
def test_triton_sends_columns(gateway, binary):
    result = infer(gateway, LOAN, COLUMNS, binary, ["id", "scores", "label"])
    expected = [[one["scores"]["approved"], one["scores"]["declined"]] for one in predictions(gateway, rows(*ROWS))]
    assert result.as_numpy("scores").tolist() == np.float32(expected).tolist() and strings(result.as_numpy("label")) == ["declined", "approved"]
    assert [gateway.proven(one)[0]["row"] for one in strings(result.as_numpy("id"))] == ROWS


@pytest.mark.parametrize("binary", [True, False])
def test_triton_sends_a_matrix(gateway, wine, binary):
    # tritonclient cannot write NaN in JSON.
    matrix = WINES if binary else np.nan_to_num(WINES)
    result = infer(gateway, wine, {"any name": matrix}, binary, ["label", "id"])
    written = [[None if np.isnan(number) else float(str(number)) for number in row] for row in matrix]
    assert [list(gateway.proven(one)[0]["row"].values()) for one in strings(result.as_numpy("id"))] == written
    expected = predictions(gateway, Request(f"/v1/models/{wine}:predict", {"instances": written}))
    assert strings(result.as_numpy("label")) == [one["label"] for one in expected]


def kserve_infer(gateway, protocol, model, request):
    client = kserve.InferenceRESTClient(kserve.RESTConfig(protocol=protocol, timeout=300))
    return asyncio.run(client.infer(gateway.url, request, model, gateway.headers))


@pytest.mark.parametrize("binary", [True, False])
@pytest.mark.parametrize("form", ["columns", "matrix"])
def test_kserve_sends_tensors(gateway, wine, form, binary):
    model, arrays = (LOAN, COLUMNS) if form == "columns" else (wine, {"rows": WINES[::2]})
    inputs = [kserve.InferInput(name, list(array.shape), np_to_triton_dtype(array.dtype)) for name, array in arrays.items()]
    for one, array in zip(inputs, arrays.values()):
        one.set_data_from_numpy(array, binary)
    result = kserve_infer(gateway, "v2", model, kserve.InferRequest(model, inputs))
    assert result.get_output_by_name("scores").as_numpy().tolist() == infer(gateway, model, arrays, True).as_numpy("scores").tolist()


def test_kserve_sends_records(gateway):
    assert [one["label"] for one in kserve_infer(gateway, "v1", LOAN, {"instances": ROWS})["predictions"]] == ["declined", "approved"]


def test_a_header_gives_the_reference_and_tells_requests_apart(gateway):
    for asked in rows(ROW), REQUESTS["embeddings"], REQUESTS["infer"]:
        ids = listed(gateway, request=job_of(asked.send(gateway, reference="Fall Ü-7".encode())))
        assert {gateway.proven(one)[0]["reference"] for one in ids} == {"Fall Ü-7"}
    chat = gateway.openai.chat.completions.create(**SAMPLE.body, extra_headers={"Palisade-Reference": "case-8"})
    assert listed(gateway, reference="case-8") == [f"{chat.id}-0"]

    job_of(rows(ROW).send(gateway, key="referenced", reference="a"))
    assert "Idempotency-Key" in rows(ROW).send(gateway, key="referenced", reference="b").text
    for asked, reference in (REQUESTS["rows"], "a"), (SAMPLE.but(metadata={"case": "1"}), "a"), (rows(ROW), b"\xff"):
        refused = asked.send(gateway, reference=reference)
        assert refused.status_code == 400 and "Palisade-Reference" in refused.text


def test_proofs_are_found_by_model_reference_and_time(start, tiny):
    def paged(**query):
        ids = []
        while True:
            page = gateway.http.get("/v1/proofs", params=query | {"limit": 2}).raise_for_status().json()
            ids += [proof["id"] for proof in page["data"]]
            if not page["has_more"]:
                return ids
            query["after"] = page["last_id"]

    gateway = start("--store-false", "honour")
    loans = []
    texts = []
    again = {"Palisade-Again": "true"}
    for store in True, False, True:
        loans += [one["id"] for one in predictions(gateway, rows(ROW, ROW, ROW, references=["a", "ab", "ac"], store=store).with_headers(again))]
        texts += [job_of(REQUESTS["embeddings"].but(input="1").with_headers(again).send(gateway, reference="a")) + "-0"]
    everything = gateway.http.get("/v1/proofs").json()["data"]
    assert [proof["id"] for proof in everything if proof["model"] == tiny[LOAN]["root"]] == loans
    assert paged(model=LOAN) == paged(model=tiny[LOAN]["root"]) == loans and paged(model=EMBEDDER) == texts
    # The reference of a request that is not stored is not stored either.
    assert paged(reference="ab") == loans[1::6] and paged(reference="a", model=EMBEDDER) == texts and len(paged(reference="a")) == 5
    assert paged(reference="a", request=loans[0]) == [loans[0]] and paged(reference="b") == paged(model="0" * 64) == []
    first, last = (datetime.datetime.fromtimestamp(everything[at]["created"], datetime.UTC).date() for at in (0, -1))
    day = datetime.timedelta(days=1)
    assert paged(model=LOAN, to=last, **{"from": first}) == loans
    assert paged(to=first - day) == paged(**{"from": last + day}) == paged(model="none") == []
    gateway.http.delete(f"/v1/proofs/{loans[1]}").raise_for_status()
    assert paged(reference="ab") == [loans[7]]
