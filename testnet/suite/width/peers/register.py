"""Decisions in a plain table of SQLite. Only tables need pandas, which takes long to import."""

import collections
import csv
import pathlib
from collections.abc import Sequence
from typing import Any

from width.peers.database import connect

ALL = "SELECT * FROM decisions"
CASE = f"{ALL} WHERE reference = ?"


def find(database: pathlib.Path, references: Sequence[str]) -> list[tuple[str, str]]:
    """Returns the reference and the decision of each case."""
    connection = connect(database)
    rows = (connection.execute(CASE, [it]).fetchone() for it in references)
    return [(row[0], row[2]) for row in rows]


def find_file(database: pathlib.Path, file: pathlib.Path) -> list[tuple[str, str]]:
    with file.open(newline="") as lines:
        return find(database, [row["reference"] for row in csv.DictReader(lines)])


def totals(database: pathlib.Path) -> dict[str, int]:
    """Counts by day and model as the register does, and returns the sum for each decision."""
    query = "SELECT decision, count(*) FROM decisions GROUP BY time / 86400, model, decision"
    counts: collections.Counter[str] = collections.Counter()
    for decision, count in connect(database).execute(query):
        counts[decision] += count
    return dict(counts)


def frame(database: pathlib.Path, reference: str | None = None) -> Any:
    import pandas as pd

    query, values = (ALL, []) if reference is None else (CASE, [reference])
    return pd.read_sql(query, connect(database), params=values, parse_dates={"time": "s"})


def export(database: pathlib.Path, file: pathlib.Path) -> None:
    if file.suffix == ".xlsx":
        frame(database).to_excel(file, index=False, engine="xlsxwriter")
    else:
        frame(database).to_csv(file, index=False)


def erase(database: pathlib.Path, reference: str) -> int:
    """Overwrites the case, also in the log, and returns the number of its rows."""
    connection = connect(database)
    connection.execute("PRAGMA secure_delete = ON")
    with connection:
        erased = connection.execute("DELETE FROM decisions WHERE reference = ?", [reference])
    connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    return erased.rowcount
