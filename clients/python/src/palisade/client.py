"""The client: submits jobs, and returns verified results."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache, partial

from palisade.amount import Amount
from palisade.arguments import account_bytes, job_bytes, seconds, whole
from palisade.batch import Batch, default_parallel
from palisade.chain_state import newest_checkpoint, refresh_params
from palisade.confirmation import confirm, confirm_id
from palisade.errors import after_sending, printable
from palisade.events import Event, after_block, stream
from palisade.governance import Governance
from palisade.imports import find_model, root_of
from palisade.jobs import TIMEOUT_SECONDS, Job, Result
from palisade.models import InputFile, Inputs, Model, ModelSource
from palisade.node import U64_MAX, Node, number
from palisade.payments import pay, send
from palisade.pinning import pinned_genesis
from palisade.pricing import PriorityFee
from palisade.protocol.prices import DAY_MS
from palisade.protocol.transactions import SignedTransaction, transfer
from palisade.registry import Lease, Registration, Registry
from palisade.rows import groups
from palisade.sources import CheckpointSource
from palisade.staking import Stake
from palisade.submission import Options, Submitter
from palisade.testnet import Testnet
from palisade.transport import Transport
from palisade.trust import Trust
from palisade.wallet import Wallet

_MODELS_MAX = 64
# How long validators may take to fetch a model.
_SECONDS_PER_MIB = 18


def _wait(model: Model, timeout: float | None) -> float:
    """The seconds for each wait before a job is sent, such as that for validators to fetch it."""
    if timeout is None:
        return TIMEOUT_SECONDS + _SECONDS_PER_MIB * (model.file.size >> 20)
    return seconds("timeout", timeout)


class Client:
    """Connects to a node of a Palisade network, with the wallet that pays for jobs.

    Of several urls, the first is asked, and the others if it is not available or lies.

    `chain` is the id of the chain, or the path of its genesis file; results are verified against
    it. The default is the genesis in palisade's home, then that of the testnet below the working
    directory, as on the command line; that of a local chain only for a node on this machine.

    `checkpoint` is `SIZE:ROOT` from somebody you trust, or the https:// address of such a source;
    the default is `$PALISADE_CHECKPOINT`. It is needed if the newest header that this user has
    verified is older than the unbonding period, or if no node has kept the blocks since.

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
        checkpoint: str | None = None,
        password: str | None = None,
        ca: str | os.PathLike[str] | None = None,
    ) -> None:
        transports = [Transport(node, ca) for node in ([url] if isinstance(url, str) else url)]
        if checkpoint is None:
            checkpoint = os.environ.get("PALISADE_CHECKPOINT") or None
        source = None if checkpoint is None else CheckpointSource(checkpoint, ca)
        genesis = pinned_genesis(transports, chain)
        if wallet is not None and not isinstance(wallet, Wallet):
            wallet = Wallet.open(wallet, password)
        self._node = Node(transports, Trust(genesis, source), wallet)
        self._registry = Registry(self._node)
        self._submitter = Submitter(self._node, self._registry)
        self._find_model = lru_cache(_MODELS_MAX)(partial(find_model, self._node))
        self._node.reach()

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
        client = cls(net.urls, net.wallet(account), chain=net.genesis)
        # These nodes are the user's own, so they can be trusted for checkpoints.
        trust, own = client._node.trust, client._node.transports()
        sources = [CheckpointSource(node.url, None) for node in own if node.is_authentic]
        trust.sources = trust.sources or sources
        return client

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
        return dict(refresh_params(self._node))

    def checkpoint(self) -> str:
        """Returns the newest checkpoint, as `SIZE:ROOT`, for `palisade.verify` or a new client.

        It follows the validators' signatures from what this client trusted before.
        """
        return str(newest_checkpoint(self._node))

    def model(self, source: ModelSource) -> Model:
        """Returns an imported model by its name or root, or a registered model by its root.

        Their weights are neither read nor downloaded. Anything else goes to `Model.of`.
        """
        root = root_of(source) if isinstance(source, str) else None
        return Model.of(source) if root is None else self._find_model(root)

    def run(
        self,
        model: ModelSource,
        inputs: Inputs,
        *,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
        max_price: int | None = None,
        priority_fee: PriorityFee = 0,
        note: Mapping[str, str] | None = None,
        timeout: float | None = None,
    ) -> Result:
        """Submits a job, waits for it and verifies its result. See `submit` and `Job.result`."""
        model = self.model(model)
        options = Options(outputs, fuel_limit, max_price, priority_fee, _wait(model, timeout))
        job = self._submitter.submit(model, model.input(inputs, note=note), options)
        return job.result(timeout)

    def submit(
        self,
        model: ModelSource,
        inputs: Inputs,
        *,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
        max_price: int | None = None,
        priority_fee: PriorityFee = 0,
        note: Mapping[str, str] | None = None,
    ) -> Job:
        """Submits a job without waiting for its result.

        `model` is the path or bytes of an ONNX file, or an `onnx.ModelProto`; a `Model` is not read
        and hashed again for each job. `inputs` are arrays by name, or the array of a model with one
        input. `outputs` are the names of those to return, by default all. If an error has no
        `transaction`, no job was sent.

        `model` may also be the name or root of an import, or the root of a registered model.

        On a model's first use, this pays its rent and waits until the validators have the file.

        `fuel_limit` bounds work and price. By default it follows from the model's card, or from the
        client's earlier jobs. If there is no similar one yet, but one is running, this waits up to
        a minute for it.

        `max_price` limits, in upal, the rent and all attempts together, without transaction fees.
        `priority_fee` buys a better place in the queue: upal, or "auto" for what the node suggests,
        within `max_price`, or else up to the job's own price. A full queue raises `QueueFullError`.

        `note` binds your own words to the job, such as `{"case": "17"}`. Neither the model nor any
        node sees them; a proof that is saved with its input shows them.
        """
        model = self.model(model)
        options = Options(outputs, fuel_limit, max_price, priority_fee, _wait(model, None))
        return self._submitter.submit(model, model.input(inputs, note=note), options)

    def map(
        self,
        model: ModelSource,
        inputs: Iterable[Inputs],
        *,
        parallel: int | None = None,
        per_job: int = 1,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
        max_price: int | None = None,
        priority_fee: PriorityFee = 0,
        note: Mapping[str, str] | None = None,
        timeout: float | None = None,
    ) -> list[Result]:
        """Runs a model on many inputs, up to `parallel` jobs at a time; results keep their order.

        By default that is 8 for each host that the chain counts for a validator, within 16 to 256.
        Each running job locks its price.

        With `per_job`, that many inputs are joined along their first axis into one job, and its
        outputs are split along theirs. That is much cheaper, and right for a model that treats rows
        independently.

        `max_price` and `priority_fee` apply to each job. While the queue is full, this waits for up
        to `timeout` seconds.

        Nothing is sent unless all inputs fit the model. After a failure nothing more is sent, what
        was sent is waited for, each job for `timeout` seconds, and `MapError` has all results and
        errors. After Ctrl-C, the `results` of the `KeyboardInterrupt` have what there is.
        """
        model = self.model(model)
        parallel = None if parallel is None else whole("parallel", parallel, 1, U64_MAX)
        jobs = groups(model, inputs, outputs, whole("per_job", per_job, 1, U64_MAX), note)
        options = Options(
            outputs,
            fuel_limit,
            max_price,
            priority_fee,
            _wait(model, timeout),
            waits_for_queue=True,
        )

        def start(file: InputFile) -> Job:
            return self._submitter.submit(model, file, options)

        parallel = parallel or default_parallel(self._node, len(jobs))
        return Batch(self._node, start, jobs, parallel, timeout).run()

    def push(
        self,
        model: ModelSource,
        *,
        days: int | None = None,
        max_rent: int | None = None,
        timeout: float | None = None,
    ) -> Registration:
        """Registers a model ahead of its jobs, and waits until the validators have it.

        The lease then lasts `days` from now, by default the chain's shortest time. Only time that
        is added is paid for, so it is safe to repeat this. `max_rent` is in upal; the default is 16
        times the rent in an empty registry.
        """
        model = self.model(model)
        params = refresh_params(self._node)
        model.check_size(params["model_bytes_max"])
        days = 0 if days is None else whole("days", days, 1, params["lease_ms_max"] // DAY_MS)
        max_rent = None if max_rent is None else whole("max_rent", max_rent, 0, U64_MAX)
        span_ms = max(days * DAY_MS, params["lease_ms_min"])
        return self._registry.push(model.file, span_ms, max_rent, _wait(model, timeout))

    def lease(self, model: ModelSource) -> Lease:
        """Returns until when a model is registered, and who holds it. The answer has no proof."""
        return self._registry.lease(self.model(model).file)

    def job(self, identifier: str) -> Job:
        """Returns a job that was submitted before, by its id of 64 digits."""
        return Job(self._node, job_bytes(identifier).hex())

    def balance(self, address: str | None = None) -> Amount:
        """Returns the balance of an account, by default the wallet's. The answer has no proof."""
        address = self.address if address is None else address
        account_bytes(address)
        return Amount(self._node.repeat(lambda: number(self._node.account(address), "balance")))

    def transfer(self, to: str, amount: int) -> str:
        """Sends upal, such as `Amount.pal("1.5")`, and waits until a block has the transaction.

        Returns its id, of which `confirm` can ask another node, too.
        """
        body = transfer(account_bytes(to), whole("amount", amount, 1, U64_MAX))
        return pay(self._node, body).id.hex()

    def confirm(self, transaction: str) -> None:
        """Waits until a block has the transaction with this id.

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
