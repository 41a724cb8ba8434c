//! What only a validator does with its key files: rotating them, and moving them to another host.
//! The files themselves are the subject of the crate `keystore`.

pub mod rotation;
pub mod sign_state_file;
pub mod transfer;

use keystore::KeyRole;
use keystore::format::KeyLabel;
use protocol::keys::SecretKey;

use crate::clock;

/// The label of a key that is created or imported now.
pub fn new_label(role: KeyRole, key: &SecretKey) -> KeyLabel {
    KeyLabel {
        role,
        public_key: role.public_text(key),
        created: clock::rfc3339(clock::unix_seconds()),
        dev: false,
        moved: false,
    }
}
