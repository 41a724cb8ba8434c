"""Goal: a cut export neither looks complete nor stays behind, and a vacuum is honest."""

import contextlib
import os
import pathlib
import signal
import socket
import sqlite3
import subprocess

import httpx
import pytest
from databases import Sqlite, on_both_databases
from harness import wait_for
from paid import SAMPLE

pytestmark = pytest.mark.usefixtures("tiny")

WRITE_LOCK = int.from_bytes(b"palisade", "big")


@contextlib.contextmanager
def writers_blocked(database):
    if isinstance(database, Sqlite):
        with contextlib.closing(sqlite3.connect(database.file, isolation_level=None)) as connection:
            connection.execute("BEGIN IMMEDIATE")
            yield
        return
    command = ["psql", "--no-psqlrc", "--tuples-only", database.server.url(database.name)]
    env = os.environ | {"PGPASSWORD": database.server.password}
    with subprocess.Popen(
        command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as psql:
        print(f"SELECT 'held', pg_advisory_lock({WRITE_LOCK});", file=psql.stdin, flush=True)
        assert "held" in psql.stdout.readline()
        yield


def has_file_in(process, folder):
    assert process.poll() is None
    with contextlib.suppress(FileNotFoundError):
        return any(
            link.readlink().parent == folder
            for link in pathlib.Path(f"/proc/{process.pid}/fd").iterdir()
        )
    return False


def over_http_1_0(gateway, target, header, body=""):
    """Returns the lines of the response's head in lower case, and its body."""
    url = httpx.URL(gateway.url)
    with (
        socket.create_connection((url.host, url.port), timeout=60) as connection,
        connection.makefile("rb") as response,
    ):
        head = f"{target} HTTP/1.0\r\nHost: {url.host}:{url.port}\r\n{header}\r\n"
        connection.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        head, content = response.read().split(b"\r\n\r\n", 1)
    return head.decode().lower().splitlines(), content


@on_both_databases
def test_an_export_over_http_1_0_has_its_length(start):
    gateway = start()
    SAMPLE.send(gateway).raise_for_status()
    head, body = over_http_1_0(
        gateway, "GET /v1/proofs/export", f"Authorization: Bearer {gateway.token}"
    )
    assert body == gateway.http.get("/v1/proofs/export").content != b""
    assert f"content-length: {len(body)}" in head


@on_both_databases
def test_an_export_that_is_too_long_for_http_1_0_is_refused_with_the_remedy(start, database):
    gateway = start()
    SAMPLE.send(gateway).raise_for_status()
    # One long cell stands in for many records.
    lengthen = "UPDATE private SET reference = {} WHERE id IN (SELECT body FROM records)"
    if isinstance(database, Sqlite):
        with contextlib.closing(sqlite3.connect(database.file, isolation_level=None)) as connection:
            connection.execute(lengthen.format(f"CAST(hex(zeroblob({32 << 20})) AS BLOB)"))
    else:
        database.execute(lengthen.format(f"repeat('0', {64 << 20})::bytea"))
    head, body = over_http_1_0(
        gateway,
        "POST /v1/register/download",
        "Content-Type: application/x-www-form-urlencoded",
        f"token={gateway.token}&format=csv",
    )
    assert head[0].split()[1] == "505"
    assert b"proxy_http_version 1.1" in body


@on_both_databases
def test_an_interrupted_export_leaves_no_file(start, palisade, database, tmp_path):
    SAMPLE.send(start()).raise_for_status()
    folder = tmp_path.resolve() / "exports"
    folder.mkdir()
    # An export waits to write to the access log.
    with writers_blocked(database):
        for name, ending in {
            "a.jsonl": signal.SIGINT,
            "b.xlsx": signal.SIGTERM,
            "c.jsonl": signal.SIGKILL,
        }.items():
            command = [
                "env",
                "--default-signal",
                palisade.program,
                *database.options,
                "decisions",
                "export",
                "--file",
                folder / name,
            ]
            with subprocess.Popen(
                command, cwd=palisade.folder, env=os.environ | palisade.env
            ) as export:
                wait_for(lambda export=export: has_file_in(export, folder))
                export.send_signal(ending)
            assert export.returncode != 0
            assert not any(folder.iterdir())


@on_both_databases
def test_a_vacuum_beside_a_gateway_keeps_its_records_and_names_the_other_copies(
    start, palisade, database
):
    gateway = start()
    SAMPLE.send(gateway).raise_for_status()
    before = gateway.http.get("/v1/proofs/export").content
    vacuum = palisade.json(*database.options, "database", "vacuum")
    assert vacuum["obstacles"] == []
    assert any("backups" in place for place in vacuum["copies"])
    assert gateway.http.get("/v1/proofs/export").content == before
