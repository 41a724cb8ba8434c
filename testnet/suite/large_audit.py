"""Audits a million credit decisions with the real command, and reports its time and peak memory.

    PYTHONPATH=clients/python/src python3 testnet/suite/large_audit.py PALISADE [--decisions N]

The decisions are made on a members' chain of one validator, which takes a few minutes and about 5 GB
of temporary files. The second audit lacks one of them, and must find it. The script fails if an audit
exceeds five minutes or 1 GiB.
"""

import argparse
import collections
import csv
import datetime
import mmap
import os
import pathlib
import subprocess
import tempfile
import time

import local_net
from palisade import Client, import_model
from table_models import CREDIT_POLICY, credit_model

LISTING = "audit.example/credit"
# `map` keeps the results of one call in memory.
ROWS_PER_CALL = 32_768
SECONDS_MAX = 300
MIB_MAX = 1_024
EXIT_FINDINGS = 8
POLL_SECONDS = 0.01


def decide(net, count):
    pipeline, loans = credit_model()
    import_model(pipeline, sample=loans, name="credit", policy=CREDIT_POLICY)
    net.palisade("--key=client-1", "model", "publish", "credit", "credit", "--yes")
    with Client.testnet(directory=net.folder) as client:
        for first in range(0, count, ROWS_PER_CALL):
            numbers = range(first, min(first + ROWS_PER_CALL, count))
            rows = loans.sample(len(numbers), replace=True, random_state=first)
            client.map(LISTING, rows, references=[f"case-{number}" for number in numbers])
            print(f"decided {numbers.stop:,}", flush=True)


def peak_mib(pid):
    """`getrusage` would not do: its figure includes the memory of this program, from which the process was forked."""
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return max((int(line.split()[1]) for line in lines if line.startswith("VmHWM:")), default=0) / 1_024


def audit(net, export, first_day, expected_exit):
    """Prints time and memory, and returns how many rows of the report's CSV file have each status."""
    report = export.with_suffix(".html")
    command = [net.program, "audit", export, "--member=bank.example", f"--model={LISTING}", f"--from={first_day}"]
    start = time.perf_counter()
    mib = 0
    with subprocess.Popen([*command, f"--report={report}"], cwd=net.folder) as process:
        while process.poll() is None:
            mib = max(mib, peak_mib(process.pid))
            time.sleep(POLL_SECONDS)
    seconds = time.perf_counter() - start
    print(f"{export.name}, {export.stat().st_size / 1e6:,.0f} MB: {seconds:.1f} s, {mib:.0f} MiB", flush=True)
    assert process.returncode == expected_exit, process.returncode
    assert seconds < SECONDS_MAX and mib < MIB_MAX
    with report.with_suffix(".csv").open(newline="") as file:
        return collections.Counter(row["status"] for row in csv.DictReader(file))


def withhold_last_line(export):
    """Returns the new path of the export, which is too large to copy."""
    with export.open("r+b") as file:
        with mmap.mmap(file.fileno(), 0) as content:
            end = content.rfind(b"\n", 0, len(content) - 1) + 1
        file.truncate(end)
    return export.rename(export.with_stem("incomplete"))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("--decisions", type=int, default=1_000_000)
    given = parser.parse_args()
    first_day = datetime.datetime.now(datetime.UTC).date()
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"PALISADE": str(given.palisade.resolve()), "XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        with local_net.running(given.palisade, "--nodes=1", "--access=members") as net:
            decide(net, given.decisions)
            export = net.folder / "complete.jsonl"
            start = time.perf_counter()
            net.palisade("decisions", "export", f"--file={export}")
            print(f"exported in {time.perf_counter() - start:.1f} s", flush=True)
            statuses = audit(net, export, first_day, 0)
            assert statuses == {"shown": given.decisions}, statuses
            statuses = audit(net, withhold_last_line(export), first_day, EXIT_FINDINGS)
            assert statuses == {"shown": given.decisions - 1, "missing": 1}, statuses


if __name__ == "__main__":
    main()
