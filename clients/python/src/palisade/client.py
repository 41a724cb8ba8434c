"""The client: submits jobs, and returns verified results."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence

from palisade.amount import Amount
from palisade.arguments import account_bytes, whole
from palisade.batch import Batch
from palisade.errors import PalisadeError, after_sending, printable
from palisade.events import Event, after_block, stream
from palisade.governance import Governance
from palisade.jobs import TIMEOUT_SECONDS, Job, Result
from palisade.models import File, Inputs, Model, ModelSource
from palisade.node import U64_MAX, Node, number
from palisade.params import refresh_params
from palisade.payments import confirm, confirm_id, pay, send
from palisade.pinning import pinned_genesis
from palisade.protocol.transactions import SignedTransaction, transfer
from palisade.rows import groups
from palisade.staking import Stake
from palisade.submission import submit
from palisade.testnet import Testnet
from palisade.transport import Transport
from palisade.trust import Trust
from palisade.wallet import Wallet


class Client:
    """Connects to a node of a Palisade network, with the wallet that pays for jobs.

    Of several urls, the first is asked, and the others while it is not available.

    `chain` is the id of the chain, or the path of its genesis file; receipts are verified against
    it. The default is the genesis in palisade's home, then that of the testnet below the working
    directory, as on the command line; that of a local chain only for a node on this machine.

    `checkpoint` is a recent block from somebody you trust, as `HEIGHT:HASH` or as a file of
    `palisade chain checkpoint --to`. Its validators must sign every receipt, as must the newest
    ones that this user has verified. That protects against keys that were retired before.
    `ignore_remembered` does without those, to fetch the result of a job whose signers have been
    replaced since; ask only a node that you trust then.

    `ca` is a PEM file with the authorities to trust for `https`, by default the system's.

    A node that does not answer is an error at once here. Later, what is safe to repeat is repeated
    for three minutes.
    """

    def __init__(
        self,
        url: str | Sequence[str],
        wallet: Wallet | str | os.PathLike[str] | None = None,
        *,
        chain: str | os.PathLike[str] | None = None,
        checkpoint: str | os.PathLike[str] | None = None,
        ignore_remembered: bool = False,
        password: str | None = None,
        ca: str | os.PathLike[str] | None = None,
    ) -> None:
        transports = [Transport(node, ca) for node in ([url] if isinstance(url, str) else url)]
        genesis = pinned_genesis(transports, chain)
        if wallet is not None and not isinstance(wallet, Wallet):
            wallet = Wallet.open(wallet, password)
        self._node = Node(transports, Trust(genesis, remembers=not ignore_remembered), wallet)
        self._node.reach()
        if checkpoint is not None:
            self._node.repeat(lambda: self._node.trust.pin(checkpoint, self._node.transport))

    @classmethod
    def testnet(
        cls,
        name: str = "default",
        account: str = "client-0",
        *,
        directory: str | os.PathLike[str] = ".",
    ) -> Client:
        """Connects to the testnet that `palisade testnet up` runs in `directory`."""
        net = Testnet(name, directory)
        return cls(net.urls, net.wallet(account), chain=net.genesis)

    @property
    def address(self) -> str:
        """The address of the wallet's account."""
        return self._node.wallet.address

    @property
    def stake(self) -> Stake:
        """The wallet's delegations to validators."""
        return Stake(self._node)

    @property
    def gov(self) -> Governance:
        """Proposals, votes and the pause."""
        return Governance(self._node)

    def params(self) -> dict[str, int]:
        """Returns the chain's current parameters, verified against a certified header."""
        return dict(self._node.repeat(lambda: refresh_params(self._node)))

    def run(
        self,
        model: ModelSource,
        inputs: Inputs,
        *,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
        timeout: float = TIMEOUT_SECONDS,
    ) -> Result:
        """Submits a job, waits for it and verifies its receipt. See `submit` and `Job.result`."""
        return self.submit(model, inputs, outputs=outputs, fuel_limit=fuel_limit).result(timeout)

    def submit(
        self,
        model: ModelSource,
        inputs: Inputs,
        *,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
    ) -> Job:
        """Submits a job without waiting for it.

        `model` is the path or bytes of an ONNX file, or an `onnx.ModelProto`; a `Model` is not read
        and hashed again for each job. `inputs` are arrays by name, or the array of a model with one
        input. `outputs` are the names of those to return, by default all. `fuel_limit` bounds work
        and price; the default is the chain's largest, which locks more money and costs no more. If
        an error has no `transaction`, nothing was sent.
        """
        model = Model.of(model)
        return submit(self._node, model, model.input(inputs), outputs, fuel_limit)

    def map(
        self,
        model: ModelSource,
        inputs: Iterable[Inputs],
        *,
        parallel: int = 16,
        per_job: int = 1,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
        timeout: float = TIMEOUT_SECONDS,
    ) -> list[Result]:
        """Runs a model on many inputs, up to `parallel` jobs at a time; results keep their order.

        With `per_job`, that many inputs are joined along their first axis into one job, and its
        outputs are split along theirs. That is much cheaper, and right for a model that treats rows
        independently.

        Nothing is sent unless all inputs fit the model. After a failure nothing more is sent, what
        was sent is waited for, each job for `timeout` seconds, and `MapError` has all results and
        errors. After Ctrl-C, the `results` of the `KeyboardInterrupt` have what there is.
        """
        model = Model.of(model)
        jobs = groups(model, inputs, outputs, whole("per_job", per_job, 1, U64_MAX))

        def start(file: File) -> Job:
            return submit(self._node, model, file, outputs, fuel_limit).within(timeout)

        return Batch(self._node, start, jobs, parallel).run()

    def job(self, identifier: str) -> Job:
        """Returns a job that was submitted before, by its id of 64 digits."""
        if not re.fullmatch("[0-9a-fA-F]{64}", identifier):
            detail = f"{identifier!r}: an id has 64 hexadecimal digits"
            raise PalisadeError("job.unknown", detail, "palisade job list")
        return Job(self._node, identifier.lower(), self._node.trust.known())

    def balance(self, address: str | None = None) -> Amount:
        """Returns the balance of an account, by default the wallet's. The answer has no proof."""
        address = self.address if address is None else address
        account_bytes(address)
        account = self._node.repeat(lambda: self._node.account(address))
        return Amount(number(account, "balance"))

    def transfer(self, to: str, amount: int) -> str:
        """Sends upal, such as `Amount.pal("1.5")`, and waits until a block has the transaction.

        Returns its id, of which `confirm` can ask another node, too.
        """
        body = transfer(account_bytes(to), whole("amount", amount, 1, U64_MAX))
        return pay(self._node, body).id.hex()

    def confirm(self, transaction: str) -> None:
        """Waits until a block has the transaction with this id. The answer has no proof.

        If a program of this user has sent it, and the nodes have lost it, it is sent again.
        """
        confirm_id(self._node, transaction)

    def resend(self, sent: SignedTransaction) -> None:
        """Sends exactly the transaction that an error has as `sent`, and waits for its block.

        It takes effect once, however often and to whatever nodes it is sent.
        """
        with after_sending(sent, None):
            send(self._node, sent)
            confirm(self._node, sent)

    def faucet(self) -> None:
        """Gets 10 PAL from the faucet of a local chain."""
        answer = self._node.transport.post_json("/v1/faucet", {"address": self.address})
        confirm_id(self._node, printable(answer.get("id")))

    def events(
        self, *topics: str, after: str | None = None, reconnect_timeout: float = TIMEOUT_SECONDS
    ) -> Iterator[Event]:
        """Yields the chain's events from now on, or after the one with the id `after`, for ever.

        `topics` are some of `staking`, `escrow`, `jobs`, `execution`, `evidence`, `governance` and
        `chain`. When a connection ends, the stream resumes after the last event. If that fails for
        `reconnect_timeout` seconds, it raises `UnavailableError` with the `last_event_id`.
        """
        after = after or after_block(self._node.repeat(self._node.height))
        return stream(self._node, topics, after, reconnect_timeout)

    def __repr__(self) -> str:
        node, chain = self._node, printable(self._node.genesis.name)
        return f"Client({node.transport.url}, chain {chain}, {node.optional_wallet})"
