"""The page as a node serves it: a real one, and one that misbehaves."""

import json
import shutil
import subprocess
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from driver import CASES, PAGE, REPOSITORY, VECTORS
from formats.merkle import root_of, siblings_of
from formats.proofs import Checkpoint, ProofFile
from mutants import Forgery

FILE = VECTORS / CASES["score"]["proof"]
PROOF = ProofFile(FILE.read_bytes())
NEWEST = Checkpoint.parse((VECTORS / "history/checkpoint").read_text().strip())
SERVED = PAGE.read_text().replace('source" content=""', 'source" content="/v1/history"')
CHECKPOINT = "/v1/history/checkpoint"
PATH = f"/v1/history/path?index={PROOF.path.index}&size={NEWEST.size}"
TILES = b"".join((VECTORS / "history/tile/0" / name).read_bytes() for name in ("000", "001.p/44"))
LEAVES = [TILES[at : at + 32] for at in range(0, len(TILES), 32)]


def true_path(index, size=NEWEST.size):
    siblings = siblings_of(index, LEAVES[:size])
    document = {"index": index, "size": size, "leaf": LEAVES[index], "siblings": siblings}
    return json.dumps(document, default=bytes.hex)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        """Gives the server's answer for the path. An answer that is a path is a redirect."""
        self.server.asked.append(self.path)
        if self.server.limited.pop(self.path, False):
            self.send_error(429)
            return
        answer = str(self.server.answers.get(self.path, ""))
        self.send_response(302 if answer.startswith("/") else 200 if answer else 404)
        if answer.startswith("/"):
            self.send_header("Location", answer)
        self.end_headers()
        self.wfile.write(answer.encode())


@pytest.fixture
def node(page):
    """A server with the history of the vectors, from which the page is open."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as node:
        node.answers = {"/verify": SERVED, CHECKPOINT: NEWEST, PATH: true_path(PROOF.path.index)}
        node.asked = []
        # The paths whose next request exceeds the rate limit.
        node.limited = {}
        Thread(target=node.serve_forever, args=[0.01], daemon=True).start()
        page.open(f"http://127.0.0.1:{node.server_port}/verify")
        yield node
        node.shutdown()


@pytest.fixture
def testnet(palisade, tmp_path):
    """Runs a command beside a testnet, and returns its document."""

    def run(*arguments):
        command = [palisade, "--quiet", "--output", "json", *arguments]
        done = subprocess.run(command, cwd=tmp_path, stdout=subprocess.PIPE, check=True)
        return json.loads(done.stdout or "null")

    try:
        run("testnet", "up", "--detach", "--no-gateway")
        yield run
    finally:
        run("testnet", "down")


def test_a_real_node_decides_proofs(page, testnet, tmp_path):
    digits = REPOSITORY / "examples/digits"
    file = tmp_path / "proof.json"
    job = [digits / "digits.onnx", "--input", digits / "samples/digit-00.npy"]
    testnet("run", *job, "--proof", file)
    api = testnet("testnet", "status")["nodes"][0]["api"]
    # The command waits until this node has the job's block.
    wanted = testnet("verify", file, "--checkpoint", api, "--model", digits / "digits.onnx")
    address = f"{api}/verify?from=mail#top"
    testnet("verify", file, "--checkpoint", address, "--model", digits / "digits.onnx")
    page.open(address)
    assert api.removeprefix("http://") in page.text("#source")
    assert page.choose(file) == "proven"
    page.paste("model", wanted["model"]["root"])
    assert page.verdict() == "proven"
    report = page.report()
    for name in ["headline", "chain", "job", "model", "question", "warnings"]:
        assert report[name] == wanted[name]
    assert "Checked against 127.0.0.1's copy of the history." in page.text("#verdict")

    # Only a path from the node links two checkpoints.
    page.paste("checkpoints", str(ProofFile(file.read_bytes()).checkpoint))
    assert page.verdict() == "proven"
    forged = tmp_path / "forged.json"
    forged.write_bytes(Forgery(file.read_bytes()).seal()[0])
    assert (page.choose(forged), page.report()["reason"]) == ("undecided", "other_history")


def test_the_node_learns_only_the_block(page, node):
    assert page.choose(FILE) == "proven"
    assert node.asked == ["/verify", CHECKPOINT, PATH]


def test_several_files_share_their_requests_and_wait_out_a_rate_limit(page, node, tmp_path):
    node.limited[PATH] = True
    assert page.choose(FILE, shutil.copy(FILE, tmp_path)) == "proven"
    assert node.asked == ["/verify", CHECKPOINT, PATH, PATH]


def test_only_its_own_address_stands_for_a_checkpoint(page, node):
    own = f"http://127.0.0.1:{node.server_port}"
    page.choose(FILE)
    for address in (own, f"{own}/verify?from=mail#top", f"{own}/verify.html"):
        page.paste("checkpoints", address)
        assert page.verdict() == "proven"
    for address in ("https://node.example/verify", f"{own}/other/verify"):
        page.paste("checkpoints", address)
        assert page.verdict() == "unchecked"
        assert "open it in your browser" in page.text(".banner")


def test_a_bad_path_is_never_false(page, node):
    too_long = node.answers[PATH] + " " * 20_000
    for answer in ["", "null", "{", '{"leaf":1,"siblings":[]}', true_path(0), too_long]:
        node.answers[PATH] = answer
        assert (page.choose(FILE), page.report()["reason"]) == ("undecided", "no_path")
    node.answers[f"{CHECKPOINT}?size={PROOF.checkpoint.size}"] = PROOF.checkpoint
    assert page.choose(FILE) == "proven"


def test_a_node_without_a_checkpoint_is_not_ignored(page, node):
    page.choose(FILE)
    page.paste("checkpoints", str(PROOF.checkpoint))
    for answer in ["", "7:abc", "/elsewhere"]:
        node.answers |= {CHECKPOINT: answer, "/elsewhere": NEWEST}
        assert page.choose(FILE) == "unchecked"


def test_a_pasted_checkpoint_cannot_add_a_block_to_the_nodes_history(page, node):
    index = PROOF.path.index - 1
    size = PROOF.checkpoint.size
    node.answers[CHECKPOINT] = Checkpoint(index + 1, root_of(LEAVES[: index + 1]))
    node.answers[f"/v1/history/path?index={index}&size={size}"] = true_path(index, size)
    page.choose(FILE)
    page.paste("checkpoints", str(PROOF.checkpoint))
    assert (page.choose(FILE), page.report()["reason"]) == ("undecided", "early_checkpoint")
    assert "choose the file again in a minute" in page.text(".banner")


def test_plain_http_gives_no_verdict(page, node):
    page.open(f"http://node.example:{node.server_port}/verify")
    assert page.enter(CASES["score"]) == "unchecked"
    assert "HTTPS" in page.find("#verdict").text
    assert CHECKPOINT not in node.asked


def test_a_saved_copy_asks_for_a_checkpoint(page, tmp_path):
    (tmp_path / "saved.html").write_text(SERVED)
    page.browser.get((tmp_path / "saved.html").as_uri())
    assert (page.choose(FILE), page.report()["reason"]) == ("undecided", "no_checkpoint")
