//! The check of a remote signer.

use super::{CheckRow, DoctorVerdict};
use crate::keys::remote;
use palisade_api::status::Status;
use palisade_api::{ErrorCode, Problem};
use palisade_home::Home;

/// `None` if no signer is connected. `node` is the status of the node, if it runs.
pub fn row(home: &Home, node: Option<&Status>) -> Option<CheckRow> {
    let found = remote::endpoint(&home.keys_dir()).transpose()?.and_then(|endpoint| {
        let status = remote::status(home, endpoint)?;
        remote::check(&home.keys_dir(), &status)?;
        let mut checks = node.into_iter().flat_map(|node| &node.checks);
        if let Some(check) = checks.find(|check| check.code == Some(ErrorCode::CheckSignerAhead)) {
            return Err(Problem::new(ErrorCode::CheckSignerAhead, &check.detail));
        }
        Ok(format!("{}, watermark at height {}", endpoint.address, status.height))
    });
    let needed = "it answers, serves this chain, and signs this node's votes";
    Some(match found {
        Ok(found) => CheckRow::new(
            "signer",
            DoctorVerdict::Pass,
            found,
            (needed, "palisade status --signer"),
        ),
        Err(problem) => {
            CheckRow::new("signer", DoctorVerdict::Fail, problem.detail, (needed, &problem.hint))
        }
    })
}
