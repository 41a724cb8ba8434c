//! [`Report`]: the verdict on a proof, in the form that all verifiers print and serialise as JSON.
//!
//! No string has a control character, except for line feeds in a [`TextPiece`]. A 64-bit number is a string in
//! JSON if a double could not hold it.

use palisade_primitives::statement::Statement;
use serde::{Serialize, Serializer};

pub use crate::content::{Comparison, ProofContent, ReportedListing, ReportedModel, Warning};
pub use crate::decision::{DecisionReason, Phrase, ReportedCell, ReportedDecision};
use crate::failure::{Failure, Verdict};
use crate::headline::date;
use crate::marks::escape;
pub use crate::marks::{Mark, TextPiece};
pub use crate::origin::ClaimedOrigin;
use crate::proof::Proof;
use crate::provenance;
pub use crate::rows::{ShownRow, ShownRows};
pub use crate::tensor::{Integer, ShownTensor};
use crate::verify::Trusted;

/// Defines an enum whose variants have a code for programs and a text for people. JSON has both.
macro_rules! notices {
    ($(#[$doc:meta])* $kind:ident { $($name:ident = $code:literal, $text:literal;)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum $kind {
            $(#[doc = $text] $name,)*
        }

        impl $kind {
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
        }

        impl serde::Serialize for $kind {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_map([("code", self.code()), ("text", self.text())])
            }
        }
    };
}
pub(crate) use notices;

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
    /// Sentences that follow the headline and its quote: who listed the model, who ran it, and where the
    /// checkpoints came from.
    pub provenance: Vec<String>,
    pub chain: ReportedChain,
    pub job: ReportedJob,
    /// `None` if only the statement is proven.
    pub request: Option<ReportedRequest>,
    #[serde(flatten)]
    pub content: ProofContent,
}

/// The place of the proven request in its job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReportedRequest {
    pub id: String,
    pub index: u32,
    pub count: u32,
    /// `None` if the request is withheld.
    pub limits: Option<ReportedLimits>,
}

/// What a request was allowed to use. A limit can turn an answer only into an error.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReportedLimits {
    pub fuel: Integer,
    pub memory_bytes: Integer,
    pub response_bytes: Integer,
}

/// The chain that ran the job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReportedChain {
    pub id: String,
    /// What its founders call it.
    pub name: String,
    pub local: bool,
}

/// The members of a [`Statement`], in their text forms.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReportedJob {
    pub id: String,
    pub height: Integer,
    /// Milliseconds since 1970, UTC.
    pub time_ms: Integer,
    pub client: String,
    /// The member that the client belonged to when it submitted the job.
    pub client_name: Option<String>,
    pub engine: u16,
    pub conformance: String,
    pub outcome: String,
    pub input_root: String,
    pub result_root: Option<String>,
    pub fuel: Option<Integer>,
    pub fuel_limit: Integer,
    pub output_bytes_limit: Integer,
    pub memory_bytes_limit: Integer,
    pub cost_max_upal: Integer,
    pub contested: bool,
    pub attesters: Vec<ReportedAttester>,
    pub total_power: Integer,
}

/// A validator that signed the result.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ReportedAttester {
    pub validator: String,
    /// The member that runs it.
    pub name: Option<String>,
    pub power: Integer,
}

impl Report {
    pub(crate) fn proven(proof: &Proof, trusted: &[Trusted], mut content: ProofContent) -> Self {
        let statement = proof.statement();
        let checkpoints = || trusted.iter().map(|trusted| trusted.checkpoint);
        // Such a checkpoint agrees with the others, but says nothing about this job.
        let ends_before = checkpoints().any(|checkpoint| checkpoint.size <= proof.path().index);
        let is_senders = provenance::has_only_senders_sources(statement, trusted);
        content.warnings.extend(is_senders.then_some(Warning::SendersSource));
        content.warnings.extend(statement.is_local.then_some(Warning::LocalChain));
        content.warnings.extend(ends_before.then_some(Warning::EarlierCheckpoint));
        content.warnings.sort();
        Self::Proven(Box::new(Proven {
            checkpoint: checkpoints().max().map(|newest| newest.to_string()).unwrap_or_default(),
            provenance: provenance::sentences(statement, &content.model, trusted),
            chain: ReportedChain {
                id: statement.chain.to_string(),
                name: escape(&statement.chain_name),
                local: statement.is_local,
            },
            job: ReportedJob::of(statement),
            request: proof.request_leaf().map(|leaf| ReportedRequest {
                id: proof.id(),
                index: leaf.index,
                count: leaf.count,
                limits: leaf.limits.map(|limits| ReportedLimits {
                    fuel: limits.fuel.0.into(),
                    memory_bytes: limits.memory_bytes.into(),
                    response_bytes: limits.response_bytes.into(),
                }),
            }),
            content,
        }))
    }

    #[must_use]
    pub const fn verdict(&self) -> Verdict {
        match self {
            Self::Proven(_) => Verdict::Proven,
            Self::NotProven(failure) => failure.verdict(),
        }
    }

    /// Whether it is proven and [conclusive](Proven::is_conclusive).
    #[must_use]
    pub fn is_conclusive(&self) -> bool {
        matches!(self, Self::Proven(proven) if proven.is_conclusive())
    }

    /// The verdict in one sentence. If that ends with a colon, [`ProofContent::quote`] completes it.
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
    /// Whether the model has answered, and there is nothing to warn of but a test chain. Otherwise even a
    /// true proof supports no decision.
    #[must_use]
    pub fn is_conclusive(&self) -> bool {
        self.reservations().is_empty()
    }

    /// What keeps it from being conclusive, each in a few words, such as `request withheld`.
    #[must_use]
    pub fn reservations(&self) -> Vec<&'static str> {
        let ProofContent { warnings, has_answer, .. } = &self.content;
        let is_unanswered = !has_answer && !warnings.contains(&Warning::ResponseWithheld);
        let reservations = warnings.iter().filter_map(|warning| warning.reservation());
        reservations.chain(is_unanswered.then_some("no answer")).collect()
    }

    fn headline(&self) -> String {
        let place = if self.chain.local { " on a test chain" } else { "" };
        let date = date(self.job.time_ms.0.try_into().unwrap_or_default());
        let start = match self.reservations().join(", ").as_str() {
            "" => format!("Proven{place}"),
            reservations => format!("Inconclusive{place} ({reservations})"),
        };
        format!("{start}: on {date}, {}", self.content.summary)
    }
}

impl ReportedJob {
    fn of(statement: &Statement) -> Self {
        let attesters = statement.attesters.iter().map(|attester| ReportedAttester {
            validator: attester.validator.to_text(),
            name: attester.name.as_ref().map(ToString::to_string),
            power: attester.power.into(),
        });
        Self {
            id: statement.job.to_string(),
            height: statement.height.0.into(),
            time_ms: statement.time_ms.0.into(),
            client: statement.client.to_string(),
            client_name: statement.client_name.as_ref().map(ToString::to_string),
            engine: statement.engine,
            conformance: statement.conformance.to_string(),
            outcome: escape(&statement.outcome),
            input_root: statement.input_root.to_string(),
            result_root: statement.run.map(|run| run.result_root.to_string()),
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
        struct ReportJson<'a> {
            verdict: Verdict,
            conclusive: bool,
            headline: String,
            reason: Option<&'static str>,
            advice: Option<String>,
            needed_size: Option<Integer>,
            #[serde(flatten)]
            proven: Option<&'a Proven>,
        }
        let (proven, failure) = match self {
            Self::Proven(proven) => (Some(&**proven), None),
            Self::NotProven(failure) => (None, Some(failure)),
        };
        let verdict = self.verdict();
        let headline = self.headline();
        let reason = failure.map(Failure::code);
        let needed_size = failure.and_then(Failure::needed_size).map(Integer::from);
        let conclusive = self.is_conclusive();
        let advice = failure.map(Failure::advice);
        ReportJson { verdict, conclusive, headline, reason, advice, needed_size, proven }
            .serialize(to)
    }
}
