//! The check of a remote signer.

use super::{CheckRow, Verdict};
use crate::keys::remote;
use palisade_home::Home;

/// `None` if no signer is connected.
pub fn row(home: &Home) -> Option<CheckRow> {
    let found = remote::endpoint(&home.keys_dir()).transpose()?.and_then(|endpoint| {
        let status = remote::status(home, endpoint)?;
        remote::check(&home.keys_dir(), &status)?;
        Ok(format!("{}, watermark at height {}", endpoint.address, status.height))
    });
    let needed = "it answers, serves this chain, and signs this node's votes";
    Some(match found {
        Ok(found) => {
            CheckRow::new("signer", Verdict::Pass, found, (needed, "palisade signer status"))
        }
        Err(problem) => {
            CheckRow::new("signer", Verdict::Fail, problem.detail, (needed, &problem.hint))
        }
    })
}
