//! What only a validator does with its key files: rotating them, moving them to another host, and
//! using a remote signer. A node of any role may also have the keys of invitations.
//! The files themselves are the subject of the crate `keystore`.

pub mod invitations;
pub mod remote;
pub mod rotation;
pub mod sign_state_file;
pub mod transfer;

use std::sync::Arc;

use palisade_api::Problem;
use palisade_home::Home;
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Height;
use palisade_storage::HomeLock;
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::sign::export::StoppedSignState;
use palisade_storage::sign::slot::SignerIdentity;

use crate::problem::from_sign_state_error;

/// Creates the sign-state of a key that has never signed above the height `floor` on this chain.
pub fn create_sign_state(
    home: &Home,
    lock: &HomeLock,
    chain: ChainId,
    public_key: PublicKey,
    floor: Height,
) -> Result<(), Problem> {
    let data = home.data_dir();
    let identity = SignerIdentity { chain, public_key };
    let state = StoppedSignState::new(Arc::new(OsFileSystem), &data, identity, lock);
    state.init(floor).map_err(from_sign_state_error)
}
