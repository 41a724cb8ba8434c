//! The report that a runner process writes to stdout, in canonical encoding.
//!
//! The node decodes the report and derives the answer that it attests ([`RunnerReport::answer`]).

use bincode::{Decode, Encode};
use palisade_model_files::describe::OUTPUT_LIST_BYTES_MAX;
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::Digest;
use palisade_protocol::job::{DeclineReason, Outcome};
use palisade_protocol::job_files::{decode_output, root_of_output};
use palisade_protocol::limits::OUTPUT_BYTES_MAX;
use palisade_protocol::units::Fuel;
use palisade_requests::{RequestError, Response};

pub(crate) const REMARK_BYTES_MAX: usize = 1_024;
/// Maximal length of a report: the outputs and 64 KiB for the rest. `Limits::ceiling` of the
/// sandbox limits stdout to the same length.
pub(crate) const REPORT_BYTES_MAX: usize = (16 << 20) + (64 << 10);
const _: () = assert!(OUTPUT_BYTES_MAX == 16 << 20);
const _: () = assert!(REMARK_BYTES_MAX < 64 << 10);
// A remark holds a list of outputs and a sentence.
const _: () = assert!(OUTPUT_LIST_BYTES_MAX + 128 <= REMARK_BYTES_MAX);

/// Why an engine refuses a model.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub enum RefusalReason {
    /// The model file or its manifest is malformed or inconsistent.
    BadModel,
    /// The engine does not support an operator, domain, operator set or attribute.
    UnsupportedOp,
    /// The engine does not support an element type, or the model has external data.
    UnsupportedType,
    /// The tokenizer or the chat template is malformed or not supported.
    UnsupportedText,
    /// The model exceeds a size limit of the engine, or takes too much memory when it is read.
    LimitExceeded,
}

impl RefusalReason {
    /// All reasons in the order of their codes.
    pub const ALL: [Self; 5] = [
        Self::BadModel,
        Self::UnsupportedOp,
        Self::UnsupportedType,
        Self::UnsupportedText,
        Self::LimitExceeded,
    ];

    /// The code that validators sign together with [`Outcome::EngineRefused`].
    #[must_use]
    pub const fn code(self) -> u32 {
        match self {
            Self::BadModel => 1,
            Self::UnsupportedOp => 2,
            Self::UnsupportedType => 3,
            Self::UnsupportedText => 4,
            Self::LimitExceeded => 5,
        }
    }
}

/// What an import needs to know about a tokenizer and a chat template, which it does not run itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct TextFacts {
    /// The fuel for opening the graph.
    pub graph_fuel: u64,
    /// The fuel for opening tokenizer and template.
    pub text_fuel: u64,
    pub vocabulary_size: u32,
    /// The tokens that precede every text: control tokens and the default prompt.
    pub prompt_tokens: u32,
    // The fields of `ChatFeatures`, which are false without a template.
    pub thinks: bool,
    pub calls_tools: bool,
    pub reads_date: bool,
}

/// Result of a [`crate::RunnerTask`]. Its fuel is exact, and can reveal the output: only that of
/// [`RunnerReport::answer`] may be published.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum RunnerResult {
    /// Every request has a response, which may be an error.
    Completed {
        fuel: Fuel,
        /// The job's [output file](palisade_protocol::job_files).
        blob: Vec<u8>,
    },
    /// The run failed for a reason that is the same on every honest host.
    Failed {
        /// An outcome without an output.
        outcome: Outcome,
        /// Cause within the outcome, such as a [`RefusalReason::code`]; zero if it has no codes.
        code: u32,
        fuel: Fuel,
    },
    /// This host could not finish the task. Nothing is signed.
    Declined { reason: DeclineReason },
    /// The conformance vectors have run. The remark names the results that this release does not
    /// expect.
    Conformance {
        /// Digest of all their results.
        digest: Digest,
    },
    /// The model of `RunnerTask::MeasureSpeed` has run.
    Speed { fuel: Fuel },
    /// The answer to `RunnerTask::InspectText`.
    Inspected { facts: TextFacts },
}

impl RunnerResult {
    /// The output file; empty unless the run has completed.
    #[must_use]
    pub fn blob(&self) -> &[u8] {
        if let Self::Completed { blob, .. } = self { blob } else { &[] }
    }
}

/// Report of a runner process.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RunnerReport {
    /// Number of the engine ([`palisade_protocol::engine`]).
    pub engine: u16,
    pub result: RunnerResult,
    /// Trace of a run that has completed or failed.
    pub trace: Option<Trace>,
    /// Explains the result, or the first error among the responses. It is not signed, and may differ between
    /// hosts. That of a run or a panic can quote the input, so validators do not log it.
    pub remark: String,
}

impl Canonical for RunnerReport {
    const BYTES_MAX: usize = REPORT_BYTES_MAX;
}

impl RunnerReport {
    /// Creates a report without a trace, and truncates the remark to its maximal length.
    #[must_use]
    pub fn new(engine: u16, result: RunnerResult, remark: &str) -> Self {
        Self { engine, result, trace: None, remark: truncated(remark) }
    }

    pub(crate) fn declined(engine: u16, reason: DeclineReason, remark: &str) -> Self {
        Self::new(engine, RunnerResult::Declined { reason }, remark)
    }

    /// The responses in the order of their requests; `None` unless the run has completed.
    #[must_use]
    pub fn responses(&self) -> Option<Vec<Response>> {
        let records = decode_output(self.result.blob()).ok()?;
        records.iter().map(|record| Response::from_bytes(record.bytes).ok()).collect()
    }

    /// The answer that the validator attests; `None` if it attests nothing. The root is computed from
    /// the outputs and the fuel is rounded up here, because the runner process is not trusted.
    #[must_use]
    pub fn answer(&self) -> Option<Answer> {
        let (outcome, result_root, output_bytes, fuel) = match &self.result {
            RunnerResult::Completed { fuel, blob } => (
                outcome_of(blob),
                root_of_output(blob).ok()?,
                u32::try_from(blob.len()).ok()?,
                *fuel,
            ),
            RunnerResult::Failed { outcome, code, fuel } => {
                (*outcome, outcome.root(*code)?, 0, *fuel)
            }
            RunnerResult::Declined { .. }
            | RunnerResult::Conformance { .. }
            | RunnerResult::Inspected { .. }
            | RunnerResult::Speed { .. } => return None,
        };
        // The attested fuel is public, and its exact value can reveal the output.
        let fuel = fuel.rounded_up();
        Some(Answer { outcome, result_root, output_bytes, fuel, trace_hash: self.trace?.hash() })
    }
}

/// For each response in a job's output, the code of its error, if it is one. Empty without a valid output.
#[must_use]
pub fn request_errors(output: &[u8]) -> Vec<Option<&'static str>> {
    let records = decode_output(output).unwrap_or_default();
    records.iter().map(|record| RequestError::code_of(record.bytes)).collect()
}

/// The outcome is public, so it does not say how many requests a job has, or which of them have failed.
fn outcome_of(output: &[u8]) -> Outcome {
    let errors = request_errors(output);
    if errors.contains(&None) {
        Outcome::Ok
    } else if errors
        .iter()
        .all(|code| matches!(code, Some("fuel_exhausted" | "response_too_large")))
    {
        Outcome::LimitsTooLow
    } else {
        Outcome::RequestsFailed
    }
}

pub(crate) fn truncated(remark: &str) -> String {
    remark[..remark.floor_char_boundary(REMARK_BYTES_MAX)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_codes_are_one_to_five() {
        let codes: Vec<u32> = RefusalReason::ALL.iter().map(|refusal| refusal.code()).collect();
        assert_eq!(codes, [1, 2, 3, 4, 5]);
    }

    #[test]
    fn remarks_are_truncated_at_a_character() {
        let remark_len = |remark: &str| {
            let report = RunnerReport::declined(1, DeclineReason::Crashed, remark);
            report.remark.len()
        };
        let even = "é".repeat(REMARK_BYTES_MAX);
        assert_eq!(remark_len(&even), REMARK_BYTES_MAX);
        assert_eq!(remark_len(&format!("a{even}")), REMARK_BYTES_MAX - 1);
    }

    #[test]
    fn an_answer_needs_a_valid_result_and_a_trace() {
        let trace = Trace(Digest([4; 32]));
        let answer =
            |result, trace| RunnerReport { trace, ..RunnerReport::new(1, result, "") }.answer();
        let malformed = RunnerResult::Completed { fuel: Fuel(1), blob: vec![1, 2, 3] };
        assert_eq!(answer(malformed, Some(trace)), None);
        let outcome = Outcome::EngineRefused;
        let fuel = Fuel(9);
        let failed = RunnerResult::Failed { outcome, code: 1, fuel };
        assert_eq!(answer(failed.clone(), None), None);
        let result_root = outcome.root(1).unwrap();
        let trace_hash = trace.hash();
        let expected =
            Answer { outcome, result_root, output_bytes: 0, fuel: Fuel(100_000), trace_hash };
        assert_eq!(answer(failed, Some(trace)), Some(expected));
    }
}
