"""Makes calls share a job.

Calls queue while their model has as many jobs in flight as it may. So a node holds that many back until all calls
have queued, and then lets them end.
"""

import contextlib
import http.client
import json
import socket
import threading
import uuid

import httpx
from harness import account, wait_for
from paid import jobs_held
from proxy import truth

# `JOBS_IN_FLIGHT_MAX` in `calls/queue.rs`.
JOBS_IN_FLIGHT_MAX = 6


class Call:
    """A request that has been sent, and whose answer has not been read."""

    def __init__(self, gateway, asked, key=None):
        self.asked = asked
        self.key = key or str(uuid.uuid4())
        url = httpx.URL(gateway.url)
        self.connection = http.client.HTTPConnection(url.host, url.port, timeout=300)
        self.connection.request("POST", asked.path, json.dumps(asked.body).encode(), gateway.headers | asked.headers | {"Idempotency-Key": self.key})

    def answer(self):
        with contextlib.closing(self.connection):
            response = self.connection.getresponse()
            request = httpx.Request("POST", self.asked.path)
            return httpx.Response(response.status, headers=response.getheaders(), content=response.read(), request=request)

    def hang_up(self):
        with contextlib.closing(self.connection):
            self.connection.sock.shutdown(socket.SHUT_WR)
            assert self.connection.sock.recv(1024) == b""

    def retry(self, gateway):
        return self.asked.send(gateway, key=self.key)


class SharedJob:
    """A job for all `calls` that the gateway has signed, and that the node has not accepted yet.

    `busy` is a request for the same model.
    """

    def __init__(self, gateway, node, busy, requests):
        self.gateway = gateway
        self.node = node
        self.may_submit = threading.Event()
        self.is_lost = False
        self.nonce = self.account()[0]
        with jobs_held(node):
            held = node.lie
        node.lie = held
        busy_calls = []
        for _ in range(JOBS_IN_FLIGHT_MAX):
            busy_calls.append(Call(gateway, busy))
            wait_for(lambda: self.paid() == len(busy_calls))
        self.nonce += len(busy_calls)
        self.calls = [Call(gateway, asked) for asked in requests]
        wait_for(lambda: gateway.metric("calls_queued") == len(requests))

        earlier_jobs = [job["id"] for job in node.client.get("/v1/jobs").json()["jobs"]]
        is_offered = threading.Event()

        def withhold(request, honest):
            if any(job in request.path for job in earlier_jobs):
                return honest()
            if request.command == "POST" and request.path in ("/v1/jobs", "/v1/tx"):
                is_offered.set()
                self.may_submit.wait(300)
                if self.is_lost:
                    return 500, b""
            return held(request, honest)

        self.busy = busy_calls
        node.lie = withhold
        assert is_offered.wait(300)

    def account(self):
        return account(str(self.node.client.base_url).rstrip("/"), self.gateway.account)

    def paid(self):
        """How many transactions the chain has included since the calls were sent."""
        return self.account()[0] - self.nonce

    def submit(self):
        """The job runs, but the gateway does not learn of its end."""
        self.may_submit.set()
        wait_for(lambda: self.paid() == 1)

    def lose(self):
        self.is_lost = True
        self.release()

    def release(self):
        self.node.lie = truth
        self.may_submit.set()

    def answers(self):
        self.release()
        assert all(call.answer().status_code == 200 for call in self.busy)
        return [call.answer() for call in self.calls]
