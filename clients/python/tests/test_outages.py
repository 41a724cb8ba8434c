"""What a caller sees when a node cannot be reached."""

import select
import socket
import socketserver
import threading
from contextlib import suppress
from urllib.parse import urlsplit

import pytest

from palisade import Client, UndecidedProofError, verify
from support import ECHO, Net, paid_for


def test_a_call_outlasts_dropped_connections_and_pays_once(net: Net) -> None:
    node = urlsplit(net.url)
    drops = threading.Semaphore(6)

    class Relay(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            if drops.acquire(blocking=False):
                return
            address = node.hostname, node.port or 80
            with suppress(OSError), socket.create_connection(address) as upstream:
                other = {self.request: upstream, upstream: self.request}
                while True:
                    source = select.select(other, [], [])[0][0]
                    if not (data := source.recv(1 << 16)):
                        return
                    other[source].sendall(data.replace(own.encode(), node.netloc.encode()))

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        own = f"127.0.0.1:{relay.server_address[1]}"
        threading.Thread(target=relay.serve_forever).start()
        try:
            with Client(f"http://{own}", chain=net.genesis, account="client-1") as client:
                before = net.balance(client.address)
                result = client.run(ECHO, [1])
                assert before - net.balance(client.address) == paid_for(result)
        finally:
            relay.shutdown()


def test_verify_says_why_a_source_has_failed(client: Client) -> None:
    proof = client.run(ECHO, [1]).proof.to_bytes()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(UndecidedProofError, match="refused"):
            verify(proof, checkpoint=f"http://127.0.0.1:{closed.getsockname()[1]}")
