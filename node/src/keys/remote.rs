//! The files of a node whose consensus key is at a remote signer.
//!
//! ```text
//! keys/signer.key                the node's TLS key
//! keys/signer.toml               address and identity of the signer
//! keys/consensus-NAME.json       only the public key; see `Keystore::remote`
//! ```
//! Once a signer is connected, new consensus keys come from it. They are not in `node.toml`, because a founder
//! needs its key before that file exists. The parameter `keys` is the path of the folder `keys/`.

use std::fmt::Display;
use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_home::Home;
use palisade_keystore::KeyRole;
use palisade_keystore::file::{self, KeyFile};
use palisade_metrics::Registry;
use palisade_protocol::digest::ChainId;
use palisade_signer_link::tls::TlsKey;
use palisade_signer_link::wire::SignerInfo;
use palisade_signer_link::{ConsensusKey, LinkMetrics, RemoteSigner, SignerClient, SignerEndpoint};

use super::rotation;

const ENDPOINT_FILE: &str = "signer.toml";
const ENDPOINT_BYTES_MAX: u64 = 4_096;

/// The node's TLS key, which is created at its first use.
pub fn tls_key(keys: &Path) -> Result<TlsKey, Problem> {
    file::private_dir(keys)?;
    TlsKey::open_or_create(&keys.join("signer.key"))
}

/// `None` if no signer is connected.
pub fn endpoint(keys: &Path) -> Result<Option<SignerEndpoint>, Problem> {
    let path = keys.join(ENDPOINT_FILE);
    if !path.exists() {
        return Ok(None);
    }
    toml::from_slice(&file::read_private(&path, ENDPOINT_BYTES_MAX)?).map(Some).map_err(|error| {
        Problem::new(ErrorCode::ConfigInvalid, format!("{}: {error}", path.display()))
            .hint("palisade node signer IP:PORT --identity HEX writes this file.")
    })
}

pub fn save_endpoint(keys: &Path, endpoint: &SignerEndpoint) -> Result<(), Problem> {
    file::write_private(
        &keys.join(ENDPOINT_FILE),
        toml::to_string(endpoint).map_err(internal)?.as_bytes(),
    )
}

/// Asks a signer for its status. It must serve the home's chain, if there is one yet.
pub fn status(home: &Home, endpoint: SignerEndpoint) -> Result<SignerInfo, Problem> {
    let chain = home.genesis_file().exists().then(|| home.chain()).transpose()?;
    SignerClient::new(endpoint, &tls_key(&home.keys_dir())?)?.status(chain.map(|chain| chain.id))
}

/// Fails if the signer lacks a key for which this node relies on it, now or after a rotation, or refuses its votes.
pub fn check(keys: &Path, status: &SignerInfo) -> Result<(), Problem> {
    let files = file::list(keys)?.into_iter().chain(rotation::find_next(keys, KeyRole::Consensus)?);
    for file in files.filter(|file| file.store.is_remote()) {
        let key = file.public()?;
        if !status.keys.contains(&key) {
            return Err(palisade_signer_link::wire::unknown_key(&key));
        }
    }
    status.refusal.clone().map_or(Ok(()), |refusal| Err(refusal.into()))
}

/// Starts the thread that talks to the signer; `None` if none is connected.
pub fn start(
    keys: &Path,
    chain: ChainId,
    registry: &Registry,
) -> Result<Option<RemoteSigner>, Problem> {
    let Some(endpoint) = endpoint(keys)? else { return Ok(None) };
    let client = SignerClient::new(endpoint, &tls_key(keys)?)?;
    let metrics = LinkMetrics::new(registry).map_err(internal)?;
    RemoteSigner::start(client, chain, metrics).map(Some).map_err(internal)
}

/// The key at `signer` for which a file stands.
pub fn open(file: &KeyFile, signer: Option<&RemoteSigner>) -> Result<ConsensusKey, Problem> {
    // The same check as for a local key: after an export, another host votes with it.
    if file.label.moved {
        return Err(Problem::new(ErrorCode::KeyMoved, file.path.display()));
    }
    let signer =
        signer.ok_or_else(|| Problem::new(ErrorCode::KeyRemote, "no signer is connected"))?;
    Ok(ConsensusKey::Remote(file.public()?, signer.clone()))
}

fn internal(error: impl Display) -> Problem {
    Problem::new(ErrorCode::Internal, error)
}
