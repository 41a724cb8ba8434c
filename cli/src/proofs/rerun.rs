//! `verify --rerun`: runs the recipient's own model on the request in a file.
//!
//! This needs no checkpoint, and it is the only check that shows whether the validators lied. It says
//! nothing about chain, time or client, which a forger can invent around a true answer.

use std::fmt;

use palisade_protocol::digest::Digest;
use palisade_protocol::engine::{CONFORMANCE_DIGEST, ENGINE_ONNX, required_digest};
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{decode_output, encode_input};
use palisade_protocol::limits::{JOB_FUEL_MAX, JOB_MEM_BYTES_MAX, OUTPUT_BYTES_MAX};
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_runner::RunnerResult;
use palisade_sdk::ModelHandle;
use palisade_sdk::proof::report::ProofContent;
use palisade_sdk::proof::{Proof, Report, Verdict, escape};
use palisade_terminal::while_busy;
use serde::{Serialize, Serializer};

use crate::context::Context;
use crate::local::LocalEngine;
use crate::page::warn;

pub(crate) const REPRODUCED: &str =
    "Reproduced: your model gives this response to this request on this machine.";

pub(crate) enum Rerun {
    /// Has what was reproduced, unless a proven report shows that already.
    Reproduced(Option<Box<ProofContent>>),
    NotReproduced(NotReproduced),
}

#[derive(Debug)]
pub(crate) enum NotReproduced {
    Different,
    /// The checkpoint includes the job, so the validators or this machine are at fault.
    DifferentFromChain,
    OtherEngine {
        engine: u16,
        conformance: Digest,
    },
    Withheld,
    /// The cause may quote the file.
    Unfinished(String),
}

/// `report` is the verifier's on this proof, and must not be false.
pub(crate) fn run(
    context: &Context,
    proof: &Proof,
    model: &ModelHandle,
    mut content: ProofContent,
    report: &Report,
) -> Rerun {
    let engine = LocalEngine::new(context.output);
    match (compare(&engine, proof, model), report) {
        (Err(NotReproduced::Different), Report::Proven(_)) => {
            Rerun::NotReproduced(NotReproduced::DifferentFromChain)
        }
        (Err(cause), _) => Rerun::NotReproduced(cause),
        (Ok(()), Report::Proven(_)) => Rerun::Reproduced(None),
        (Ok(()), Report::NotProven(_)) => {
            // What ran is the recipient's copy, whatever the file calls it.
            content.model.root = model.root().to_string();
            content.model.name = Some(escape(&model.manifest.name));
            content.model.name_confirmed = true;
            Rerun::Reproduced(Some(Box::new(content)))
        }
    }
}

/// A response does not depend on the secret or the other requests of its job, so the request runs alone.
pub(crate) fn compare(
    engine: &LocalEngine,
    proof: &Proof,
    model: &ModelHandle,
) -> Result<(), NotReproduced> {
    let (request, claimed) =
        proof.request().zip(proof.response()).ok_or(NotReproduced::Withheld)?;
    let statement = proof.statement();
    let limits = bounded(proof.statement().limits);
    let unfinished = |detail: &str| {
        warn("the run did not finish", detail);
        NotReproduced::Unfinished(detail.to_owned())
    };
    let input = encode_input(&JobSecret([0; JobSecret::LEN]), &[request])
        .map_err(|error| unfinished(&error.to_string()))?;
    let run = while_busy("running the model", || engine.run_loaded(model, &input, limits))
        .map_err(|problem| unfinished(&problem.detail))?;
    let is_equal = match run.result {
        RunnerResult::Completed { blob, .. } => {
            matches!(decode_output(&blob).as_deref(), Ok([response]) if response.bytes == claimed)
        }
        // A failure contradicts the file only under the file's own limits.
        RunnerResult::Failed { .. } if limits == statement.limits => false,
        _ => return Err(unfinished(&run.remark)),
    };
    match (statement.engine, required_digest(statement.conformance)) {
        _ if is_equal => Ok(()),
        (ENGINE_ONNX, CONFORMANCE_DIGEST) => Err(NotReproduced::Different),
        (engine, _) => {
            Err(NotReproduced::OtherEngine { engine, conformance: statement.conformance })
        }
    }
}

/// A forger chooses the limits in a file, so they are lowered to the most that any chain allows.
fn bounded(limits: JobLimits) -> JobLimits {
    JobLimits {
        fuel: limits.fuel.min(Fuel(JOB_FUEL_MAX)),
        output_bytes: limits.output_bytes.min(OUTPUT_BYTES_MAX),
        memory_bytes: limits.memory_bytes.min(JOB_MEM_BYTES_MAX),
    }
}

impl NotReproduced {
    pub(crate) const fn verdict(&self) -> Verdict {
        match self {
            Self::Different | Self::DifferentFromChain => Verdict::False,
            Self::OtherEngine { .. } | Self::Withheld | Self::Unfinished(_) => Verdict::Undecided,
        }
    }

    /// The stable name in JSON.
    pub(crate) const fn code(&self) -> &'static str {
        match self {
            Self::Different => "rerun_differs",
            Self::DifferentFromChain => "rerun_differs_from_chain",
            Self::OtherEngine { .. } => "rerun_other_engine",
            Self::Withheld => "rerun_withheld",
            Self::Unfinished(_) => "rerun_unfinished",
        }
    }

    pub(crate) fn headline(&self) -> String {
        let verdict = if self.verdict() == Verdict::False { "False" } else { "Undecided" };
        format!("{verdict}: {self}.")
    }

    pub(crate) const fn next_step(&self) -> &'static str {
        match self {
            Self::Different => {
                "Do not rely on this file. palisade node check tests this machine's engine."
            }
            Self::DifferentFromChain => {
                "Do not rely on this answer. If palisade node check finds no fault in this machine's engine, \
                 keep the file: it shows that validators attested a wrong result."
            }
            Self::OtherEngine { .. } => {
                "Repeat this with the release for which palisade --version --output json prints that digest. \
                 Get it from a source you trust, not from the sender."
            }
            Self::Withheld => {
                "Ask the sender for a proof with both, or run palisade verify FILE without --rerun."
            }
            Self::Unfinished(_) => {
                "Check this machine with palisade node check, or run palisade verify FILE without --rerun."
            }
        }
    }
}

impl fmt::Display for NotReproduced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let differs = "your model does not give the file's answer on this machine";
        match self {
            Self::Different => f.write_str(differs),
            Self::DifferentFromChain => write!(f, "{differs}, although the chain recorded it"),
            Self::OtherEngine { engine, conformance } => write!(
                f,
                "{differs}, but the file names another engine: number {engine}, with the conformance \
                 digest {conformance}"
            ),
            Self::Withheld => f.write_str(
                "--rerun needs request and response, and the file does not disclose both",
            ),
            Self::Unfinished(_) => f.write_str("this machine could not finish the run"),
        }
    }
}

impl Serialize for Rerun {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct RerunDocument<'a> {
            verdict: &'static str,
            headline: String,
            #[serde(flatten)]
            reproduced: Option<&'a ProofContent>,
        }
        let (verdict, headline, reproduced) = match self {
            Self::Reproduced(shown) => ("reproduced", REPRODUCED.to_owned(), shown.as_deref()),
            Self::NotReproduced(cause) if cause.verdict() == Verdict::False => {
                ("different", cause.headline(), None)
            }
            Self::NotReproduced(cause) => ("undecided", cause.headline(), None),
        };
        RerunDocument { verdict, headline, reproduced }.serialize(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_cannot_raise_the_limits_of_a_run() {
        let all = |limit| JobLimits { fuel: Fuel(limit), output_bytes: limit, memory_bytes: limit };
        assert_eq!(bounded(all(1_000)), all(1_000));
        let JobLimits { fuel, output_bytes, memory_bytes } = bounded(all(u64::MAX));
        assert_eq!(
            [fuel.0, output_bytes, memory_bytes],
            [JOB_FUEL_MAX, OUTPUT_BYTES_MAX, JOB_MEM_BYTES_MAX]
        );
    }
}
