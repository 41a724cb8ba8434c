//! `palisade explain CODE`: explains an error code, an exit code, or the code with which a job or
//! one of its seats (a validator's place in the job's committee) ended.

use anyhow::Result;
use api::{ErrorCode, ErrorInfo, Exit, refuse};
use serde::Serialize;

use super::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct ExplainArgs {
    /// Error code such as `tx.stale_nonce`, exit code such as 75, outcome of a job or committee
    /// seat such as `host_timeout`, or `all`.
    code: String,
}

/// Outcomes of jobs, reasons why seats declined, and reasons why jobs failed, each as
/// `(name, title, hint)`.
const JOB_ENDS: &[(&str, &str, &str)] = &[
    (
        "ok",
        "Outcome: the model ran to completion",
        "palisade job watch JOB --output-dir DIR saves the outputs.",
    ),
    (
        "model_trap",
        "Outcome: the model failed on this input, or needs more memory than a job has",
        "palisade model run FILE --input FILE names the reason.",
    ),
    (
        "fuel_exhausted",
        "Outcome: the run needs more fuel than the job's limit",
        "Submit the job without --fuel-limit: palisade job submit then computes the limit.",
    ),
    (
        "output_too_large",
        "Outcome: the outputs exceed the job's size limit",
        "Export the model with smaller outputs; palisade chain params shows output_bytes_max.",
    ),
    (
        "engine_refused",
        "Outcome: the engine does not support this model",
        "palisade model run FILE names the reason; docs/reference/models.md says what runs.",
    ),
    (
        "input_not_shown",
        "Outcome: the client did not prove that it has the input",
        "Submit the job with palisade job submit, which adds the proof.",
    ),
    (
        "host_timeout",
        "A seat declined: its host did not finish the run in time",
        "For its operator: use a faster host, or lower `sandbox.slots` in node.toml.",
    ),
    (
        "out_of_memory",
        "A seat declined: its host has too little memory for the run",
        "For its operator: add memory, or lower `sandbox.slots` in node.toml.",
    ),
    (
        "sandbox_killed",
        "A seat declined: its sandbox ended the run",
        "For its operator: see the node's log, then palisade doctor --sandbox.",
    ),
    (
        "engine_panic",
        "A seat declined: the engine itself failed",
        "This is a bug: report it with the model.",
    ),
    (
        "not_conforming",
        "A seat declined: its build or host computes results that differ from the reference",
        "For its operator: install an unmodified release, or use another host.",
    ),
    (
        "cpu_floor",
        "A seat declined: its processor cannot run models",
        "For its operator: use a processor with AVX2 and FMA (palisade doctor).",
    ),
    (
        "unavailable",
        "A seat declined: no free slot, no sandbox, too little disk space, or a drained node",
        "For its operator: palisade status --why.",
    ),
    (
        "input_unavailable",
        "A seat, or a quorum of them, could not fetch the model or the input",
        "Submit the job again; palisade job submit uploads both.",
    ),
    (
        "no_show",
        "A seat stayed empty: its validator was jailed, had left, or had no free seat or stake",
        "For its operator: palisade validator status.",
    ),
    (
        "declined",
        "The job failed: a quorum of its seats declined",
        "palisade job show JOB shows the reason of each seat.",
    ),
    (
        "no_quorum",
        "The job failed: too few seats revealed a result",
        "Submit it again; palisade job show JOB shows what each seat did.",
    ),
    (
        "cohort_frozen",
        "The job failed: the validators refuted most of the results that its committee revealed",
        "The chain refuses this model and engine for a while. palisade job explain JOB.",
    ),
];

#[derive(Serialize)]
struct Explanations<'a> {
    schema: &'static str,
    codes: Vec<Entry<'a>>,
}

/// An error code, or one of [`JOB_ENDS`], which have neither HTTP status nor exit code.
#[derive(Serialize)]
struct Entry<'a> {
    code: &'a str,
    title: &'a str,
    hint: &'a str,
    status: Option<u16>,
    exit_code: Option<u8>,
}

/// Looks the code up in [`ErrorCode`] and in [`JOB_ENDS`], and prints its entry.
pub(crate) fn run(context: &Context, args: &ExplainArgs) -> Result<Exit> {
    let wanted_exit = args.code.parse::<u8>().ok().and_then(Exit::from_code);
    let errors: Vec<_> = match (args.code.as_str(), wanted_exit) {
        ("all", _) => ErrorCode::DESCRIBED.to_vec(),
        (_, Some(exit)) => {
            ErrorCode::DESCRIBED.iter().filter(|code| code.info().exit == exit).copied().collect()
        }
        (code, None) => ErrorCode::find(code).into_iter().collect(),
    };
    let errors = errors.iter().map(|code| {
        let ErrorInfo { status, exit, title, hint } = code.info();
        Entry {
            code: code.as_str(),
            title,
            hint,
            status: Some(status),
            exit_code: Some(exit.code()),
        }
    });
    let job_ends = JOB_ENDS
        .iter()
        .filter(|(name, ..)| args.code == "all" || args.code == *name)
        .map(|(code, title, hint)| Entry { code, title, hint, status: None, exit_code: None });
    let document =
        Explanations { schema: "palisade.explain/1", codes: errors.chain(job_ends).collect() };
    if document.codes.is_empty() && wanted_exit.is_none() {
        refuse!(ErrorCode::CodeUnknown, "{}", args.code);
    }
    context.output.document(&document, || {
        let mut text = String::new();
        if let Some(exit) = wanted_exit {
            text.push_str(&format!("exit {}: {exit:?}\n", exit.code()));
        }
        for Entry { code, title, hint, status, exit_code } in &document.codes {
            text.push_str(&format!("{code}\n  {title}.\n  next: {hint}\n"));
            if let (Some(status), Some(exit)) = (status, exit_code) {
                text.push_str(&format!("  HTTP {status}, exit {exit}\n"));
            }
        }
        text
    });
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use protocol::job::{DeclineReason, Outcome};

    use super::*;

    #[test]
    fn every_outcome_and_decline_reason_is_explained() {
        let outcomes = Outcome::ALL.iter().map(|outcome| outcome.name());
        let reasons = DeclineReason::ALL.iter().map(|reason| reason.name());
        for name in outcomes.chain(reasons) {
            let is_known = JOB_ENDS.iter().any(|(known, ..)| *known == name);
            assert!(is_known, "{name}");
        }
    }
}
