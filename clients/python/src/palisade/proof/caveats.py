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
        "of a text. They are shown as numbers, and other warnings may be missing. Ask the sender "
        "for the complete proof."
    )
    SAMPLED = (
        "The answer was sampled. The client chose the random numbers, could try others unseen, and "
        "can steer the model to an unlikely answer with them."
    )
    CONSTRAINED = (
        "The client allowed only certain answers, for example those of a JSON schema. Such a "
        "constraint can force any answer, so look at the tokens that were overridden."
    )
    CONSTRAINT_UNCHECKED = (
        "A schema in the note is only the client's word: the real constraint may allow fewer "
        "answers. palisade verify --model NAME compares the two, if you have imported the model."
    )
    CONSTRAINT_MISMATCH = (
        "The job did not run with the constraint that the client's note describes. Do not believe "
        "that the model could choose among the answers that the note allows."
    )
    OVERRIDDEN = (
        "At some tokens the model preferred another, and the client's constraint or random numbers "
        "decided. A single such token can reverse the answer, and it affects all that follow."
    )
    CONFIDENCE_WITHHELD = (
        "The client did not request all outputs that show how likely each token was, and which one "
        "the model preferred."
    )
    SCORED = "The model rated how likely a given text is. It did not write that text."
    PREFILLED = (
        "The input does not end with the usual opening of the model's turn in a chat. Read how it "
        "ends: the client may have begun the answer for the model."
    )
    CUT_OFF = (
        "The model did not end this answer itself. What it would have written next could change "
        "the meaning."
    )
    PAST_END = (
        "The model ended its answer, but the client's settings did not let it stop. What follows "
        "the first end token is not part of that answer."
    )
    UNUSUAL_INPUT = (
        "The input lacks the usual marks for where a text begins and ends, or for the second text "
        "of a pair. Most models give other scores without them."
    )
    DIFFERENT_QUERIES = (
        "The documents were not all compared with the same query, so their order is not a fair "
        "ranking."
    )
    SPLIT_UNCHECKED = (
        "It was not checked that the input was split into tokens in the usual way. An unusual "
        "split can change the answer."
    )
    TRUNCATED = (
        "According to the client's note, a text was too long, and the model read only the part "
        "that is shown."
    )
    PART = (
        "According to the client's note, the request was divided into several jobs. This proof "
        "says nothing about the texts of the others."
    )
    NOTE = (
        "The note is the client's own account. It was fixed before the job ran, but the model did "
        "not read it, and nobody checked it."
    )

    @property
    def code(self) -> str:
        """The stable name in JSON."""
        return self.name.lower()


WARNINGS = {
    Caveat.NOT_TEXT: (
        "The file cannot be shown in words, so it may hide that the answer was forced."
    ),
    Caveat.SAMPLED: "The client chose the random numbers.",
    Caveat.CONSTRAINED: "A constraint of the client limited what the model could write.",
    Caveat.CONSTRAINT_UNCHECKED: "The constraint was not checked against a schema.",
    Caveat.CONSTRAINT_MISMATCH: "The note does not describe the job's real constraint.",
    Caveat.OVERRIDDEN: (
        "The model's own choice was overridden at {count} of {total} tokens, so the answer may "
        "have been forced."
    ),
    Caveat.CONFIDENCE_WITHHELD: (
        "The model's own choices are not shown, so the answer may have been forced."
    ),
    Caveat.SCORED: "The client supplied the text that was scored.",
    Caveat.PREFILLED: "The answer continues text that the client wrote.",
    Caveat.CUT_OFF: "The answer was cut off.",
    Caveat.PAST_END: "The client made the model continue after the end of its answer.",
    Caveat.UNUSUAL_INPUT: "The input has an unusual form, which can change the answer.",
    Caveat.DIFFERENT_QUERIES: "The documents were scored against different queries.",
    Caveat.TRUNCATED: "The note says that the input was shortened.",
    Caveat.PART: "The note says that this job is only part of a request.",
}
"""The sentence that a caveat adds to the headline, if it is a way to influence the answer."""
