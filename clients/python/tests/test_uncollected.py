"""A job whose answers validators have deleted does not block its case."""

from __future__ import annotations

import pytest

from palisade import Client, UnprovenError
from proxy import Liar
from support import ECHO, Net


def test_the_models_file_computes_the_answer_that_nobody_has_collected(
    net: Net, liar: Liar
) -> None:
    liar.alters_outputs = True
    with Client(liar.url, chain=net.genesis) as client, pytest.raises(UnprovenError) as lost:
        client.run(ECHO, [5], reference="uncollected")
    liar.lacks_outputs = True
    with Client(liar.url, chain=net.genesis) as client:
        before = net.balance(client.address)
        result = client.run(ECHO, [5], reference="uncollected")
        assert (result.earlier, result.proof.job) == (True, lost.value.job)
        assert net.balance(client.address) == before
