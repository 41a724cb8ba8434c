"""Measures what the rows of a table cost, beside release 0.3.

    python3 testnet/suite/rows.py PALISADE [OLD_PALISADE] [--rows N] [--rounds N] [--only NAME...]

Build both binaries with the same profile. Each gets its own Python package, the old one from git,
and a new testnet of four that shares its cores with the client. Every row has a reference, and is
recorded in a new SQLite database. A host's speed drifts within a minute, so the releases take
turns at each target, and the round with the median gain counts. Prints a Markdown table, and fails
if a target is missed.
"""

import argparse
import csv
import json
import logging
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from operator import itemgetter
from typing import Any

import gateways
import lightgbm
import local_net
import numpy as np
import pandas as pd
from table_models import NARROW_COLUMNS, WIDE_COLUMNS, applicants, trained

OLD_COMMIT = "28159825"
PACKAGE = "clients/python/src"
# The old command puts a whole file into one job, so it gets the rows in several files.
OLD_FILE_ROWS = 16_000
# A wide row stands for this many narrow ones.
WIDE_ROW_WEIGHT = 16
CALL_ROWS = 1_000
CALLERS = 16
# These callers send one row at a time.
LONE_CALLERS = 1_000
LONE_ROWS = 20_000
COMMAND_MIB_MAX = 256
Figures = dict[str, float]


@dataclass(frozen=True)
class Target:
    title: str
    figure: str
    gain_min: float

    def gain(self, new: Figures, old: Figures) -> float:
        ratio = new[self.figure] / old[self.figure]
        return ratio if self.figure == "rate" else 1 / ratio


@dataclass(frozen=True)
class Round:
    new: Figures
    old: Figures | None


TARGETS = {
    "map": Target("rows a second through `map`", "rate", 3),
    "csv": Target("rows a second from a CSV file", "rate", 3),
    "http": Target(f"rows a second in HTTP calls of {CALL_ROWS:,}", "rate", 3),
    "wide": Target(f"CPU of client and gateway for {WIDE_COLUMNS} columns, µs", "client_us", 3),
    "callers": Target("the gateway's CPU for a row from 1,000 callers, µs", "gateway_us", 1.5),
    "import": Target(f"importing 1,000 trees on {WIDE_COLUMNS} columns, s", "seconds", 2),
}


def loans(count: int, seed: int) -> pd.DataFrame:
    """The rows of the many callers, which have no references."""
    random = np.random.default_rng(seed)
    numbers = {f"amount_{at}": random.integers(0, 90_000, count) for at in range(8)}
    kinds = ["own", "rent", "free"]
    housing = pd.Categorical(random.choice(kinds, count), kinds)
    return pd.DataFrame({"age": random.integers(18, 80, count), **numbers, "housing": housing})


def loan_model() -> tuple[Any, pd.DataFrame]:
    """Returns a classifier of `loans` and a sample."""
    frame = loans(5_000, seed=0)
    risk = frame.amount_0 - frame.amount_1 + 30_000 * (frame.housing == "rent") - 400 * frame.age
    declined = risk + np.random.default_rng(0).normal(0, 20_000, len(frame)) > 0
    return lightgbm.LGBMClassifier(n_estimators=100, verbose=-1).fit(frame, declined), frame[:500]


def peak_mib(pid: int) -> float:
    """Zero once it has ended. `getrusage` would also count the process that has forked it."""
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmHWM:"))


def family_cpu_seconds() -> float:
    return float(sum(local_net.cpu_seconds_by_process([os.getpid()]).values()))


@dataclass
class Bench:
    """Measures one release, whose package this process imports."""

    net: Any
    folder: pathlib.Path
    rows: int
    file_rows: int

    def timed(self, rows: int, work: Callable[[], object]) -> Figures:
        client = family_cpu_seconds()
        nodes = self.net.cpu_seconds()
        start = time.perf_counter()
        work()
        seconds = time.perf_counter() - start
        return {
            "seconds": seconds,
            "rate": rows / seconds,
            "client_us": 1e6 * (family_cpu_seconds() - client) / rows,
            "nodes_us": 1e6 * (self.net.cpu_seconds() - nodes) / rows,
        }

    def imported(self, columns: int, trees: int) -> str:
        from palisade import import_model

        model, sample = trained(columns, trees, self.folder)
        name = f"trees-{columns}-{trees}"
        import_model(model, sample=sample, name=name, labels=["good", "bad"])
        return name

    def pushed(self, columns: int) -> str:
        name = self.imported(columns, 100)
        self.net.palisade("model", "push", name)
        return name

    def mapped(self, columns: int, rows: int) -> Figures:
        from palisade import Client

        model = self.pushed(columns)
        frame = applicants(rows, columns, "map")
        with Client.testnet(directory=self.net.folder) as client:
            client.map(model, applicants(8, columns, "warm"))
            return self.timed(rows, lambda: [it.labels for it in client.map(model, frame)])

    def measure_map(self) -> Figures:
        return self.mapped(NARROW_COLUMNS, self.rows)

    def measure_wide(self) -> Figures:
        return self.mapped(WIDE_COLUMNS, self.rows // WIDE_ROW_WEIGHT)

    def measure_import(self) -> Figures:
        trained(WIDE_COLUMNS, 1_000, self.folder)
        return self.timed(1, lambda: self.imported(WIDE_COLUMNS, 1_000))

    def measure_csv(self) -> Figures:
        model = self.pushed(NARROW_COLUMNS)
        frame = applicants(self.rows, NARROW_COLUMNS, "file")
        files = []
        for start in range(0, self.rows, self.file_rows):
            files.append(self.net.folder / f"rows-{start}.csv")
            frame[start : start + self.file_rows].to_csv(files[-1], index=False)
        peaks = [0.0]

        def run_all() -> None:
            for file in files:
                arguments = [self.net.program, "--quiet", "run", model, file, "--csv"]
                with (
                    file.with_suffix(".answers").open("w") as output,
                    subprocess.Popen(arguments, cwd=self.net.folder, stdout=output) as command,
                ):
                    while command.poll() is None:
                        peaks.append(peak_mib(command.pid))
                        time.sleep(0.02)

        figures = self.timed(self.rows, run_all)
        answered = []
        for file in files:
            with file.with_suffix(".answers").open() as lines:
                answered += [row["reference"] for row in csv.DictReader(lines) if row["answer"]]
        if answered != list(frame["reference"]):
            raise SystemExit("the command has not decided every row")
        return figures | {"peak_mib": max(peaks)}

    def measure_http(self) -> Figures:
        model = self.pushed(NARROW_COLUMNS)
        calls = self.rows // CALL_ROWS
        frame = applicants((1 + calls) * CALL_ROWS, NARROW_COLUMNS, "call")
        bodies = []
        for start in range(0, len(frame), CALL_ROWS):
            part = frame[start : start + CALL_ROWS]
            rows = part.drop(columns="reference").to_dict("records")
            bodies.append(json.dumps({"instances": rows, "references": list(part["reference"])}))
        with gateways.running(self.net) as gateway, ThreadPoolExecutor(CALLERS) as callers:

            def call(body: str) -> None:
                answer = gateway.post(f"/v1/models/{model}:predict", body.encode())
                assert answer.count(b'"scores"') == CALL_ROWS

            call(bodies.pop())
            return self.timed(calls * CALL_ROWS, lambda: list(callers.map(call, bodies)))

    def measure_callers(self) -> Figures:
        from palisade import import_model

        model, sample = loan_model()
        import_model(model, sample=sample, name="loan", labels=["approved", "declined"])
        rows = loans(LONE_ROWS, seed=1).to_dict("records")
        with gateways.running(self.net, "--key=client-1") as gateway:

            def predict(rows: list[dict[str, Any]], callers: int) -> None:
                bodies = (json.dumps({"instances": [row]}).encode() for row in rows)
                gateway.post_together("/v1/models/loan:predict", bodies, callers)

            predict(loans(1, seed=2).to_dict("records"), 1)
            before = gateway.cpu_seconds()
            figures = self.timed(len(rows), lambda: predict(rows, LONE_CALLERS))
            return figures | {"gateway_us": 1e6 * (gateway.cpu_seconds() - before) / len(rows)}


def measure(program: str, folder: str, rows: str, file_rows: str, name: str) -> None:
    """Prints the figures of one release for one target as JSON."""
    # An import lists the rules of each column.
    logging.disable(logging.WARNING)
    with local_net.running(pathlib.Path(program)) as net:
        home = str(net.folder / "home")
        os.environ |= {"PALISADE": program, "XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        os.environ["PALISADE_DATABASE"] = str(net.folder / f"{name}.db")
        bench = Bench(net, pathlib.Path(folder), int(rows), int(file_rows))
        print(json.dumps(getattr(bench, f"measure_{name}")()))


def figures_of(package: pathlib.Path, *arguments: object) -> Figures:
    """Runs `measure` in a process that has this package."""
    path = os.pathsep.join(map(str, [package, pathlib.Path(__file__).resolve().parent]))
    code = "import sys, rows; rows.measure(*sys.argv[1:])"
    command = [sys.executable, "-c", code, *map(str, arguments)]
    printed = subprocess.check_output(command, env=os.environ | {"PYTHONPATH": path})
    return dict(json.loads(printed))


def old_package(folder: str) -> pathlib.Path:
    clone = os.environ.get("CI_CLONE", local_net.ROOT)
    archive = subprocess.check_output(["git", "archive", OLD_COMMIT, PACKAGE], cwd=clone)
    subprocess.run(["tar", "--extract"], input=archive, cwd=folder, check=True)
    return pathlib.Path(folder, PACKAGE)


def cell(figures: Figures, target: Target) -> str:
    if target.figure == "seconds":
        return f"{figures['seconds']:.1f} ({figures['client_us'] / 1e6:.1f} of CPU)"
    cpu = f"{figures['client_us']:,.0f} + {figures['nodes_us']:,.0f} µs"
    return f"{figures[target.figure]:,.0f} ({cpu})"


def report(rounds: dict[str, list[Round]]) -> list[str]:
    """Prints the table, and returns the targets that were missed."""
    missed = []
    print("| |this release|0.3|gain (range)|target|\n|---|--:|--:|--:|--:|")
    for name, measured in rounds.items():
        target = TARGETS[name]
        compared = [(target.gain(it.new, it.old), it.new, it.old) for it in measured if it.old]
        if not compared:
            for it in measured:
                print("", target.title, cell(it.new, target), "", "", "", "", sep="|")
            continue
        compared.sort(key=itemgetter(0))
        # Of two middle rounds, the worse counts.
        gain, new, old = compared[(len(compared) - 1) // 2]
        gains = f"{gain:.2f} ({compared[0][0]:.2f} to {compared[-1][0]:.2f})"
        cells = [cell(new, target), cell(old, target), gains, f"{target.gain_min:g}"]
        print("", target.title, *cells, "", sep="|")
        missed += [target.title] if gain < target.gain_min else []
    print("\nIn brackets is the CPU for a row: that of client and gateway, and that of all nodes.")
    if "csv" in rounds:
        peak = max(it.new["peak_mib"] for it in rounds["csv"])
        print(f"`palisade run` has needed {peak:.0f} MiB.")
        missed += [f"{COMMAND_MIB_MAX} MiB"] if peak >= COMMAND_MIB_MAX else []
    return missed


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("old_palisade", type=pathlib.Path, nargs="?")
    parser.add_argument("--rows", type=int, default=96_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", nargs="+", choices=TARGETS, default=list(TARGETS))
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        old = given.old_palisade and old_package(folder)

        def take_turns(name: str) -> Round:
            def of(package: pathlib.Path, program: pathlib.Path, file_rows: int) -> Figures:
                return figures_of(package, program.resolve(), folder, given.rows, file_rows, name)

            new = of(local_net.ROOT / PACKAGE, given.palisade, given.rows)
            return Round(new, of(old, given.old_palisade, OLD_FILE_ROWS) if old else None)

        rounds = {name: [take_turns(name) for _ in range(given.rounds)] for name in given.only}
    if missed := report(rounds):
        raise SystemExit(f"missed its target: {'; '.join(missed)}")


if __name__ == "__main__":
    main()
