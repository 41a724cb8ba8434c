"""The databases that a gateway records into. Each has the `options` that select it, and its `content()`."""

import contextlib
import itertools
import os
import pathlib
import pwd
import random
import re
import secrets
import signal
import socket
import subprocess
import tempfile

import psutil
import pytest
from harness import wait_for

on_both_databases = pytest.mark.parametrize("database", ["sqlite", "postgresql"], indirect=True)
on_postgresql = pytest.mark.parametrize("database", ["postgresql"], indirect=True)

USER = "palisade"
# Linux gives none of these to a connection, so the port stays free while its server is down.
PORTS = range(20_000, 32_000)


class Sqlite:
    def __init__(self, folder):
        folder.mkdir(mode=0o700, exist_ok=True)
        self.file = folder / "records.db"
        self.options = ["--database", self.file]

    def content(self):
        """Every byte of the database, its log and whatever else is in its folder."""
        return b"".join(path.read_bytes() for path in self.file.parent.rglob("*") if path.is_file())


class Postgres:
    """One database of a `PostgresServer`."""

    def __init__(self, server, name):
        self.server = server
        self.name = name
        self.options = ["--database", server.url(name), "--database-password-file", server.password_file]

    def execute(self, statement):
        self.server.execute(statement, self.name)

    def content(self):
        """The values of all rows. The server's files also have deleted ones, until it reuses their space."""
        dump = self.server.run("pg_dump", "--data-only", self.server.url(self.name))
        return re.sub(rb"\\\\x((?:[0-9a-f]{2})*)", lambda found: bytes.fromhex(found[1].decode()), dump)


class PostgresServer:
    """A real server on the loopback address, which asks for a password and syncs its commits."""

    def __init__(self, folder):
        self.folder = folder
        self.port = free_port()
        self.paused = []
        self.numbers = itertools.count()
        self.password = secrets.token_hex()
        self.password_file = folder / "password"
        self.password_file.touch(0o600)
        self.password_file.write_text(self.password)
        # PostgreSQL refuses to run as root.
        self.account = {}
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            self.account = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
            for path in folder, self.password_file:
                os.chown(path, nobody.pw_uid, nobody.pw_gid)
        options = ["--username", USER, "--pwfile", self.password_file, "--auth=scram-sha-256", "--no-sync", "--no-locale", "--encoding=UTF8"]
        subprocess.run(["initdb", *options, "data"], cwd=folder, stdout=subprocess.DEVNULL, check=True, **self.account)
        os.chown(self.password_file, os.geteuid(), os.getegid())

    def url(self, name):
        return f"postgres://{USER}@127.0.0.1:{self.port}/{name}"

    def run(self, *command):
        return subprocess.run(command, env=os.environ | {"PGPASSWORD": self.password}, capture_output=True, check=True).stdout

    def execute(self, statement, database="postgres"):
        self.run("psql", "--no-psqlrc", "--command", statement, self.url(database))

    def create_database(self):
        name = f"records_{next(self.numbers)}"
        self.execute(f"CREATE DATABASE {name}")
        return Postgres(self, name)

    def start(self):
        log = self.folder / "log"
        command = ["postgres", "-D", "data", "-h", "127.0.0.1", "-p", str(self.port), "-c", "unix_socket_directories="]
        with log.open("a") as output:
            self.process = subprocess.Popen(command, cwd=self.folder, stderr=output, **self.account)

        def answers():
            assert self.process.poll() is None, log.read_text()
            try:
                self.execute("SELECT 1")
            except subprocess.CalledProcessError:
                return False
            return True

        wait_for(answers)

    def pause(self):
        # The first process is stopped first, so that it starts no further ones.
        first = psutil.Process(self.process.pid)
        first.suspend()
        wait_for(lambda: first.status() == psutil.STATUS_STOPPED)
        self.paused = [*first.children(), first]
        self.signal_paused(psutil.Process.suspend)

    def resume(self):
        self.signal_paused(psutil.Process.resume)

    def kill(self):
        """Ends all of its processes at once, as a crash of its host does."""
        self.pause()
        self.signal_paused(psutil.Process.kill)
        self.process.wait()
        wait_for(lambda: all(map(has_ended, self.paused)))

    def stop(self):
        """Unlike `kill`, this frees the server's shared memory."""
        self.resume()
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()

    def signal_paused(self, send):
        for process in self.paused:
            with contextlib.suppress(psutil.NoSuchProcess):
                send(process)


def has_ended(process):
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def free_port():
    while True:
        port = random.SystemRandom().choice(PORTS)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port


@contextlib.contextmanager
def postgres_server():
    # Only their owner can enter the folders of pytest.
    with tempfile.TemporaryDirectory() as folder:
        server = PostgresServer(pathlib.Path(folder))
        server.start()
        try:
            yield server
        finally:
            server.stop()
