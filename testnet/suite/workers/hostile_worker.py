"""A worker that runs nothing and says what a test wants. It follows `pool/src/messages.rs`."""

import itertools
import json
import socket
import ssl
import struct
import threading

from formats.encoding import tagged
from pool_net import TIMEOUT_SECONDS, wait

HEARTBEAT, CLAIM, READ, FINISH = range(4)
REPLIES = ["refused", "welcome", "granted", "closed", "hand_back", "busy", "chunk", "missing", "continue"]
REFUSALS = ["other_release", "not_conforming", "malformed", "foreign_reply"]
REFUSALS += ["too_many_workers", "not_holder", "bad_result"]
INPUT_FILE = 3
OK = 0
INPUT_REFUSED = 1


def hashes(items):
    return struct.pack(">Q", len(items)) + b"".join(items)


def decode(message):
    """Returns the name of the node's reply or refusal, and its fields."""
    reply = message.split(b"\n", 1)[1]
    return (REPLIES[reply[3]], reply[4:]) if reply[3] else (REFUSALS[reply[7]], reply[8:])


class HostileWorker:
    """Within `with`, it sends heartbeats, pretends to have all models, and renews all its leases."""

    def __init__(self, net, name, slots=2):
        self.name = name
        self.slots = slots
        self.models = []
        self.seats = []
        self.receipts = []
        self.lock = threading.RLock()
        self.stopped = threading.Event()
        self.numbers = itertools.count()
        net.pool("--add", name)
        address = net.process("alice-broker")["address"]
        wait("the broker to reload", lambda: self.connect(address, net.home / f"pool/workers/{name}.pem"))
        # The node's refusals tell the release and the digest that it wants.
        self.release = wait("the node", lambda: self.request(f"ask.{name}.node", b"?")[0]).split(b"\n")[0]
        self.digest = bytes(32)
        self.digest = self.heartbeat()[1]

    def connect(self, address, file):
        host, port = address.split(":")
        plain = socket.create_connection((host, int(port)), TIMEOUT_SECONDS)
        plain.makefile("rb").readline()
        context = ssl.create_default_context(cafile=file)
        context.load_cert_chain(file)
        self.socket = context.wrap_socket(plain, server_hostname=host)
        self.reader = self.socket.makefile("rb")
        options = json.dumps({"verbose": False, "headers": True, "no_responders": True})
        self.socket.sendall(f"CONNECT {options}\r\nSUB inbox.{self.name}.> 1\r\nPING\r\n".encode())
        return self.reader.readline() == b"PONG\r\n"

    def __enter__(self):
        assert self.heartbeat()[0] == "welcome"
        self.thread = threading.Thread(target=self.keep_alive)
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        self.thread.join()
        self.socket.shutdown(socket.SHUT_RDWR)

    def keep_alive(self):
        while not self.stopped.wait(0.5):
            self.heartbeat()
            for receipt in self.receipts:
                self.publish(receipt, b"+WPI")

    def publish(self, subject, body, reply_to=""):
        with self.lock:
            self.socket.sendall(f"PUB {subject} {reply_to} {len(body)}\r\n".encode() + body + b"\r\n")

    def request(self, subject, body):
        """Returns the reply and its own reply address. A status of the broker gives an empty reply."""
        with self.lock:
            self.publish(subject, body, f"inbox.{self.name}.{next(self.numbers)}")
            return self.receive()

    def receive(self):
        while True:
            verb, *fields = self.reader.readline().decode().split()
            assert verb != "-ERR", fields
            if verb == "PING":
                self.socket.sendall(b"PONG\r\n")
            elif verb in ("MSG", "HMSG"):
                payload = self.reader.read(int(fields[-1]) + 2)[:-2]
                return (payload, fields[2]) if verb == "MSG" else (b"", None)

    def encode(self, kind, body):
        return self.release + b"\n" + struct.pack(">QI", 1, kind) + body

    def send(self, message):
        return decode(self.request(f"ask.{self.name}.node", message)[0])

    def heartbeat(self):
        with self.lock:
            body = b"\1" + self.digest + struct.pack(">HQ?", self.slots, 8 << 30, True) + hashes(self.seats)
            name, fields = self.send(self.encode(HEARTBEAT, body + b"\1" + hashes(self.models) + bytes(32)))
            if name == "welcome":
                # The list of models follows the seats to stop, three flags and the catalog's version.
                catalog = fields[8 + 32 * int.from_bytes(fields[:8], "big") + 3 + 32 :]
                entries = catalog[8 : 8 + 40 * int.from_bytes(catalog[:8], "big")]
                self.models = [root for root, _ in struct.iter_unpack(">32sQ", entries)]
            return name, fields

    def pull(self):
        """Returns the job of the next ticket of the short lane, if there is one."""
        ticket, receipt = self.request("$JS.API.CONSUMER.MSG.NEXT.SEATS.short", b'{"batch":1,"no_wait":true}')
        if not ticket:
            return None
        self.receipts.append(receipt)
        return ticket.split(b"\n", 1)[1][:32]

    def claim(self, job):
        name, _ = self.send(self.encode(CLAIM, job))
        if name == "granted":
            self.seats.append(job)
        return name

    def read_input(self, job):
        return self.send(self.encode(READ, struct.pack(">I32sQI", INPUT_FILE, job, 0, 1)))[0]

    def finish(self, job, outcome, output=b""):
        return self.send(self.result(job, outcome, output))[0]

    def finish_at_once(self, jobs, outcome):
        """Sends all results before it reads the replies."""
        with self.lock:
            for job in jobs:
                self.publish(f"ask.{self.name}.node", self.result(job, outcome), f"inbox.{self.name}.results")
            return [decode(self.receive()[0])[0] for _ in jobs]

    def result(self, job, outcome, output=b""):
        """With `INPUT_REFUSED` and no output, the result is consistent and only a run could refute it."""
        trace = bytes(32)
        root = tagged("outcome", struct.pack(">BI", outcome, 0))
        answer = struct.pack(">B32sIQ32s", outcome, root, len(output), 0, tagged("trace-hash", trace))
        return self.encode(FINISH, job + answer + trace + struct.pack(">IIIQQ", 0, 0, 0, 0, len(output)) + output)
