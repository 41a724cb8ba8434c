"""The files of `chain site` on a plain web server, for the page, the command and a monitor."""

import json
import os
import re
import shutil
import subprocess
import time
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from driver import REPOSITORY
from formats.proofs import ProofFile
from mutants import Forgery

DIGITS = REPOSITORY / "examples/digits"
ORIGIN = "audit.example/proofs"
AUDITED = "audit.example/digits"
POSING = "bank.example/toxic-bert"
TILE_WIDTH = 256


class Member:
    """Runs commands beside a testnet, in which bank.example pays and audit.example has a site."""

    def __init__(self, palisade, folder):
        self.palisade = palisade
        self.folder = folder
        self.site = folder / "www/proofs"
        self.key = folder / "site.key"
        self.publish = ["chain", "site", self.site, "--key-file", self.key]

    def command(self, *arguments):
        return [self.palisade, "--quiet", "--output", "json", *arguments]

    def attempt(self, *arguments):
        command = self.command(*arguments)
        return subprocess.run(command, cwd=self.folder, capture_output=True, check=False)

    def run(self, *arguments, code=0):
        done = self.attempt(*arguments)
        assert done.returncode == code, done.stderr
        return json.loads(done.stdout or "null")

    def refusal(self, *arguments):
        return json.loads(self.attempt(*arguments).stderr.splitlines()[-1])["code"]

    def proof(self, listing):
        return self.folder / f"{listing.split('.')[0]}.json"

    def size(self):
        return int((self.site / "checkpoint").read_text().splitlines()[1])

    @contextmanager
    def watching(self):
        with subprocess.Popen(
            self.command(*self.publish, "--watch"), cwd=self.folder
        ) as self.watch:
            try:
                yield
            finally:
                self.watch.terminate()

    def wait_beyond(self, size):
        deadline = time.monotonic() + 600
        while self.size() <= size:
            assert self.watch.poll() is None
            assert time.monotonic() < deadline
            time.sleep(0.2)


@pytest.fixture(scope="module")
def member(palisade, tmp_path_factory):
    """Its site began before the jobs, and has followed the chain past its first full tile."""
    member = Member(palisade, tmp_path_factory.mktemp("member"))
    try:
        member.run("testnet", "up", "--detach", "--no-gateway", "--block-time", "200ms")
        member.run(*member.publish, "--origin", ORIGIN)
        member.first_note = (member.site / "checkpoint").read_text()
        with member.watching():
            model = DIGITS / "digits.onnx"
            sample = DIGITS / "samples/digit-00.npy"
            member.run("model", "push", model)
            for key, listing in [("client-1", AUDITED), ("client-0", POSING)]:
                member.run("--key", key, "model", "publish", model, listing, "--yes")
                member.run("run", listing, sample, "--proof", member.proof(listing))
            last = ProofFile(member.proof(POSING).read_bytes()).checkpoint.size
            member.wait_beyond(max(last, TILE_WIDTH))
        yield member
    finally:
        member.run("testnet", "down")


@pytest.fixture
def served(member, tmp_path):
    """A copy of the site, and its address on a server of static files."""
    copy = shutil.copytree(member.site, tmp_path / "www/proofs")
    handler = partial(SimpleHTTPRequestHandler, directory=copy.parent)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield copy, f"http://127.0.0.1:{server.server_port}/proofs/"
        server.shutdown()


def test_the_file_and_an_address_give_a_green_verdict_with_names(page, member, served):
    _, address = served
    for place in (address, f"{address}index.html?a#b"):
        wanted = member.run("verify", member.proof(AUDITED), "--checkpoint", place)
        page.open(place)
        assert page.choose(member.proof(AUDITED)) == "proven"
        assert page.texts(".green h2 + p b")[0] == "bank.example"
    for name in ["headline", "provenance", "checkpoint", "job", "model", "warnings"]:
        assert page.report()[name] == wanted[name]
    assert "bank.example asked the model “digits”" in page.text(".green")
    listed, run, checked = wanted["provenance"]
    assert listed.startswith("The model was listed by audit.example on ")
    assert run.startswith("Signed by ")
    assert "without a name" not in run
    assert checked == "Checked against 127.0.0.1's copy of the history."


def test_the_senders_own_listing_is_green_only_if_it_is_expected(page, member, served):
    _, address = served
    member.run("verify", member.proof(POSING), "--checkpoint", address, code=10)
    page.open(address)
    assert (page.choose(member.proof(POSING)), page.texts(".green")) == ("proven", [])
    assert "Only the sender, bank.example, vouches for the model" in page.text(".banner")
    page.paste("model", "audit.example/toxic-bert")
    assert page.verdict() == "undecided"
    page.paste("model", POSING)
    assert (page.verdict(), len(page.texts(".green"))) == ("proven", 1)


def test_a_signed_checkpoint_proves_only_what_its_history_has(page, member, served, tmp_path):
    (copy, address) = served
    forged = tmp_path / "forged.json"
    forged.write_bytes(Forgery(member.proof(AUDITED).read_bytes()).seal()[0])
    page.open(address)
    assert (page.choose(forged), page.report()["reason"]) == ("undecided", "other_history")
    (copy / "tile/0/000").write_bytes(bytes(32 * TILE_WIDTH))
    (copy / "tile/0/001").write_bytes(bytes(32 * TILE_WIDTH))
    for tile in copy.glob("tile/0/*.p/*"):
        tile.unlink()
    assert (page.choose(member.proof(AUDITED)), page.report()["reason"]) == ("undecided", "no_path")
    (copy / "checkpoint").write_text(member.first_note)
    assert page.choose(member.proof(AUDITED)) == "undecided"
    assert "choose the file again in a minute" in page.text(".banner")


def test_a_link_cannot_move_the_page_to_another_folder(page, member, served):
    copy, address = served
    shutil.copytree(copy, copy.parent / "uploads")
    page.open(address.replace("/proofs/", "/uploads/..%2fproofs%2findex.html"))
    assert page.choose(member.proof(AUDITED)) == "undecided"
    assert page.report()["reason"] == "no_checkpoint"


def test_go_accepts_the_checkpoint_and_the_tiles(member, served, tmp_path):
    (copy, address) = served
    program = tmp_path / "monitor"
    offline = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode"}
    build = ["go", "build", "-o", program, Path(__file__).with_name("monitor.go")]
    subprocess.run(build, env=os.environ | offline | {"GOCACHE": tmp_path / "go"}, check=True)
    proof = ProofFile(member.proof(AUDITED).read_bytes())
    leaf = [str(proof.path.index), proof.path.block_leaf(proof.parts["statement"]).hex()]
    key = (copy / "verifier-key.txt").read_text().strip()

    def monitor():
        command = [program, address, key, member.first_note, *leaf]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    assert key.startswith(f"{ORIGIN}+")
    assert monitor() == f"{member.size()}\n"
    (copy / "tile/0/000").write_bytes(bytes(32 * TILE_WIDTH))
    assert re.search("inconsistent tile|invalid transparency proof", monitor())
    (copy / "checkpoint").write_text(member.first_note.replace("\n", "\n1", 1))
    assert "invalid signature" in monitor()


def test_a_new_key_for_an_old_site_is_announced(member, served, tmp_path):
    copy, _ = served
    old = (copy / "verifier-key.txt").read_text().strip()
    update = ["chain", "site", copy, "--origin", ORIGIN, "--key-file", tmp_path / "new.key"]
    first = member.attempt(*update)
    second = member.attempt(*update)
    assert (first.returncode, second.returncode) == (0, 0)
    assert f"warning: the site was signed with another key, {old}" in first.stderr.decode()
    assert not second.stderr


def test_the_key_stays_private_and_never_contradicts_itself(member, tmp_path):
    assert member.key.stat().st_mode & 0o777 == 0o600
    names = sorted(path.name for path in member.site.iterdir())
    assert names == ["checkpoint", "index.html", "tile", "verifier-key.txt"]
    inside = ["--origin", ORIGIN, "--key-file", tmp_path / "link/keys/site.key"]
    (tmp_path / "link").symlink_to(member.site)
    assert member.refusal("chain", "site", member.site, *inside) == "usage"
    assert member.refusal(*member.publish, "--origin", "bank.example") == "usage"
    (tmp_path / "index.html").write_text("Welcome")
    assert member.refusal("chain", "site", tmp_path, "--key-file", member.key) == "file.exists"
    with member.watching():
        member.wait_beyond(member.size())
        assert member.refusal(*member.publish) == "lock.held"

    # A copy of the key has signed another history. Even an empty folder must not get this one.
    key = shutil.copy(member.key, tmp_path / "other.key")
    (tmp_path / "other.key.checkpoint").write_text(f"1:{'0' * 64}")
    assert member.refusal("chain", "site", tmp_path / "new", "--key-file", key) == "chain.other"
    assert not list((tmp_path / "new").iterdir())
