//! The keys of invitations in a home, with which its node signs passes until it has a member's key.
//!
//! They are not encrypted, because `palisade init` stores one before the home has a password. They only
//! give the right to read the chain, and expire after three weeks.

use std::path::PathBuf;

use palisade_api::Problem;
use palisade_home::Home;
use palisade_keystore::file;
use palisade_net::PassKey;
use palisade_protocol::digest::ChainId;

const FILE_BYTES_MAX: u64 = 1_024;

/// Who has issued an invitation. A home keeps the newest of each.
#[derive(Clone, Copy, Debug)]
pub enum Inviter {
    /// The member that has run `palisade member invite`.
    Member,
    /// The node's own operator, whose invitation counts from its admission on.
    Operator,
}

impl Inviter {
    fn path(self, home: &Home) -> PathBuf {
        home.keys_dir().join(match self {
            Self::Member => "invitation",
            Self::Operator => "invitation-of-operator",
        })
    }
}

/// Stores the key of an invitation, unless the home has it already. A running node reads it when a peer
/// refuses that node.
///
/// # Errors
/// If the file cannot be written.
pub fn store(home: &Home, inviter: Inviter, key: &PassKey) -> Result<(), Problem> {
    match key.export() {
        Some(text) if read(home, inviter).as_ref() != Some(key) => {
            file::write_private(&inviter.path(home), text.as_bytes())
        }
        _ => Ok(()),
    }
}

fn read(home: &Home, inviter: Inviter) -> Option<PassKey> {
    let bytes = file::read_private(&inviter.path(home), FILE_BYTES_MAX).ok()?;
    PassKey::import(std::str::from_utf8(&bytes).ok()?)
}

/// `None` if the file is missing or damaged, or is left over from the predecessor of `chain`.
pub fn load(home: &Home, inviter: Inviter, chain: &ChainId) -> Option<PassKey> {
    read(home, inviter).filter(|key| key.is_for(chain))
}

pub(crate) fn load_all(home: &Home, chain: &ChainId) -> Vec<PassKey> {
    let inviters = [Inviter::Member, Inviter::Operator];
    inviters.into_iter().filter_map(|inviter| load(home, inviter, chain)).collect()
}

#[cfg(test)]
mod tests {
    use palisade_keystore::format::random_key;

    use super::*;

    /// Peers verify only one pass, so one from the old chain could hide a valid one.
    #[test]
    fn an_invitation_is_private_and_is_not_used_on_a_successor_chain() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        home.create(b"").unwrap();
        let chain = ChainId::of_genesis(b"first");
        let key = PassKey::invite(&random_key().unwrap(), &chain, random_key().unwrap(), 0);
        store(&home, Inviter::Member, &key).unwrap();
        file::check_mode(&Inviter::Member.path(&home)).unwrap();
        assert_eq!(load_all(&home, &chain), [key]);
        assert_eq!(load_all(&home, &ChainId::of_genesis(b"successor")), []);
    }
}
