//! Functions and names of the expression language in [`super`], and suggestions for misspelt names.
//!
//! The parser checks calls against [`FUNCTIONS`], and [`crate::view::LiveView`] evaluates them.

/// Sets of nodes that `all`, `any` and `none` accept in addition to names of nodes: `honest` holds
/// the nodes that never had a byzantine profile, and `validators` all nodes of the testnet.
pub(super) const SETS: [&str; 2] = ["honest", "validators"];

/// Type of an argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Argument {
    Node,
    /// An address, or the name of a development account.
    Account,
    /// A peer id, or the name of a node.
    Peer,
    Offence,
    EvidenceOutcome,
    JobStatus,
    Text,
}

/// Signature of a function.
#[derive(Debug)]
pub(super) struct FunctionSignature {
    pub name: &'static str,
    pub arguments: &'static [Argument],
    /// Number of arguments that are not optional. They come first.
    pub required: usize,
    /// Whether the function is a predicate of one node, which `all`, `any` and `none` accept.
    pub predicate: bool,
}

const fn value(
    name: &'static str,
    arguments: &'static [Argument],
    required: usize,
) -> FunctionSignature {
    FunctionSignature { name, arguments, required, predicate: false }
}

const fn predicate(name: &'static str, arguments: &'static [Argument]) -> FunctionSignature {
    FunctionSignature { name, arguments, required: 1, predicate: true }
}

use Argument::{Account, EvidenceOutcome, JobStatus, Node, Offence, Peer, Text};

/// All functions. The last parameter of [`value`] is the number of required arguments.
pub(super) const FUNCTIONS: [FunctionSignature; 25] = [
    value("height", &[Node], 0),
    value("agree", &[], 0),
    predicate("up", &[Node]),
    predicate("synced", &[Node]),
    predicate("active", &[Node]),
    predicate("available", &[Node]),
    predicate("slash_held", &[Node]),
    predicate("jailed", &[Node]),
    predicate("tombstoned", &[Node]),
    predicate("slashed", &[Node, Offence]),
    predicate("signing", &[Node]),
    value("restarts", &[Node], 1),
    value("slashed_amount", &[Node], 1),
    value("stake", &[Node], 1),
    value("balance", &[Account], 1),
    value("jobs", &[JobStatus], 1),
    value("evidence", &[Offence, EvidenceOutcome], 1),
    value("banned", &[Peer], 1),
    value("metric", &[Node, Text], 2),
    value("log", &[Node, Text], 2),
    value("supply_conserved", &[], 0),
    value("audit_ok", &[], 0),
    value("commit_interval_p95", &[], 0),
    value("finality_p95", &[], 0),
    value("slashes", &[], 0),
];

/// Names of offences in the API.
pub(super) const OFFENCES: [&str; 4] =
    ["double_vote", "double_proposal", "wrong_result", "false_seal"];
/// Values of the optional second argument of `evidence`. The chain stores only accepted evidence,
/// so `evidence(offence, accepted)` is the same as `evidence(offence)`.
pub(super) const EVIDENCE_OUTCOMES: [&str; 1] = ["accepted"];
/// Groups of final job states; `LiveView::jobs` lists the states of each.
pub(super) const JOB_STATUSES: [&str; 4] = ["queued", "running", "succeeded", "failed"];

/// Names of a testnet that an expression can use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KnownNames {
    /// Nodes, in manifest order.
    pub nodes: Vec<String>,
}

pub(super) fn function(name: &str) -> Option<&'static FunctionSignature> {
    FUNCTIONS.iter().find(|function| function.name == name)
}

/// Finds the name that was probably meant: the one with the smallest edit distance, if that is at
/// most one more than a third of the word's length.
pub(crate) fn nearest<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    candidates
        .into_iter()
        .map(|candidate| (strsim::levenshtein(word, candidate), candidate))
        .min()
        .filter(|(distance, _)| *distance <= 1 + word.len() / 3)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        assert_eq!(nearest("jaild", ["jailed", "active"]), Some("jailed"));
        assert_eq!(nearest("zzzzz", ["jailed", "active"]), None);
    }
}
