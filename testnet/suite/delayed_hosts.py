"""Hosts in network namespaces whose packets to each other are delayed, on kernels without netem too.

Each host has one TUN device, and a router process carries packets between these. No packet can leave. This needs root.
"""

import contextlib
import ctypes
import fcntl
import heapq
import json
import multiprocessing
import os
import select
import socket
import struct
import subprocess
import time

# From linux/if_tun.h and linux/sched.h.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x1
IFF_NO_PI = 0x1000
CLONE_NEWNET = 0x40000000
PACKET_BYTES_MAX = 1500
# Where an IPv4 header has its destination.
DESTINATION = slice(16, 20)
# A limited link drops a packet that would wait longer than this, as the queue of a modem does.
QUEUE_MILLISECONDS = 200
BURST_BYTES = 2 * PACKET_BYTES_MAX
LIBC = ctypes.CDLL(None, use_errno=True)


def check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def open_own_namespace():
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


@contextlib.contextmanager
def restoring_namespace():
    before = open_own_namespace()
    try:
        yield
    finally:
        check(LIBC.setns(before, CLONE_NEWNET))
        os.close(before)


class Host:
    def __init__(self, number):
        self.address = f"11.{number}.0.1"
        # The router's process reads it.
        self.delay_seconds = multiprocessing.RawValue("d")
        with restoring_namespace():
            check(LIBC.unshare(CLONE_NEWNET))
            self.namespace = open_own_namespace()
            self.device = os.open("/dev/net/tun", os.O_RDWR)
            fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH22x", b"eth0", IFF_TUN | IFF_NO_PI))
            setup = f"ip address add {self.address}/8 dev eth0; ip link set eth0 up; ip link set lo up"
            subprocess.run(["sh", "-ec", setup], check=True)

    @contextlib.contextmanager
    def entered(self):
        """The sockets and processes that this thread creates meanwhile are on this host."""
        with restoring_namespace():
            check(LIBC.setns(self.namespace, CLONE_NEWNET))
            yield

    def set_delay(self, seconds: float) -> None:
        """A packet is delayed by the longer delay of its two hosts."""
        self.delay_seconds.value = seconds

    def limit_link(self, kbit_per_second):
        """Limits each direction of this host's link. The kernel needs tbf and ifb."""
        tbf = f"tbf rate {kbit_per_second}kbit burst {BURST_BYTES} latency {QUEUE_MILLISECONDS}ms"
        # A queue limits only what a device sends, so arriving packets take a detour through the device `downlink`.
        setup = f"""
            ip link add name downlink up type ifb
            tc qdisc add dev downlink root {tbf}
            tc qdisc add dev eth0 root {tbf}
            tc qdisc add dev eth0 ingress
            tc filter add dev eth0 ingress u32 match u32 0 0 action mirred egress redirect dev downlink
        """
        with self.entered():
            subprocess.run(["sh", "-ec", setup], check=True)

    def received_bytes(self):
        """What has arrived since `limit_link`, with IP headers. Packets that the queue has dropped do not count."""
        with self.entered():
            queues = subprocess.check_output(["tc", "-json", "-statistics", "qdisc", "show", "dev", "downlink"])
        return json.loads(queues)[0]["bytes"]


def route(hosts: list[Host]) -> None:
    by_address = {socket.inet_aton(host.address): host for host in hosts}
    by_device = {host.device: host for host in hosts}
    in_transit: list[tuple[float, int, bytes]] = []
    while True:
        timeout = max(0, in_transit[0][0] - time.monotonic()) if in_transit else None
        readable, _, _ = select.select(list(by_device), [], [], timeout)
        for device in readable:
            packet = os.read(device, PACKET_BYTES_MAX)
            if receiver := by_address.get(packet[DESTINATION]):
                delay = max(host.delay_seconds.value for host in (by_device[device], receiver))
                heapq.heappush(in_transit, (time.monotonic() + delay, receiver.device, packet))
        while in_transit and in_transit[0][0] <= time.monotonic():
            _, device, packet = heapq.heappop(in_transit)
            os.write(device, packet)


def connected(count, delay_seconds):
    """Creates hosts with this delay in each direction. They last as long as this process."""
    hosts = [Host(number) for number in range(1, count + 1)]
    for host in hosts:
        host.set_delay(delay_seconds)
    multiprocessing.get_context("fork").Process(target=route, args=(hosts,), daemon=True).start()
    return hosts
