//! Keys in encrypted files, in the format of a node's.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::PathBuf;

use palisade_api::Problem;
use palisade_keystore::format::{KeyLabel, random_key};
use palisade_keystore::{KeyRole, file};
use palisade_protocol::digest::Digest;
use palisade_protocol::keys::{PublicKey, SecretKey, Signature};
use palisade_signer_link::wire::unknown_key;
use zeroize::Zeroizing;

use super::KeyBackend;

pub(super) struct FileBackend {
    folder: PathBuf,
    password: Zeroizing<Vec<u8>>,
    /// Each decrypted key with its file.
    open: BTreeMap<PublicKey, (SecretKey, PathBuf)>,
}

impl FileBackend {
    pub(super) fn new(folder: PathBuf, password: Zeroizing<Vec<u8>>) -> Self {
        Self { folder, password, open: BTreeMap::new() }
    }

    fn find(&mut self, key: &PublicKey) -> Result<&(SecretKey, PathBuf), Problem> {
        // `keys new` and `keys erase` run in another process. An erased key must stop signing
        // although it is still in memory.
        if !self.open.contains_key(key) || self.open.values().any(|(_, path)| !path.exists()) {
            self.list()?;
        }
        self.open.get(key).ok_or_else(|| unknown_key(key))
    }
}

impl KeyBackend for FileBackend {
    fn list(&mut self) -> Result<Vec<PublicKey>, Problem> {
        self.open.retain(|_, (_, path)| path.exists());
        for found in file::list(&self.folder)? {
            if let Entry::Vacant(entry) = self.open.entry(found.public()?) {
                entry.insert((found.decrypt(&self.password)?, found.path));
            }
        }
        Ok(self.open.keys().copied().collect())
    }

    fn generate(&mut self) -> Result<PublicKey, Problem> {
        let key = random_key()?;
        let label = KeyLabel::new(KeyRole::Consensus, &key);
        let name = format!("{:.16}", label.public_key);
        file::create(&self.folder, &name, &key, &self.password, label)?;
        Ok(key.public())
    }

    fn erase(&mut self, key: &PublicKey) -> Result<(), Problem> {
        file::erase(&self.find(key)?.1)
    }

    fn sign_unverified(&mut self, key: &PublicKey, digest: &Digest) -> Result<Signature, Problem> {
        Ok(self.find(key)?.0.sign(digest))
    }
}
