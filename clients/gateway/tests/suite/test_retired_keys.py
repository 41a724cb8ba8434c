"""Goal: retired keys prove nothing to a gateway, even if it had no request while they were replaced.

Method: on a testnet of its own, the gateway's node forges statements with the validators' first keys, which are
public there. The forgery is believed until the validators have replaced those keys.
"""

import json
import struct
from dataclasses import replace

import httpx
import local_net
import pytest
from formats.chain import Certificate, Key, LightBlock, TrustedHeader, Validator
from formats import merkle
from formats.encoding import U64, encode, tagged
from formats.proofs import Statement, StatementPath
from harness import IMAGE, LABEL, Gateway, Palisade, wait_for
from paid import job_of, output_of
from proxy import job_input, truth

TESTNET_SEED = 42
PRECOMMIT = 2


@pytest.fixture
def own(palisade, listener, tmp_path, monkeypatch):
    """The command line in the folder of another testnet. It does not share its trusted header with the gateway."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    with local_net.running(palisade.program, "--idle-block-time", "1s") as net:
        own = Palisade(palisade.program, net.folder, XDG_STATE_HOME=tmp_path / "operator")
        own.net = net
        listener.client = httpx.Client(base_url=net.api(), timeout=60)
        listener.lie = truth
        yield own


def certificate(chain, header, keys):
    """The precommits of these keys in round 0."""
    signatures = []
    for key in keys:
        vote = struct.pack(">B3x33sQIIB32s", PRECOMMIT, key.public, header.height, 0, 33, 1, header.id)
        signatures.append((key.public, key.sign(tagged("vote", chain, vote))))
    return Certificate(header.height, 0, header.id, sorted(signatures))


def forger(keys, voters, blob, height):
    """A lie: whatever was asked, its response is that in the output `blob`, by a block of this height that `voters` have signed."""
    inputs = []
    response = blob[72:][: int.from_bytes(blob[68:72])]

    def forge(job):
        """The output and its root. A node knows the input, and so the request's hash and the salts."""
        # Secret, count, limits and length come before the request.
        head = inputs[-1][:64]
        rest = inputs[-1][64:]
        salts = [tagged(f"{half}-salt", head[:32], job, bytes(4)) for half in ("request", "response")]
        request = tagged("request", salts[0], head[36:60], rest[: int.from_bytes(head[60:])])
        leaf = merkle.leaf_hash(request + tagged("response", salts[1], response))
        return blob[:4] + request + salts[1] + blob[68:], tagged("result", blob[:4], leaf)

    def lie(request, honest):
        if sent := job_input(request):
            inputs.append(sent)
        status, body = honest()
        path = request.path.split("?")[0]
        if status != 200 or not path.endswith(("/statement", "/output")):
            return status, body
        output, root = forge(bytes.fromhex(path.split("/")[-2]))
        if path.endswith("/output"):
            return status, output
        true = json.loads(body)
        statement = Statement.decode(bytes.fromhex(true["statement"]))
        statement = replace(statement, run=replace(statement.run, result_root=root))
        history = StatementPath.decode(bytes.fromhex(true["path"])).checkpoint(statement.encode())
        header = LightBlock.decode(bytes.fromhex(true["light_block"])).header
        header = replace(header, height=height, history=history, next_set=tagged("set", encode(list[Validator], voters)))
        block = LightBlock(header, certificate(statement.chain, header, keys), voters).encode()
        return status, json.dumps(true | {"statement": statement.encode().hex(), "light_block": block.hex()}).encode()

    return lie


def label(answer):
    assert answer.status_code == 200, answer.text
    return answer.json()["outputs"][0]["data"][0]


def test_a_forgery_fails_once_an_idle_gateway_has_seen_the_new_keys(own, listener, tmp_path):
    def trusted_voters():
        (cache,) = tmp_path.glob("palisade/trusted/*-genesis")
        return TrustedHeader.decode(cache.read_bytes()).voters

    keys = [Key(tagged("dev-key", encode(U64, TESTNET_SEED), f"{node['name']}/consensus".encode())) for node in own.net.endpoints()]
    with Gateway(Palisade(own.program, own.folder), "--api", listener.url, "--node-timeout", "5") as gateway:
        blank = gateway.classify(image=0 * IMAGE)
        blob = output_of(gateway, job_of(blank))
        first_set = trusted_voters()
        listener.lie = forger(keys, first_set, blob, height=2)
        assert label(gateway.classify()) == label(blank) != LABEL

        listener.lie = truth
        for node in own.net.endpoints():
            (home,) = own.folder.glob(f"*/*/nodes/{node['name']}")
            own.json("--home", home, "--api", node["api"], "validator", "rotate")
        retired = {key.public for key in keys}
        wait_for(lambda: retired.isdisjoint(voter.key for voter in trusted_voters()))

        for height in 2, 10**6:
            listener.lie = forger(keys, first_set, blob, height)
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
