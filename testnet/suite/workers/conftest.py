"""Gives each test a testnet of its own, in which alice has a pool."""

import signal

import pytest

pytest.register_assert_rewrite("pool_net", "load")

from pool_net import PROGRAM, PoolNet  # noqa: E402

# A run that is terminated must still stop its detached testnet.
signal.signal(signal.SIGTERM, signal.default_int_handler)

# Every block and every result needs both validators, so bob cannot hide a fault of alice's pool. He runs
# models himself, and a job settles only if her workers give the same answer. The long periods keep seats
# open on a busy machine.
PAIR = """
genesis = { block_time = "250ms", seat_slack_blocks = 480, file_wait_blocks = 480 }
node = { alice = { workers = 2 }, bob = {} }
"""
# The deadlines of a real network, where the other validators replace one that fails.
FOUR = """
workers = 1
genesis = { preset = "network" }
node = { alice = {}, bob = {}, carol = {}, dave = {} }
"""


@pytest.fixture
def new_net(tmp_path):
    """A testnet that has not started. pytest shows its logs if the test fails."""
    net = PoolNet(PROGRAM, tmp_path)
    with net.clients:
        yield net
    for log in sorted(net.dir.glob("nodes/alice*/log.jsonl")):
        print(log.parent.name, *log.read_text().splitlines()[-15:], sep="\n")
    net.palisade("testnet", "down")


@pytest.fixture
def pair(new_net):
    return new_net.start(PAIR)


@pytest.fixture
def four(new_net):
    return new_net.start(FOUR)
