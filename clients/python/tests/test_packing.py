"""Rows that stay together are divided and refused exactly as if each came alone."""

import numpy as np
import pytest

from palisade.checked import Checked, Packer, positions_of, references_of, refusing, request_list
from palisade.columnar import Columns


def rows(sizes: list[int]) -> Checked:
    every = range(len(sizes))
    columns = Columns({"n": np.array(every)}, len(sizes))
    labels = [f"label-{at}" for at in every]
    return Checked(every, labels, [f"A-{at}" for at in every], sizes, columns, every)


def packed(inputs: list[Checked], count_max: int, bytes_max: int) -> list[list[Checked]]:
    packer = Packer(lambda _: (count_max, bytes_max))
    lists = [full for each in inputs for full in packer.add(each)]
    return [*lists, packer.take()] if packer.waiting else lists


@pytest.mark.parametrize(
    ("sizes", "lengths"),
    [
        ([1] * 7, [3, 3, 1]),
        ([5, 5, 5, 5], [3, 1]),
        ([6, 5, 1], [2, 1]),
        ([11, 11, 0, 11], [1, 1, 2]),
    ],
)
def test_a_list_ends_when_it_is_full_or_beyond_its_bytes(
    sizes: list[int], lengths: list[int]
) -> None:
    whole = rows(sizes)
    for inputs in ([whole], [whole.part(at, at + 1) for at in range(len(sizes))]):
        lists = packed(inputs, count_max=3, bytes_max=10)
        assert [len(positions_of(it)) for it in lists] == lengths
        parts = [part for it in lists for part in it]
        assert positions_of(parts) == list(range(len(sizes)))
        assert references_of(parts) == whole.references
        assert [at for _, some in request_list(parts).parts for at in some] == positions_of(parts)


@pytest.mark.parametrize("bad", [[0], [4], [1, 2], [0, 2, 4], [0, 1, 2, 3, 4]])
def test_a_refused_row_keeps_its_first_cause_and_leaves_the_others(bad: list[int]) -> None:
    block = refusing([rows([1] * 5)], dict.fromkeys(bad, "first cause"))
    block = refusing(block, dict.fromkeys(bad, "second cause"))
    assert positions_of(block) == [0, 1, 2, 3, 4]
    assert positions_of(it for it in block if it.error) == bad
    errors = [it.error for it in block if it.error]
    assert [(it.position, it.label, it.reference) for it in errors] == [
        (at, f"label-{at}", f"A-{at}") for at in bad
    ]
    assert all("first cause" in it.detail for it in errors)
