//! Key sources of `palisade keys import`: mnemonics, encrypted key files and raw private keys.

use std::path::Path;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_keystore::format::KEY_FILE_BYTES_MAX;
use palisade_keystore::{KeyRole, dev, file, mnemonic, password};
use palisade_protocol::keys::SecretKey;
use zeroize::Zeroizing;

use crate::context::Context;

/// Derives the key of a role from the words in a file.
pub(super) fn from_mnemonic(path: &Path, role: KeyRole, index: u32) -> Result<SecretKey> {
    file::check_mode(path).map_err(file::as_file_problem)?;
    let bytes = file::read_user_file(path, KEY_FILE_BYTES_MAX, ErrorCode::KeyMnemonic)?;
    let bytes = Zeroizing::new(bytes);
    let words = std::str::from_utf8(&bytes)?;
    if words.split_whitespace().eq(dev::MNEMONIC.split(' ')) {
        refuse!(
            ErrorCode::KeyDev,
            "this is the public development mnemonic; local chains need no import of it"
        );
    }
    Ok(mnemonic::derive(words, role, index)?)
}

/// Decrypts a version 3 keystore (Web3 Secret Storage), which another program may have written.
/// Unlike the other sources, it is accepted for every role, including those that a node signs with.
/// No sign-state is imported; `transfer::import` handles the files that contain one.
///
/// The imported key gets a new `KeyLabel`. Files that are marked as a development key or as moved to
/// another host are therefore refused, because the import would remove the mark.
pub(super) fn from_keystore(context: &Context, path: &Path) -> Result<SecretKey> {
    let store = file::read_keystore(path).map_err(file::as_file_problem)?;
    match &store.palisade {
        Some(label) if label.moved => refuse!(ErrorCode::KeyMoved, "{}", path.display()),
        Some(label) if label.dev => refuse!(ErrorCode::KeyDev, "{}", path.display()),
        _ => {}
    }
    let password_file = context.global.password_file.as_deref();
    Ok(store.decrypt(&password::read(password_file)?)?)
}

/// Reads a private key in hexadecimal, with or without `0x`. Errors never quote the file, because
/// it may hold a secret. Hot keys (those that a node signs with) are refused, because a second host
/// could be signing with the same key.
pub(super) fn from_private_key(path: &Path, role: KeyRole) -> Result<SecretKey, Problem> {
    if role.is_hot() {
        let text =
            format!("{role} keys must be generated on their host, not imported from a private key");
        let hint = format!("palisade keys new --role {role}");
        return Err(Problem::new(ErrorCode::Usage, text).hint(hint));
    }
    file::check_mode(path).map_err(file::as_file_problem)?;
    let bytes = file::read_user_file(path, KEY_FILE_BYTES_MAX, ErrorCode::KeyMalformed)?;
    let bytes = Zeroizing::new(bytes);
    let malformed = |reason: &str| {
        let text = format!("{}: {reason}", path.display());
        let hint = "Use --mnemonic-file for a mnemonic, or --keystore for an encrypted key file.";
        Problem::new(ErrorCode::KeyMalformed, text).hint(hint)
    };
    let digits = bytes.trim_ascii();
    let digits = digits.strip_prefix(b"0x").unwrap_or(digits);
    let mut secret = Zeroizing::new([0_u8; 32]);
    hex::decode_to_slice(digits, secret.as_mut())
        .map_err(|_| malformed("expected 64 hexadecimal digits and nothing else"))?;
    SecretKey::from_bytes(&secret).map_err(|_| malformed("not a valid secp256k1 key"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_keys_are_64_digits() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let read = |text: &str| {
            file::write_private(&path, text.as_bytes()).unwrap();
            from_private_key(&path, KeyRole::Wallet)
        };
        let digits = "Ab".repeat(32);
        let key = SecretKey::from_bytes(&[0xab; 32]).unwrap();
        for (start, end) in [("", ""), ("0x", "\n"), ("", "\r\n")] {
            let found = read(&format!("{start}{digits}{end}")).unwrap();
            assert_eq!(found.public(), key.public(), "{start:?} {end:?}");
        }
        let two_keys = digits.repeat(2);
        let zero = "0".repeat(64);
        for text in [&digits[1..], &two_keys, &zero, "legal winner"] {
            let problem = read(text).unwrap_err();
            assert_eq!(problem.code, ErrorCode::KeyMalformed, "{text:?}");
            assert!(!problem.detail.contains(text), "{}", problem.detail);
        }
        read(&digits).unwrap();
        let hot = from_private_key(&path, KeyRole::Session).unwrap_err();
        assert_eq!(hot.code, ErrorCode::Usage);
    }
}
