"""Transactions that a client signs: for jobs, transfers, delegations and governance."""

from __future__ import annotations

from dataclasses import dataclass

from palisade.protocol.digests import tagged
from palisade.protocol.encoding import MalformedError, Reader, items, text, u8, u16, u32, u64
from palisade.protocol.keys import KEY_BYTES, SIGNATURE_BYTES, SecretKey
from palisade.protocol.manifests import Reference

ENGINE_ONNX = 2
SIGNED_BYTES_MAX = 32 << 10
_VERSION = 1
_WALLET = 0
_HEAD_BYTES = 60
_TRANSFER, _SUBMIT_JOB, _CANCEL_JOB, _REGISTER_MODEL = 0, 5, 6, 18
_LIMIT_DELEGATION = 19
_BOND, _UNBOND, _CLAIM_REWARDS, _PROPOSE, _VOTE, _PAUSE = 2, 3, 13, 15, 16, 17


@dataclass(frozen=True)
class JobSpec:
    """What a client asks for. Amounts are in upal, heights in blocks."""

    model: Reference
    input: Reference
    input_proof: bytes
    """`input_proof` of the client and the input's bytes."""
    outputs: tuple[str, ...]
    """Which outputs, in this order; none means all."""
    output_bytes: int
    memory_bytes: int
    fuel_limit: int
    max_price: int
    """What is locked. The rest comes back when the job is decided."""
    priority_fee: int
    """The part of `max_price` that buys a better place in the queue."""
    expiry: int
    """The last height at which the job may start."""
    engine: int = ENGINE_ONNX

    def encode(self) -> bytes:
        """Encodes the spec, which begins with the number of its transaction kind."""
        exact_agreement = u32(0)
        return b"".join(
            (
                u32(_SUBMIT_JOB),
                self.model.encode(),
                u16(self.engine),
                self.input.encode(),
                self.input_proof,
                exact_agreement,
                items(text(name) for name in self.outputs),
                u64(self.output_bytes),
                u64(self.memory_bytes),
                u64(self.fuel_limit),
                u64(self.max_price),
                u64(self.priority_fee),
                u64(self.expiry),
            )
        )

    @classmethod
    def read(cls, reader: Reader) -> JobSpec:
        if reader.u32() != _SUBMIT_JOB:
            raise MalformedError("not a job spec")
        model = Reference(reader.u64(), reader.take(32))
        engine = reader.u16()
        source = Reference(reader.u64(), reader.take(32))
        proof = reader.take(32)
        reader.variant(1)
        outputs = tuple(reader.items(reader.text))
        output_bytes, memory_bytes, fuel_limit = reader.u64(), reader.u64(), reader.u64()
        max_price, priority_fee, expiry = reader.u64(), reader.u64(), reader.u64()
        return cls(
            model,
            source,
            proof,
            outputs,
            output_bytes,
            memory_bytes,
            fuel_limit,
            max_price,
            priority_fee,
            expiry,
            engine,
        )


def input_proof(client: bytes, bundle: bytes) -> bytes:
    """Returns the proof that a client has an input, and not only its hash."""
    return tagged("input-proof", client, bundle)


def spec_hash(spec: bytes) -> bytes:
    return tagged("job-spec", spec)


def job_id(chain: bytes, client: bytes, nonce: int, spec: bytes) -> bytes:
    """Returns the id of the job that `client` submits with this nonce and encoded spec."""
    return tagged("job", chain, client, u64(nonce), spec_hash(spec))


def output_grant(key: SecretKey, chain: bytes, job: bytes, expires_ms: int) -> bytes:
    """Encodes the client's permission to hand out the output of a job until this Unix time."""
    terms = job + u64(expires_ms)
    return terms + key.public + key.sign(tagged("output-grant", chain, terms))


def submit_job(spec: bytes) -> bytes:
    """Encodes the submission of a job, without a sponsor."""
    return spec + b"\0"


def transfer(to: bytes, amount: int) -> bytes:
    """Encodes a transfer of upal. The first one to an address costs 10,000 upal more."""
    return u32(_TRANSFER) + to + u64(amount)


def cancel_job(job: bytes) -> bytes:
    """Encodes the cancellation of a job that has not started."""
    return u32(_CANCEL_JOB) + job


def register_model(model: Reference, until_ms: int, max_rent: int) -> bytes:
    """Encodes a lease up to this block time. Only the time that it adds is paid for."""
    return u32(_REGISTER_MODEL) + model.encode() + u64(until_ms) + u64(max_rent)


def bond(validator: bytes, amount: int) -> bytes:
    """Encodes a delegation of upal. The first one to a validator costs 30,000 upal more."""
    return u32(_BOND) + validator + u64(amount)


def unbond(validator: bytes, shares: int) -> bytes:
    return u32(_UNBOND) + validator + u64(shares)


def limit_delegation(limit: int | None) -> bytes:
    return u32(_LIMIT_DELEGATION) + (b"\0" if limit is None else b"\1" + u64(limit))


def claim_rewards(validator: bytes) -> bytes:
    return u32(_CLAIM_REWARDS) + validator


def propose(action: bytes, text_hash: bytes) -> bytes:
    return u32(_PROPOSE) + action + text_hash


def vote(proposal: int, *, yes: bool) -> bytes:
    return u32(_VOTE) + u64(proposal) + u8(yes)


def pause() -> bytes:
    return u32(_PAUSE)


def fee_min(body: bytes) -> int:
    """Returns the least fee, in upal, of a transaction with this body and one signature."""
    signed_bytes = _HEAD_BYTES + len(body) + SIGNATURE_BYTES
    return 100 + 2 * signed_bytes + 500


def job_fee(outputs: tuple[str, ...]) -> int:
    """Returns the least fee of a job's transaction, whose length depends only on these names."""
    file = Reference(0, bytes(32))
    return fee_min(submit_job(JobSpec(file, file, bytes(32), outputs, 0, 0, 0, 0, 0, 0).encode()))


@dataclass(frozen=True)
class SignedTransaction:
    """A signed transaction. Sending it twice has the effect of sending it once."""

    id: bytes
    nonce: int
    fee: int
    valid_until: int
    """The last height that may include it."""
    data: bytes

    @property
    def signer(self) -> bytes:
        """The public key that signed it."""
        return self.data[2 : 2 + KEY_BYTES]

    @property
    def body(self) -> bytes:
        """What it does, without nonce, fee and validity."""
        return self.data[_HEAD_BYTES:-SIGNATURE_BYTES]


def read_signed(chain: bytes, data: bytes) -> SignedTransaction:
    """Reads a transaction that `sign` has made; raises `MalformedError` for others."""
    reader = Reader(data)
    version, key_kind, _signer = reader.u8(), reader.u8(), reader.take(KEY_BYTES)
    nonce, fee, valid_until = reader.u64(), reader.u64(), reader.u64()
    if (version, key_kind) != (_VERSION, _WALLET) or len(data) <= _HEAD_BYTES + SIGNATURE_BYTES:
        raise MalformedError("no signed transaction of a wallet")
    return SignedTransaction(
        tagged("tx", chain, data[:-SIGNATURE_BYTES]), nonce, fee, valid_until, data
    )


def sign(
    key: SecretKey, chain: bytes, nonce: int, valid_until: int, body: bytes, fee: int | None = None
) -> SignedTransaction:
    """Signs a transaction, by default at the least fee."""
    fee = fee_min(body) if fee is None else fee
    head = u8(_VERSION) + u8(_WALLET) + key.public + u64(nonce) + u64(fee) + u64(valid_until)
    message = head + b"\0" + body
    digest = tagged("tx", chain, message)
    return SignedTransaction(digest, nonce, fee, valid_until, message + key.sign(digest))
