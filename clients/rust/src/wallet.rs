//! [`Wallet`]: the key that signs transactions and requests.

use std::path::Path;
use std::sync::Arc;

use palisade_api::{ErrorCode, refuse};
use palisade_keystore::{dev, file};
use palisade_protocol::digest::Address;
use palisade_protocol::keys::SecretKey;

use crate::error::Result;

/// A decrypted key of an account. Clones share the key.
#[derive(Clone, Debug)]
pub struct Wallet {
    pub key: Arc<SecretKey>,
}

impl Wallet {
    /// The wallet with this key.
    #[must_use]
    pub fn new(key: SecretKey) -> Self {
        Self { key: Arc::new(key) }
    }

    /// Decrypts a key file, as `palisade keys new` writes it.
    ///
    /// # Errors
    /// If the file cannot be read, other users may read it, or the password is wrong.
    pub fn open(path: impl AsRef<Path>, password: &[u8]) -> Result<Self> {
        file::load(path.as_ref())?.decrypt(password).map(Self::new)
    }

    /// A development account: `client-0`, `client-1` and so on, or `faucet`. Local testnets fund
    /// these accounts. Their keys are public, so never send them money of value.
    ///
    /// # Errors
    /// `key.unknown` for any other name.
    pub fn dev(name: &str) -> Result<Self> {
        let Some(index) = dev::wallet_index(name) else {
            refuse!(ErrorCode::KeyUnknown, "{name} is not a development account");
        };
        dev::wallet(index).map(Self::new)
    }

    /// The address of the account.
    #[must_use]
    pub fn address(&self) -> Address {
        self.key.public().address()
    }
}
