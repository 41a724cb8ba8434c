//! `palisade node sign-state`: shows or creates the sign-state, the record that protects the consensus
//! key against double signing (see [`palisade_storage::sign`]). The node must be stopped.
//!
//! The sign-state holds the last-signed watermark, which is the height, round and step of the last
//! signed message, and the validator's attestations.
//!
//! To move the sign-state to another host together with the key, use `palisade keys export`.

use std::sync::Arc;

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, refuse};
use palisade_keystore::{KeyRole, file};
use palisade_node::home::NodeHome as _;
use palisade_node::keys::sign_state_file::SignStateFile;
use palisade_node::problem::from_sign_state_error;
use palisade_protocol::signing::FLOOR_MAX;
use palisade_protocol::units::Height;
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::sign::export::StoppedSignState;
use palisade_storage::sign::slot::SignerIdentity;

use crate::context::Context;
use crate::operator::signer::describe_sign_state;

#[derive(clap::Args, Debug)]
pub(crate) struct SignStateArgs {
    /// Create a sign-state that forbids signing up to this height. No copy of the key may ever have signed
    /// above it.
    #[arg(long, value_name = "HEIGHT", value_parser = clap::value_parser!(u64).range(..=FLOOR_MAX))]
    init_at: Option<u64>,
}

pub(super) fn run(context: &Context, args: &SignStateArgs) -> Result<Exit> {
    let chain = context.home.chain()?;
    let keys = file::list(&context.home.keys_dir())?;
    let Some(key) = keys.iter().find(|key| key.label.role == KeyRole::Consensus) else {
        refuse!(ErrorCode::KeyUnknown, "no consensus key in {}", context.home.keys_dir().display());
    };
    let lock = context.home.lock()?;
    let identity = SignerIdentity { chain: chain.id, public_key: key.public()? };
    let data = context.home.data_dir();
    let state = StoppedSignState::new(Arc::new(OsFileSystem), &data, identity, &lock);
    if let Some(floor) = args.init_at {
        state.init(Height(floor)).map_err(from_sign_state_error)?;
    }
    let export = state.export().map_err(from_sign_state_error)?;
    context.output.document(&SignStateFile::summarize(&export), || describe_sign_state(&export));
    Ok(Exit::Ok)
}
