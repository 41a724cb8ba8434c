"""A node that can lie: a proxy in front of an honest one."""

import contextlib
import http.server
import json
import socket
import threading

import httpx
from harness import TLS


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        # A pool that threads share can close a connection which one of them has just begun to use.
        with httpx.Client(verify=TLS) as self.upstream:
            super().handle()

    def forward(self):
        body = self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        # Requests are signed for the node that these name.
        own_headers = {}

        def honest():
            is_queued = self.server.queues_jobs and (self.command, self.path) == ("POST", "/v1/jobs")
            path = self.path + ("?on_shortage=wait" if is_queued else "")
            request = self.server.client.build_request(self.command, path, headers=self.headers.items(), content=body)
            try:
                answer = self.upstream.send(request)
            except (httpx.RemoteProtocolError, httpx.ReadError, httpx.WriteError):
                # A node with many connections closes idle ones, and the request may have been on its way.
                answer = self.upstream.send(request)
            own_headers.update((name, value) for name, value in answer.headers.items() if "palisade" in name)
            return answer.status_code, answer.content

        # Without its event stream, a client polls.
        status, answer = (404, b"") if self.path.startswith("/v1/events") else self.server.lie(self, honest)
        with contextlib.suppress(OSError):
            self.send_response(status)
            self.send_header("content-length", len(answer))
            for name, value in own_headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(answer)

    do_GET = do_POST = do_PUT = forward

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    # With the default of 5, the kernel delays or drops connections that a gateway opens at once.
    request_queue_size = socket.SOMAXCONN


def job_input(request):
    """The input file that comes with a small job, or nothing for any other request."""
    is_job = (request.command, request.path) == ("POST", "/v1/jobs")
    return bytes.fromhex(json.loads(request.body)["input"]) if is_job else b""


def truth(_request, honest):
    return honest()


@contextlib.contextmanager
def listening():
    """Its `lie(request, honest)` returns status and body; `honest()` asks the node of its `client`.

    With `queues_jobs`, it accepts jobs that too few validators can run, as if those had dropped out just after.
    """
    with Server(("127.0.0.1", 0), Handler) as server:
        server.authority = f"127.0.0.1:{server.server_port}"
        server.url = f"http://{server.authority}"
        server.queues_jobs = False
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()
