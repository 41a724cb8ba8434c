//! `palisade explain CODE`: explains an error code, an exit code, or the code with which a job or
//! one of its seats ended.

use anyhow::Result;
use palisade_api::{ErrorCode, ErrorInfo, Exit, refuse};
use serde::Serialize;

use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct ExplainArgs {
    /// Error code such as `tx.stale_nonce`, exit code such as 75, outcome of a job or seat
    /// such as `cpu_limit`, or `all`.
    code: String,
}

/// Outcomes of runs, reasons why seats and jobs ended, and why validators are not called, each as
/// `(name, title, hint)`.
const JOB_ENDS: &[(&str, &str, &str)] = &[
    (
        "ok",
        "Outcome: each request has a response, and at least one of them is not an error",
        "palisade job watch JOB prints the responses.",
    ),
    (
        "requests_failed",
        "Outcome: every request was answered with an error, for example because the model traps",
        "For the job's client, palisade job watch JOB prints the errors.",
    ),
    (
        "limits_too_low",
        "Outcome: every request exceeded its limit of fuel or response bytes",
        "Submit the job without --fuel-limit, or ask for fewer outputs: palisade run.",
    ),
    (
        "cancelled",
        "The client withdrew the job while it was queued. Its price is refunded",
        "Submit it again: palisade run.",
    ),
    (
        "input_refused",
        "Outcome: the input is not a list of requests, or their limits exceed those of the job",
        "Submit the job with palisade run, which writes the input.",
    ),
    (
        "fuel_exhausted",
        "Outcome: the run needs more fuel than the job's limit",
        "Submit the job without --fuel-limit: palisade run then computes the limit.",
    ),
    (
        "engine_refused",
        "Outcome: the engine does not support this model",
        "palisade run --local MODEL INPUT names the reason; docs/reference/models.md says what runs.",
    ),
    (
        "input_not_shown",
        "Outcome: the client did not prove that it has the input",
        "Submit the job with palisade run, which adds the proof.",
    ),
    (
        "cpu_limit",
        "A seat blamed the job: its load or run used up the processor time that it had paid for",
        "palisade run --local MODEL INPUT shows how long the model takes; submit it with a higher --fuel-limit.",
    ),
    (
        "memory_limit",
        "A seat blamed the job: its load or run reached the job's memory limit",
        "Use a smaller batch; palisade run --local MODEL INPUT shows the memory that a run needs.",
    ),
    (
        "sandbox_violation",
        "A seat blamed the job: its load or run did something that the sandbox forbids",
        "If palisade run --local MODEL INPUT fails too, report it with the model.",
    ),
    (
        "crashed",
        "A seat blamed the job: the engine crashed on its model or input",
        "This is a bug: report it with the model.",
    ),
    (
        "out_of_time",
        "A seat declined: its deadline came first. The client does not pay for that",
        "For its operator: use a faster host, or lower `sandbox.slots` in node.toml.",
    ),
    (
        "model_missing",
        "A seat declined: its node could not get the model. The client does not pay for that",
        "palisade model show ROOT lists the holders.",
    ),
    (
        "not_conforming",
        "A seat declined: its build or host computes results that differ from the reference",
        "For its operator: install an unmodified release, or use another host.",
    ),
    (
        "cpu_floor",
        "A seat declined: its processor cannot run models",
        "For its operator: use a processor with AVX2 and FMA (palisade node check).",
    ),
    (
        "unavailable",
        "A seat declined: no free slot, no sandbox, too little disk space, or a drained node",
        "For its operator: palisade status --why.",
    ),
    (
        "input_missing",
        "A seat had the time and bandwidth for the input, but did not get it. If as much voting \
         power says so as a result needs, the client of an open chain pays the base price, the bytes and a \
         tenth of the fuel limit for each seat of the first call",
        "Repeat palisade run, through a node that has peers and stays up until the job is final.",
    ),
    (
        "superseded",
        "A seat declined: the job became final before it had a result",
        "Nothing is wrong. If it happens often, the host is slower than the others.",
    ),
    (
        "missed",
        "A seat stayed silent until its deadline, or its seal does not show a run of its own",
        "For its operator: palisade status --why.",
    ),
    (
        "false_seal",
        "A seat attested the right result, but its seal shows that it has not run the job. It is not \
         paid, and is slashed as for a wrong result",
        "For its operator: palisade job show JOB, and install an unmodified release.",
    ),
    (
        "dropped",
        "A seat no longer counts, because its holder was removed from the members",
        "palisade gov show prints the proposal that has removed it.",
    ),
    (
        "run_aborted",
        "The job failed: the sandboxes of as much voting power as a result needs stopped its load \
         or run. On an open chain, its client pays for the whole work and the load, for each seat of the first call",
        "palisade job show JOB names the limit, and palisade run --local MODEL INPUT tries the model for free.",
    ),
    (
        "displaced",
        "The queue was full, and a job that ranks higher took the place of this one. Its price and its \
         priority fee are refunded",
        "Submit it again later, or with palisade run --priority-fee auto.",
    ),
    (
        "not_attested",
        "The job failed: too few validators attested the same result. Its price is refunded, and \
         nobody is slashed",
        "Submit it again; palisade job show JOB shows what each seat did.",
    ),
    (
        "upgrade",
        "The job failed: it still ran in the last block before an upgrade. Its price is refunded",
        "Submit it again: palisade run.",
    ),
    (
        "contested",
        "Two attestations of a job differ, so further validators are called. For as long as any are \
         left, an answer needs more than half of the voting power on an open chain. On a members' \
         chain it always needs more than two thirds",
        "palisade job show JOB shows who attested what.",
    ),
    (
        "expired",
        "The job could not start in time, or the validator set changed so that its price no longer \
         covers a first call. Its price is refunded",
        "Submit it again, with a longer --expiry or a --priority-fee; palisade chain validators \
         shows who is available.",
    ),
    (
        "silent",
        "A validator missed a seat. Until its next report is included, it is called only if the \
         others do not suffice. It keeps its vote",
        "Its running node ends this by itself; palisade status --why shows the cause.",
    ),
    (
        "held_slash",
        "A validator attested a wrong result, or one that it had copied. Until the hold ends, it is \
         called after the others, and then it loses a part of its stake. It keeps its vote",
        "For its operator: palisade job show JOB, and palisade node check to test the engine.",
    ),
];

#[derive(Serialize)]
struct Explanations<'a> {
    schema: &'static str,
    codes: Vec<CodeExplanation<'a>>,
}

/// An error code, or one of [`JOB_ENDS`], which have neither HTTP status nor exit code.
#[derive(Serialize)]
struct CodeExplanation<'a> {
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
        CodeExplanation {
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
        .map(|(code, title, hint)| CodeExplanation {
            code,
            title,
            hint,
            status: None,
            exit_code: None,
        });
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
        for CodeExplanation { code, title, hint, status, exit_code } in &document.codes {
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
    use palisade_protocol::job::{DeclineReason, Outcome};

    use super::*;

    #[test]
    fn every_outcome_and_decline_reason_is_explained() {
        let outcomes = Outcome::ALL.iter().map(|outcome| outcome.name());
        let reasons = DeclineReason::ALL.iter().map(|reason| reason.name());
        let failures = palisade_api::jobs::FailureReason::ALL.iter().map(|code| code.name());
        for name in outcomes.chain(reasons).chain(failures) {
            let is_known = JOB_ENDS.iter().any(|(known, ..)| *known == name);
            assert!(is_known, "{name}");
        }
    }
}
