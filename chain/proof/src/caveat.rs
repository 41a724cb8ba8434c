//! [`Caveat`]: what a recipient must know before relying on a true proof.

use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use crate::content::Content;
use crate::note::Note;
use crate::proof::Proof;
use crate::steering::{Overridden, Steering};

macro_rules! caveats {
    ($($(#[$doc:meta])* $name:ident = $code:literal, $(headline: $short:literal,)? text: $text:literal;)*) => {
        /// What a true proof does not show. Verifiers print all of them beside the verdict, in this order.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Caveat {
            $($(#[$doc])* $name,)*
        }

        impl Caveat {
            /// The stable name in JSON.
            #[must_use]
            pub const fn code(self) -> &'static str {
                match self { $(Self::$name => $code,)* }
            }

            /// The explanation for the recipient.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            const fn headline(self) -> Option<&'static str> {
                match self { $($(Self::$name => Some($short),)?)* _ => None }
            }
        }
    };
}

caveats! {
    LocalChain = "local_chain",
        text: "This is a local test chain. Its keys are public, so anybody could have recorded any \
            result on it.";
    /// A false source can append a forged block to the true history, which no earlier checkpoint shows.
    EarlierCheckpoint = "earlier_checkpoint",
        text: "Some of your checkpoints end before this job, so their sources do not vouch for it. \
            Ask them for a newer one.";
    UnconfirmedModel = "unconfirmed_model",
        text: "You did not say which model you expect. Anybody can publish a model that gives any \
            answer, and its name and vocabulary are only its author's word.";
    InputWithheld = "input_withheld",
        text: "The input is withheld. The client may have chosen it to force this answer.";
    OutputWithheld = "output_withheld",
        text: "The proof does not disclose the model's answer.";
    SomeOutputs = "some_outputs",
        text: "The client chose which outputs to request. The model may have others.";
    NotText = "not_text",
        headline: "The file cannot be shown in words, so it may hide that the answer was forced.",
        text: "The model's card is unknown, tokens are missing, or the tensors are not in the usual \
            form of a text. They are shown as numbers, and other warnings may be missing. Ask \
            the sender for the complete proof.";
    Sampled = "sampled",
        headline: "The client chose the random numbers.",
        text: "The answer was sampled. The client chose the random numbers, could try others \
            unseen, and can steer the model to an unlikely answer with them.";
    Constrained = "constrained",
        headline: "A constraint of the client limited what the model could write.",
        text: "The client allowed only certain answers, for example those of a JSON schema. Such a \
            constraint can force any answer, so look at the tokens that were overridden.";
    /// A verifier that has the model's vocabulary removes it, or reports [`Self::ConstraintMismatch`].
    ConstraintUnchecked = "constraint_unchecked",
        headline: "The constraint was not checked against a schema.",
        text: "A schema in the note is only the client's word: the real constraint may allow fewer \
            answers. palisade verify --model NAME compares the two, if you have imported the \
            model.";
    ConstraintMismatch = "constraint_mismatch",
        headline: "The note does not describe the job's real constraint.",
        text: "The job did not run with the constraint that the client's note describes. Do not \
            believe that the model could choose among the answers that the note allows.";
    Overridden = "overridden",
        text: "At some tokens the model preferred another, and the client's constraint or random \
            numbers decided. A single such token can reverse the answer, and it affects all that \
            follow.";
    ConfidenceWithheld = "confidence_withheld",
        headline: "The model's own choices are not shown, so the answer may have been forced.",
        text: "The client did not request all outputs that show how likely each token was, and \
            which one the model preferred.";
    Scored = "scored",
        headline: "The client supplied the text that was scored.",
        text: "The model rated how likely a given text is. It did not write that text.";
    Prefilled = "prefilled",
        headline: "The answer continues text that the client wrote.",
        text: "The input does not end with the usual opening of the model's turn in a chat. Read \
            how it ends: the client may have begun the answer for the model.";
    CutOff = "cut_off",
        headline: "The answer was cut off.",
        text: "The model did not end this answer itself. What it would have written next could \
            change the meaning.";
    PastEnd = "past_end",
        headline: "The client made the model continue after the end of its answer.",
        text: "The model ended its answer, but the client's settings did not let it stop. What \
            follows the first end token is not part of that answer.";
    UnusualInput = "unusual_input",
        headline: "The input has an unusual form, which can change the answer.",
        text: "The input lacks the usual marks for where a text begins and ends, or for the second \
            text of a pair. Most models give other scores without them.";
    DifferentQueries = "different_queries",
        headline: "The documents were scored against different queries.",
        text: "The documents were not all compared with the same query, so their order is not a \
            fair ranking.";
    SplitUnchecked = "split_unchecked",
        text: "It was not checked that the input was split into tokens in the usual way. An unusual \
            split can change the answer.";
    /// Replaces [`Self::SplitUnchecked`] in a verifier that has the model's tokenizer.
    SplitUnusual = "split_unusual",
        headline: "The input was split into unusual tokens, which can change the answer.",
        text: "Your copy of the model splits this input into other tokens. The unusual split may \
            have changed the answer.";
    Truncated = "truncated",
        headline: "The note says that the input was shortened.",
        text: "According to the client's note, a text was too long, and the model read only the \
            part that is shown.";
    Part = "part",
        headline: "The note says that this job is only part of a request.",
        text: "According to the client's note, the request was divided into several jobs. This \
            proof says nothing about the texts of the others.";
    Note = "note",
        text: "The note is the client's own account. It was fixed before the job ran, but the model \
            did not read it, and nobody checked it.";
}

impl Caveat {
    /// The caveats on what a proof discloses, which hold with or without a checkpoint.
    #[must_use]
    pub fn of(proof: &Proof, content: &Content) -> Vec<Self> {
        let (statement, text) = (proof.statement(), content.text.as_ref());
        let steering = Steering::of(proof);
        let has_answer = statement.output_root().is_some();
        let has_tensors = content.inputs.is_some() || content.outputs.is_some();
        let is_noted = |wanted| {
            let mut entries = proof.note().into_iter().flat_map(|note| &note.entries);
            has_answer && proof.may_be_text() && entries.any(|(name, _)| name == wanted)
        };
        let lacks_confidence =
            content.overridden.is_none() || text.is_some_and(|text| text.answer.tokens.is_none());
        let rules = [
            (Self::UnconfirmedModel, !content.model.confirmed),
            (Self::InputWithheld, has_answer && content.inputs.is_none()),
            (Self::OutputWithheld, has_answer && content.outputs.is_none()),
            (Self::SomeOutputs, has_answer && !statement.outputs.is_empty()),
            (Self::NotText, proof.may_be_text() && has_tensors && text.is_none()),
            (Self::Sampled, steering.is_sampled()),
            (Self::Constrained, steering.is_constrained()),
            (Self::ConstraintUnchecked, steering.is_constrained()),
            (Self::ConstraintMismatch, !steering.is_constrained() && is_noted(Note::CONSTRAINT)),
            (Self::Overridden, content.overridden.is_some_and(|tokens| tokens.count > 0)),
            (Self::ConfidenceWithheld, steering.has_written() && lacks_confidence),
            (Self::Scored, steering.is_scored()),
            (Self::CutOff, steering.is_cut_off()),
            (Self::PastEnd, steering.is_past_end()),
            (Self::SplitUnchecked, text.is_some_and(|text| text.read.is_some())),
            (Self::Truncated, is_noted(Note::TRUNCATED)),
            (Self::Part, is_noted(Note::PART)),
        ];
        let mut caveats = text.map(|text| text.caveats.clone()).unwrap_or_default();
        caveats.extend(rules.into_iter().filter_map(|(caveat, applies)| applies.then_some(caveat)));
        caveats.sort_unstable();
        caveats
    }

    /// The sentence that it adds to a headline, if it is a way to influence the answer.
    #[must_use]
    pub fn warning(self, content: &Content) -> Option<String> {
        match (self, content.overridden) {
            (Self::Overridden, Some(Overridden { count, total })) => Some(format!(
                "The model's own choice was overridden at {count} of {total} tokens, so the answer \
                 may have been forced."
            )),
            _ => self.headline().map(str::to_owned),
        }
    }
}

impl Serialize for Caveat {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut json = to.serialize_struct("Caveat", 2)?;
        json.serialize_field("code", self.code())?;
        json.serialize_field("text", self.text())?;
        json.end()
    }
}
