//! Where the keys are: in encrypted files, or in a PKCS#11 token.

mod files;
mod token;

use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::password;
use palisade_protocol::digest::Digest;
use palisade_protocol::keys::{PublicKey, Signature};

use crate::config::Config;

/// The keys of one validator. Another process may create and erase keys meanwhile.
pub(crate) trait KeyBackend {
    fn list(&mut self) -> Result<Vec<PublicKey>, Problem>;
    fn generate(&mut self) -> Result<PublicKey, Problem>;
    fn erase(&mut self, key: &PublicKey) -> Result<(), Problem>;
    fn sign_unverified(&mut self, key: &PublicKey, digest: &Digest) -> Result<Signature, Problem>;

    /// A faulty signature can reveal its key, so it must not leave the signer.
    fn sign(&mut self, key: &PublicKey, digest: &Digest) -> Result<Signature, Problem> {
        let signature = self.sign_unverified(key, digest)?;
        let invalid = |_| {
            Problem::new(ErrorCode::SignerToken, format!("a signature of {key} does not verify"))
        };
        key.verify(digest, &signature).map_err(invalid)?;
        Ok(signature)
    }
}

/// Opens the keys, which shows that the PIN or password is right.
pub(crate) fn open(home: &Path, config: &Config) -> Result<Box<dyn KeyBackend>, Problem> {
    let secret_file = config.secret_file.as_ref().map(|path| home.join(path));
    let secret = password::read(secret_file.as_deref()).map_err(|problem| {
        problem.hint(
            "Set secret_file in signer.toml to a file with mode 0600 that has the PIN or password.",
        )
    })?;
    let mut keys: Box<dyn KeyBackend> = match &config.pkcs11 {
        Some(token) => Box::new(token::Pkcs11Token::load(home, token, secret)?),
        None => Box::new(files::FileBackend::new(home.join("keys"), secret)),
    };
    keys.list()?;
    Ok(keys)
}
