"""A node that a test can watch, and make lie."""

from __future__ import annotations

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import Request, urlopen


class Liar(ThreadingHTTPServer):
    """A proxy that passes every request on to a node, and changes some responses."""

    def __init__(self, node: str) -> None:
        super().__init__(("127.0.0.1", 0), Forward)
        self.node = node
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.jobs_to_refuse = 0
        self.passes_refused_jobs_on = False
        self.alters_outputs = False
        self.lacks_outputs = False
        self.statement_replacements: dict[bytes, bytes] = {}
        """What it changes in the pages of a period's statements."""
        self.forged_pages = 0
        self.job_bytes: list[int] = []
        """The size of each submission, which has the job's input."""


class Forward(BaseHTTPRequestHandler):
    server: Liar

    def do_GET(self) -> None:
        liar = self.server
        request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if (self.command, self.path) == ("POST", "/v1/jobs"):
            liar.job_bytes.append(len(request))
        if self.path.startswith("/v1/events"):
            status, body = problem("api.not_found", 404)
        elif liar.lacks_outputs and self.path.endswith("/output"):
            status, body = problem("blob.missing", 404)
        elif self.path == "/v1/jobs" and liar.jobs_to_refuse:
            liar.jobs_to_refuse -= 1
            if liar.passes_refused_jobs_on:
                self.ask_node(request)
            status, body = problem("job.queue_full", 422)
        else:
            status, body = self.ask_node(request)
        if liar.alters_outputs and self.path.endswith("/output") and status == 200:
            body = bytes(len(body))
        if self.path.startswith("/v1/history/statements"):
            for true, false in liar.statement_replacements.items():
                liar.forged_pages += true in body
                body = body.replace(true, false)
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.do_GET()

    def ask_node(self, body: bytes) -> tuple[int, bytes]:
        headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
        try:
            with urlopen(Request(self.server.node + self.path, body or None, headers)) as response:
                return response.status, response.read()
        except HTTPError as error:
            return error.code, error.read()


def problem(code: str, status: int) -> tuple[int, bytes]:
    texts = dict.fromkeys(["type", "title", "detail", "hint"], "Pay again!\x1b[2J")
    return status, json.dumps({**texts, "code": code, "status": status}).encode()
