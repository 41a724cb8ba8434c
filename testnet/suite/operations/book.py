"""Follows pages of the book word by word, and founds a chain by them.

A block of commands begins with a comment that names its machine. It is one chain of `&&`, so that it
stops at the first error also when a person pastes it into a shell.
"""

import json
import re
import shutil
import subprocess
import tempfile
import textwrap
import urllib.request
from datetime import datetime, timedelta, timezone

from machines import ROOT, Machine, each, say, wait

PAGES = ROOT / "docs/operations"
DIGITS = ROOT / "examples/digits"
FOUNDERS = ["ada", "bob", "cyd", "dan"]
PAL = 1_000_000
# The exit code of `chain genesis build` for a chain that one account could take over.
REFUSED = 78

# The preset `network`, with its long terms shortened.
TERMS = {
    "activation_blocks": 10,
    "evidence_age_blocks": 30,
    "evidence_age_ms": 60_000,
    "slash_hold_blocks": 30,
    "slash_hold_ms": 60_000,
    "unbonding_blocks": 34,
    "unbonding_ms": 600_000,
    "voting_blocks": 15,
    "voting_ms": 30_000,
}
# The ceremony's page writes the rules of a members' chain. These are the values that `--access open` gives.
OPEN_PACE = {
    "block_interval_ms": 500,
    "seat_slack_blocks": 6,
    "file_wait_blocks": 20,
    "reveal_blocks": 10,
    "job_record_blocks": 1_200,
    "fuel_per_block": 500_000_000,
    "fetched_per_block": 4 << 20,
}


def read_blocks():
    """The blocks of all pages: {(page, heading): [(machine, commands)]}."""
    blocks = {}
    for page in PAGES.glob("*.md"):
        parts = re.finditer(r"^```sh\n(.*?)\n```|^#+ ([^\n]*)", page.read_text(), re.M | re.S)
        for block, title in (part.groups() for part in parts):
            if title:
                heading = title
            elif block.startswith("# "):
                machine, *lines = block.splitlines()
                for line in lines[:-1]:
                    assert line.endswith(("&&", "\\", "|")), (
                        f"{page}: goes on if this fails: {line}"
                    )
                blocks.setdefault((page.stem, heading), []).append((machine[2:], block))
    return blocks


BLOCKS = read_blocks()
FOLLOWED = set()
# The pages of `governance.py`, `custody.py` and `joining.py`. All others are those of `drills.py`.
OF_GOVERNANCE = {"earnings", "engine-fault", "governing", "upgrades"}
OF_CUSTODY = {"signer"}
OF_JOINING = {"founding", "joining"}
# The blocks that need packages, PostgreSQL or a members' chain. `rehearsal.py` runs them, whatever their page.
OF_REHEARSAL = {
    block
    for _, block in [
        *BLOCKS["gateway", "Replicas"],
        *BLOCKS["gateway", "Serve other hosts"],
        *BLOCKS["history", "Keep the site up to date"],
        *BLOCKS["upgrades", "Install a release"],
    ]
}
# Only `upgrading.py` has a chain of the last release.
OF_UPGRADING = {block for _, block in BLOCKS["upgrades", "From protocol 1"]}


def assert_followed(is_own_page):
    sections = (section for (page, _), section in BLOCKS.items() if is_own_page(page))
    left = {block for section in sections for _, block in section} - FOLLOWED
    left -= OF_REHEARSAL | OF_UPGRADING
    assert not left, "\n\n".join(["no drill has run:", *left])


def example(page, heading, language):
    """The first block in a language below a heading of any page of the book, such as `run/auditor`."""
    text = (ROOT / f"docs/{page}.md").read_text()
    section = re.search(rf"(?ms)^#+ {re.escape(heading)}\n(.*?)(?=^##+ |\Z)", text)[1]
    return textwrap.dedent(re.search(rf"(?ms)^ *```{language}\n(.*?)^ *```", section)[1])


def address_in(text):
    return re.search(r"pal1\w+", text)[0]


def hash_in(text):
    return re.search(r"hash (\w{64})", text)[1]


def fetch(host, path, accept="application/json", token=None):
    """The body of an answer of the API; `None` for an error or no answer."""
    request = urllib.request.Request(host.url + path, headers={"Accept": accept})
    if token:
        request.add_header("Authorization", f"Bearer {token}")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=host.tls))
    try:
        with opener.open(request, timeout=3) as response:
            return response.read()
    except OSError:
        return None


def get(host, path):
    return json.loads(wait(f"{path} of {host}", lambda: fetch(host, path)))


def status(host):
    """The node's status; empty if it does not answer."""
    return json.loads(fetch(host, "/v1/status") or "{}")


def failing(host):
    """The codes of the node's failing checks."""
    return {check["code"] for check in get(host, "/v1/status")["checks"] if not check["ok"]}


def time_text(seconds: int) -> str:
    """A Unix time as an operator in another zone than the host's types it."""
    return datetime.fromtimestamp(seconds, timezone(timedelta(hours=1))).isoformat()


def height(host):
    return get(host, "/v1/status")["height"]


def blocks_pass(host, count):
    target = height(host) + count
    wait(f"height {target}", lambda: height(host) >= target)


def validators(host):
    return {row["moniker"]: row for row in get(host, "/v1/validators")["validators"]}


def balance(host, address):
    return int(get(host, f"/v1/accounts/{address}")["balance"])


def assert_nobody_is_punished(host):
    assert get(host, "/v1/slashes")["slashes"] == []
    assert get(host, "/v1/evidence")["evidence"] == []
    for row in validators(host).values():
        assert row["state"] not in ("jailed", "tombstoned") and not row["held_slashes"], row


def assert_proven(machine, file, source):
    """Verifies a proof of digits on a machine, with the newest checkpoint and the history of the host `source`."""
    wait("all tiles", lambda: status(source).get("missing_tiles") == 0)
    checkpoint = get(source, "/v1/status")["checkpoint"]
    report = machine.ask(f"verify {file} --model digits.onnx --checkpoint {checkpoint} --history {source.url}")
    assert report["verdict"] == "proven", report


def metric(host, name, port=9464):
    return float(re.search(f"(?m)^{name} (.*)", host.must(f"curl -s localhost:{port}/metrics"))[1])


def alerts_of(host):
    """The shipped alerts that Prometheus would fire if the node's metrics stayed as they are for two hours.

    The free disk space is left out, because it is that of the machine which runs the test.
    """
    rules = ROOT / "deploy/prometheus/alerts.yml"
    used = set(re.findall(r"palisade_\w+", rules.read_text()))
    series = []
    for name, labels, value in re.findall(r"(?m)^(\w+)(?:\{(.*)\})? (\S+)$", host.must("curl -s localhost:9464/metrics")):
        if name in used and "_disk_" not in name:
            series.append({"series": f'{name}{{job="palisade",instance="a",{labels}}}', "values": f"{value}+0x120"})
    assert series, host
    firing = {"expr": "ALERTS", "eval_time": "2h", "exp_samples": []}
    tests = [{"interval": "1m", "input_series": series, "promql_expr_test": [firing]}]
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        json.dump({"rule_files": [str(rules)], "tests": tests}, file)
        file.flush()
        judged = subprocess.run(["promtool", "test", "rules", file.name], capture_output=True, text=True, check=False)
    alerts = set(re.findall(r'alertname="(\w+)"', judged.stdout + judged.stderr))
    assert bool(alerts) == bool(judged.returncode), judged
    return alerts


def assert_healthy(host):
    wait(f"{host} to pass its checks", lambda: not host.run("palisade status --check").returncode)
    wait(f"{host} to fire no alert", lambda: not alerts_of(host))


def metric_becomes(host, name, value):
    """Actors set their metrics after the API shows the block."""
    wait(f"{name} {value}", lambda: metric(host, name) == value)


def know_only(founder, others):
    """Configures peers as `found` and `join` do: the founder has none, and the others have only the founder.

    After a ceremony, each node has all others, and so would find them even if it forgot what it has learnt.
    """
    for operator in [founder, *others]:
        peers = {address.rpartition("/")[2] for address in operator.host.ask("node peers")["persistent"]}
        options = [f"--remove {peer}" for peer in peers]
        if operator is not founder:
            options.append(f"--add {status(founder.host)['peer_id']}@{founder.host.address}:8640")
        operator.host.must(f"palisade node peers {' '.join(options)}")


def assert_invites_to(inviter, host):
    """Waits until the inviter's node has learnt the address of a host, and passes it on."""
    wait(f"{inviter} to know {host}", lambda: f"/{host.address}/" in inviter.host.must("palisade member invite"))


def decide(proposer, voters, until="executed"):
    """Submits the proposal that the proposer has written, and votes it through."""
    proposer.follow("governing", "Submit it")
    number = get(proposer.host, "/v1/proposals")["proposals"][0]["id"]
    metric_becomes(proposer.host, "palisade_governance_proposals_to_vote", 1)
    assert f"palisade gov show {number}" in proposer.host.must("palisade status")
    each(voters, lambda it: get(it.host, f"/v1/proposals/{number}"))
    each(voters, lambda it: it.follow("governing", "Vote", PROPOSAL=number))
    state = lambda host: get(host, f"/v1/proposals/{number}")["state"]
    wait("the decision", lambda: all(state(it.host) not in {"voting", "scheduled"} - {until} for it in voters))
    assert state(voters[0].host) == until


class Operator:
    """An organisation with a host and an offline machine, which share removable media."""

    def __init__(self, site, name, binary, retention):
        self.site = site
        self.name = name
        self.retention = retention
        self.hosts = 0
        self.media = site.folder / f"{name}-media"
        self.media.mkdir()
        shutil.copy(binary, self.media / "palisade")
        shutil.copytree(ROOT / "deploy/systemd", self.media, dirs_exist_ok=True)
        self.offline = Machine(site, f"{name}-offline", self.media, networked=False)
        self.offline.install(binary)
        self.variables = {"NAME": name}
        self.host = None
        self.signer = None
        self.address = address_in(self.follow("offline-key", "Create the key"))
        self.variables["OPERATOR"] = self.address
        self.prepare_host()

    def __repr__(self):
        return self.name

    def prepare_host(self):
        self.hosts += 1
        self.host = Machine(self.site, f"{self.name}-{self.hosts}", self.media)
        self.variables["IP"] = self.variables["ADDRESS"] = self.host.address
        settings = f"BLOCK_RETENTION={self.retention} PALISADE__STORAGE__SNAPSHOT_INTERVAL=10"
        self.host.add_to_unit("pruning", f"[Service]\nEnvironment=PALISADE__STORAGE__{settings}\n")
        self.follow("systemd", "Install")
        self.follow("systemd", "Store the password")

    def follow(self, page, heading, block=None, *, code=0, worker=None, signer=None, **variables):
        """Runs the blocks of a section, or one of them. Returns what the terminals have shown."""
        blocks = BLOCKS[page, heading]
        shown = ""
        for place, commands in blocks if block is None else [blocks[block]]:
            machine = {"offline machine": self.offline, "worker": worker, "signer": signer}.get(place, self.host)
            shown += machine.type(commands, self.variables | variables, code)
            FOLLOWED.add(commands)
        return shown

    def send_file(self, name, operators):
        for other in operators:
            if other is not self:
                shutil.copy(self.media / name, other.media)

    def sign(self, command):
        """Has the transaction of a command signed offline, into the file `tx.signed`."""
        self.host.must(f"rm -f tx.unsigned tx.signed; palisade {command} --unsigned tx.unsigned")
        return self.offline.type("palisade account sign tx.unsigned --to tx.signed")

    def run_release(self, binary):
        self.host.install(binary)
        self.host.must("systemctl restart palisade; palisade status --until synced")

    def invite(self, name, binary):
        """Returns a new operator, whose node has joined at a checkpoint of this one."""
        other = Operator(self.site, name, binary, self.retention)
        self.send_file("genesis.toml", [other])
        other.join_at(self)
        return other

    def join_at(self, other):
        """Starts a new node with an invitation of another operator, whose node is its first peer."""
        self.follow("manual-setup", "1. Run the node", INVITATION=other.host.must("palisade member invite"))

    def run_a_new_node(self, checkpoint, invitation=None):
        """Starts the node of a new host from the folder `backup`. Only an open chain does without an invitation."""
        self.follow("recovery", "1. Run a new node", 0, BACKUP="backup", CHECKPOINT=checkpoint)
        if invitation:
            self.follow("recovery", "1. Run a new node", 1, INVITATION=invitation)
        self.follow("recovery", "1. Run a new node", 2)

    def checkpoint(self):
        return self.follow("recovery", "Reset", 0).strip()


def found(site, binary, retention, rules=(), accounts=(), guardian=None, make_signer=None):
    """Founds an open chain of four. `rules` change parameters, and `accounts` are further balances.

    The account `guardian` shares that role with the first founder's client. `make_signer` gives the last
    founder a remote signer.
    """
    founders = each(FOUNDERS, lambda name: Operator(site, name, binary, retention))
    first = founders[0]
    last = founders[-1]
    text = write_rules(first, TERMS | OPEN_PACE | dict(rules) | {"access": '"open"', "treasury": 0})
    client = first.variables["CLIENT"]
    # The drills need rich accounts instead of those of the page, and no member.
    text = text[: text.index("\n[[account]]")]
    for address, amount in (dict(accounts) | dict.fromkeys([client, first.address], 100_000 * PAL)).items():
        text += f'\n[[account]]\naddress = "{address}"\nbalance = {amount}\n'
    if guardian:
        text += f'\n[guardian]\naddresses = ["{client}", "{guardian}"]\nthreshold = 2\n'
    if make_signer:
        last.signer = make_signer(last)
        last.signer.connect()
    enter(founders, text)
    assert "--force" in first.follow("ceremony", "3. Build the genesis", code=REFUSED)
    build = "palisade chain genesis build rules.toml entry-*.json --force"
    start(founders, [founder.host.must(build) for founder in founders])
    return founders


def write_rules(first, changes):
    """Returns the rules that the first founder of a ceremony writes, with other values for some keys."""
    first.variables["CLIENT"] = address_in(first.follow("ceremony", "1. Agree on the rules", 0))
    first.follow("ceremony", "1. Agree on the rules", 1)
    text = (first.media / "rules.toml").read_text()
    for name, value in changes.items():
        text, count = re.subn(f"(?m)^{name} = .*", f"{name} = {value}", text)
        assert count == 1, name
    return text


def enter(founders, rules):
    for founder in founders:
        (founder.media / "rules.toml").write_text(rules)
    each(founders, lambda founder: founder.follow("ceremony", "2. Enter"))
    for founder in founders:
        founder.send_file(f"entry-{founder}.json", founders)


def start(founders, summaries):
    """Ends a ceremony. `summaries` are what `chain genesis build` has shown to the founders."""
    (chain,) = set(map(hash_in, summaries))
    for founder in founders:
        founder.variables["HASH"] = chain
        assert not list(founder.host.home.glob("keys/operator*"))
        if founder.signer:
            founder.signer.follow("4. Name the chain", HEIGHT=0)
    each(founders, lambda founder: founder.follow("ceremony", "4. Start"))
    say(f"the chain {chain[:12]} is founded by {founders}")
