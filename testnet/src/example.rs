//! The example model: a credit scorecard with a policy and a baseline, from `examples/credit`. It is part of
//! the binary, so that neither the demo nor a user's first decision needs a download.

use anyhow::Result;
use serde::de::IgnoredAny;

use crate::files::{NetDir, write_atomically};
use crate::palisade::PalisadeCli;

const ONNX: &[u8] = include_bytes!("../../examples/credit/credit.onnx");
/// The file in the testnet's folder. Its stem is the model's name, and so is part of the root.
const FILE: &str = "credit.onnx";
/// The account of the member `audit.example`.
const AUDITOR_KEY: &str = "client-1";

/// The name by which jobs ask the model.
pub const LISTING: &str = "audit.example/credit";
/// A row that the model declines.
pub const APPLICATION: &str =
    r#"{"amount": 3000, "months": 24, "checking": "low", "savings": "under 100"}"#;

/// Lets the auditor push and list the model, through the node at `api`, unless it is listed already. Jobs can
/// name it when this returns.
///
/// # Errors
/// Those of `palisade model publish`.
pub(crate) fn publish(api: &str, dir: &NetDir) -> Result<()> {
    let file = dir.file(FILE);
    // A listing never changes its model, so a testnet keeps the example of the release that listed it.
    if !file.exists() {
        write_atomically(&file, ONNX)?;
    }
    let file = file.display().to_string();
    let arguments = ["--key", AUDITOR_KEY, "model", "publish", &file, LISTING, "--yes"];
    PalisadeCli::new(api, dir).json::<IgnoredAny>(&arguments).map(drop)
}
