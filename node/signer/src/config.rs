//! `signer.toml`. `docs/operations/signer.md` explains the settings.

use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file;
use palisade_protocol::digest::ChainId;
use palisade_signer_link::tls::Identity;
use serde::{Deserialize, Deserializer};

const FILE_BYTES_MAX: u64 = 64 << 10;
const DEFAULT_METRICS_PORT: u16 = 9617;

/// The settings of a signer. Paths are relative to its home directory.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    pub(crate) listen: SocketAddr,
    #[serde(default = "default_metrics")]
    pub(crate) metrics: SocketAddr,
    #[serde(default, deserialize_with = "chain_id")]
    pub(crate) chain: Option<ChainId>,
    pub(crate) nodes: Vec<Identity>,
    /// File with the PIN of the PKCS#11 token, or with the password of the key files.
    pub(crate) secret_file: Option<PathBuf>,
    pub(crate) pkcs11: Option<TokenConfig>,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TokenConfig {
    /// Path of the vendor's PKCS#11 library.
    pub(crate) module: PathBuf,
    /// The label of the token. Slot numbers can change with a reboot.
    pub(crate) token: String,
}

fn default_metrics() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, DEFAULT_METRICS_PORT).into()
}

fn chain_id<'de, D: Deserializer<'de>>(from: D) -> Result<Option<ChainId>, D::Error> {
    String::deserialize(from)?.parse().map(Some).map_err(serde::de::Error::custom)
}

pub(crate) fn invalid(detail: impl Display) -> Problem {
    Problem::new(ErrorCode::ConfigInvalid, detail)
        .hint("Correct signer.toml in the signer's home, as docs/operations/signer.md describes.")
}

impl Config {
    pub(crate) fn load(home: &Path) -> Result<Self, Problem> {
        let path = home.join("signer.toml");
        let bytes = file::read_limited(&path, FILE_BYTES_MAX).map_err(|it| invalid(it.detail))?;
        toml::from_slice(&bytes).map_err(|error| invalid(format!("{}: {error}", path.display())))
    }
}
