"""Finding, exporting and erasing recorded decisions."""

import dataclasses
import datetime
import functools
import json
import pathlib
import urllib.parse
from collections.abc import Iterator
from typing import Any, ClassVar

import gateways
import pandas as pd
from table_models import NARROW_COLUMNS, applicants

from palisade import Client
from width.bench import Bench
from width.feature import Feature, NoPeer, Size, Sizes, interface, peer
from width.features import tables
from width.peers import register
from width.peers.process import in_new_process
from width.peers.trees import Trees
from width.stopwatch import Stopwatch

# A wallet may have only one database, and an audit expects all jobs of its wallet there.
WALLETS = {"small": "client-2", "large": "client-3"}
NO_PROOFS = NoPeer("a plain table has no proofs")


@dataclasses.dataclass(frozen=True)
class Records:
    """The same cases in a database of ours and in one of the peer's."""

    model: str
    cases: pd.DataFrame
    first_day: datetime.date
    options: list[str]
    """They make a command use this wallet and database."""
    client: Client
    gateway: gateways.Gateway
    peer_database: pathlib.Path


@functools.cache
def recorded(bench: Bench, size: Size, count: int) -> Records:
    model, file = tables.pushed(bench, NARROW_COLUMNS, "without reasons")
    cases = applicants(count, NARROW_COLUMNS, "case")
    first_day = datetime.datetime.now(datetime.timezone.utc).date()
    database = bench.new_path(".db")
    client = bench.exits.enter_context(
        Client.testnet(account=WALLETS[size], directory=bench.net.folder, database=database)
    )
    client.map(model, cases)
    options = [f"--database={database}", f"--key={WALLETS[size]}"]
    gateway = bench.exits.enter_context(gateways.running(bench.net, *options))
    peer_database = bench.new_path(".db")
    Trees(file, "without reasons", peer_database).decide(cases)
    return Records(model, cases, first_day, options, client, gateway, peer_database)


def pairs(frame: pd.DataFrame, decision: str = "decision") -> list[tuple[str, str]]:
    return list(zip(frame["reference"], frame[decision], strict=True))


class Recorded(Feature):
    sizes = Sizes("record", small=20, large=20_000, quick=8)

    def prepare(self) -> None:
        self.records = recorded(self.bench, self.size, self.count)
        self.database = self.records.options[0]
        self.plain = self.records.peer_database

    def check(self, ours: Any, theirs: Any) -> None:
        """Jobs that run at the same time can be recorded in either order."""
        super().check(sorted(ours), sorted(theirs))

    def post(self, watch: Stopwatch, route: str, body: object) -> Any:
        encoded = json.dumps(body).encode()
        with watch:
            answer = self.records.gateway.post(f"/v1/register/{route}", encoded)
        return json.loads(answer)

    def export(self, file: pathlib.Path) -> pathlib.Path:
        form = [] if file.suffix == ".jsonl" else [f"--{file.suffix[1:]}"]
        self.bench.command(self.database, "decisions", "export", f"--file={file}", *form)
        return file

    def download(self, file: pathlib.Path) -> pathlib.Path:
        gateway = self.records.gateway
        form = urllib.parse.urlencode({"token": gateway.token, "format": file.suffix[1:]})
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        file.write_bytes(gateway.post("/v1/register/download", form.encode(), headers))
        return file


class RepeatedBatch(Recorded):
    name = "repeating a decided batch"

    @functools.cached_property
    def file(self) -> pathlib.Path:
        file = self.bench.new_path(".csv")
        self.records.cases.to_csv(file, index=False)
        return file

    @peer("a script: csv, SQLite")
    def script(self, watch: Stopwatch) -> Any:
        file = self.file
        with watch:
            return in_new_process(register.find_file, self.plain, file)

    @peer("SQLite")
    def library(self, watch: Stopwatch) -> Any:
        with watch:
            return register.find(self.plain, self.records.cases["reference"].tolist())

    @interface("`run`, CSV", script)
    def command(self, watch: Stopwatch) -> Any:
        arguments = [*self.records.options, "run", self.records.model, self.file, "--csv"]
        with watch:
            printed = self.bench.command(*arguments)
        answers = tables.read_csv(printed)
        assert (answers["earlier"] != "").all()
        return pairs(answers, "answer")

    @interface("Python", library)
    def python(self, watch: Stopwatch) -> Any:
        model = self.records.client.model(self.records.model)
        with watch:
            results = self.records.client.map(model, self.records.cases)
            answers = [(result.reference, result.decision.band) for result in results]
        assert all(result.earlier for result in results)
        return answers


class Search(Recorded):
    name = "finding a case"
    reference = "case-5"

    @peer("a script: SQLite")
    def script(self, watch: Stopwatch) -> Any:
        with watch:
            return in_new_process(register.find, self.plain, [self.reference])

    @peer("SQLite")
    def library(self, watch: Stopwatch) -> Any:
        with watch:
            return register.find(self.plain, [self.reference])

    @peer("SQLite, pandas")
    def frame(self, watch: Stopwatch) -> Any:
        with watch:
            frame = register.frame(self.plain, self.reference)
        return pairs(frame)

    @interface("`decisions find`", script)
    def command(self, watch: Stopwatch) -> Any:
        report = self.bench.timed_command(watch, self.database, "decisions", "find", self.reference)
        return pairs(pd.DataFrame(report["decisions"]))

    @interface("Python", frame)
    def python(self, watch: Stopwatch) -> Any:
        with watch:
            frame = self.records.client.decisions(self.reference)
        return pairs(frame)

    @interface("register", library)
    def search_route(self, watch: Stopwatch) -> Any:
        found = self.post(watch, "search", {"filter": {"reference": self.reference}})
        return pairs(pd.DataFrame(found["data"]))


class Totals(Recorded):
    name = "counting decisions"

    @peer("SQLite")
    def library(self, watch: Stopwatch) -> Any:
        with watch:
            return register.totals(self.plain).items()

    @interface("register", library)
    def totals_route(self, watch: Stopwatch) -> Any:
        return self.post(watch, "totals", {"filter": {}})["all"]["decisions"].items()


class Frame(Recorded):
    name = "`decisions()`"

    @peer("SQLite, pandas")
    def library(self, watch: Stopwatch) -> Any:
        with watch:
            frame = register.frame(self.plain)
        return pairs(frame)

    @interface("Python", library)
    def python(self, watch: Stopwatch) -> Any:
        with watch:
            frame = self.records.client.decisions()
        return pairs(frame)


class TableExport(Recorded):
    suffix: ClassVar[str]

    def check(self, ours: pathlib.Path, theirs: pathlib.Path) -> None:
        read = (
            pd.read_csv
            if self.suffix == ".csv"
            else functools.partial(pd.read_excel, engine="calamine")
        )
        super().check(pairs(read(ours)), pairs(read(theirs)))

    @peer("a script: SQLite, pandas")
    def script(self, watch: Stopwatch) -> Any:
        file = self.bench.new_path(self.suffix)
        with watch:
            in_new_process(register.export, self.plain, file)
        return file

    @peer("SQLite, pandas")
    def library(self, watch: Stopwatch) -> Any:
        file = self.bench.new_path(self.suffix)
        with watch:
            register.export(self.plain, file)
        return file

    @interface("`decisions export`", script)
    def command(self, watch: Stopwatch) -> Any:
        with watch:
            return self.export(self.bench.new_path(self.suffix))

    @interface("register", library)
    def download_route(self, watch: Stopwatch) -> Any:
        with watch:
            return self.download(self.bench.new_path(self.suffix))


class CsvExport(TableExport):
    name = "exporting CSV"
    suffix = ".csv"


class XlsxExport(TableExport):
    name = "exporting xlsx"
    suffix = ".xlsx"


class ProofExport(Recorded):
    name = "exporting proofs"

    def validate(self, file: pathlib.Path) -> None:
        proofs = map(json.loads, file.read_text().splitlines())
        references = [json.loads(proof["request"])["reference"] for proof in proofs]
        self.check(references, self.records.cases["reference"])

    @interface("`decisions export`", NO_PROOFS)
    def command(self, watch: Stopwatch) -> None:
        with watch:
            file = self.export(self.bench.new_path(".jsonl"))
        self.validate(file)

    @interface("register", NO_PROOFS)
    def download_route(self, watch: Stopwatch) -> None:
        with watch:
            file = self.download(self.bench.new_path(".jsonl"))
        self.validate(file)


class Erasure(Recorded):
    name = "erasing a case"

    def prepare(self) -> None:
        super().prepare()
        self.ours: Iterator[str] = iter(self.records.cases["reference"])
        self.theirs: Iterator[str] = iter(self.records.cases["reference"])

    def check(self, ours: int, theirs: int) -> None:
        assert ours == theirs == 1

    @peer("a script: SQLite")
    def script(self, watch: Stopwatch) -> Any:
        with watch:
            return in_new_process(register.erase, self.plain, next(self.theirs))

    @peer("SQLite")
    def library(self, watch: Stopwatch) -> Any:
        with watch:
            return register.erase(self.plain, next(self.theirs))

    @interface("`decisions erase`", script)
    def command(self, watch: Stopwatch) -> Any:
        arguments = [*self.records.options, "decisions", "erase", next(self.ours), "--yes"]
        return self.bench.timed_command(watch, *arguments)["erased"]

    @interface("register", library)
    def erase_route(self, watch: Stopwatch) -> Any:
        return self.post(watch, "erase", {"reference": next(self.ours)})["erased"]
