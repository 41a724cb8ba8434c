"""A members' chain that has lived through an audited period, with the exports of its lender.

The period is 1 March 2027, or as many days from then on as `AUDIT_DAYS` says. A testnet's block is
at most an hour later than its parent, so each day costs 24 blocks.

The bank is honest during the period. It cheats on the day before and on the day after.
"""

from __future__ import annotations

import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta, timezone
from pathlib import Path
from urllib.error import HTTPError

import numpy as np
import pandas as pd
import pytest
from sklearn.linear_model import LogisticRegression

from palisade import Client, JobError, Result, import_model
from palisade.process import find_binary
from palisade.testing import Network
from support import DIGITS, EXAMPLES, IMAGES, Net, wait_until

START = datetime(2027, 3, 1, tzinfo=timezone.utc)
END = START + timedelta(days=int(os.environ.get("AUDIT_DAYS", "1")))
FIRST_DAY = START.date()
LAST_DAY = END.date() - timedelta(days=1)
DAY_BEFORE = FIRST_DAY - timedelta(days=1)
DAY_AFTER = END.date()

BANK = "bank.example"
CREDIT = "audit.example/credit"
BATCH_ROWS = 40
# A spreadsheet would run it, and a careless reader of CSV would change it.
HOSTILE_REFERENCE = '=HYPERLINK("http://evil.example"),\\\n<script>'

LOANS = pd.read_csv(EXAMPLES / "credit/loans.csv")
ROWS = LOANS[["age", "amount", "months"]]
POLICY = {"score": "bad", "approved": 0, "referred": 0.25, "declined": 0.35}

MANIFEST = """
chain_name = "palisade-local-1"
access = "members"
[genesis]
block_time = "5ms"
# A node keeps blocks for as long as these last.
evidence_age_blocks = 10
slash_hold_blocks = 10
unbonding_blocks = 12
voting_blocks = 5
[node.alice]
"""
NODE_SETTINGS = {
    "PALISADE__STORAGE__BLOCK_RETENTION": "1s",
    "PALISADE__STORAGE__SNAPSHOT_INTERVAL": "100",
}


class AuditedChain(Net):
    """Each attribute that names a job has its id."""

    def __init__(self, directory: Path, clock: Path) -> None:
        self._clock = clock
        self._set_clock(START - timedelta(minutes=30))
        (directory / "net.toml").write_text(MANIFEST)
        Network.__init__(self, directory, "--file=net.toml")
        self.url = str(self.nodes[0]["api"])
        self.branch_database = directory / "branch.db"

    def live(self) -> None:
        self._prepare_models()
        self.officer_token = self.token("olga", "officer")
        with self.client() as head_office, self._branch("client-2") as branch:
            self._advance_to(START - timedelta(minutes=10))
            self.renamed_copy = self._decide(head_office, "renamed", model="renamed").proof.job
            self.other_cut_off = self._decide(head_office, "lenient", model="lenient").proof.job

            self._advance_to(START)
            self.first_job = self._decide(head_office, "first").proof.job
            self._do_business(head_office, branch)
            self._change_wallet()
            with self._job_that_expires():
                self._advance_to(END - timedelta(minutes=10))
            self.last_job = self._decide(head_office, "last").proof.job
            last_height = self.get("/v1/status")["height"]

            self._advance_to(END)
            bands = [it.decision.band for it in self.batch if it.decision]
            self._decide(head_office, "twice", row=bands.index("declined"))
            # A space does not make it another case.
            self._decide(head_office, "twice ", row=bands.index("approved"))
        # A node keeps blocks for some seconds of the chain's time, whatever its settings.
        self._advance_to(END + timedelta(hours=2))
        self._wait_until_pruned(last_height)

    def export(self, *options: str) -> list[str]:
        """Returns the lines of `palisade decisions export`."""
        command = [str(find_binary()), "decisions", "export", *options]
        return subprocess.check_output(command, cwd=self.directory, text=True).splitlines()

    def _prepare_models(self) -> None:
        pipeline = LogisticRegression(max_iter=1_000).fit(ROWS, LOANS["risk"])
        models = {"credit": POLICY, "renamed": POLICY, "lenient": {**POLICY, "declined": 0.9}}
        self.roots = {
            name: import_model(pipeline, sample=ROWS, name=name, policy=policy).root
            for name, policy in models.items()
        }
        assert len(set(self.roots.values())) == len(models)
        self.run("--key=client-1", "model", "publish", "credit", "credit", "--yes")
        encoder = EXAMPLES / "demo/tiny-classifier"
        self.run(
            "model", "import", encoder, "--name=embedder", "--task=embedding", "--pooling=mean"
        )

    def _decide(self, client: Client, case: str, model: str = CREDIT, row: int = 0) -> Result:
        return client.run(model, ROWS.iloc[row], reference=case)

    def _do_business(self, head_office: Client, branch: Client) -> None:
        cases = [f"loan-{number}" for number in range(BATCH_ROWS)]
        self.batch = head_office.map(CREDIT, ROWS[:BATCH_ROWS], references=cases)
        self.by_root = self._decide(head_office, "by root", model=self.roots["credit"]).proof.job
        self.by_old_wallet = self._decide(branch, "branch").proof.job
        with Client.gateway(self.gateway_url, self.api_key) as website:
            self._decide(website, HOSTILE_REFERENCE)
        self.embedding = head_office.run("embedder", "see you soon").proof.job

        with pytest.raises(JobError) as failed:
            head_office.run(CREDIT, ROWS.iloc[0], reference="retried", fuel_limit=1)
        self.failed = failed.value.proof.job
        self._decide(head_office, "retried")

        # The client underestimates so many images, and raises the fuel limit by itself.
        job = head_office.submit(DIGITS, np.repeat(IMAGES[0], 12_000, axis=0), outputs=["label"])
        self.first_attempt = job.id
        assert job.result().proof.job != self.first_attempt

    @contextmanager
    def _job_that_expires(self) -> Iterator[None]:
        """The only validator takes no job meanwhile."""
        node = f"--home={self.genesis.parent}/nodes/alice"
        self.run(node, "node", "drain", "--force")
        row = ROWS.iloc[0].to_json()
        self.refunded = self.run("run", "--no-wait", CREDIT, row, "--expiry=200")["job"]
        past_expiry = self.get("/v1/status")["height"] + 250
        wait_until(lambda: self.get("/v1/status")["height"] > past_expiry)
        yield
        self.run(node, "node", "drain", "--off")

    def _change_wallet(self) -> None:
        accounts = self.run("testnet", "status", "--accounts")["accounts"]
        self.addresses = {account["name"]: account["address"] for account in accounts}
        self.run("member", "wallet", "--remove", self.addresses["client-2"])
        self.run("member", "wallet", "--add", self.addresses["faucet"])
        self.run("--key=faucet", "member", "wallet", "--accept", BANK)
        with self._branch("faucet") as branch:
            self.by_new_wallet = self._decide(branch, "new wallet").proof.job

    def _branch(self, wallet: str) -> Client:
        """A client with a gateway and a database of its own."""
        name = self.genesis.parent.name
        return Client.testnet(name, wallet, directory=self.directory, database=self.branch_database)

    def _set_clock(self, moment: datetime) -> None:
        """Moves the clock of every process that this test has started."""
        offset_ms = round((moment.timestamp() - time.time()) * 1_000)
        # A reader must never see an empty file, which means no offset.
        draft = self._clock.with_suffix(".new")
        draft.write_text(str(offset_ms))
        draft.replace(self._clock)

    def _advance_to(self, moment: datetime) -> None:
        """Returns once a block has this time or a later one."""
        self._set_clock(moment)
        while (reached_ms := self._head_ms()) < moment.timestamp() * 1_000:
            wait_until(lambda: self._head_ms() > reached_ms)

    def _head_ms(self) -> int:
        height = self.get("/v1/status")["height"]
        return int(self.get(f"/v1/blocks/{height}")["time_ms"])

    def _wait_until_pruned(self, height: int) -> None:
        def is_pruned() -> bool:
            try:
                self.read(f"/v1/blocks/{height}")
            except HTTPError as error:
                return bool(json.load(error)["code"] == "block.pruned")
            return False

        wait_until(is_pruned)


@contextmanager
def audited_chain(directory: Path) -> Iterator[AuditedChain]:
    clock = directory / "clock"
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(directory)
        patch.setenv("PALISADE_CLOCK_OFFSET_FILE", str(clock))
        patch.setenv("XDG_DATA_HOME", str(directory / "models"))
        for name, value in NODE_SETTINGS.items():
            patch.setenv(name, value)
        with AuditedChain(directory, clock) as chain:
            chain.live()
            yield chain
