//! [`Report`]: the verdict on a proof, in the form that all verifiers print and serialise as JSON.
//!
//! All strings are [escaped](crate::escape()). Only those of [`Piece::Text`] and [`NoteEntry::value`] can
//! have line feeds. A 64-bit number is a string in JSON if a double could not hold it.

use palisade_primitives::history::Checkpoint;
use palisade_primitives::statement::Statement;
use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

pub use crate::content::{
    ClaimedFile, ClaimedOrigin, Content, End, Integer, Model, NoteEntry, Piece, Settings,
    ShownTensor, Text, Value,
};
use crate::escape::{escape, escape_lines};
use crate::failure::{Failure, Verdict};
use crate::proof::Proof;
use crate::verify::Expected;

/// The verdict on a proof. Only a proven one says anything about the job.
#[derive(Clone, PartialEq, Debug)]
pub enum Report {
    Proven(Box<Proven>),
    NotProven(Failure),
}

/// What a true proof shows.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[non_exhaustive]
pub struct Proven {
    /// The newest of the recipient's checkpoints.
    pub checkpoint: String,
    pub chain: Chain,
    pub job: Job,
    #[serde(flatten)]
    pub content: Content,
    /// The client's own words. The model did not read them.
    pub note: Option<Vec<NoteEntry>>,
    pub caveats: Vec<Caveat>,
}

/// The chain that ran the job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Chain {
    pub id: String,
    /// What its founders call it.
    pub name: String,
    pub local: bool,
}

/// The members of a [`Statement`], in their text forms.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Job {
    pub id: String,
    pub height: Integer,
    /// Milliseconds since 1970, UTC.
    pub time_ms: Integer,
    pub client: String,
    pub payer: String,
    pub engine: u16,
    pub conformance: String,
    pub outcome: String,
    pub input_root: String,
    pub result_root: Option<String>,
    /// Empty if the client asked for all.
    pub requested_outputs: Vec<String>,
    pub fuel: Option<Integer>,
    pub fuel_limit: Integer,
    pub output_bytes_limit: Integer,
    pub memory_bytes_limit: Integer,
    pub cost_max_upal: Integer,
    pub contested: bool,
    pub attesters: Vec<Attester>,
    pub total_power: Integer,
}

/// A validator that signed the result.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Attester {
    pub validator: String,
    pub power: Integer,
}

/// What a true proof does not show. Verifiers print all of them beside the verdict.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Caveat {
    LocalChain,
    /// A false source can append a forged block to the true history, which no earlier checkpoint shows.
    EarlierCheckpoint,
    UnconfirmedModel,
    InputWithheld,
    OutputWithheld,
    SomeOutputs,
    NotText,
    Sampled,
    CutOff,
    SplitUnchecked,
    /// Replaces [`Self::SplitUnchecked`] in a verifier that has the model's tokenizer.
    SplitUnusual,
    Note,
}

impl Caveat {
    /// The stable name in JSON.
    #[must_use]
    pub const fn code(self) -> &'static str {
        self.words().0
    }

    /// The explanation for the recipient.
    #[must_use]
    pub const fn text(self) -> &'static str {
        self.words().1
    }

    const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::LocalChain => (
                "local_chain",
                "This is a local test chain. Its keys are public, so anybody could have recorded any \
                 result on it.",
            ),
            Self::EarlierCheckpoint => (
                "earlier_checkpoint",
                "Some of your checkpoints end before this job, so their sources do not vouch for it. \
                 Ask them for a newer one.",
            ),
            Self::UnconfirmedModel => (
                "unconfirmed_model",
                "You did not say which model you expect. Anybody can publish a model that gives any \
                 answer, and its name and vocabulary are only its author's word.",
            ),
            Self::InputWithheld => (
                "input_withheld",
                "The input is withheld. The client may have chosen it to force this answer.",
            ),
            Self::OutputWithheld => {
                ("output_withheld", "The proof does not disclose the model's answer.")
            }
            Self::SomeOutputs => (
                "some_outputs",
                "The client chose which outputs to request. The model may have others.",
            ),
            Self::NotText => (
                "not_text",
                "The model's card is unknown, tokens are missing, or the tensors are not in the usual \
                 form of a text. They are shown as numbers, without warnings about sampling or an \
                 answer that was cut off.",
            ),
            Self::Sampled => (
                "sampled",
                "The answer was sampled. The client chose the random numbers, could try others unseen, \
                 and can steer the model to an unlikely answer with them.",
            ),
            Self::CutOff => (
                "cut_off",
                "The model did not end this answer itself. What it would have written next could \
                 change the meaning.",
            ),
            Self::SplitUnchecked => (
                "split_unchecked",
                "It was not checked that the input was split into tokens in the usual way. An unusual \
                 split can change the answer.",
            ),
            Self::SplitUnusual => (
                "split_unusual",
                "Your copy of the model splits this input into other tokens. The unusual split may \
                 have changed the answer.",
            ),
            Self::Note => (
                "note",
                "The note is the client's own account. It was fixed before the job ran, but the model \
                 did not read it, and nobody checked it.",
            ),
        }
    }

    /// The caveats on what a proof discloses, which hold with or without a checkpoint.
    #[must_use]
    pub fn of(proof: &Proof, content: &Content) -> Vec<Self> {
        let (statement, text) = (proof.statement(), content.text.as_ref());
        let has_answer = statement.output_root().is_some();
        // A sender must not get rid of all caveats on a text by withholding the model.
        let may_be_text = proof.model().is_none_or(|model| !model.card.is_empty());
        let has_tensors = content.inputs.is_some() || content.outputs.is_some();
        let settings = text.and_then(|text| text.settings.as_ref());
        let caveats = [
            (Self::UnconfirmedModel, !content.model.confirmed),
            (Self::InputWithheld, has_answer && content.inputs.is_none()),
            (Self::OutputWithheld, has_answer && content.outputs.is_none()),
            (Self::SomeOutputs, has_answer && !statement.outputs.is_empty()),
            (Self::NotText, may_be_text && has_tensors && text.is_none()),
            (Self::Sampled, has_answer && settings.is_some_and(|settings| settings.sampled)),
            (Self::CutOff, text.and_then(|text| text.end).is_some_and(|end| end != End::EndToken)),
            (Self::SplitUnchecked, text.is_some_and(|text| text.read.is_some())),
        ];
        caveats.into_iter().filter_map(|(caveat, applies)| applies.then_some(caveat)).collect()
    }
}

impl Report {
    pub(crate) fn proven(proof: &Proof, trusted: &[Checkpoint], expected: &Expected) -> Self {
        let (statement, content) = (proof.statement(), Content::checked(proof, expected));
        let entry = |(name, value): &(String, String)| NoteEntry {
            name: escape(name),
            value: escape_lines(value.as_bytes()),
        };
        let mut caveats = Vec::from_iter(statement.is_local.then_some(Caveat::LocalChain));
        let ends_before = trusted.iter().any(|checkpoint| checkpoint.size <= proof.path().index);
        caveats.extend(ends_before.then_some(Caveat::EarlierCheckpoint));
        caveats.extend(Caveat::of(proof, &content));
        caveats.extend(proof.note().map(|_| Caveat::Note));
        Self::Proven(Box::new(Proven {
            checkpoint: trusted.iter().max().map(Checkpoint::to_string).unwrap_or_default(),
            chain: Chain {
                id: statement.chain.to_string(),
                name: escape(&statement.chain_name),
                local: statement.is_local,
            },
            job: Job::of(statement),
            content,
            note: proof.note().map(|note| note.entries.iter().map(entry).collect()),
            caveats,
        }))
    }

    #[must_use]
    pub const fn verdict(&self) -> Verdict {
        match self {
            Self::Proven(_) => Verdict::Proven,
            Self::NotProven(failure) => failure.verdict(),
        }
    }

    /// The verdict in a sentence or two. No word of it comes from the file.
    #[must_use]
    pub fn headline(&self) -> String {
        match (self, self.verdict()) {
            (Self::Proven(proven), _) => proven.headline(),
            (Self::NotProven(failure), Verdict::False) => format!("False: {failure}."),
            (Self::NotProven(failure), _) => format!("Undecided: {failure}."),
        }
    }
}

impl From<Failure> for Report {
    fn from(failure: Failure) -> Self {
        Self::NotProven(failure)
    }
}

impl Proven {
    fn headline(&self) -> String {
        let has = |caveat| self.caveats.contains(&caveat);
        let place = if has(Caveat::LocalChain) { " on a local test chain" } else { "" };
        let model = if has(Caveat::UnconfirmedModel) {
            "an unconfirmed model"
        } else {
            "the expected model"
        };
        let event = match (&self.content.outputs, &self.content.inputs) {
            (Some(_), Some(_)) => "gave this answer to this input",
            (Some(_), None) => {
                "gave this answer. The input is withheld, so the answer may have been forced"
            }
            (None, _) if has(Caveat::OutputWithheld) => "gave an answer that is not disclosed",
            (None, _) => "gave no answer in this job",
        };
        let sampled =
            if has(Caveat::Sampled) { " The client chose the random numbers." } else { "" };
        let cut_off = if has(Caveat::CutOff) { " The answer was cut off." } else { "" };
        format!("Proven{place}: {model} {event}.{sampled}{cut_off}")
    }
}

impl Job {
    fn of(statement: &Statement) -> Self {
        let attesters = statement.attesters.iter().map(|attester| Attester {
            validator: attester.validator.to_text(),
            power: attester.power.into(),
        });
        Self {
            id: statement.job.to_string(),
            height: statement.height.0.into(),
            time_ms: statement.time_ms.0.into(),
            client: statement.client.to_string(),
            payer: statement.payer.to_string(),
            engine: statement.engine,
            conformance: statement.conformance.to_string(),
            outcome: escape(&statement.outcome),
            input_root: statement.input_root.to_string(),
            result_root: statement.run.map(|run| run.result_root.to_string()),
            requested_outputs: statement.outputs.iter().map(escape).collect(),
            fuel: statement.run.map(|run| run.fuel.0.into()),
            fuel_limit: statement.limits.fuel.0.into(),
            output_bytes_limit: statement.limits.output_bytes.into(),
            memory_bytes_limit: statement.limits.memory_bytes.into(),
            cost_max_upal: statement.cost_max.0.into(),
            contested: statement.is_contested,
            attesters: attesters.collect(),
            total_power: statement.total_power.into(),
        }
    }
}

impl Serialize for Report {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Json<'a> {
            verdict: Verdict,
            headline: String,
            reason: Option<&'static str>,
            needed_size: Option<Integer>,
            #[serde(flatten)]
            proven: Option<&'a Proven>,
        }
        let (proven, failure) = match self {
            Self::Proven(proven) => (Some(&**proven), None),
            Self::NotProven(failure) => (None, Some(*failure)),
        };
        let (verdict, headline, reason) =
            (self.verdict(), self.headline(), failure.map(Failure::code));
        let needed_size = failure.and_then(Failure::needed_size).map(Integer::from);
        Json { verdict, headline, reason, needed_size, proven }.serialize(to)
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
