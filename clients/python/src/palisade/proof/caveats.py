"""What a true proof does not show."""

from enum import Enum


class Caveat(Enum):
    """Its `value` is the explanation for the recipient. Print all of them beside the verdict."""

    LOCAL_CHAIN = (
        "This is a local test chain. Its keys are public, so anybody could have recorded any "
        "result on it."
    )
    EARLIER_CHECKPOINT = (
        "Some of your checkpoints end before this job, so their sources do not vouch for it. Ask "
        "them for a newer one."
    )
    UNCONFIRMED_MODEL = (
        "You did not say which model you expect. Anybody can publish a model that gives any "
        "answer, and its name and vocabulary are only its author's word."
    )
    INPUT_WITHHELD = "The input is withheld. The client may have chosen it to force this answer."
    OUTPUT_WITHHELD = "The proof does not disclose the model's answer."
    SOME_OUTPUTS = "The client chose which outputs to request. The model may have others."
    NOT_TEXT = (
        "The model's card is unknown, tokens are missing, or the tensors are not in the usual form "
        "of a text. They are shown as numbers, without warnings about sampling or an answer that "
        "was cut off."
    )
    SAMPLED = (
        "The answer was sampled. The client chose the random numbers, could try others unseen, and "
        "can steer the model to an unlikely answer with them."
    )
    CUT_OFF = (
        "The model did not end this answer itself. What it would have written next could change "
        "the meaning."
    )
    SPLIT_UNCHECKED = (
        "It was not checked that the input was split into tokens in the usual way. An unusual "
        "split can change the answer."
    )
    NOTE = (
        "The note is the client's own account. It was fixed before the job ran, but the model did "
        "not read it, and nobody checked it."
    )

    @property
    def code(self) -> str:
        """The stable name in JSON."""
        return self.name.lower()
