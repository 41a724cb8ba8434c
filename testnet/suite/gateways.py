"""A gateway on a testnet, and callers that cost little, for the benchmarks beside this file."""

import asyncio
import contextlib
import http.client
import json
import pathlib
import resource
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

import local_net

# Enough for 1,000 callers. A gateway takes connections for half of its limit.
OPEN_FILES = 4_096
TIMEOUT_SECONDS = 300


@dataclass(frozen=True)
class Gateway:
    pid: int
    url: str
    token: str

    def cpu_seconds(self) -> float:
        return float(sum(local_net.cpu_seconds_by_process([self.pid]).values()))

    def post(self, path: str, body: bytes, headers: Mapping[str, str] | None = None) -> bytes:
        """Returns the body of the response. The request's is JSON, unless `headers` differ."""
        usual = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        connection = http.client.HTTPConnection(urlsplit(self.url).netloc, timeout=TIMEOUT_SECONDS)
        with contextlib.closing(connection):
            connection.request("POST", path, body, {**usual, **(headers or {})})
            response = connection.getresponse()
            answer = response.read()
        assert response.status == 200, answer
        return answer

    def post_together(self, path: str, bodies: Iterable[bytes], callers: int) -> list[bytes]:
        """Has that many connections send the bodies, and returns the answers in their order."""
        address = urlsplit(self.url)
        head = f"POST {path} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {self.token}\r\n".encode()
        waiting = enumerate(bodies)
        answers: dict[int, bytes] = {}

        async def caller() -> None:
            reader, writer = await asyncio.open_connection(address.hostname, address.port)
            for at, body in waiting:
                writer.write(b"%bContent-Length: %d\r\n\r\n%b" % (head, len(body), body))
                lines = (await reader.readuntil(b"\r\n\r\n")).lower()
                length = int(lines.split(b"content-length:")[1].split()[0])
                answers[at] = await reader.readexactly(length)
                assert lines.split()[1] == b"200", answers[at]
            writer.close()

        async def everybody() -> None:
            calls = asyncio.gather(*(caller() for _ in range(callers)))
            await asyncio.wait_for(calls, TIMEOUT_SECONDS)

        asyncio.run(everybody())
        return [answers[at] for at in range(len(answers))]


@contextlib.contextmanager
def running(net: local_net.LocalNet, *options: str) -> Iterator[Gateway]:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, files_max))
    usual = ["--listen=127.0.0.1:0", "--output=json", "--daily-limit=10000PAL"]
    with subprocess.Popen(
        [net.program, "gateway", *usual, *options],
        cwd=net.folder,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    ) as process:
        try:
            assert process.stdout
            started = json.loads(process.stdout.readline())
            token = pathlib.Path(started["token_file"]).read_text().strip()
            yield Gateway(process.pid, started["url"], token)
        finally:
            process.kill()
