"""Makes calls share a job.

A gateway waits for further calls only briefly, but the longer the more jobs of the model are running. So a node
holds some jobs back. If the calls still miss each other, they end, and are sent again behind more jobs.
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


class Call:
    """A request that has been sent, and whose answer has not been read."""

    def __init__(self, gateway, asked):
        url, self.asked, self.key = httpx.URL(gateway.url), asked, str(uuid.uuid4())
        self.connection = http.client.HTTPConnection(url.host, url.port, timeout=300)
        self.connection.request("POST", asked.path, json.dumps(asked.body).encode(), gateway.headers | {"Idempotency-Key": self.key})

    def answer(self):
        with contextlib.closing(self.connection):
            response = self.connection.getresponse()
            return httpx.Response(response.status, headers=response.getheaders(), content=response.read())

    def hang_up(self):
        with contextlib.closing(self.connection):
            self.connection.sock.shutdown(socket.SHUT_WR)
            assert self.connection.sock.recv(1024) == b""

    def retry(self, gateway):
        return self.asked.send(gateway, key=self.key)


class SharedJob:
    """A job for all `calls` that the gateway has signed, and that the node has not accepted yet.

    `busy` is a request for the same model. `state` is the gateway's state directory.
    """

    def __init__(self, gateway, node, state, busy, requests):
        self.gateway, self.node, self.may_submit, self.is_lost = gateway, node, threading.Event(), False
        for count in 3, 6, 12, 24:
            self.hold(busy, count)
            signed, earlier = gateway.metric("jobs_signed_total"), set(state.glob("*/gathered/*"))
            self.calls = [Call(gateway, asked) for asked in requests]
            wait_for(lambda: gateway.metric("jobs_signed_total") > signed)
            # Temporary files have longer names.
            for self.file in set(state.glob("*/gathered/" + "?" * 64)) - earlier:
                if len(json.loads(self.file.read_bytes().splitlines()[0])["calls"]) == len(requests):
                    return
            for answer in self.answers():
                for proof in gateway.http.get("/v1/proofs", params={"request": answer.headers["x-request-id"]}).json()["data"]:
                    gateway.http.delete(f"/v1/proofs/{proof['id']}")
        raise AssertionError("the calls never shared a job")

    def hold(self, busy, count):
        self.busy, self.nonce = [], self.account()[0]
        with jobs_held(self.node):
            held = self.node.lie

        def withhold(request, honest):
            if request.command == "POST" and request.path in ("/v1/jobs", "/v1/tx"):
                self.may_submit.wait(300)
                if self.is_lost:
                    return 500, b""
            return held(request, honest)

        self.node.lie = held
        for _ in range(count):
            self.busy.append(Call(self.gateway, busy))
            wait_for(lambda: self.paid() == len(self.busy))
        self.nonce += count
        self.may_submit.clear()
        self.node.lie = withhold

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
