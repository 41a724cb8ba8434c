"""Decides a CSV file of a million rows with `palisade run`, and compares its pace with `map`.

    PYTHONPATH=clients/python/src python3 testnet/suite/large_file.py PALISADE [--rows N]

Each gets the same rows, and a new testnet of four with an empty database. It fails if the command
needs 256 MiB, or has less than four fifths of the pace of `map`.
"""

import argparse
import csv
import os
import pathlib
import subprocess
import tempfile
import time
from typing import Any

import local_net
import pandas as pd

from palisade import Client

MODEL = "audit.example/credit"
COLUMNS = ["amount", "months", "checking", "savings"]
MEMORY_MIB_MAX = 256
PACE_MIN = 0.8
# `map` returns all its results at once, so a million would not fit into the memory of a small host.
ROWS_PER_MAP = 100_000


def write_rows(file: pathlib.Path, count: int) -> None:
    loans = pd.read_csv(local_net.ROOT / "examples/credit/loans.csv")
    rows = loans.sample(count, replace=True, random_state=0)
    rows.insert(0, "reference", [f"2027-{number}" for number in range(count)])
    rows.to_csv(file, index=False)


def testnet(program: pathlib.Path) -> Any:
    return local_net.running(program, "--example")  # type: ignore[no-untyped-call]


def peak_mib(pid: int) -> float:
    """Zero once it has ended. `getrusage` would also count the process that has forked it."""
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmHWM:"))


def time_command(program: pathlib.Path, file: pathlib.Path, count: int) -> tuple[float, float]:
    """Returns its seconds, and its peak memory in MiB."""
    answers = file.with_name("answers.csv")
    with testnet(program) as net, answers.open("w") as output:
        peak = 0.0
        start = time.perf_counter()
        with subprocess.Popen(
            [program, "run", MODEL, file, "--csv"], cwd=net.folder, stdout=output
        ) as command:
            while command.poll() is None:
                peak = max(peak, peak_mib(command.pid))
                time.sleep(0.05)
        seconds = time.perf_counter() - start
    with answers.open() as lines:
        in_order = (
            row["reference"] == f"2027-{at}" and row["answer"]
            for at, row in enumerate(csv.DictReader(lines))
        )
        if command.returncode or sum(map(bool, in_order)) != count:
            raise SystemExit(f"the command has not decided every row; exit {command.returncode}")
    return seconds, peak


def time_map(program: pathlib.Path, file: pathlib.Path) -> float:
    seconds = 0.0
    with (
        testnet(program) as net,
        Client.testnet(directory=net.folder) as client,
    ):
        model = client.model(MODEL)
        for rows in pd.read_csv(file, usecols=["reference", *COLUMNS], chunksize=ROWS_PER_MAP):
            start = time.perf_counter()
            client.map(model, rows)
            seconds += time.perf_counter() - start
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("--rows", type=int, default=1_000_000)
    given = parser.parse_args()
    program = given.palisade.resolve()
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"PALISADE": str(program), "XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        file = pathlib.Path(home, "applications.csv")
        write_rows(file, given.rows)
        seconds, peak = time_command(program, file, given.rows)
        print(
            f"palisade run: {given.rows / seconds:,.0f} rows a second in {peak:.0f} MiB", flush=True
        )
        map_seconds = time_map(program, file)
    pace = map_seconds / seconds
    print(f"map: {given.rows / map_seconds:,.0f} rows a second; ratio {pace:.2f}")
    if peak >= MEMORY_MIB_MAX or pace < PACE_MIN:
        raise SystemExit(f"missed its target: {MEMORY_MIB_MAX} MiB, and a ratio of {PACE_MIN}")


if __name__ == "__main__":
    main()
