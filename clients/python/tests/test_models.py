"""Arrays keep their types both ways, and what a model does not take is told before it is sent."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

import forge
from palisade import Model, PalisadeError
from palisade.protocol.encoding import MalformedError, u8, u16, u64
from palisade.protocol.tensors import DTYPES, STRING, elements_of, read_result

EXAMPLES = forge.REPOSITORY / "examples"


def message(*fields: tuple[int, int | bytes]) -> bytes:
    """A Protocol Buffers message of short numbers and byte strings."""
    parts = []
    for number, value in fields:
        if isinstance(value, int):
            parts.append(bytes([number << 3, value]))
        else:
            low, high = len(value) & 127, len(value) >> 7
            length = bytes([low | 128, high] if high else [low])
            parts.append(bytes([number << 3 | 2]) + length + value)
    return b"".join(parts)


def model_of(*dims: int, dtype: int = 1, constants: bytes = b"") -> bytes:
    """An ONNX file with one input `x` and no node."""
    shape = message(*((1, message((1, dim))) for dim in dims))
    tensor = message((1, dtype), (2, shape))
    value = message((1, b"x"), (2, message((1, tensor))))
    return message((7, message((11, value), (12, value)) + constants))


def blob(dtype: int, dims: tuple[int, ...], elements: bytes) -> bytes:
    return forge.padded(
        bytes(32)
        + u16(1)
        + b"\1y"
        + u8(dtype)
        + u8(len(dims))
        + b"".join(map(u64, dims))
        + elements
    )


def test_every_type_comes_back_as_it_went() -> None:
    for code, (_, name) in DTYPES.items():
        array: Any = np.arange(6).reshape(2, 3)
        array = array.astype(str) if code == STRING else array.astype("u1").astype(name)
        found, elements = elements_of(array)
        assert found == code
        (tensor,) = read_result(blob(code, (2, 3), elements))
        assert np.array_equal(tensor.array(), array)
        assert tensor.array().dtype == (object if code == STRING else array.dtype)


def test_order_in_memory_does_not_matter() -> None:
    array = np.arange(6, dtype="f4").reshape(2, 3)
    for same in (np.asfortranarray(array), array.astype(">f4"), array[::-1][::-1]):
        assert elements_of(same) == elements_of(array)


def test_examples_describe_themselves() -> None:
    digits = Model.of(EXAMPLES / "digits" / "digits.onnx")
    assert repr(digits) == "Model(digits: image f32[N, 1, 8, 8] -> probs f32[N, 10], label i64[N])"
    wine = Model.of(EXAMPLES / "wine" / "wine.onnx")
    assert repr(wine).startswith("Model(wine: X f32[N, 13] -> output_label string[N]")


def test_no_output_is_left_out_silently() -> None:
    def with_outputs(count: int) -> Model:
        outputs = (message((12, message((1, b"y%d" % at)))) for at in range(1, count))
        return Model(model_of(1, constants=b"".join(outputs)))

    assert len(with_outputs(64).chosen([])) == 64
    model = with_outputs(65)
    assert b"y64" in model.file.manifest
    assert [port.name for port in model.chosen(["y64", "x"])] == ["y64", "x"]
    with pytest.raises(PalisadeError, match="65 outputs, but a job returns at most 64"):
        model.chosen([])
    with pytest.raises(PalisadeError, match="more than 1024 outputs"):
        with_outputs(1_025)


def test_a_model_that_is_too_large_names_the_parameter() -> None:
    file = model_of(1)
    Model(file).check_size(len(file))
    with pytest.raises(PalisadeError, match=f"model_bytes_max is {len(file) - 1}"):
        Model(file).check_size(len(file) - 1)


def test_a_model_may_be_an_object_of_onnx() -> None:
    file = (EXAMPLES / "demo" / "echo.onnx").read_bytes()
    given = SimpleNamespace(SerializeToString=lambda: file)
    assert Model.of(given).file.data == file


def test_lists_are_converted_and_arrays_are_not() -> None:
    model = Model(model_of(2))
    expected = model.input(np.array([1, 2], "f4"), bytes(32))
    assert model.input([1, 2], bytes(32)) == model.input({"x": [1.0, 2.0]}, bytes(32)) == expected
    integers = Model(model_of(2, dtype=7))
    with pytest.raises(PalisadeError, match=r"f64 in place of i64; x\.astype\('int64'\)"):
        integers.input([1.5, 2])


@pytest.mark.parametrize(
    ("inputs", "why"),
    [
        ({"y": [1.0, 2.0]}, "missing: 'x'; unknown: 'y'"),
        ({}, "missing: 'x'"),
        ({"x": [1.0, 2.0], "y": 1}, "unknown: 'y'"),
        (np.zeros(2), r"x\.astype\('float32'\)"),
        (np.zeros(3, "f4"), r"shape \[3\]"),
        (np.zeros((2, 1), "f4"), r"shape \[2, 1\]"),
        (np.array(["a", "b"]), "string in place of f32"),
        (np.array([1, 2], object), "int in an array of text"),
        (np.zeros(2, "c8"), "complex64"),
    ],
)
def test_misfits_are_told_with_what_the_model_takes(inputs: Any, why: str) -> None:
    with pytest.raises(PalisadeError, match=why) as caught:
        Model(model_of(2)).input(inputs)
    assert caught.value.code == "input.refused"
    assert "The model takes x f32[2]" in str(caught.value)


@pytest.mark.parametrize(
    ("file", "why"),
    [
        (b"", "0 bytes"),
        (b"not a model", "no ONNX file"),
        (b"\x80" * 20, "a number without end"),
        (model_of(2)[:-1], "ends beyond it"),
        (model_of(2, dtype=14), "without the element type"),
        (model_of(2, constants=message((5, message((8, b"w"), (14, 1))))), r"onnx\.load"),
        (message((7, message((11, b"")) * 257)), "more than 256 inputs"),
    ],
)
def test_files_that_are_no_models_are_refused(file: bytes, why: str) -> None:
    with pytest.raises(PalisadeError, match=why) as caught:
        Model(file)
    assert caught.value.code == "model.refused"


def test_a_scalar_has_no_axes() -> None:
    scalar = Model(model_of())
    assert scalar.input(np.float32(1)).data[32:] == scalar.input(1).data[32:]
    with pytest.raises(PalisadeError, match=r"shape \[1\]"):
        scalar.input([1.0])


def test_constants_are_no_inputs() -> None:
    listed = model_of(2, constants=message((5, message((8, b"x")))))
    assert Model(listed).inputs == []


@pytest.mark.parametrize(
    "result",
    [
        b"",
        u16(0),
        u16(65) + bytes(99),
        blob(1, (1 << 63, 1 << 63), b""),
        blob(1, (200,), bytes(7)),
        blob(1, (2,), bytes(8) + b"\1"),
        blob(1, (1,), b"\0\0\xc0\xff"),
        blob(1, (1,), b"\1\0\x80\x7f"),
        blob(9, (3,), b"\0\2\1"),
        blob(STRING, (1,), b"\1\0\0\0\xff"),
        blob(STRING, (1 << 60,), b"\0\0\0\0"),
        blob(15, (1,), bytes(8)),
    ],
)
def test_blobs_that_are_no_results_are_refused(result: bytes) -> None:
    with pytest.raises(MalformedError):
        read_result(result)
