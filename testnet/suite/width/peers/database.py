"""SQLite, with commits that are as durable as Palisade's."""

import functools
import pathlib
import sqlite3
import time
from collections.abc import Iterable

SCHEMA = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = FULL;
CREATE TABLE IF NOT EXISTS decisions (
    reference TEXT PRIMARY KEY, score REAL, decision TEXT, reasons TEXT, model TEXT, time INTEGER
);
CREATE TABLE IF NOT EXISTS answers (answer BLOB, time INTEGER);
"""


@functools.cache
def connect(file: pathlib.Path) -> sqlite3.Connection:
    connection = sqlite3.connect(file)
    connection.executescript(SCHEMA)
    return connection


def store_decisions(
    file: pathlib.Path, model: str, rows: Iterable[tuple[str, float, str, str]]
) -> None:
    """A row has reference, score, decision and reasons."""
    same = (model, int(time.time()))
    with connect(file) as connection:
        statement = "INSERT INTO decisions VALUES (?, ?, ?, ?, ?, ?)"
        connection.executemany(statement, (row + same for row in rows))


def store_answers(file: pathlib.Path | None, answers: Iterable[bytes | str]) -> None:
    """Without a file it stores nothing, like `run --local`."""
    if file is not None:
        now = int(time.time())
        with connect(file) as connection:
            connection.executemany(
                "INSERT INTO answers VALUES (?, ?)", ((it, now) for it in answers)
            )
