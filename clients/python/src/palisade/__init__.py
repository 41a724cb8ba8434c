"""Run ONNX models on a Palisade network, and verify what they answer.

from palisade import Client

result = Client.testnet().run("digits.onnx", {"image": x})
print(result.outputs["label"], result.receipt.validators, result.cost)
"""

from palisade.amount import Amount
from palisade.client import Client
from palisade.errors import (
    JobError,
    MapError,
    PalisadeError,
    UnavailableError,
    UnprovenError,
)
from palisade.events import Event
from palisade.governance import Action
from palisade.jobs import Job, Result
from palisade.models import Model
from palisade.receipts import Receipt, Validator, verify_receipt
from palisade.staking import Delegation
from palisade.wallet import Wallet

__all__ = [
    "Action",
    "Amount",
    "Client",
    "Delegation",
    "Event",
    "Job",
    "JobError",
    "MapError",
    "Model",
    "PalisadeError",
    "Receipt",
    "Result",
    "UnavailableError",
    "UnprovenError",
    "Validator",
    "Wallet",
    "verify_receipt",
]
