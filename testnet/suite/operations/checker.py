"""Judges a run by accounts of its own. It reads the bytes of each node's blocks, and no events."""

import collections
import math
import sys
import threading
import tomllib
from fractions import Fraction
from io import BytesIO

import book
from machines import HERE

sys.path.append(str(HERE.parent))
from formats.chain import BOND, REGISTER_MODEL, SUBMIT_JOB, TRANSFER, UNBOND, WALLET_KEY, Block, TransactionHead, address_of, id_bytes
from formats.encoding import U64, Address, Hash, encode, read, tagged
from formats.proofs import ProofFile

COUNTED_BYTES_MIN = 16 << 20
MIB = 1 << 20
GIB = 1 << 30
# Blocks that one round reads from one node, within its rate limit.
BLOCKS_PER_ROUND = 8


def model_price(params, model_bytes, other_models_bytes):
    """The fee and the deposit of a push together, in upal, by the formula of docs/reference/transactions.md."""
    total = params["registry_bytes_max"]
    size = max(model_bytes, COUNTED_BYTES_MIN)
    free = total - sum(max(other, COUNTED_BYTES_MIN) for other in other_models_bytes)
    weight = math.ceil(math.ceil(Fraction(size * total, free)) * Fraction(total, free - size))
    fee = len(book.FOUNDERS) * math.ceil(Fraction(weight * params["byte_price_per_mib"], MIB))
    deposit = math.ceil(Fraction(weight * params["deposit_per_gib"], GIB))
    return fee + deposit


class Checker:
    """Each payment and change of stake has an amount of its own, which identifies it in the blocks."""

    def __init__(self, genesis_file, balances):
        self.chain = tagged("chain", genesis_file.read_bytes())
        self.lock = threading.Lock()
        self.params = tomllib.loads(genesis_file.read_text())["params"]
        self.addresses = {id_bytes(address): address for address in balances}
        self.ids = [self.chain]
        self.compared = collections.Counter()
        # What the blocks say.
        self.balances = dict(balances)
        self.stakes = collections.Counter()
        self.included = collections.Counter()
        self.submitted = collections.Counter()
        self.depositors = collections.defaultdict(set)
        # What the clients were told.
        self.acknowledged = set()
        self.refused = set()
        self.proven = collections.Counter()
        self.outputs = 0

    def read(self, host):
        """Reads a node's next blocks, and fails on a fork."""
        tip = book.status(host).get("height", 0)
        first = self.compared[host] + 1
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
        block = Block.decode(data)
        header = block.header
        transactions = block.transactions
        assert block.encode() == data, f"{host} has trailing bytes at height {height}"
        assert header.body == tagged("body", encode(list[bytes], transactions)), f"{host} has a false body at height {height}"
        assert header.parent == self.ids[height - 1], f"fork: {host} below height {height}"
        if height < len(self.ids):
            assert header.id == self.ids[height], f"fork: {host} at height {height}"
            return
        self.ids.append(header.id)
        for encoded in transactions:
            if encoded[1] == WALLET_KEY:
                self.apply(BytesIO(encoded))

    def apply(self, stream):
        transaction = read(TransactionHead, stream)
        signer = address_of(transaction.signer)
        sender = self.addresses.get(signer)
        kind = transaction.kind
        if kind == SUBMIT_JOB and sender in self.balances:
            self.submitted[sender] += 1
            self.balances[sender] -= transaction.fee
        if kind == REGISTER_MODEL:
            due = self.add_deposit(read(tuple[U64, Hash], stream), signer)
            if sender in self.balances:
                self.balances[sender] -= due + transaction.fee
        if kind not in (TRANSFER, BOND, UNBOND):
            return
        if kind == TRANSFER:
            to = self.addresses[read(Address, stream)]
            amount = read(U64, stream)
            self.balances[sender] -= amount + transaction.fee
            self.balances[to] += amount
        else:
            amount = read(U64, stream)
            self.stakes[signer] += {BOND: amount, UNBOND: -amount}[kind]
        self.included[amount] += 1

    def add_deposit(self, model, payer):
        """Returns what a push costs: nothing if the payer has a deposit already. No run removes a model.

        `model` is the length of its file and the hash of its summary.
        """
        if payer in self.depositors[model]:
            return 0
        self.depositors[model].add(payer)
        others = [other[0] for other in self.depositors if other != model]
        return model_price(self.params, model[0], others)

    def add_job(self, client, proof, outputs, priority_fee):
        """The cost in a statement includes the load, the reserved fuel and the priority fee."""
        statement = ProofFile(proof).statement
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
                assert int(row["stake"]) == 10_000 * book.PAL + self.stakes[id_bytes(row["operator"])], row
            money = book.get(host, "/v1/chain")
            assert sum(map(int, money["compartments"].values())) == int(money["genesis_supply"])
