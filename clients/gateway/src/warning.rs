//! [`ProofWarning`]: tells a caller what the recipient of its proof will be warned of.

use palisade_proof::Proof;
use palisade_proof::report::Warning;
use serde::Serialize;
use utoipa::ToSchema;

/// A fact that makes the proof of an answer inconclusive, as `palisade verify` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
pub(crate) struct ProofWarning {
    /// A stable name, such as `shortened_input`.
    pub(crate) code: &'static str,
    pub(crate) message: &'static str,
}

impl ProofWarning {
    /// Those that depend on the recipient or on the chain are not among them.
    pub(crate) fn all_of(proof: &Proof) -> Vec<Self> {
        let request = proof.request().map(|request| request.bytes);
        let found = proof.response().map(|response| Warning::of_exchange(request, response));
        let warnings = found.into_iter().flatten();
        warnings.map(|warning| Self { code: warning.code(), message: warning.text() }).collect()
    }
}
