//! [`ProofWarning`]: tells a caller what the recipient of its proof will be warned of.

use std::collections::BTreeMap;

use palisade_proof::Proof;
use palisade_proof::report::Warning;
use serde::Serialize;
use utoipa::ToSchema;

pub(crate) const WARNINGS: &str = "x-palisade-warnings";
/// Proxies refuse heads of more than 4 KiB, of which the list of jobs can take three.
const LISTED_POSITIONS_MAX: usize = 64;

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

/// The value of [`WARNINGS`], given the warnings of each proof of a call; `None` if there are none.
///
/// It is a dictionary of RFC 8941, such as `shortened_input=(0 3)`. If the positions are too many, it has
/// only the codes.
pub(crate) fn header<'a>(proofs: impl Iterator<Item = &'a [ProofWarning]>) -> Option<String> {
    let mut positions = BTreeMap::<&str, Vec<String>>::new();
    for (at, warnings) in proofs.enumerate() {
        for warning in warnings {
            positions.entry(warning.code).or_default().push(at.to_string());
        }
    }
    let count: usize = positions.values().map(Vec::len).sum();
    let members = positions.iter().map(|(code, positions)| match count {
        ..=LISTED_POSITIONS_MAX => format!("{code}=({})", positions.join(" ")),
        _ => (*code).to_owned(),
    });
    (count > 0).then(|| Vec::from_iter(members).join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_has_positions_while_they_are_few() {
        let both = ["sampled", "token_ids"].map(|code| ProofWarning { code, message: "" });
        let few = header([&both[..], &[], &both[..1]].into_iter());
        assert_eq!(few.unwrap(), "sampled=(0 2), token_ids=(0)");
        assert_eq!(header(std::iter::repeat_n(&both[..], 33)).unwrap(), "sampled, token_ids");
        assert_eq!(header([&both[..0]].into_iter()), None);
    }
}
