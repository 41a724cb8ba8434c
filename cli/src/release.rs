//! What identifies a release: `--version --output json` prints it, and [`describe`] asks another binary.

use std::path::Path;
use std::process::Command;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::read_user_file;
use palisade_ledger::PROTOCOL_VERSION;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use serde::{Deserialize, Serialize};

use crate::output::{Format, Output};

const BINARY_BYTES_MAX: u64 = 1 << 30;

/// The values by which an upgrade names a binary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Release {
    /// The newest protocol that it knows.
    pub(crate) protocol: u32,
    pub(crate) sha256: Digest,
    /// The conformance digest of its engine.
    pub(crate) conformance: Digest,
}

/// Older releases read this document, so a field must keep its name and meaning.
#[derive(Serialize, Deserialize)]
struct VersionDocument {
    schema: String,
    version: String,
    features: Vec<String>,
    protocol: u32,
    conformance: String,
}

/// Prints the version, the enabled cargo features, the protocol and the conformance digest as JSON.
pub(crate) fn print_version() {
    let version = env!("CARGO_PKG_VERSION");
    let features = [
        cfg!(not(node)).then_some("client-only"),
        cfg!(all(node, feature = "byzantine")).then_some("byzantine"),
        cfg!(feature = "test-hooks").then_some("test-hooks"),
        cfg!(feature = "rehearsal").then_some("rehearsal"),
    ];
    let document = VersionDocument {
        schema: "palisade.version/1".to_owned(),
        version: version.to_owned(),
        features: features.into_iter().flatten().map(str::to_owned).collect(),
        protocol: PROTOCOL_VERSION,
        conformance: CONFORMANCE_DIGEST.to_string(),
    };
    let output = Output { format: Format::Json, quiet: false };
    output.document(&document, || version.to_owned());
}

pub(crate) fn read_binary(binary: &Path) -> Result<Vec<u8>, Problem> {
    read_user_file(binary, BINARY_BYTES_MAX, ErrorCode::UpgradeWrongBinary)
}

/// Hashes a binary, and runs it as this user to learn its other values.
///
/// # Errors
/// `upgrade.wrong_binary` if it is not a release that runs on this host.
pub(crate) fn describe(binary: &Path) -> Result<Release, Problem> {
    let sha256 = sha256(&read_binary(binary)?);
    let ask = || {
        // A bare name would be looked up in PATH.
        let mut command = Command::new(std::path::absolute(binary).ok()?);
        let output = command.args(["--version", "--output", "json"]).output().ok()?;
        let version: VersionDocument = serde_json::from_slice(&output.stdout).ok()?;
        let conformance = version.conformance.parse().ok()?;
        Some(Release { protocol: version.protocol, sha256, conformance })
    };
    ask().ok_or_else(|| {
        let detail = format!("{} does not run on this host", binary.display());
        Problem::new(ErrorCode::UpgradeWrongBinary, detail).hint(
            "Check that the file is a release of Palisade for this processor, and executable.",
        )
    })
}
