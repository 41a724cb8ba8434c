"""A model with external data is the one that the command line makes of the same files."""

from __future__ import annotations

import json
import os
import subprocess
import tracemalloc
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import pytest
from onnx import helper, numpy_helper

from palisade import Model, PalisadeError
from palisade.model_file import open_model

ADDED = np.array([3, 4], "f4")
DATA = "sum.onnx.data"


def exported(**places: str) -> bytes:
    """Adds constants of the graph, a subgraph and a function to `x`.

    With `places` they are in another file, and every message has notes such as exporters leave.
    """

    def noted(message: Any) -> Any:
        if places:
            message.doc_string = "/home/alice/train.py"
            if hasattr(message, "metadata_props"):
                message.metadata_props.add(key="stack_trace", value=message.doc_string)
        return message

    def value(name: str) -> Any:
        return noted(helper.make_tensor_value_info(name, onnx.TensorProto.FLOAT, [2]))

    tensor = noted(numpy_helper.from_array(ADDED, "w"))
    for key, place in places.items():
        tensor.ClearField("raw_data")
        tensor.data_location = onnx.TensorProto.EXTERNAL
        tensor.external_data.add(key=key, value=place)
    constant = noted(helper.make_node("Constant", [], ["c"], value=tensor))
    attribute = noted(constant.attribute[0])
    opsets = [helper.make_opsetid("", 17), helper.make_opsetid("own", 1)]
    function = noted(helper.make_function("own", "F", [], ["c"], [constant], opsets))
    function.attribute_proto.append(attribute)
    function.value_info.append(value("c"))
    branch = noted(helper.make_graph([constant], "branch", [], [value("c")]))
    nodes = [
        helper.make_node("If", ["yes"], ["a"], then_branch=branch, else_branch=branch),
        helper.make_node("F", [], ["b"], domain="own"),
        helper.make_node("Sum", ["x", "w", "a", "b"], ["location"]),
    ]
    constants = [tensor, numpy_helper.from_array(np.ones((), bool), "yes")]
    graph = helper.make_graph(nodes, "main", [value("x")], [value("location")], constants)
    graph.value_info.append(value("a"))
    model = helper.make_model(graph, opset_imports=opsets, functions=[function], ir_version=10)
    return bytes(noted(model).SerializeToString())


def read(path: Path) -> bytes:
    with open_model(path) as file:
        return file.read()


@pytest.fixture
def model(tmp_path: Path) -> Path:
    """The path of a model beside its data, and beside files, links and a pipe of its user."""
    folder = tmp_path / "model"
    (folder / "secrets").mkdir(parents=True)
    for name in (DATA, f"../{DATA}", "secrets/password", ".netrc", "sum.data", "sum.onnx.key"):
        (folder / name).write_bytes(bytes(4) + ADDED.tobytes())
    for number, target in enumerate([f"../{DATA}", "sum.data", "/dev/zero"]):
        (folder / f"sum.onnx_data_{number}").symlink_to(target)
    os.mkfifo(folder / "sum.onnx_data_3")
    path = folder / "sum.onnx"
    path.write_bytes(exported(location=DATA, offset="4", length="8"))
    return path


REFUSED = [
    ({"location": "secrets/password"}, "not named like the model"),
    ({"location": "sum.data"}, "not named like the model"),
    ({"location": "sum.onnx.key"}, "not named like the model"),
    ({"location": ".netrc"}, "not named like the model"),
    ({"location": f"../{DATA}"}, "not named like the model"),
    ({"location": __file__}, "not named like the model"),
    ({"location": "sum.onnx_data_0"}, "symbolic link"),
    ({"location": "sum.onnx_data_1"}, "symbolic link"),
    ({"location": "sum.onnx_data_2"}, "symbolic link"),
    ({"location": "sum.onnx_data_3"}, "not a regular file"),
    ({"location": "sum.onnx_data_4"}, "No such file"),
    ({"location": DATA, "offset": "8", "length": "8"}, "shorter than the model says"),
    ({"location": DATA, "offset": "-4"}, "offset of external data is not a number"),
    ({"offset": "4"}, "no location"),
]


def test_external_data_is_inlined_and_notes_are_dropped(model: Path) -> None:
    assert read(model) == exported()
    model.write_bytes(exported(location=f"./{DATA}", offset="4"))
    assert read(model) == exported()


def test_other_models_stay_as_they_are(model: Path) -> None:
    model.write_bytes(onnx.ModelProto(doc_string="a note").SerializeToString() + exported())
    assert read(model) == model.read_bytes()


@pytest.mark.parametrize(("places", "why"), REFUSED)
def test_other_places_are_refused(model: Path, places: dict[str, str], why: str) -> None:
    model.write_bytes(exported(**places))
    with pytest.raises(PalisadeError, match=why) as caught:
        Model.of(model)
    assert caught.value.code == "model.refused"


def test_a_snapshot_reaches_only_its_own_blobs(tmp_path: Path) -> None:
    """The cache of Hugging Face consists of links, and a download can imitate it."""

    def snapshot(repository: str, blob: str) -> Path:
        folder, target = tmp_path / repository / "snapshots" / "0" / "onnx", tmp_path / blob
        for each in (folder, target.parent):
            each.mkdir(parents=True, exist_ok=True)
        target.write_bytes(ADDED.tobytes())
        (folder / DATA).symlink_to(target)
        (folder / "sum.onnx").symlink_to(target.with_name("00"))
        (folder / "sum.onnx").write_bytes(exported(location=DATA))
        return folder / "sum.onnx"

    assert read(snapshot("models--a", "models--a/blobs/ab")) == exported()
    assert read(snapshot("models--b", "blobs/ee/" + "e" * 64)) == exported()
    (tmp_path / "models--c").mkdir()
    (tmp_path / "models--c" / "blobs").symlink_to(tmp_path)
    for path in (
        snapshot("models--c", "models--c/blobs/ab"),
        snapshot("models--d", "models--a/blobs/ab"),
        snapshot("models--e", "models--e/blobs/key"),
        snapshot("backup", "backup/blobs/ab"),
    ):
        with pytest.raises(PalisadeError, match="symbolic link"):
            Model.of(path)


def test_data_is_streamed_up_to_the_limit(model: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    os.truncate(model.with_name(DATA), 8 << 20)
    model.write_bytes(exported(location=DATA))
    tracemalloc.start()
    with open_model(model) as file:
        size, peak = file.seek(0, os.SEEK_END), tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 8 << 20 < size
    monkeypatch.setattr("palisade.model_file.MODEL_BYTES_MAX", size - 1)
    with pytest.raises(PalisadeError, match=f"more than {size - 1} bytes"):
        Model.of(model)


@pytest.mark.binary
def test_the_command_line_makes_and_refuses_the_same_models(palisade: Path, model: Path) -> None:
    def call(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
        command = [palisade, "--output", "json", "model", *arguments]
        environment = os.environ | {"XDG_DATA_HOME": str(model.parents[1] / "data")}
        return subprocess.run(command, capture_output=True, text=True, env=environment, check=False)

    inputs = model.with_name("x.npy")
    np.save(inputs, ADDED)
    commands: list[list[str | Path]] = [["run", model, "--input", inputs]]
    commands += [["import", model], ["import", model.parent]]
    root = Model.of(model).file.reference.model_root().hex()
    for command in commands:
        done = call(*command)
        assert done.returncode == 0, done.stdout + done.stderr
        assert root in json.loads(done.stdout).values()
    for places, why in REFUSED:
        model.write_bytes(exported(**places))
        for command in commands:
            done = call(*command)
            assert done.returncode != 0
            assert why in done.stdout + done.stderr
