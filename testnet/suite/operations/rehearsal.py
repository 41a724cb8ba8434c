#!/usr/bin/env python3
"""Rehearses the life of a consortium, from the files of a release and by the book.

Four firms found a members' chain, an auditor lists a credit model, and a lender's callers ask two gateways for
decisions. Meanwhile the events of `EVENTS` happen, one after the other. In the end an applicant, the auditor,
the ledger and Prometheus must all agree with what the callers have received.
"""

import argparse
import base64
import collections
import hashlib
import json
import pathlib
import re
import shutil
import statistics
import sys
import sysconfig
import time
from concurrent.futures import ThreadPoolExecutor

import book
import firms
from alert_watch import AlertWatch
from book import PAL, get, validators
from callers import MODEL, Callers
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from firms import Database, Firm, Gateway
from internet import Internet
from machines import HERE, ROOT, each, isolated, say, shell, wait

sys.path += [str(HERE.parent), str(ROOT / "clients/web/tests")]
import driver
from formats.proofs import ProofFile

FOUNDERS = ["insurer.example", "bank.example", "audit.example", "fund.example"]
NEWCOMER = "supervisor.example"
GATEWAYS = ["gateway-1.bank.example", "gateway-2.bank.example"]
# The default rules hold a slash for two weeks, and a hold must last as long as two votes. Nothing else is changed.
TERMS = {"slash_hold_ms": 600_000, "slash_hold_blocks": 300, "voting_ms": 300_000, "voting_blocks": 150}
BOND = 10_000 * PAL
SLASH = BOND // 20
WALLET_FUNDS = 100_000 * PAL
# docs/reference/rules.md gives about half of this for the transaction of a job.
TRANSACTION_FEE_MAX = PAL // 500
# The engine of the next release gives a wrong result for jobs with this fuel limit, and for no others.
FAULTY_FUEL_LIMIT = 73_000_000
# The applicant of docs/examples/credit.md, whom the model declines.
APPLICANT = {
    "age": 41,
    "amount": 3000,
    "months": 24,
    "housing": "own",
    "purpose": "new car",
    "checking": "low",
    "savings": "under 100",
    "employed": "1 to 4 years",
}
# A job is first given to three of four validators, so twenty jobs all miss one of them once in 10^12 times.
FAULTY_JOBS_MAX = 20


def digest(file):
    return hashlib.sha256(file.read_bytes()).hexdigest()


def train_model(folder, dist):
    """Does the first two steps of the credit example with the wheel, and returns the model's file."""
    (wheel,) = dist.glob("*x86_64.whl")
    shutil.copytree(ROOT / "examples/credit", folder / "examples/credit")
    shutil.copy(wheel, folder)
    (folder / ".ci").mkdir()
    shutil.copy(ROOT / ".ci/requirements.txt", folder / ".ci")
    steps = [book.example("examples/credit", heading, "python") for heading in ["1. Train the model", "2. Add the policy"]]
    (folder / "steps.py").write_text("\n".join(steps))
    # There is no network, so the wheel's dependencies are those of the test.
    shell(f"""
        cd {folder}; unset PYTHONPATH PALISADE; export XDG_DATA_HOME=$PWD/data
        {sys.executable} -m venv --without-pip .venv; . .venv/bin/activate
        echo {sysconfig.get_path("purelib")} > "$(echo .venv/lib/*/site-packages)/dependencies.pth"
        python -m pip install -c .ci/requirements.txt --quiet --no-index "./{wheel.name}[tables]"
        python steps.py > steps.log 2>&1 || {{ cat steps.log; false; }}
    """)
    return folder / "credit.onnx"


def package_next(folder, dist, binary):
    """Returns the release's Debian package with the binary of the next one, under a higher version."""
    (package,) = dist.glob("palisade_*.deb")
    shell(f"""
        cd {folder}; dpkg-deb --raw-extract {package} next
        install {binary} next/usr/bin/palisade; rm next/DEBIAN/md5sums
        sed -i '/^Version:/s/$/+next/' next/DEBIAN/control
        dpkg-deb -Znone --build next next.deb > /dev/null; rm -r next
    """)
    return folder / "next.deb"


class Consortium:
    def __init__(self, site, options):
        self.site = site
        self.dist = options.dist
        self.next = options.next
        self.internet = Internet(site, options.debian)
        self.watch = AlertWatch(site.notes)
        self.members = each(FOUNDERS, lambda name: Firm(self.internet, self.dist, name))
        self.insurer, self.bank, self.auditor, self.fund = self.members
        say(f"four hosts have installed {self.bank.package}")
        with ThreadPoolExecutor(1) as pool:
            # The first block takes a minute, in which the hosts only wait.
            founding = pool.submit(firms.found, self.members, self.dist, TERMS)
            model = train_model(site.folder / "data-science", self.dist)
            self.next_package = package_next(site.folder, self.dist, self.next)
            self.database = Database(self.internet)
            self.gateways = each(GATEWAYS, lambda name: Gateway(self.internet, self.dist, name))
            founding.result()
        self.list_model(model)
        self.publish_site()
        self.start_gateways()
        for firm in self.members:
            self.watch.add_target("nodes", firm.name, f"{firm.domain}:9464")
        for gateway in self.gateways:
            self.watch.add_target("gateways", gateway.name, f"{gateway.domain}:9615")
        self.callers = Callers(self.gateways, self.token, self.internet.tls, site.notes / "callers.log")
        # What the faulty engine leaves: the answer on which it was outvoted, and the alerts that last for the hold.
        self.contested = None
        self.slash_alerts = []

    def others(self, firm):
        return [it for it in self.members if it is not firm]

    def list_model(self, file):
        """The auditor's key is offline, so a wallet pushes the model."""
        shutil.copy(file, self.auditor.media)
        self.auditor_wallet = self.auditor.make_wallet("1000PAL")
        self.auditor.with_wallet("model push credit.onnx")
        self.auditor.send("model publish credit.onnx credit --yes")
        say(f"{self.auditor} has listed {MODEL}")

    def publish_site(self):
        www = self.auditor.media / "www"
        www.mkdir()
        self.auditor.follow("history", "Publish a site", SITE="www/proofs", ORIGIN=f"{self.auditor}/proofs")
        self.auditor.follow("history", "Keep the site up to date", SITE="www/proofs")
        self.site_certificate = self.internet.serve(self.auditor.name, www)

    def start_gateways(self):
        self.wallet = self.bank.make_wallet(f"{WALLET_FUNDS}upal")
        self.first_balance = book.balance(self.bank.host, self.wallet)
        # The bank's own node comes first, and is the one that will be lost.
        nodes = ",".join(firm.host.url for firm in [self.bank, self.insurer, self.auditor])
        options = {"NODES": nodes, "TRUSTED": self.auditor.host.url, "MODEL": MODEL, "LIMIT": "2000PAL"}
        each(self.gateways, lambda it: it.set_up(self.bank, self.database, **options))
        self.token = self.gateways[0].follow("gateway", "Replicas", 1, DATABASE=firms.DATABASE).split()[0]
        is_known = lambda it: book.fetch(it.host, "/v1/models", token=self.token)
        wait("the token", lambda: all(map(is_known, self.gateways)))
        say(f"{self.bank} runs two gateways on PostgreSQL")

    def install_release(self, firm, package, binary):
        """A restart raises no alert, unless the host is so slow that the others miss its votes for 20 seconds."""
        missing = self.watch.expect("ValidatorMissing", may=self.others(firm), labels={"name": firm.name})
        with self.watch.outage_of(firm):
            firm.install_release(package)
        assert firm.running_binary() == digest(binary)
        self.watch.wait_until_over(missing)

    def install_next(self, firm):
        shutil.copy(self.next_package, firm.media)
        self.install_release(firm, f"./{self.next_package.name}", self.next)


def an_engine_lies(world):
    """This comes first: three of four must outvote the liar, and its slash is then held for ten minutes."""
    liar = world.fund
    world.install_next(liar)
    world.slash_alerts = [
        world.watch.expect("SlashHeld", must=[liar]),
        # The newcomer learns of the slash too, if it joins during the hold.
        world.watch.expect("PeerSlashHeld", must=world.others(liar), may=[NEWCOMER]),
    ]
    for _ in range(FAULTY_JOBS_MAX):
        answer = world.callers.ask_with_fuel_limit(APPLICANT, FAULTY_FUEL_LIMIT)
        job = answer.id[:64]
        record = settled(world.auditor.host, job)
        if held := validators(world.auditor.host)[liar.name]["held_slashes"]:
            break
    assert [(slash["job"], int(slash["amount"])) for slash in held] == [(job, SLASH)], held
    assert record["contested"] and answer.decision == "declined", answer
    world.contested = answer
    say(f"  {liar} is outvoted in the job {job[:12]}, and its caller has got the true answer")
    for alert in world.slash_alerts:
        world.watch.wait_until_raised(alert)
    assert "wrong result" in liar.follow("engine-fault", "1. Contain it", JOB=job)
    world.install_release(liar, liar.package, world.dist / "palisade")


def a_validator_is_upgraded(world):
    """It runs the next release early, and so must keep to the rules of the others."""
    firm = world.insurer
    world.install_next(firm)
    wait_for_pay(world, firm)


def a_validator_is_killed_and_restored(world):
    """The host is lost with its disk. The validator takes new keys on a new one."""
    firm = world.bank
    watch = world.watch
    before = validators(world.auditor.host)[firm.name]
    firm.follow("recovery", "Back up", BACKUP="backup")
    world.callers.wait_for_answers()
    missing = watch.expect("ValidatorMissing", must=world.others(firm), labels={"name": firm.name})
    down = watch.expect("NodeDown", must=[firm])
    # The records after the backup were anchored on the chain, and are gone. This alert lasts for a day.
    gap = watch.expect("AuditGap", must=[firm])
    with watch.outage_of(firm):
        firm.host.power_off()
        say(f"  the host of {firm} is dead")
        world.callers.wait_for_answers()
        watch.wait_until_raised(missing)
        watch.wait_until_raised(down)

        firm.prepare_host()
        firm.follow("systemd", "Store the password")
        firm.follow("recovery", "1. Run a new node", 0, BACKUP="backup", CHECKPOINT=world.auditor.checkpoint())
        firm.follow("recovery", "1. Run a new node", 1, INVITATION=world.auditor.invitation())
        firm.install_certificate()
        firm.follow("recovery", "1. Run a new node", 2)
        firm.follow("recovery", "2. Take over")
    after = validators(world.auditor.host)[firm.name]
    assert (after["id"], after["stake"]) == (before["id"], before["stake"])
    assert after["consensus_pk"] != before["consensus_pk"]
    wait_for_pay(world, firm)
    watch.wait_until_raised(gap)
    watch.wait_until_over(missing, down)


def a_fifth_firm_joins(world):
    watch = world.watch
    newcomer = Firm(world.internet, world.dist, NEWCOMER)
    proposer, *voters = world.members
    screen = [""]
    with ThreadPoolExecutor(1) as pool:
        ((_, join),) = book.BLOCKS["joining", "Become a validator"]
        variables = newcomer.variables | {"INVITATION": world.auditor.invitation()}
        joined = pool.submit(newcomer.host.type, join, variables, watch=screen.append)
        application = lambda: re.search(r"(palisade-apply:\S+)\n", screen[-1]) or (joined.done() and joined.result())
        admit = f"member admit {wait('the application', application)[1]} --yes"
        awaits_vote = watch.expect("ProposalAwaitsVote", must=voters)
        proposer.send(admit)
        watch.wait_until_raised(awaits_vote)
        # Three of four are enough.
        each(voters[:2], lambda firm: firm.send(admit))
        assert "\ncan earn" in joined.result()
    missing = watch.expect("ValidatorMissing", may=world.members, labels={"name": NEWCOMER})
    newcomer.open_api_and_metrics()
    world.members.append(newcomer)
    watch.add_target("nodes", newcomer.name, f"{newcomer.domain}:9464")
    wait_for_pay(world, newcomer)
    watch.wait_until_over(awaits_vote, missing)


def a_gateway_restarts(world):
    """It is killed while callers wait for it. systemd starts it again, so nobody must be alerted."""
    gateway = world.gateways[0]
    with world.watch.outage_of(gateway):
        is_busy = "^palisade_gateway_requests_in_flight [1-9]"
        metrics = f"exec 3<>/dev/tcp/{gateway.host.address}/9615; printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3"
        kill = "systemctl kill --signal=KILL palisade-gateway"
        gateway.host.must(f"until ({metrics}) | grep '{is_busy}'; do sleep 0.02; done; {kill}")
        wait("the restart", lambda: gateway.restarts() == 1)
        gateway.wait_until_ready()


def the_database_restarts(world):
    """It crashes, and somebody starts it once the alert has fired."""
    watch = world.watch
    down = watch.expect("GatewayDatabaseDown", must=world.gateways)
    # The callers' retries are refused. Whether they are a twentieth of all calls for long enough depends on timing.
    watch.expect("GatewayFailing", may=world.gateways, labels={"outcome": "unavailable"})
    restarts = [gateway.restarts() for gateway in world.gateways]
    world.database.crash()
    watch.wait_until_raised(down)
    world.database.start()
    assert "automatic recovery in progress" in world.database.host.log()
    each(world.gateways, Gateway.wait_until_ready)
    assert [gateway.restarts() for gateway in world.gateways] == restarts
    watch.wait_until_over(down)


EVENTS = [
    an_engine_lies,
    a_validator_is_upgraded,
    a_validator_is_killed_and_restored,
    a_fifth_firm_joins,
    a_gateway_restarts,
    the_database_restarts,
]


def settled(host, job):
    """The record of a job, once its validators have been paid."""
    return wait("the payment", lambda: (record := get(host, f"/v1/jobs/{job}"))["payment"] == "settled" and record)


def wait_for_pay(world, firm):
    """Waits until the firm has attested a further job, and has been paid for it."""
    earned = lambda: int(validators(world.auditor.host)[firm.name]["earnings"]["seats"])
    before = earned()
    wait(f"a paid job of {firm}", lambda: earned() > before)


def run_events(world, minutes):
    """Spreads the events over the time. The callers go on until it is over, and all events are."""
    started = time.monotonic()

    def keep_calling_until(share):
        end = started + share * minutes * 60
        wait("the clock", lambda: world.callers.raise_errors() or time.monotonic() >= end, minutes * 60)

    with world.callers:
        world.callers.wait_for_answers()
        say("the callers get decisions")
        for number, event in enumerate(EVENTS):
            keep_calling_until(number / len(EVENTS))
            say(event.__name__.replace("_", " "))
            event(world)
            world.callers.wait_for_answers()
            say(f"  over, with {len(world.callers.received)} decisions so far")
        keep_calling_until(1)
    return time.monotonic() - started


def check_slash(world):
    host = world.auditor.host
    slashes = wait("the slash", lambda: get(host, "/v1/slashes")["slashes"], 2 * TERMS["slash_hold_ms"] // 1000)
    rows = validators(host)
    found = [(it["validator"], it["offence"], it["job"], int(it["amount"])) for it in slashes]
    assert found == [(rows[world.fund.name]["id"], "wrong_result", world.contested.id[:64], SLASH)], slashes
    assert get(host, "/v1/evidence")["evidence"] == []
    stakes = {name: int(row["stake"]) for name, row in rows.items()}
    assert stakes == dict.fromkeys([*FOUNDERS, NEWCOMER], BOND) | {world.fund.name: BOND - SLASH}, stakes
    assert all(row["state"] == "active" and not row["held_slashes"] for row in rows.values()), rows
    world.watch.wait_until_over(*world.slash_alerts)
    return f"{world.fund} is slashed by {SLASH // PAL} PAL, and nobody else"


def check_applicant(world):
    """The applicant is the one about whom the engine has lied."""
    answer = world.contested
    tip = book.height(world.auditor.host)
    checkpoint = world.auditor.media / "www/proofs/checkpoint"
    wait("the site to have all blocks", lambda: int(checkpoint.read_text().splitlines()[1]) >= tip)
    gateway = world.gateways[1]
    gateway.with_records(f"decisions save '{answer.reference}'")
    (proof,) = gateway.media.glob("application*.json")
    key = x509.load_pem_x509_certificate(world.site_certificate.read_bytes()).public_key()
    pin = base64.b64encode(hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest())
    driver.FLAGS.append(f"--ignore-certificate-errors-spki-list={pin.decode()}")
    with driver.chromium() as browser:
        page = driver.Page(browser)
        page.open(f"https://{world.auditor}/proofs")
        verdict = page.choose(proof)
        browser.save_screenshot(world.site.notes / "applicant.png")
        assert verdict == "proven", page.text()
        assert page.texts("#case bdi, .green h2, #band") == [answer.reference, "Proven", "declined"], page.text()
        reasons = page.texts("#reasons li")
        assert reasons and [reason.split(":")[0] for reason in reasons] == answer.reasons, reasons
        assert f"{world.bank} asked" in page.text(".green")
        listed, run, checked = page.report()["provenance"]
    assert listed.startswith(f"The model was listed by {world.auditor} ")
    assert run.startswith("Signed by ") and world.fund.name not in run, run
    assert checked == f"Checked against {world.auditor}'s copy of the history."
    return f"{answer.reference} is green at https://{world.auditor}/proofs: declined for {'; '.join(reasons)}"


def check_audit(world, first_day):
    gateway = world.gateways[1]
    gateway.with_records("decisions export --file march.jsonl")
    gateway.send_file("march.jsonl", [world.auditor])
    command = book.example("run/auditor", "Run the audit", "sh").strip()
    command, count = re.subn(r"--from \S+ --to \S+", f"--from {first_day}", command)
    assert count == 1
    # With its own copy of the model, the auditor also runs a sample again.
    shown = world.auditor.host.type(f"{command} --model credit.onnx --rows rows.jsonl")
    verdict = re.search(r"Clean.*", shown)[0]

    received = world.callers.received
    rows = [json.loads(line) for line in (world.auditor.media / "rows.jsonl").read_text().splitlines()]
    # A job that was refunded has a row too.
    audited = [(it["id"], it["reference"], it["decision"], it["status"]) for it in rows if it["status"] != "no_output"]
    wanted = [(it.id, it.reference, it.decision, "shown") for it in received]
    assert sorted(audited) == sorted(wanted), f"not in both the audit and the callers' log: {set(audited) ^ set(wanted)}"

    proofs = map(ProofFile, (world.auditor.media / "march.jsonl").read_bytes().splitlines())
    by_id = {f"{it.statement.job.hex()}-{it.leaf.index}": it for it in proofs}
    for answer in received:
        proof = by_id[answer.id]
        assert proof.request["row"] == answer.row, (answer, proof.request)
        assert [it["column"] for it in proof.response.get("reasons", [])] == answer.reasons, (answer, proof.response)
    decisions = collections.Counter(it.decision for it in received)
    assert set(decisions) == {"approved", "referred", "declined"}
    return f"the audit has exactly the {len(received)} decisions that callers received, {dict(decisions)}: {verdict}"


def all_jobs(host):
    page = get(host, "/v1/jobs?limit=100")
    jobs = page["jobs"]
    while page["after"]:
        page = get(host, f"/v1/jobs?limit=100&after={page['after']}")
        jobs += page["jobs"]
    return jobs


def check_money(world):
    """Adds up all accounts that the rehearsal has made, and does not rely on the ledger's own totals."""
    host = world.auditor.host
    wait("all payments", lambda: get(host, "/v1/chain")["compartments"]["escrow"] == "0")
    rows = validators(host).values()
    accounts = [world.wallet, world.auditor_wallet, world.insurer.variables["CLIENT"], *(row["operator"] for row in rows)]

    def read_within_one_block(host):
        chain = get(host, "/v1/chain")
        balances = sum(book.balance(host, account) for account in accounts)
        return get(host, "/v1/chain")["height"] == chain["height"] and (chain, balances)

    for firm in world.members:
        chain, balances = wait("a pause between blocks", lambda firm=firm: read_within_one_block(firm.host))
        money = {name: int(amount) for name, amount in chain["compartments"].items()}
        assert money["balance"] == balances and money["bonded"] == sum(int(row["stake"]) for row in rows), (firm, money)
        assert sum(money.values()) == int(chain["genesis_supply"]), (firm, chain)

    jobs = all_jobs(host)
    paid = {job["id"] for job in jobs if int(job["cost"])}
    assert paid == {it.id[:64] for it in world.callers.received}, "a job was paid, and no caller has its answer"
    spent = world.first_balance - book.balance(host, world.wallet)
    fees = spent - sum(int(job["cost"]) for job in jobs)
    assert 0 < fees <= len(jobs) * TRANSACTION_FEE_MAX, (spent, fees, len(jobs))
    return (
        f"all five nodes account for {int(chain['genesis_supply']) // PAL} PAL at height {chain['height']}; "
        f"the lender has paid {spent / PAL:.2f} PAL for {len(jobs)} jobs, of which {len(jobs) - len(paid)} were refunded"
    )


def check_alerts(world):
    alerts, scrapes = world.watch.judge()
    raised = ", ".join(f"{name.removeprefix('Palisade')} ({len(instances)})" for name, instances in sorted(alerts.items()))
    return f"Prometheus has scraped {scrapes} times, and raised {raised}"


def describe_calls(callers, seconds):
    waits = [it.seconds for it in callers.received]
    percentiles = statistics.quantiles(waits, n=100)
    return (
        f"{len(waits)} decisions in {seconds / 60:.1f} minutes; half within {percentiles[49]:.2f} s, "
        f"99 % within {percentiles[98]:.1f} s, all within {max(waits):.0f} s; attempts by status: {dict(callers.attempts)}"
    )


def main(site):
    first_day = time.strftime("%F", time.gmtime())
    world = Consortium(site, OPTIONS)
    with world.watch.running(world.internet.authority):
        seconds = run_events(world, OPTIONS.minutes)
        say("the callers have stopped")
        summary = [describe_calls(world.callers, seconds), check_applicant(world), check_audit(world, first_day)]
        summary += [check_slash(world), check_money(world)]
        each(world.members, lambda firm: wait(f"the checks of {firm}", lambda: not book.failing(firm.host)))
        summary.append(check_alerts(world))
    assert not (left := book.OF_REHEARSAL - book.FOLLOWED), left
    say("rehearsal: passed")
    print(*(f"- {line}" for line in summary), sep="\n")


def parse_options():
    path = lambda text: pathlib.Path(text).resolve()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("dist", type=path, help="the folder that deploy/release/release.sh has written")
    parser.add_argument("next", type=path, help="the binary of the imaginary next release, as the drills use it")
    parser.add_argument("debian", type=path, help="an archive of a Debian system with systemd")
    parser.add_argument("--minutes", type=float, default=30, help="for how long callers ask, at least")
    return parser.parse_args()


OPTIONS = parse_options()
isolated(main)
