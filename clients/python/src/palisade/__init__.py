"""Run models on a Palisade network, and verify what they answer.

    from palisade import Client

    result = Client.testnet().run("digits.onnx", {"image": x})
    print(result.outputs["label"], result.proof.validators, result.cost)

This package converts arguments and results. The program `palisade` pays, verifies and records:
`Client` talks to `palisade gateway`, and `verify` and `audit` run the commands of these names.
"""

from palisade.amount import Amount
from palisade.auditor import audit
from palisade.client import Client
from palisade.decisions import Decision, Policy, Reason
from palisade.errors import (
    BadRowError,
    BadRowsError,
    FalseProofError,
    JobError,
    MapError,
    PalisadeError,
    PalisadeWarning,
    ProofError,
    QueueFullError,
    RetentionError,
    UnavailableError,
    UndecidedProofError,
    UnprovenError,
)
from palisade.jobs import Job
from palisade.models import Model, Registration
from palisade.recipient import Verified, update_proof, verify
from palisade.results import JobProof, Result, Validator
from palisade.tables import import_model

__all__ = [
    "Amount",
    "BadRowError",
    "BadRowsError",
    "Client",
    "Decision",
    "FalseProofError",
    "Job",
    "JobError",
    "JobProof",
    "MapError",
    "Model",
    "PalisadeError",
    "PalisadeWarning",
    "Policy",
    "ProofError",
    "QueueFullError",
    "Reason",
    "Registration",
    "Result",
    "RetentionError",
    "UnavailableError",
    "UndecidedProofError",
    "UnprovenError",
    "Validator",
    "Verified",
    "audit",
    "import_model",
    "update_proof",
    "verify",
]
