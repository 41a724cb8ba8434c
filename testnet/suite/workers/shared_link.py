"""A slow link in front of a server, which all its clients share."""

import contextlib
import socket
import socketserver
import threading
import time

PACKET_BYTES = 1_500


class SharedLink(socketserver.ThreadingTCPServer):
    """Limits and counts what the server sends. It listens on the server's host, which its certificate names."""

    daemon_threads = True

    def __init__(self, server, bytes_per_second):
        host, port = server.split(":")
        super().__init__((host, 0), None)
        self.upstream = (host, int(port))
        self.address = f"{host}:{self.server_address[1]}"
        self.bytes_per_second = bytes_per_second
        self.bytes_sent = 0
        self.lock = threading.Lock()
        self.free_at = 0

    def __enter__(self):
        threading.Thread(target=self.serve_forever).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, client, _):
        with socket.create_connection(self.upstream) as server:
            threading.Thread(target=relay, args=(client, server, lambda _: None), daemon=True).start()
            relay(server, client, self.transmit)

    def transmit(self, packet):
        with self.lock:
            now = time.monotonic()
            self.bytes_sent += len(packet)
            self.free_at = arrival = max(self.free_at, now) + len(packet) / self.bytes_per_second
        time.sleep(arrival - now)


def relay(source, destination, delay):
    with contextlib.suppress(OSError):
        destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while packet := source.recv(PACKET_BYTES):
            delay(packet)
            destination.sendall(packet)
        destination.shutdown(socket.SHUT_RDWR)
