//! [`Report`]: the verdict on a proof, in the form that all verifiers print and serialise as JSON.
//!
//! All strings are [escaped](crate::escape()). Only those of [`Piece::Text`] and [`NoteEntry::value`] can
//! have line feeds. A 64-bit number is a string in JSON if a double could not hold it.

use palisade_primitives::history::Checkpoint;
use palisade_primitives::statement::Statement;
use serde::{Serialize, Serializer};

pub use crate::caveat::Caveat;
pub use crate::content::{
    ClaimedFile, ClaimedOrigin, Content, Integer, Model, NoteEntry, ShownTensor, Value,
};
use crate::escape::{escape, escape_lines};
use crate::failure::{Failure, Verdict};
use crate::proof::Proof;
pub use crate::steering::Overridden;
pub use crate::text::decision::{Decision, Entity, Label, Ranked};
pub use crate::text::generation::{Answer, Candidate, End, ScoredToken, Settings};
pub use crate::text::{Piece, Text};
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

    /// The verdict and every sign that the answer was forced. No word of it comes from the file.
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
        let mut sentences = vec![format!("Proven{place}: {model} {event}.")];
        sentences.extend(self.caveats.iter().filter_map(|caveat| caveat.warning(&self.content)));
        sentences.join(" ")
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
