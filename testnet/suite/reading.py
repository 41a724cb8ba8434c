"""Compares the size of a credit decision's record, and the time to read records, with release 0.3.

    PYTHONPATH=clients/python/src python3 testnet/suite/reading.py PALISADE OLD_PALISADE OLD_PACKAGE

OLD_PACKAGE is the folder `clients/python/src` of that release. Build both binaries with the same
profile. The old one records the decisions in SQLite, and the new one migrates a copy. Prints a
Markdown table with the best of five rounds. Fails if the results differ, or a target is missed.
"""

import argparse
import contextlib
import json
import os
import pathlib
import sqlite3
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import local_net
import pandas as pd
from table_models import CREDIT_POLICY, credit_model

from palisade import Client, import_model

ROUNDS = 5
# `map` keeps the results of one call in memory.
ROWS_PER_CALL = 32_768
RECORD_BYTES_MAX = 1_000
CSV = "the register's CSV"
FRAME = "`client.decisions()`"
EXPORT = "`palisade decisions export`"
DOWNLOAD = "the register's export"
SPEEDUPS_MIN = {CSV: 5, FRAME: 5, EXPORT: 2, DOWNLOAD: 2}


def best_seconds(work: Callable[[], object]) -> float:
    def seconds() -> float:
        start = time.perf_counter()
        work()
        return time.perf_counter() - start

    return min(seconds() for _ in range(ROUNDS))


def decide(net: str, database: str, count: str) -> None:
    pipeline, loans = credit_model()
    model = import_model(pipeline, sample=loans, name="credit", policy=CREDIT_POLICY)
    with Client.testnet(directory=net, database=database) as client:
        for first in range(0, int(count), ROWS_PER_CALL):
            numbers = range(first, min(first + ROWS_PER_CALL, int(count)))
            rows = loans.sample(len(numbers), replace=True, random_state=first)
            client.map(model, rows, references=[f"2027-{number:07}" for number in numbers])


def read_frame(url: str, token_file: str, saved: str) -> None:
    with Client.gateway(url, pathlib.Path(token_file).read_text()) as client:
        client.decisions().to_pickle(saved)
        print(best_seconds(client.decisions))


@dataclass
class Release:
    net: local_net.LocalNet
    environment: dict[str, str]

    @property
    def database(self) -> pathlib.Path:
        return self.net.folder / "measured.db"

    def call(self, function: Callable[..., None], *arguments: object) -> str:
        """Returns what a function of this file prints with the release's own Python package."""
        code = f"import sys, reading; reading.{function.__name__}(*sys.argv[1:])"
        command = [sys.executable, "-c", code, *map(str, arguments)]
        return subprocess.check_output(
            command, cwd=pathlib.Path(__file__).parent, env=self.environment, text=True
        )

    def record_bytes(self, database: pathlib.Path) -> float:
        # The log has a limit, and does not grow with the records.
        with contextlib.closing(sqlite3.connect(database)) as connection:
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        status = self.net.json(f"--database={database}", "database", "status")
        return float(status["bytes"] / status["records"])

    def export(self) -> None:
        file = self.net.folder / "export.jsonl"
        file.unlink(missing_ok=True)
        self.net.palisade(f"--database={self.database}", "decisions", "export", f"--file={file}")

    @contextlib.contextmanager
    def gateway(self) -> Iterator[tuple[str, str]]:
        """Yields its address and the file of its token. It ends when its stdin is closed."""
        command = [
            self.net.program,
            "--quiet",
            "--output=json",
            f"--database={self.database}",
            "gateway",
            "--private",
        ]
        with subprocess.Popen(
            command, cwd=self.net.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as process:
            assert process.stdout
            started = json.loads(process.stdout.readline())
            yield started["url"], started["token_file"]

    def measure(self) -> tuple[dict[str, float], bytes, pd.DataFrame]:
        """Returns the seconds of each way to read, the CSV file, and the frame."""
        saved = self.net.folder / "frame.pickle"
        with self.gateway() as (url, token_file):

            def download(kind: str) -> bytes:
                form = urllib.parse.urlencode(
                    {"token": pathlib.Path(token_file).read_text().strip(), "format": kind}
                )
                with urllib.request.urlopen(
                    f"{url}/v1/register/download", form.encode()
                ) as response:
                    return bytes(response.read())

            seconds = {
                CSV: best_seconds(lambda: download("csv")),
                FRAME: float(self.call(read_frame, url, token_file, saved)),
                EXPORT: best_seconds(self.export),
                DOWNLOAD: best_seconds(lambda: download("jsonl")),
            }
            return seconds, download("csv"), pd.read_pickle(saved)


@contextlib.contextmanager
def release(program: pathlib.Path, package: str) -> Iterator[Release]:
    with local_net.running(program, "--nodes=1") as net:
        yield Release(net, os.environ | {"PALISADE": str(net.program), "PYTHONPATH": package})


def pandas_seconds(frame: pd.DataFrame, file: pathlib.Path) -> float:
    """The time for the same rows in a plain table."""
    with contextlib.closing(sqlite3.connect(file)) as connection:
        frame.assign(reasons=frame["reasons"].str.join("; ")).to_sql(
            "decisions", connection, index=False
        )
        return best_seconds(lambda: pd.read_sql("SELECT * FROM decisions", connection))


def compare(old: Release, new: Release, count: int) -> list[str]:
    """Prints the table, and returns the names of the figures that miss their targets."""
    old.call(decide, old.net.folder, old.database, count)
    old.net.palisade(f"--database={old.database}", "database", "backup", new.database)
    new.net.palisade(f"--database={new.database}", "database", "migrate")
    fresh = new.net.folder / "fresh.db"
    new.call(decide, new.net.folder, fresh, count)
    old_bytes = old.record_bytes(old.database)
    sizes = {
        "bytes of a record": new.record_bytes(fresh),
        "bytes of a migrated record": new.record_bytes(new.database),
    }
    before, old_table, old_frame = old.measure()
    after, table, frame = new.measure()

    print(f"|{count:,} decisions|old|new|factor|\n|---|--:|--:|--:|")
    for name, size in sizes.items():
        print(f"|{name}|{old_bytes:,.0f}|{size:,.0f}|{old_bytes / size:.1f}|")
    for name in SPEEDUPS_MIN:
        times = f"{1e3 * before[name]:,.0f} ms|{1e3 * after[name]:,.0f} ms"
        print(f"|{name}|{times}|{before[name] / after[name]:.1f}|")
    plain = pandas_seconds(frame, new.net.folder / "plain.db")
    print(f"|pandas, from a plain table in SQLite||{1e3 * plain:,.0f} ms||", flush=True)

    assert len(frame) == count
    # The header of 0.3 has no quotes.
    header, rows = table.split(b"\n", 1)
    assert header.replace(b'"', b"") + b"\n" + rows == old_table
    pd.testing.assert_frame_equal(frame, old_frame, check_exact=True)
    assert (new.net.folder / "export.jsonl").read_bytes() == (
        old.net.folder / "export.jsonl"
    ).read_bytes()
    too_large = [name for name, size in sizes.items() if size > RECORD_BYTES_MAX]
    return too_large + [
        name for name, factor in SPEEDUPS_MIN.items() if before[name] < factor * after[name]
    ]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    for name in "palisade", "old_palisade", "old_package":
        parser.add_argument(name, type=pathlib.Path)
    parser.add_argument("--decisions", type=int, default=20_000)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        with (
            release(given.old_palisade, str(given.old_package.resolve())) as old,
            release(given.palisade, str(local_net.ROOT / "clients/python/src")) as new,
        ):
            missed = compare(old, new, given.decisions)
    if missed:
        sys.exit(f"missed its target: {', '.join(missed)}")


if __name__ == "__main__":
    main()
