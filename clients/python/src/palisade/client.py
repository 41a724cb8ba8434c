"""The client: submits jobs, and returns verified results."""

from __future__ import annotations

import getpass
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, overload

from palisade import register
from palisade.amount import Amount
from palisade.arguments import (
    Day,
    Money,
    PathLike,
    absolute,
    authority,
    count,
    existing_file,
    http_address,
    upal,
)
from palisade.batch import Batch
from palisade.checks import Checker, good_of
from palisade.deadline import Deadline
from palisade.errors import BadRowError, BadRowsError, PalisadeError, UnavailableError
from palisade.gateway import Gateway, PrivateGateway, RunningGateway
from palisade.groups import groups_of, requests_per_job
from palisade.inputs import ManyInputs, can_be_read_twice
from palisade.jobs import Job, Jobs, Order, PriorityFee, Terms
from palisade.models import Inputs, Model, ModelSource, Registration, open_model
from palisade.process import run_command
from palisade.references import ONE_EACH, Reference, ReferenceColumn, SeenReferences
from palisade.results import Result
from palisade.stream import Stream, with_pauses

if TYPE_CHECKING:
    from pandas import DataFrame

# Jobs at a time that keep a validator's host busy while others wait for blocks.
_JOBS_PER_HOST = 8
_PARALLEL_MIN = 32
# Each has a thread here.
_PARALLEL_MAX = 256
# Jobs of rows grow to this multiple of the first. Fewer run at a time, or memory would grow too.
_ROW_JOB_GROWTH = 4


class Client:
    """Runs jobs on a Palisade network, through a gateway that it starts for itself.

    `url` is the address of a node, or several to fall back on. `chain` is the path of the network's
    `genesis.toml`, from a source that you trust: all results are verified against it.

    `wallet` is a key file of `palisade keys new`. Without `password`, that is asked for on the
    terminal. Instead, `account` names a key in palisade's home, or on a local chain a development
    account such as `client-1`.

    `checkpoint` is `SIZE:ROOT` from somebody you trust, or the https:// address of such a source;
    the default is `$PALISADE_CHECKPOINT`. `ca` is a PEM file with the authorities to trust for
    HTTPS, instead of the system's.

    Every request is recorded with its proof, in the same database as those of `palisade run`.
    `database` chooses another: the path of a SQLite file, or a PostgreSQL URL whose password is in
    `database_password_file`. `keep` is a period such as "10y", or "forever". It sets the retention
    of a database that has none, and never changes one. Without any, a job on a chain that is not
    local raises `RetentionError`. The defaults are `$PALISADE_DATABASE`,
    `$PALISADE_DATABASE_PASSWORD_FILE` and `$PALISADE_KEEP`.

    This does not wait for the gateway, so the first call reports a wrong password or address.
    Threads can share a client. Every `timeout` is in seconds, and limits the whole call.
    """

    def __init__(
        self,
        url: str | Sequence[str],
        wallet: PathLike | None = None,
        *,
        chain: PathLike,
        account: str | None = None,
        checkpoint: str | None = None,
        password: str | None = None,
        ca: PathLike | None = None,
        database: PathLike | None = None,
        database_password_file: PathLike | None = None,
        keep: str | None = None,
    ) -> None:
        given = url if isinstance(url, list | tuple) and url else [url]
        urls = [http_address(each, "https://node.example:8645") for each in given]
        chain = existing_file("chain", chain, "genesis.toml, from a source that you trust")
        if wallet is not None:
            wallet = existing_file("wallet", wallet, "a key file from `palisade keys new`")
        if not isinstance(password, str | None):
            raise PalisadeError("usage", "password must be the password itself, as a string")
        if wallet is not None and password is None and sys.stdin and sys.stdin.isatty():
            password = getpass.getpass(f"Password of {wallet}: ")
        values = {
            "api": ",".join(urls),
            "genesis": chain,
            "wallet": wallet,
            "key": account,
            "checkpoint": checkpoint,
            "ca": authority(ca),
        }
        options = [f"--{name}={value}" for name, value in values.items() if value is not None]
        options += _database_options(database, database_password_file, keep)
        directory = Path.cwd()
        self._open(lambda: PrivateGateway(options, directory, password))

    @classmethod
    def testnet(
        cls,
        name: str = "default",
        account: str = "client-0",
        *,
        directory: PathLike = ".",
        database: PathLike | None = None,
        database_password_file: PathLike | None = None,
        keep: str | None = None,
    ) -> Client:
        """Uses the testnet that `palisade testnet up` runs in `directory` or one of its parents.

        By default, requests are recorded in the testnet's own database, in its folder.
        """
        here = Path(directory).absolute()
        recording = _database_options(database, database_password_file, keep)

        def start() -> Gateway:
            nets = here / "palisade-testnet"
            if here.is_dir() and not nets.exists():
                try:
                    found = run_command("testnet", "status", f"--name={name}", cwd=here)
                    nets = Path(found["folder"]).parent
                except PalisadeError as error:
                    if error.code != "testnet.not_found":
                        raise
            if not (nets / name / "endpoints.json").exists():
                detail = f"no testnet named {name!r} runs in {nets.parent}"
                hint = "Start one with `palisade testnet up --detach`, or pass its directory=."
                raise UnavailableError("testnet.unavailable", detail, hint)
            # The user's own home would take precedence over the testnet, and pay real money.
            options = [f"--home={nets}", f"--net={name}", f"--key={account}", *recording]
            return PrivateGateway(options, nets.parent)

        return cls.__new__(cls)._open(start)

    @classmethod
    def gateway(cls, url: str, token: str, *, ca: PathLike | None = None) -> Client:
        """Uses a gateway that is already running, with its wallet, limits, models and database.

        You trust that gateway to verify the results. It refuses model files, `push`, `remove`
        and `job`.
        """
        return cls.__new__(cls)._open(lambda: RunningGateway(url, token, ca))

    def run(
        self,
        model: ModelSource,
        inputs: Inputs,
        *,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
        max_price: Money | None = None,
        priority_fee: PriorityFee = None,
        reference: Reference | None = None,
        reference_column: str | None = None,
        again: bool = False,
        timeout: float | None = None,
        **options: Any,
    ) -> Result:
        """Submits a job and waits for its verified result. See `submit` and `Job.result`."""
        deadline = Deadline(timeout)
        jobs = self._jobs()
        terms = Terms(outputs, fuel_limit, max_price, priority_fee, options, again=again)
        model = open_model(jobs.gateway, model, deadline)
        order = _order_of_one(model, inputs, reference, reference_column, terms)
        with jobs.borrow(order) as job, job._explaining():
            job._submit(deadline)
            return job._result(deadline)

    def submit(
        self,
        model: ModelSource,
        inputs: Inputs,
        *,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
        max_price: Money | None = None,
        priority_fee: PriorityFee = None,
        reference: Reference | None = None,
        reference_column: str | None = None,
        again: bool = False,
        timeout: float | None = None,
        **options: Any,
    ) -> Job:
        """Submits a job, and returns once a node has accepted it.

        `model` is as for `Client.model`. If the job needs that, this first pushes it, as `push`
        does.

        For a table model, `inputs` is one row: a dictionary, a Series, a DataFrame of one row, or
        the values in the order of the model's columns. `None` and NaN are missing values.

        For a text model, `inputs` is a text, a chat as a list of `{"role": …, "content": …}`, or a
        whole request as a dictionary with a `task`. `options` are members of the request, such as
        `pair`, `documents`, `max_tokens` (128 by default) and `stop`. `choices` or a JSON `schema`
        restricts a generated answer, and `truncate=True` shortens a text that is too long.

        For other models, `inputs` are arrays by name, or the array of a model with one input.
        `outputs` are the names of those to return, by default all.

        `fuel_limit` bounds the computation; by default the gateway chooses it. `max_price` limits
        the model's fee and all attempts together, without the model's deposit and transaction fees.
        `priority_fee` buys a better place in the queue, and "auto" pays what a node suggests. Write
        amounts as "0.5 PAL"; an `int` counts upal, which are millionths of a PAL.

        `reference` is your own label, such as a case number, by which you find and erase the
        record. A row can have it in a column instead: `reference_column`, by default "reference".
        The model does not read it, but the validators see it, and so does the reader of a proof
        with its input. If this wallet has had the same model answer the same request under that
        reference, you get the recorded answer for free, and `result.earlier` is true. `again=True`
        pays for a new one.

        Raises `QueueFullError`, `UnavailableError` or another `PalisadeError`. An equal call on
        this client then continues with the same job, and does not pay for a second one.
        """
        deadline = Deadline(timeout)
        jobs = self._jobs()
        terms = Terms(outputs, fuel_limit, max_price, priority_fee, options, again=again)
        model = open_model(jobs.gateway, model, deadline)
        order = _order_of_one(model, inputs, reference, reference_column, terms)
        with jobs.borrow(order) as job:
            job._submit(deadline)
            return job

    @overload
    def map(
        self,
        model: ModelSource,
        inputs: ManyInputs,
        *,
        skip_bad_rows: Literal[False] = False,
        **options: Any,
    ) -> list[Result]: ...

    @overload
    def map(
        self, model: ModelSource, inputs: ManyInputs, *, skip_bad_rows: bool, **options: Any
    ) -> list[Result | PalisadeError]: ...

    def map(
        self,
        model: ModelSource,
        inputs: ManyInputs,
        *,
        parallel: int | None = None,
        per_job: int | None = None,
        references: Iterable[Reference] | None = None,
        reference_column: str | None = None,
        no_references: bool = False,
        skip_bad_rows: bool = False,
        again: bool = False,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
        max_price: Money | None = None,
        priority_fee: PriorityFee = None,
        timeout: float | None = None,
        **options: Any,
    ) -> list[Any]:
        """Runs a model on many inputs, and returns their results in the same order.

        `inputs` is a DataFrame, or any iterable of inputs or of DataFrames. Rows of a table share
        jobs by the thousand, and texts for an encoder by up to 256. Each still has a proof of its
        own. `per_job` sets that number. For arrays, it joins that many along their first axis into
        one request, whose outputs are split along theirs. That is right if the model treats rows
        independently.

        Each input has its own reference: in `references`, or in the column or index that
        `reference_column` names, by default "reference". A model with a policy needs them, unless
        you pass `no_references=True`. A case that has been decided gets its recorded answer, so a
        batch that was cut off resumes when you run it again.

        All inputs are checked before anything is paid, and `BadRowsError` lists the bad ones. With
        `skip_bad_rows=True` the others are decided, and each bad one has its error in place of a
        result: a `BadRowError`, or a `JobError` if only the validators could tell.

        `parallel` jobs run at a time, at most 256. The default is 32, or 8 for rows without
        `per_job`, and more if validators have many workers. The other arguments are those of
        `submit`, and apply to each job.

        An error of one request in a shared job affects no other. After a job has failed no more
        start, and those that run are waited for. `MapError.results` then has the state of each
        input, also after a timeout, and so has the attribute `results` of a `KeyboardInterrupt`.
        """
        terms = Terms(outputs, fuel_limit, max_price, priority_fee, options, again=again)
        checker = self._checker(
            model, terms, references, reference_column, timeout, no_references=no_references
        )
        per_job = None if per_job is None else count("per_job", per_job)
        bad: deque[BadRowError] = deque()
        good = good_of(checker.check(inputs, references, seen=SeenReferences), bad)
        groups = list(groups_of(checker.model, good, per_job, terms))
        if bad and not skip_bad_rows:
            raise BadRowsError(list(bad))
        skipped = bad if skip_bad_rows else None
        parallel = self._parallel(parallel, checker, per_job, len(groups))
        return Batch(checker.jobs, parallel, skipped, checker.deadline).run(groups)

    @overload
    def imap(
        self,
        model: ModelSource,
        inputs: ManyInputs,
        *,
        skip_bad_rows: Literal[False] = False,
        **options: Any,
    ) -> Iterator[Result]: ...

    @overload
    def imap(
        self, model: ModelSource, inputs: ManyInputs, *, skip_bad_rows: bool, **options: Any
    ) -> Iterator[Result | PalisadeError]: ...

    def imap(
        self,
        model: ModelSource,
        inputs: ManyInputs,
        *,
        parallel: int | None = None,
        per_job: int | None = None,
        references: Iterable[Reference] | None = None,
        reference_column: str | None = None,
        no_references: bool = False,
        skip_bad_rows: bool = False,
        again: bool = False,
        outputs: Sequence[str] = (),
        fuel_limit: int | None = None,
        max_price: Money | None = None,
        priority_fee: PriorityFee = None,
        timeout: float | None = None,
        **options: Any,
    ) -> Iterator[Any]:
        """As `map`, but yields the results, in memory that does not grow with the inputs.

        It holds `parallel` jobs, and reads `inputs` only as far as these need. So that can be a
        file of any size, as in `pd.read_csv(file, chunksize=10_000)`. `timeout` limits the wait for
        each result.

        A list or a DataFrame is checked as a whole before this returns. What can be read only once
        is checked in blocks of up to 1,024 inputs. `BadRowsError`, or an error of the iterable
        itself, then follows the results of all that has been paid for.

        Jobs that were sent go on after an error, Ctrl-C or `break`. Running it again pays for no
        case twice. Inputs without references are recognised only by this `Client`, and only in jobs
        whose results you have not all got.
        """
        terms = Terms(outputs, fuel_limit, max_price, priority_fee, options, again=again)
        checker = self._checker(
            model, terms, references, reference_column, timeout, no_references=no_references
        )
        per_job = None if per_job is None else count("per_job", per_job)
        parallel = self._parallel(parallel, checker, per_job)
        is_repeatable = can_be_read_twice(inputs) and can_be_read_twice(
            () if references is None else references
        )
        if is_repeatable and not skip_bad_rows:
            checker.require_good(inputs, references)
        ahead = parallel * requests_per_job(checker.model, per_job)
        blocks = checker.check(inputs, references, ahead)
        skipped: deque[BadRowError] | None = deque() if skip_bad_rows else None
        groups = with_pauses(
            blocks, lambda some: groups_of(checker.model, good_of(some, skipped), per_job, terms)
        )
        return Stream(checker.jobs, parallel, skipped, checker.deadline).results(groups)

    def model(self, source: ModelSource, *, timeout: float | None = None) -> Model:
        """Opens a model, so that later calls need not read and hash its file again.

        `source` is the path or bytes of an ONNX file, an `onnx.ModelProto`, the name of a model
        from `palisade model import`, the root of any registered model, or a member's listing such
        as `audit.example/toxic-bert`, which the proofs then show. A file that validators cannot run
        is refused with the code `model.refused`.
        """
        return open_model(self._jobs().gateway, source, Deadline(timeout))

    def push(
        self,
        model: ModelSource,
        *,
        max_price: Money | None = None,
        timeout: float | None = None,
    ) -> Registration:
        """Pays a model's fee, locks a deposit on it, and waits until jobs can use it.

        A wallet or member that has a deposit pays nothing, so it is safe to repeat this.
        `max_price` limits fee and deposit together. Its default is 16 times their sum in an empty
        registry, or the chain's `deposit_per_gib` if that is more.
        """
        deadline = Deadline(timeout)
        gateway = self._jobs().gateway
        model = open_model(gateway, model, deadline)
        body = {
            "model": model._selector,
            "max_price": None if max_price is None else upal("max_price", max_price),
        }
        paid = gateway.call("deposits", body, deadline, "the validators to fetch the model")
        return Registration(model.root, Amount(paid["model_fee"]), Amount(paid["model_deposit"]))

    def remove(self, model: ModelSource, *, timeout: float | None = None) -> None:
        """Ends the deposit of the wallet or its member on a model.

        The deposit returns once no open job depends on it. This also withdraws the member's
        listings of the model, which only its account may do.
        """
        deadline = Deadline(timeout)
        gateway = self._jobs().gateway
        model = open_model(gateway, model, deadline)
        if model.listing is not None:
            detail = f"only a node says that {model.listing} is the model {model.root}"
            raise PalisadeError("usage", detail, "Give its file, its imported name or its root.")
        gateway.call("removals", {"root": model.root}, deadline, "a block to end the deposit")

    def job(self, identifier: str) -> Job:
        """Returns a job that any program has submitted with this wallet, by its id of 64 digits.

        `JOB-INDEX` chooses one of several requests of a job.
        """
        if not isinstance(identifier, str):
            detail = f"this {type(identifier).__name__} is not the id of a job"
            raise PalisadeError("usage", detail, "Give job.id or result.proof.id.")
        return Job(self._jobs().gateway, None, identifier)

    def decisions(
        self,
        reference: Reference | None = None,
        *,
        start: Day | None = None,
        end: Day | None = None,
        model: str | Model | None = None,
        decision: str | None = None,
        inputs: bool = False,
        timeout: float | None = None,
    ) -> DataFrame:
        """Returns the register as a DataFrame: a row for each recorded request, the oldest first.

        A row must match all arguments. `start` and `end` are days in UTC, and both are included.
        `model` is a name, a listing or a root, and `decision` a band such as "declined".

        The columns are `reference`, `time`, `model`, `decision`, `score`, `reasons` (the names of
        columns), `error`, `state` (`kept`, `unanswered`, `erased`, `expired` or `unstored`) and
        `id`. With `inputs`, each column of a table model follows as `input.NAME`, and what other
        models were given as `input`. A record without such a value has a missing one.

        This is what the database says, and verifies nothing; `palisade.audit` does. It needs
        pandas, and at a shared gateway a token that may read. The access log records it.
        """
        deadline = Deadline(timeout)
        wanted = register.search_filter(reference, start, end, model, decision)
        return register.read(self._jobs().gateway, wanted, inputs, deadline)

    def checkpoint(self, *, timeout: float | None = None) -> str:
        """Returns the newest verified checkpoint, as `SIZE:ROOT`."""
        return str(self._status(Deadline(timeout))["checkpoint"])

    @property
    def address(self) -> str:
        """The address of the account that pays."""
        gateway = self._jobs().gateway
        return str(gateway.call("account", None, Deadline(None), "the gateway")["address"])

    def close(self) -> None:
        """Stops the client's own gateway, as the program's end does. Jobs that were sent go on."""
        with self._lock:
            self._current.gateway.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _open(self, start: Callable[[], Gateway]) -> Client:
        self._start = start
        self._lock = threading.Lock()
        self._current = Jobs(start())
        return self

    def _jobs(self) -> Jobs:
        """A forked process and a new testnet each get a gateway of their own."""
        with self._lock:
            self._current.gateway.check_open()
            if self._current.gateway.is_outdated():
                self._current = Jobs(self._start())
            return self._current

    def _checker(
        self,
        model: ModelSource,
        terms: Terms,
        references: object,
        reference_column: str | None,
        timeout: float | None,
        *,
        no_references: bool,
    ) -> Checker:
        """Begins a call with many inputs."""
        deadline = Deadline(timeout)
        jobs = self._jobs()
        if "reference" in terms.options:
            raise PalisadeError("usage", "one reference cannot stand for several inputs", ONE_EACH)
        if (references is not None) + (reference_column is not None) + no_references > 1:
            detail = "references, reference_column and no_references exclude each other"
            raise PalisadeError("usage", detail, "Give only one of them.")
        model = open_model(jobs.gateway, model, deadline)
        column = ReferenceColumn(model, reference_column, is_absent=no_references)
        return Checker(jobs, model, terms, column, deadline)

    def _parallel(
        self, given: int | None, checker: Checker, per_job: int | None, jobs: int | None = None
    ) -> int:
        """`jobs` is the number of all jobs, if that is known."""
        if given is not None:
            return min(count("parallel", given), _PARALLEL_MAX)
        growth = _ROW_JOB_GROWTH if checker.model.task == "table" and per_job is None else 1
        parallel = _PARALLEL_MIN
        if jobs is None or jobs * growth > parallel:
            parallel = max(_JOBS_PER_HOST * self._status(checker.deadline)["hosts"], parallel)
        return min(parallel, _PARALLEL_MAX) // growth

    def _status(self, deadline: Deadline) -> dict[str, Any]:
        return self._jobs().gateway.call("status", None, deadline, "the state of the chain")


def _order_of_one(
    model: Model, inputs: Inputs, given: Reference | None, column: str | None, terms: Terms
) -> Order:
    beside = () if given is None else (given,)
    inputs, reference = ReferenceColumn(model, column).take(inputs, beside)
    if reference == "":
        raise PalisadeError("input.refused", "the reference is empty", "Give one, or leave it out.")
    return terms.order(model, inputs, reference)


def _database_options(
    database: PathLike | None, password_file: PathLike | None, keep: str | None
) -> list[str]:
    """The gateway reads the environment variable of each option that is left out."""
    options = []
    if database is not None:
        # A testnet's gateway runs in another folder than this program.
        is_url = isinstance(database, str) and "://" in database
        options.append(f"--database={database if is_url else absolute(database)}")
    if password_file is not None:
        file = existing_file("database_password_file", password_file, "a file with the password")
        options.append(f"--database-password-file={file}")
    if keep is not None:
        options.append(f"--keep={keep}")
    return options
