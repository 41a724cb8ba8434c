"""Migrates a large database of release 0.3, and kills the migration until it gets through.

    PYTHONPATH=clients/python/src python3 testnet/suite/migrating.py PALISADE OLD_PALISADE

The old binary records the decisions in SQLite. Fails unless the migration shows its progress, and
both releases export the same bytes.
"""

import argparse
import hashlib
import itertools
import os
import pathlib
import subprocess
import tempfile
import time

from reading import decide, release
from rows import old_package

# The seconds after which the first attempts are killed. Each later one gets as long as the last.
KILL_AFTER_SECONDS = [0.5, 1, 2, 4, 8, 16]
ATTEMPTS_MAX = 40


def export_hash(program: pathlib.Path, database: pathlib.Path) -> str:
    command = [program, "--quiet", f"--database={database}", "decisions", "export"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as export:
        assert export.stdout
        digest = hashlib.sha256()
        while chunk := export.stdout.read(1 << 20):
            digest.update(chunk)
    assert export.returncode == 0
    return digest.hexdigest()


def migrate(program: pathlib.Path, database: pathlib.Path) -> tuple[int, str]:
    """Returns the number of kills, and all that the attempts have shown."""
    command = [program, f"--database={database}", "database", "migrate"]
    limits = itertools.chain(KILL_AFTER_SECONDS, itertools.repeat(KILL_AFTER_SECONDS[-1]))
    shown = b""
    for kills, seconds in zip(range(ATTEMPTS_MAX), limits, strict=False):
        try:
            # This sends SIGKILL when the time is over.
            done = subprocess.run(command, capture_output=True, timeout=seconds, check=True)
        except subprocess.TimeoutExpired as killed:
            shown += killed.stderr or b""
        else:
            return kills, (shown + done.stderr + done.stdout).decode()
    raise SystemExit(f"the migration has not ended after {ATTEMPTS_MAX} attempts")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("palisade", type=pathlib.Path)
    parser.add_argument("old_palisade", type=pathlib.Path)
    parser.add_argument("--decisions", type=int, default=1_000_000)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        os.environ |= {"XDG_DATA_HOME": home, "XDG_STATE_HOME": home}
        database = pathlib.Path(home, "records.db")
        with release(given.old_palisade, str(old_package(home))) as old:
            old.call(decide, old.net.folder, database, given.decisions)
        before = export_hash(given.old_palisade, database)
        bytes_before, start = database.stat().st_size, time.monotonic()
        kills, shown = migrate(given.palisade, database)
        seconds = time.monotonic() - start
        print(shown, end="")
        sizes = f"{bytes_before >> 20:,} MiB became {database.stat().st_size >> 20:,}"
        print(f"{given.decisions:,} decisions: {sizes}, in {seconds:.0f} s with {kills} kills")
        assert kills > 0, "the database is too small to be interrupted"
        assert "migrating records" in shown, "no progress was shown"
        assert export_hash(given.palisade, database) == before, "the exports differ"


if __name__ == "__main__":
    main()
