"""Against real validators: a testnet of this module's own, in a temporary directory."""

from __future__ import annotations

import contextlib
import io
import json
import re
import runpy
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest
from onnx import TensorProto, helper
from PIL import Image
from sigstore._internal import merkle
from sigstore.errors import VerificationError
from skl2onnx import to_onnx
from sklearn.datasets import load_breast_cancer
from sklearn.tree import DecisionTreeClassifier
from test_models import message

import forge
from palisade import (
    Action,
    Amount,
    Client,
    JobError,
    Model,
    PalisadeError,
    Wallet,
    update_proof,
    verify,
)
from palisade.confirmation import wait_until
from palisade.errors import problem
from palisade.files import state_folder
from palisade.payments import send_next
from palisade.pricing import _estimate
from palisade.proof import Checkpoint, Proof
from palisade.protocol.identifiers import address_text
from palisade.protocol.manifests import CHUNK_BYTES
from palisade.protocol.transactions import transfer
from palisade.testnet import Testnet as NetFiles
from palisade.transport import Transport

pytestmark = pytest.mark.binary
EXAMPLES = forge.REPOSITORY / "examples"
DIGITS = EXAMPLES / "digits"
TRUTH = [int(label) for label in (DIGITS / "samples" / "labels.txt").read_text().split()[1::2]]
IMAGE = np.load(DIGITS / "samples" / "digit-00.npy")
HERE = Path(__file__).parents[1]


class Testnet:
    """The directory in which `palisade` finds the net, as a user would."""

    __test__ = False

    def __init__(self, binary: Path, directory: Path) -> None:
        self._binary = binary
        self.directory = directory

    def run(self, *arguments: str) -> dict[str, object]:
        """The document that a command prints."""
        command = [str(self._binary), "--output", "json", *arguments]
        run = subprocess.run(command, cwd=self.directory, capture_output=True, check=False)
        assert run.returncode == 0, run.stderr.decode()
        document: dict[str, object] = json.loads(run.stdout)
        return document


@pytest.fixture(scope="module")
def net(palisade: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Testnet]:
    net = Testnet(palisade, tmp_path_factory.mktemp("net"))
    (net.directory / "examples").symlink_to(EXAMPLES)
    try:
        net.run("testnet", "up", "--detach")
        yield net
    finally:
        net.run("testnet", "down", "--purge")


@pytest.fixture
def client(net: Testnet, monkeypatch: pytest.MonkeyPatch) -> Client:
    monkeypatch.chdir(net.directory)
    monkeypatch.setenv("PALISADE_HOME", str(net.directory / "home"))
    return Client.testnet()


def new_model(name: str) -> Model:
    """A model that nobody has registered: its name is part of its root."""
    return Model((DIGITS / "digits.onnx").read_bytes(), name)


def settled_balance(client: Client) -> Amount:
    node = client._node
    wait_until(node, lambda: node.transport.get("/v1/chain")["compartments"]["escrow"] == "0")
    return client.balance()


def test_the_readme_runs(client: Client) -> None:
    """Every Python example but the one for other networks, and the output that is shown."""
    text = (HERE / "README.md").read_text()
    shown = re.search(r"```\n(\[4\] .*)\n```", text)
    assert shown is not None
    code = re.findall(r"```python\n(.*?)```", text, re.DOTALL)
    local = [block for block in code if "node.example" not in block]
    assert (len(code), len(local)) == (7, 6)
    printed, names = io.StringIO(), {"client": client}
    with contextlib.redirect_stdout(printed):
        for block in local:
            exec(block, names)
    seats = re.compile(r"\((\w+(?:, \w+)+)\)")
    assert seats.sub("", printed.getvalue()) == seats.sub("", shown[1] + "\n")
    assert list(names["labels"]) == TRUTH[:6]  # type: ignore[call-overload]


def test_the_cost_is_what_is_gone(client: Client) -> None:
    """With rent, load, reserved fuel and a priority fee."""
    before = settled_balance(client)
    result = client.run(new_model("cost"), IMAGE, priority_fee=5_000)
    assert result.rent > 15_625
    assert before - settled_balance(client) == result.cost + result.rent


def test_prices_are_those_of_the_node(client: Client) -> None:
    job = client.submit(DIGITS / "digits.onnx", np.repeat(IMAGE, 500, axis=0))
    job.result()
    assert job.sent
    assert int(_estimate(client._node, job.sent.spec)["max_price"]) == job.sent.spec.max_price


def test_parallel_processes_register_a_new_model_once(client: Client) -> None:
    Path("parallel.onnx").write_bytes((DIGITS / "digits.onnx").read_bytes())
    script = (
        "import numpy, palisade; x = numpy.zeros((1, 1, 8, 8), 'f4');"
        "r = palisade.Client.testnet().run('parallel.onnx', x); print(int(r.cost), int(r.rent))"
    )
    before = settled_balance(client)
    with ThreadPoolExecutor(3) as threads:
        printed = threads.map(subprocess.check_output, [[sys.executable, "-c", script]] * 3)
    costs, rents = zip(*(map(int, line.split()) for line in printed), strict=True)
    assert rents.count(0) == 2
    assert before - settled_balance(client) == sum(costs) + sum(rents)


def test_a_pushed_model_is_ready_for_others(client: Client) -> None:
    model = new_model("pushed")
    assert client.lease(model).state == "unregistered"
    first, longer = client.push(model), client.push(model, days=30)
    assert len(first.lease.holders) >= 3
    assert longer.rent > 20 * first.rent
    assert client.push(model, days=2).rent == 0
    assert Client.testnet(account="client-1").run(model, IMAGE, priority_fee="auto").rent == 0


def test_a_long_job_needs_no_fuel_limit(client: Client) -> None:
    before = settled_balance(client)
    result = client.run(DIGITS / "digits.onnx", np.repeat(IMAGE, 12_000, axis=0), outputs=["label"])
    assert result.cost > result.proof.cost, "the first attempt was a short job"
    assert before - settled_balance(client) == result.cost + result.rent


def test_the_command_line_verifies_a_proof_of_python(net: Testnet, client: Client) -> None:
    model, sample = DIGITS / "digits.onnx", DIGITS / "samples" / "digit-01.npy"
    proof = client.run(model, np.load(sample), note={"case": "17"}).proof
    proof.save(file := net.directory / "python.json", with_input=True)
    assert file.stat().st_size <= 8_000
    expected = ["--model", str(model), "--input", str(sample), "--job", proof.job]
    told = net.run("verify", file.name, "--checkpoint", proof.checkpoint, *expected)
    own = verify(file, checkpoint=proof.checkpoint, model=model).report.to_json()
    for name in ("verdict", "headline", "chain", "job", "model", "note", "caveats"):
        assert told[name] == own[name]
    assert client.job(proof.job).result().proof.to_bytes() == proof.to_bytes()
    client.run(model, np.load(sample))
    later, urls = client.checkpoint(), NetFiles("default", ".").urls
    assert later != proof.checkpoint
    file.write_bytes(update_proof(file, checkpoint=later, history=urls))
    assert net.run("verify", file.name, "--checkpoint", later)["verdict"] == "proven"


@pytest.mark.usefixtures("client")
def test_python_verifies_a_proof_of_the_command_line(net: Testnet) -> None:
    model, sample = DIGITS / "digits.onnx", DIGITS / "samples" / "digit-01.npy"
    job = ["--model", str(model), "--input", str(sample)]
    net.run("job", "submit", *job, "--watch", "--proof", "command.json")
    url = NetFiles("default", ".").urls[0]
    for source in (url, f"{url}/v1/history"):
        shown = verify("command.json", checkpoint=source, model=model, inputs=np.load(sample))
        assert shown.outputs
        assert shown.outputs["label"].tolist() == TRUTH[1:2]


def test_a_stock_rfc_6962_library_confirms_the_history(client: Client) -> None:
    """Sigstore verifies the log of Rekor with this code. It has no public name for it."""
    image = np.load(DIGITS / "samples" / "digit-00.npy")
    first, _, _ = (client.run(DIGITS / "digits.onnx", image) for _ in range(3))
    node, proof = client._node.transport, Proof.parse(first.proof.to_bytes())
    newest = Checkpoint.parse(node.exchange("GET", "/v1/history/checkpoint").decode().strip())
    # The job is alone in its block, so its statement's hash is the root of the block's results.
    index, leaf = proof.path.index, proof.path.block + merkle._hash_leaf(proof.statement.encode())
    siblings = node.get(f"/v1/history/path?index={index}&size={newest.size}")["siblings"]

    def confirm(body: bytes) -> None:
        path = SimpleNamespace(log_index=index, tree_size=newest.size, root_hash=newest.root)
        path.hashes = [bytes.fromhex(sibling) for sibling in siblings]
        inner = SimpleNamespace(inclusion_proof=path, canonicalized_body=body)
        entry: Any = SimpleNamespace(_inner=inner)
        merkle.verify_merkle_inclusion(entry)

    confirm(leaf)
    with pytest.raises(VerificationError, match="invalid root hash"):
        confirm(leaf + b"!")

    full, rest = divmod(newest.size, 256)
    names = [f"{number:03}" for number in range(full)] + [f"{full:03}.p/{rest}"] * bool(rest)
    tiles = b"".join(node.exchange("GET", f"/v1/history/tile/0/{name}") for name in names)
    level = [tiles[at : at + 32] for at in range(0, len(tiles), 32)]
    assert level[index] == merkle._hash_leaf(leaf)
    while len(level) > 1:
        unpaired = level[len(level) // 2 * 2 :]
        level = [*map(merkle._hash_children, level[::2], level[1::2]), *unpaired]
    assert level == [newest.root]


def test_a_client_starts_from_a_checkpoint(net: Testnet, client: Client) -> None:
    job = client.submit(DIGITS / "digits.onnx", np.load(DIGITS / "samples" / "digit-01.npy"))
    label, files = job.result().outputs["label"], NetFiles("default", net.directory)
    checkpoint = str(net.run("chain", "checkpoint")["checkpoint"])
    wallet = files.wallet("client-0")
    pinned = Client(files.urls, wallet, chain=files.genesis, checkpoint=checkpoint)
    assert pinned.job(job.id).result().outputs["label"] == label


def test_the_command_line_shares_the_trusted_header(net: Testnet, client: Client) -> None:
    """No block ends this checkpoint, so a client gets further only by the other one's cache."""
    files, root = NetFiles("default", "."), "0" * 64
    cache = state_folder() / "trusted" / f"{client._node.genesis.id.hex()}-genesis"
    pinned = cache.with_name(cache.name.replace("genesis", root))
    reader = Client(files.urls, chain=files.genesis, checkpoint=f"1:{root}")
    with pytest.raises(PalisadeError, match="not the last one of the checkpoint"):
        reader.checkpoint()
    net.run("chain", "checkpoint")
    cache.replace(pinned)
    reader.checkpoint()
    client.checkpoint()
    cache.replace(pinned)
    net.run("chain", "checkpoint", "--checkpoint", f"1:{root}")


def test_the_command_line_resends_what_python_had_rejected(
    net: Testnet, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every node says no, and one gets the transaction included all the same."""

    def reject(*_: object) -> None:
        raise problem({"code": "tx.insufficient_balance"}, 422)

    payee = address_text(b"\6" * 20)
    monkeypatch.setattr(client._node, "post", reject)
    with pytest.raises(PalisadeError) as caught:
        client.transfer(payee, 100)
    sent = caught.value.sent
    assert sent
    client._node.transport.post("/v1/tx", sent.data)
    wait_until(client._node, lambda: client.balance(payee) > 0)
    assert net.run("account", "transfer", payee, "100upal")["tx"] == sent.id.hex()
    assert client.balance(payee) == 100


def test_manifests_are_those_of_the_command_line(net: Testnet, client: Client) -> None:
    """Both name a model by the same root, so it is not sent twice."""
    rows = {
        DIGITS / "digits.onnx": DIGITS / "samples" / "digit-00.npy",
        EXAMPLES / "wine" / "wine.onnx": EXAMPLES / "wine" / "samples.npy",
    }
    for model, arrays in rows.items():
        job = client.submit(model, np.load(arrays))
        job.result()
        mine = net.run("job", "show", job.id)
        theirs = net.run("job", "estimate", "--model", str(model), "--input", str(arrays))
        assert mine["model_root"] == theirs["model"]


def test_text_and_long_results(client: Client) -> None:
    wines = np.load(EXAMPLES / "wine" / "samples.npy")
    labels = (EXAMPLES / "wine" / "labels.txt").read_text().split()
    assert (
        client.run(EXAMPLES / "wine" / "wine.onnx", wines).outputs["output_label"].tolist()
        == labels
    )
    long = np.arange(5_000, dtype="f4")
    echoed = client.run(EXAMPLES / "demo" / "echo.onnx", long).outputs["y"]
    assert np.array_equal(echoed, long)
    assert echoed.dtype == long.dtype


def test_many_jobs_at_once(client: Client) -> None:
    """Each is paid once, and joining them gives the same results for less."""
    images = [np.load(DIGITS / "samples" / f"digit-{number:02}.npy") for number in range(20)]
    before = client.balance()
    results = client.map(DIGITS / "digits.onnx", images, parallel=20)
    labels = [int(result.outputs["label"][0]) for result in results]
    # The model mistakes one of these digits; a wrong order would show in two places at least.
    assert sum(label != truth for label, truth in zip(labels, TRUTH, strict=True)) <= 1
    assert before - client.balance() == sum(result.cost + result.rent for result in results)
    joined = client.map(DIGITS / "digits.onnx", images, per_job=8)
    for together, alone in zip(joined, results, strict=True):
        assert np.array_equal(together.outputs["probs"], alone.outputs["probs"])
    assert len({result.proof.job for result in joined}) == 3


def test_connections_stay_open(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    image = np.load(DIGITS / "samples" / "digit-00.npy")
    client.run(DIGITS / "digits.onnx", image)
    monkeypatch.setattr(Transport, "connect", lambda *_: pytest.fail("a new connection"))
    client.run(DIGITS / "digits.onnx", image)


def test_a_refused_model_is_told_and_paid(client: Client) -> None:
    shape = message((1, message((1, 1))))
    value = message((1, message((1, 1), (2, shape))))
    node = message((1, b"x"), (2, b"y"), (4, b"NoSuchOperator"))
    ports = ((11, message((1, b"x"), (2, value))), (12, message((1, b"y"), (2, value))))
    model = message((1, 8), (7, message((1, node), *ports)), (8, message((2, 17))))
    with pytest.raises(JobError, match="engine_refused, it uses an operator") as caught:
        client.run(model, [1.0])
    assert caught.value.proof.cost > 20_000
    assert caught.value.transaction is not None


def test_a_wallet_serves_both(net: Testnet, client: Client) -> None:
    """A key made here pays for a job here and moves money on the command line."""
    wallet = Wallet.create(net.directory / "wallet.json", "pass")
    password = net.directory / "password"
    password.write_text("pass\n")
    password.chmod(0o600)
    sent = client.transfer(wallet.address, Amount.pal("1.5"))
    assert client.balance(wallet.address) == Amount.pal("1.5")
    assert net.run("tx", "show", sent)["status"] == "included"
    own = Client(str(net.run("testnet", "endpoints")["api"]), "wallet.json", password="pass")
    own.run(DIGITS / "digits.onnx", np.load(DIGITS / "samples" / "digit-02.npy"))
    home = ["--home", "imported", "--password-file", "password"]
    import_key = ["keys", "import", "--role", "wallet", "--keystore", "wallet.json"]
    assert net.run(*home, *import_key)["address"] == wallet.address


def test_the_command_line_shares_the_nonces(net: Testnet, client: Client) -> None:
    """Equal payments of both at the same time are all made."""

    def pay(number: int) -> str:
        if number % 2:
            return client.transfer(client.address, 5)
        return str(net.run("account", "transfer", client.address, "5upal")["tx"])

    with ThreadPoolExecutor(8) as threads:
        assert len(set(threads.map(pay, range(16)))) == 16


def test_the_same_bytes_count_once(client: Client) -> None:
    """As docs/reference/transactions.md says, and what the first transfer to an account costs."""
    before = client.balance()
    sent = send_next(client._node, transfer(b"\5" * 20, 1))
    client.resend(sent)
    client.resend(sent)
    assert client.balance(address_text(b"\5" * 20)) == 1
    assert before - client.balance() == 1 + 10_000 + sent.fee


def test_events_follow_a_job(client: Client) -> None:
    events = client.events("jobs")
    job = client.submit(DIGITS / "digits.onnx", np.load(DIGITS / "samples" / "digit-03.npy"))
    own = (event for event in events if event.fields.get("job") == job.id)
    names = []
    for event in own:
        names.append(event.name)
        if event.name == "Settled":
            break
    assert list(dict.fromkeys(names)) == ["Queued", "Called", "Final", "Settled"]
    events.close()  # type: ignore[attr-defined]


def test_public_fuel_and_length_do_not_tell_a_diagnosis(client: Client) -> None:
    data = load_breast_cancer()
    rows, labels = data.data.astype(np.float32), data.target_names[data.target]
    model = to_onnx(DecisionTreeClassifier(random_state=0).fit(rows, labels), rows[:1])
    results = client.map(model, rows[::24, np.newaxis])
    assert {result.outputs["output_label"][0] for result in results} == {"benign", "malignant"}
    runs = [result.proof.statement.run for result in results]
    assert [(run.fuel, run.output_bytes) for run in runs if run] == [(100_000, 256)] * 24


def test_outputs_are_chosen(client: Client) -> None:
    image = np.load(DIGITS / "samples" / "digit-00.npy")
    assert list(client.run(DIGITS / "digits.onnx", image, outputs=["label"]).outputs) == ["label"]
    # The other output is too large, and has no free first axis.
    wide = DIGITS.parent / "demo" / "wide.onnx"
    results = client.map(wide, [[1.0], [2.0]], outputs=["y"], per_job=2)
    assert [result.outputs["y"].tolist() for result in results] == [[1.0], [2.0]]


def test_the_last_of_many_outputs_is_chosen(client: Client) -> None:
    """The long names make the manifest longer than a chunk, as that of a 2 GiB model is."""
    names = [f"{number:0250}" for number in range(1_024)]
    x, *outputs = (
        helper.make_tensor_value_info(name, TensorProto.FLOAT, [1]) for name in ["x", *names]
    )
    nodes = [helper.make_node("Neg", ["x"], [name]) for name in names]
    graph = helper.make_graph(nodes, "many", [x], outputs)
    model = Model.of(helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)]))
    assert len(model.file.manifest) > CHUNK_BYTES
    result = client.run(model, [1.0], outputs=names[-1:])
    assert {name: array.tolist() for name, array in result.outputs.items()} == {names[-1]: [-1.0]}


def test_the_faucet_pays(client: Client) -> None:
    before = client.balance()
    client.faucet()
    assert client.balance() - before == Amount.pal(10)


@pytest.mark.usefixtures("client")
def test_examples_run(
    net: Testnet,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    runpy.run_path(str(HERE / "examples" / "scikit_learn.py"))
    rows = [line.split() for line in capsys.readouterr().out.splitlines()[:5]]
    assert sum(answer == expected for answer, expected in rows) >= 4
    images = net.directory / "images"
    images.mkdir()
    for number in range(3):
        grey = np.load(DIGITS / "samples" / f"digit-{number:02}.npy")[0, 0] * 255
        Image.fromarray(grey.astype("u1")).save(images / f"{number}.png")
    script = str(HERE / "examples" / "image_directory.py")
    monkeypatch.setattr(sys, "argv", [script, str(DIGITS / "digits.onnx"), str(images)])
    runpy.run_path(script)
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[1] for line in lines] == [f"[{label}]" for label in TRUTH[:3]]
    url = NetFiles("default", net.directory).urls[0]
    assert len({verify(file, checkpoint=url).job for file in images.glob("*.proof.json")}) == 3


def test_the_api_needs_no_library(net: Testnet, client: Client) -> None:
    """Python runs this example without access to installed packages."""
    image = np.load(DIGITS / "samples" / "digit-04.npy")
    job = client.run(DIGITS / "digits.onnx", image).proof.job
    endpoints = net.run("testnet", "endpoints")
    script = str(HERE / "examples" / "http_api.py")
    command = [sys.executable, "-I", "-S", script, str(endpoints["api"])]
    run = subprocess.run(command, capture_output=True, check=False, text=True)
    assert run.returncode == 0, run.stderr
    chain, block, newest = (line.split() for line in run.stdout.splitlines())
    assert chain == ["chain", endpoints["chain_id"]]
    assert net.run("chain", "block", block[1])["id"] == block[2]
    assert newest[:2] == ["job", job]


def test_a_lying_validator_changes_no_result(net: Testnet, client: Client) -> None:
    """More than half of the stake decides the job it lied in."""
    net.run("testnet", "byzantine", "mallory", "wrong-result")
    image = np.load(DIGITS / "samples" / "digit-00.npy")
    for _ in range(40):
        result = client.run(DIGITS / "digits.onnx", image)
        assert result.outputs["label"].tolist() == TRUTH[:1]
        if result.proof.is_contested:
            break
    assert result.proof.is_contested
    assert "mallory" not in {validator.name for validator in result.proof.validators}
    assert client.run(DIGITS / "digits.onnx", image).outputs["label"].tolist() == TRUTH[:1]


def honest_validator(client: Client) -> str:
    """The id of one that no test has made lie. Ids are random, and the list is in their order."""
    return str(next(it["id"] for it in client.stake.validators() if it["moniker"] == "alice"))


def test_a_delegator_bonds_claims_and_unbonds(net: Testnet) -> None:
    client = Client.testnet(account="client-3", directory=net.directory)
    validator = honest_validator(client)
    client.stake.bond(validator, Amount.pal(50))
    next(_ for _ in client.events("chain") if client.stake.delegations()[validator].rewards)
    client.stake.claim(validator)
    client.stake.unbond(validator, Amount.pal(20))
    own = client.stake.delegations()[validator]
    assert (own.stake, own.unbonding) == (Amount.pal(30), Amount.pal(20))


def test_a_delegator_cannot_stop_the_chain_unwarned(palisade: Path, tmp_path: Path) -> None:
    nodes = '[node.alice]\nstake = "300 PAL"\n[node.bob]\nstake = "200 PAL"\n'
    genesis = 'chain_name = "palisade-local-1"\n[genesis]\nblock_time = "300ms"\n'
    (tmp_path / "net.toml").write_text(genesis + nodes)
    net = Testnet(palisade, tmp_path)
    try:
        net.run("testnet", "up", "--detach", "-f", "net.toml")
        client = Client.testnet(directory=tmp_path)
        alice = honest_validator(client)
        with pytest.warns(UserWarning, match="alice would hold 80 %"):
            client.stake.bond(alice, Amount.pal(500))
        duties = f"/v1/validators/{alice}/duties"
        powers = (client._node.look_up(duties)["power"] for _ in client.events("chain"))
        assert "800000000" in powers
        net.run("testnet", "fault", "kill", "bob")
        with pytest.raises(PalisadeError, match="not voting: bob") as refused:
            client.stake.unbond(alice)
        assert refused.value.code == "quorum.at_risk"
        assert client.stake.delegations()[alice].stake == Amount.pal(500)
        client.stake.unbond(alice, force=True)
    finally:
        net.run("testnet", "down", "--purge")


def test_an_operator_limits_delegation(net: Testnet, client: Client) -> None:
    files = NetFiles("default", net.directory)
    (key,) = files.genesis.parent.glob("nodes/alice/keys/operator*.json")
    operator = Client(files.urls, key, chain=files.genesis, password="")
    operator.stake.limit_delegation(0)
    with pytest.raises(PalisadeError, match="accepts 0 upal"):
        client.stake.bond(honest_validator(client), Amount.pal(1))
    operator.stake.limit_delegation(None)
    client.stake.bond(honest_validator(client), Amount.pal(1))


def test_the_chain_reads_every_action(net: Testnet) -> None:
    files = NetFiles("default", net.directory)
    keys = sorted(files.genesis.parent.glob("nodes/*/keys/operator*.json"))
    operators = [Client(files.urls, key, chain=files.genesis, password="") for key in keys]
    first, addresses = operators[0], [operator.address for operator in operators]
    for action, reason in [
        (Action.cancel_upgrade(), "no upgrade is pending"),
        (Action.cancel_slashes(honest_validator(first)), "has no held slash"),
        (Action.set_pause(601), "at most 600 blocks"),
        (Action.set_guardian(addresses, 2, 7_201), "1 to 7200 blocks"),
        (Action.schedule_upgrade(1 << 40, 1, ["ab" * 32], "cd" * 32), "must be newer"),
    ]:
        with pytest.raises(PalisadeError, match=reason):
            first.gov.propose(action)
    first.gov.propose(Action.set_params(jail_wrong_blocks=41), "Forty are too few.")
    first.gov.vote(1, yes=True)
    (proposal,) = first.gov.proposals()
    assert proposal["action"]["changes"] == [{"name": "jail_wrong_blocks", "value": 41}]
    assert sum(voter["yes"] is True for voter in first.gov.proposal(1)["voters"]) == 1
