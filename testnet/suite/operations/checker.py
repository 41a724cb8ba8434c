"""Judges a run by accounts of its own. It reads the bytes of each node's blocks, and no events."""

import collections
import threading

import book
from palisade.protocol.blocks import read_block
from palisade.protocol.encoding import Reader
from palisade.protocol.genesis import Genesis
from palisade.protocol.identifiers import address_text, validator_text
from palisade.protocol.keys import address_of
from palisade.protocol.manifests import Reference
from palisade.protocol.prices import leased_bytes, rent
from palisade.protocol.transactions import read_signed

TRANSFER, BOND, UNBOND, SUBMIT_JOB, REGISTER_MODEL = 0, 2, 3, 5, 18
WALLET_KEY, HEAD_BYTES = 0, 60
# Blocks that one round reads from one node, within its rate limit.
BLOCKS_PER_ROUND = 8


class Checker:
    """Each payment and change of stake has an amount of its own, which identifies it in the blocks."""

    def __init__(self, genesis_file, balances):
        genesis = Genesis.parse(genesis_file.read_bytes())
        self.chain, self.params, self.lock = genesis.id, genesis.params, threading.Lock()
        self.ids = [self.chain]
        self.compared = collections.Counter()
        # What the blocks say.
        self.balances, self.stakes = dict(balances), collections.Counter()
        self.included, self.submitted = collections.Counter(), collections.Counter()
        self.leases = {}
        # What the clients were told.
        self.acknowledged, self.refused = set(), set()
        self.proven, self.outputs = collections.Counter(), 0

    def read(self, host):
        """Reads a node's next blocks, and fails on a fork."""
        tip, first = book.status(host).get("height", 0), self.compared[host] + 1
        for height in range(first, min(tip + 1, first + BLOCKS_PER_ROUND)):
            data = book.fetch(host, f"/v1/blocks/{height}", "application/octet-stream")
            with self.lock:
                if data:
                    self.add_block(host, height, data)
                elif height >= len(self.ids):
                    return
            # A node may lack a block. Its next one names that as its parent.
            self.compared[host] = height

    def add_block(self, host, height, data):
        header, transactions = read_block(data)
        assert header.parent == self.ids[height - 1], f"fork: {host} below height {height}"
        if height < len(self.ids):
            assert header.id == self.ids[height], f"fork: {host} at height {height}"
            return
        self.ids.append(header.id)
        for encoded in transactions:
            if encoded[1] == WALLET_KEY:
                self.apply(read_signed(self.chain, encoded), header.time_ms)

    def apply(self, transaction, time_ms):
        sender = address_text(address_of(transaction.signer))
        body = Reader(transaction.data[HEAD_BYTES:])
        kind = body.u32()
        if kind == SUBMIT_JOB and sender in self.balances:
            self.submitted[sender] += 1
            self.balances[sender] -= transaction.fee
        if kind == REGISTER_MODEL:
            due = self.add_lease(Reference(body.u64(), body.take(32)), body.u64(), time_ms)
            if sender in self.balances:
                self.balances[sender] -= due + transaction.fee
        if kind not in (TRANSFER, BOND, UNBOND):
            return
        if kind == TRANSFER:
            to, amount = address_text(body.take(20)), body.u64()
            self.balances[sender] -= amount + transaction.fee
            self.balances[to] += amount
        else:
            # Without a slash, a share is worth one upal.
            validator, amount = validator_text(body.take(32)), body.u64()
            self.stakes[validator] += {BOND: amount, UNBOND: -amount}[kind]
        self.included[amount] += 1

    def add_lease(self, model, until_ms, now_ms):
        """Returns the rent of a registration. No run lasts long enough for a lease to expire."""
        start = self.leases.get(model, now_ms)
        self.leases[model] = max(until_ms, self.leases.get(model, now_ms + self.params["lease_ms_min"]))
        others = sum(leased_bytes(other.file_bytes) for other in self.leases if other != model)
        return rent(self.params, others, model.file_bytes, self.leases[model] - start)

    def add_job(self, client, statement, outputs, priority_fee):
        """The cost in a statement includes the load, the reserved fuel and the priority fee."""
        assert outputs or statement.cost_max <= priority_fee, f"paid, and no output: {statement}"
        with self.lock:
            self.balances[client] -= statement.cost_max
            self.proven[client] += 1
            self.outputs += outputs is not None

    def judge(self, hosts):
        """Compares clients, blocks and each node's state, once all clients have stopped."""
        assert not (twice := [it for it, count in self.included.items() if count > 1]), twice
        assert not (lost := self.acknowledged - set(self.included)), f"lost: {lost}"
        assert not (paid := set(self.included) - self.acknowledged), f"paid, though refused: {paid}"
        assert self.submitted == self.proven, f"jobs {self.submitted}, proofs {self.proven}"
        for host in hosts:
            book.assert_nobody_is_punished(host)
            found = {address: book.balance(host, address) for address in self.balances}
            assert found == self.balances, f"{host} has {found}, not {self.balances}"
            for row in book.validators(host).values():
                assert int(row["stake"]) == 10_000 * book.PAL + self.stakes[row["id"]], row
            money = book.get(host, "/v1/chain")
            assert sum(map(int, money["compartments"].values())) == int(money["genesis_supply"])
