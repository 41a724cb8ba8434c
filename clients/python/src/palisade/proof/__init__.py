"""Proofs: files that show anybody which model gave which answer, and their verifier.

Start with `Proof` and `verify`. The format and the rules are specified in
`docs/reference/proof-format.md`. This package performs no I/O and keeps no state.
"""

from palisade.proof.caveats import Caveat
from palisade.proof.content import Proven
from palisade.proof.failure import Failure, NotProvenError, Verdict
from palisade.proof.file import PROOF_BYTES_MAX
from palisade.proof.history import Checkpoint, HistoryPath, StatementPath
from palisade.proof.merkle import Frontier
from palisade.proof.model import Card, ModelSummary
from palisade.proof.note import Note
from palisade.proof.proof import Proof
from palisade.proof.report import Report
from palisade.proof.statement import Attester, JobLimits, Run, Statement
from palisade.proof.text import Text
from palisade.proof.tiles import TILE_BYTES_MAX, path_from_tiles
from palisade.proof.verifier import Expected, verify
from palisade.proof.vocabulary import Token, Vocabulary

__all__ = [
    "PROOF_BYTES_MAX",
    "TILE_BYTES_MAX",
    "Attester",
    "Card",
    "Caveat",
    "Checkpoint",
    "Expected",
    "Failure",
    "Frontier",
    "HistoryPath",
    "JobLimits",
    "ModelSummary",
    "NotProvenError",
    "Note",
    "Proof",
    "Proven",
    "Report",
    "Run",
    "Statement",
    "StatementPath",
    "Text",
    "Token",
    "Verdict",
    "Vocabulary",
    "path_from_tiles",
    "verify",
]
