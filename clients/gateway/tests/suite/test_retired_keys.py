"""Goal: retired keys prove nothing to a gateway, even if it had no request while they were replaced.

Method: on a testnet of its own, the gateway's node forges statements with the validators' first keys, which are
public there. The forgery is believed until the validators have replaced those keys.
"""

import base64
import json
import sys
from dataclasses import replace

import httpx
import local_net
import pytest
from harness import IMAGE, LABEL, ROOT, Gateway, Palisade, wait_for
from palisade.proof import Statement, StatementPath
from palisade.protocol.blocks import Header
from palisade.protocol.digests import tagged
from palisade.protocol.encoding import Reader, u64
from palisade.protocol.light_client import TrustedHeader
from proxy import truth

sys.path.append(str(ROOT / "clients/python/tests"))
import forge


@pytest.fixture
def own(palisade, listener, tmp_path, monkeypatch):
    """The command line in the folder of another testnet. It does not share its trusted header with the gateway."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    with local_net.running(palisade.program) as net:
        own = Palisade(palisade.program, net.folder, XDG_STATE_HOME=tmp_path / "operator")
        own.net = net
        listener.client, listener.lie = httpx.Client(base_url=net.api(), timeout=60), truth
        yield own


def forger(blob, height):
    """A lie: whatever was asked, its output is `blob`, by a block of this height."""
    first_set = forge.Chain().voters

    def lie(request, honest):
        status, body = honest()
        path = request.path.split("?")[0]
        if status != 200 or not path.endswith(("/statement", "/output")):
            return status, body
        if path.endswith("/output"):
            return status, blob
        true = json.loads(body)
        statement = Statement.decode(bytes.fromhex(true["statement"]))
        statement = replace(statement, run=replace(statement.run, result_root=tagged("result", blob)))
        history = StatementPath.decode(bytes.fromhex(true["path"])).history_path(statement).checkpoint()
        old = Header.read(Reader(bytes.fromhex(true["light_block"])))
        header = b"\1" + u64(height) + u64(old.time_ms) + old.parent + old.state_root + history.encode() + old.body
        header += first_set.digest() + bytes(32 + 4 + 80 + 64)
        block = header + forge.certificate(statement.chain, height, tagged("block", header), first_set) + first_set.encode()
        return status, json.dumps(true | {"statement": statement.encode().hex(), "light_block": block.hex()}).encode()

    return lie


def label(answer):
    assert answer.status_code == 200, answer.text
    return answer.json()["outputs"][0]["data"][0]


def test_a_forgery_fails_once_an_idle_gateway_has_seen_the_new_keys(own, listener, tmp_path):
    with Gateway(own, "--api", listener.url, "--node-timeout", "5") as gateway:
        blank = gateway.classify(image=0 * IMAGE)
        blob = base64.b64decode(gateway.http.get(f"/v1/proofs/{blank.headers['x-request-id']}").json()["output"])
        listener.lie = forger(blob, height=2)
        assert label(gateway.classify()) == label(blank) != LABEL

        listener.lie = truth
        for node in own.net.endpoints():
            (home,) = own.folder.glob(f"*/*/nodes/{node['name']}")
            own.json("--home", home, "--api", node["api"], "validator", "rotate")
        (cache,) = tmp_path.glob("palisade/trusted/*-genesis")
        retired = {member.key for member in forge.CHAIN.voters.members}
        wait_for(lambda: retired.isdisjoint(member.key for member in TrustedHeader.read(Reader(cache.read_bytes())).voters.members))

        for height in 2, 10**6:
            listener.lie = forger(blob, height)
            refused = gateway.classify()
            assert refused.status_code == 502, refused.text
        listener.lie = truth
        assert label(gateway.classify()) == LABEL


def test_a_gateway_pays_only_on_the_chain_of_its_checkpoint(palisade, start):
    true = palisade.json("chain", "checkpoint")["checkpoint"]
    with start("--checkpoint", f"{true.split(':')[0]}:{'0' * 64}", "--node-timeout", "5") as gateway:
        refused = gateway.classify()
        assert (refused.status_code, gateway.metric("jobs_signed_total")) == (503, 0) and "checkpoint" in refused.text
    assert label(start("--checkpoint", true).classify()) == LABEL
    assert palisade.fails("gateway", "--checkpoint", "http://example.org")["code"] == "checkpoint.invalid"
