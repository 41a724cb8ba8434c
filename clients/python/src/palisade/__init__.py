"""Run ONNX models on a Palisade network, and verify what they answer.

from palisade import Client

result = Client.testnet().run("digits.onnx", {"image": x})
print(result.outputs["label"], result.proof.validators, result.cost)
"""

from palisade.amount import Amount
from palisade.client import Client
from palisade.errors import (
    FalseProofError,
    JobError,
    MapError,
    PalisadeError,
    ProofError,
    QueueFullError,
    UnavailableError,
    UndecidedProofError,
    UnprovenError,
)
from palisade.events import Event
from palisade.governance import Action
from palisade.job_proof import JobProof, Validator
from palisade.jobs import Job, Result
from palisade.models import Model
from palisade.recipient import Verified, update_proof, verify
from palisade.registry import Lease, Registration
from palisade.staking import Delegation
from palisade.wallet import Wallet

__all__ = [
    "Action",
    "Amount",
    "Client",
    "Delegation",
    "Event",
    "FalseProofError",
    "Job",
    "JobError",
    "JobProof",
    "Lease",
    "MapError",
    "Model",
    "PalisadeError",
    "ProofError",
    "QueueFullError",
    "Registration",
    "Result",
    "UnavailableError",
    "UndecidedProofError",
    "UnprovenError",
    "Validator",
    "Verified",
    "Wallet",
    "update_proof",
    "verify",
]
