//! Format of encrypted key files: Ethereum's Web3 Secret Storage, version 3, with an additional
//! JSON object `palisade` that holds the key's [`KeyLabel`].
//!
//! scrypt or PBKDF2 derives 32 bytes from the password. The first 16 are the AES-128-CTR key; the
//! last 16 and the ciphertext are hashed with Keccak-256 to detect a wrong password.

use aes::cipher::{KeyIvInit as _, StreamCipher as _};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::keys::{PublicKey, SecretKey};
use serde::{Deserialize, Serialize};
use sha3::{Digest as _, Keccak256};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::KeyRole;
use super::kdf::{Kdf, LOG_N_DEFAULT, LOG_N_DEV};

type Aes128Ctr = ctr::Ctr128BE<aes::Aes128>;

/// Maximum size of a key file.
pub const KEY_FILE_BYTES_MAX: u64 = 16 << 10;
/// The only version of Web3 Secret Storage that is read and written.
const VERSION: u32 = 3;
/// The only cipher that this version requires.
const CIPHER: &str = "aes-128-ctr";

/// The JSON content of a key file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Keystore {
    /// `None` for a consensus key that is at a remote signer. ethers.js writes `Crypto`.
    #[serde(alias = "Crypto", skip_serializing_if = "Option::is_none")]
    crypto: Option<Crypto>,
    id: String,
    version: u32,
    /// Our own metadata, which other tools ignore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub palisade: Option<KeyLabel>,
}

/// Unencrypted metadata of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyLabel {
    pub role: KeyRole,
    /// Public key, compressed and hexadecimal.
    pub public_key: String,
    /// Time of creation in RFC 3339 format.
    pub created: String,
    /// A publicly known development key or its successor, which only local chains accept.
    pub dev: bool,
    /// The key was moved to another host and must not sign here any more.
    pub moved: bool,
}

impl KeyLabel {
    /// The label of a key that is created or imported now.
    pub fn new(role: KeyRole, key: &SecretKey) -> Self {
        Self::of_public(role, key.public().to_string())
    }

    fn of_public(role: KeyRole, public_key: String) -> Self {
        let created = palisade_clock::timestamp::rfc3339(palisade_clock::unix_seconds());
        Self { role, public_key, created, dev: false, moved: false }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Crypto {
    cipher: String,
    cipherparams: CipherParams,
    ciphertext: String,
    #[serde(flatten)]
    kdf: Kdf,
    mac: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct CipherParams {
    iv: String,
}

fn malformed(detail: &str) -> Problem {
    Problem::new(ErrorCode::KeyMalformed, detail)
}

/// Random bytes from the operating system.
pub fn random<const N: usize>() -> Result<[u8; N], Problem> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|error| Problem::new(ErrorCode::Internal, format!("no randomness: {error}")))?;
    Ok(bytes)
}

impl Keystore {
    /// Encrypts a key. A development key without a password uses cheap parameters.
    pub fn encrypt(key: &SecretKey, password: &[u8], label: KeyLabel) -> Result<Self, Problem> {
        // A password needs the full cost even on a development key, because its owner may use it elsewhere.
        let log_n = if label.dev && password.is_empty() { LOG_N_DEV } else { LOG_N_DEFAULT };
        Self::encrypt_with(key, password, label, Kdf::scrypt(log_n, &random()?))
    }

    fn encrypt_with(
        key: &SecretKey,
        password: &[u8],
        label: KeyLabel,
        kdf: Kdf,
    ) -> Result<Self, Problem> {
        let derived = kdf.derive(password)?;
        let iv: [u8; 16] = random()?;
        let mut ciphertext = key.expose().to_vec();
        apply_keystream(&derived, &iv, &mut ciphertext);
        let mac = mac(&derived, &ciphertext);
        Ok(Self {
            crypto: Some(Crypto {
                cipher: CIPHER.to_owned(),
                cipherparams: CipherParams { iv: hex::encode(iv) },
                ciphertext: hex::encode(ciphertext),
                kdf,
                mac: hex::encode(mac),
            }),
            id: random_id()?,
            version: VERSION,
            palisade: Some(label),
        })
    }

    /// The file that stands for a consensus key at a remote signer. It has only a label.
    pub fn remote(key: &PublicKey) -> Result<Self, Problem> {
        let label = KeyLabel::of_public(KeyRole::Consensus, key.to_string());
        Ok(Self { crypto: None, id: random_id()?, version: VERSION, palisade: Some(label) })
    }

    pub const fn is_remote(&self) -> bool {
        self.crypto.is_none()
    }

    /// The same key with another label.
    pub fn labelled(&self, label: KeyLabel) -> Self {
        Self { palisade: Some(label), ..self.clone() }
    }

    /// Parses a key file and checks its version and cipher, without decrypting it.
    pub fn parse(bytes: &[u8]) -> Result<Self, Problem> {
        if u64::try_from(bytes.len()).unwrap_or(u64::MAX) > KEY_FILE_BYTES_MAX {
            return Err(malformed("the file is too long for a key"));
        }
        let store: Self = serde_json::from_slice(bytes)
            .map_err(|error| malformed(&format!("not a version 3 key file: {error}")))?;
        let is_consensus = store.palisade.as_ref().is_some_and(|it| it.role == KeyRole::Consensus);
        let has_known_cipher = match &store.crypto {
            Some(crypto) => crypto.cipher == CIPHER,
            // Only a consensus key can be at a remote signer.
            None => is_consensus,
        };
        if store.version != VERSION || !has_known_cipher {
            return Err(malformed("only version 3 with aes-128-ctr is supported"));
        }
        Ok(store)
    }

    /// Decrypts the key. A label that names another public key is refused.
    pub fn decrypt(&self, password: &[u8]) -> Result<SecretKey, Problem> {
        let crypto = self.crypto.as_ref().ok_or_else(|| {
            Problem::new(ErrorCode::KeyRemote, "this host does not have the consensus key")
        })?;
        // Holds the ciphertext until the MAC is verified, and is then decrypted in place.
        let mut secret = Zeroizing::new([0_u8; 32]);
        hex::decode_to_slice(&crypto.ciphertext, secret.as_mut())
            .map_err(|_| malformed("the ciphertext is not 32 bytes"))?;
        let mut iv = [0; 16];
        hex::decode_to_slice(&crypto.cipherparams.iv, &mut iv)
            .map_err(|_| malformed("the iv is not 16 bytes"))?;
        let derived = crypto.kdf.derive(password)?;
        let expected =
            hex::decode(&crypto.mac).map_err(|_| malformed("the mac is not hexadecimal"))?;
        if !bool::from(mac(&derived, secret.as_ref()).as_slice().ct_eq(&expected)) {
            return Err(Problem::new(ErrorCode::KeyPassword, "the MAC does not match"));
        }
        apply_keystream(&derived, &iv, secret.as_mut());
        let key = SecretKey::from_bytes(&secret)
            .map_err(|_| malformed("the secret is not a valid secp256k1 key"))?;
        // The MAC covers neither the label nor the iv. A changed iv would decrypt to another valid key,
        // which only this comparison reveals.
        self.check_label(&key)?;
        Ok(key)
    }

    fn check_label(&self, key: &SecretKey) -> Result<(), Problem> {
        match &self.palisade {
            Some(label) if label.public_key != key.public().to_string() => {
                Err(malformed("the label names another public key"))
            }
            _ => Ok(()),
        }
    }

    /// Encodes the key file as indented JSON.
    pub fn to_text(&self) -> String {
        let mut text = serde_json::to_string_pretty(self).unwrap_or_default();
        text.push('\n');
        text
    }
}

fn apply_keystream(derived: &[u8; 32], iv: &[u8; 16], bytes: &mut [u8]) {
    let mut key = [0; 16];
    key.copy_from_slice(&derived[..16]);
    Aes128Ctr::new(&key.into(), &(*iv).into()).apply_keystream(bytes);
    zeroize::Zeroize::zeroize(&mut key);
}

fn mac(derived: &[u8; 32], ciphertext: &[u8]) -> [u8; 32] {
    let mut hasher = Keccak256::new();
    hasher.update(&derived[16..]);
    hasher.update(ciphertext);
    hasher.finalize().into()
}

/// A random UUID (version 4) in its text form.
fn random_id() -> Result<String, Problem> {
    Ok(uuid::Builder::from_random_bytes(random()?).into_uuid().to_string())
}

/// Generates a secret key with the operating system's random number generator.
pub fn random_key() -> Result<SecretKey, Problem> {
    loop {
        // Fails for about one in 2^128 draws: zero or not below the group order.
        if let Ok(key) = SecretKey::from_bytes(&Zeroizing::new(random::<32>()?)) {
            return Ok(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The two test vectors published with the Web3 secret storage definition.
    const PBKDF2: &str = r#"{"crypto":{"cipher":"aes-128-ctr","cipherparams":{"iv":"6087dab2f9fdbbfaddc31a909735c1e6"},"ciphertext":"5318b4d5bcd28de64ee5559e671353e16f075ecae9f99c7a79a38af5f869aa46","kdf":"pbkdf2","kdfparams":{"c":262144,"dklen":32,"prf":"hmac-sha256","salt":"ae3cd4e7013836a3df6bd7241b12db061dbe2c6785853cce422d148a624ce0bd"},"mac":"517ead924a9d0dc3124507e3393d175ce3ff7c1e96529c6c555ce9e51205e9b2"},"id":"3198bc9c-6672-5ab3-d995-4942343ae5b6","version":3}"#;
    const SCRYPT: &str = r#"{"crypto":{"cipher":"aes-128-ctr","cipherparams":{"iv":"83dbcc02d8ccb40e466191a123791e0e"},"ciphertext":"d172bf743a674da9cdad04534d56926ef8358534d458fffccd4e6ad2fbde479c","kdf":"scrypt","kdfparams":{"dklen":32,"n":262144,"p":8,"r":1,"salt":"ab0c7876052600dd703518d6fc3fe8984592145b591fc8fb5c6d43190334ba19"},"mac":"2103ac29920d71da29f15d75b4a16dbe95cfd7ff8faea1056c33131d846e3097"},"id":"3198bc9c-6672-5ab3-d995-4942343ae5b6","version":3}"#;
    const SECRET: &str = "7a28b5ba57c53603b0b07b56bba752f7784bf506fa95edc395f5cf6c7514fe9d";

    fn label(key: &SecretKey) -> KeyLabel {
        KeyLabel {
            role: KeyRole::Wallet,
            public_key: key.public().to_string(),
            created: "2026-01-01T00:00:00Z".into(),
            dev: true,
            moved: false,
        }
    }

    #[test]
    fn web3_test_vectors_decrypt() {
        for text in [PBKDF2, SCRYPT] {
            let store = Keystore::parse(text.as_bytes()).unwrap();
            let key = store.decrypt(b"testpassword").unwrap();
            assert_eq!(hex::encode(*key.expose()), SECRET);
        }
        let store = Keystore::parse(PBKDF2.as_bytes()).unwrap();
        assert_eq!(store.decrypt(b"testpasswore").unwrap_err().code, ErrorCode::KeyPassword);
    }

    /// Goal: key files of ethers.js are accepted. They spell `Crypto` with a capital letter and
    /// have additional members.
    #[test]
    fn key_files_of_ethers_decrypt() {
        let members = r#"{"address":"0x008aeeda","x-ethers":{"version":"0.1"},"Crypto":"#;
        let text = PBKDF2.replacen(r#"{"crypto":"#, members, 1);
        assert!(text.starts_with(members));
        let store = Keystore::parse(text.as_bytes()).unwrap();
        let key = store.decrypt(b"testpassword").unwrap();
        assert_eq!(hex::encode(*key.expose()), SECRET);
    }

    #[test]
    fn encrypted_key_decrypts() {
        let key = SecretKey::from_bytes(&[7; 32]).unwrap();
        let store = Keystore::encrypt(&key, b"pass", label(&key)).unwrap();
        let again = Keystore::parse(store.to_text().as_bytes()).unwrap();
        assert_eq!(again.decrypt(b"pass").unwrap().public(), key.public());
        assert_eq!(again.decrypt(b"").unwrap_err().code, ErrorCode::KeyPassword);
        assert!(!store.to_text().contains(&hex::encode([7; 32])));
    }

    #[test]
    fn label_of_another_key_is_rejected() {
        let key = SecretKey::from_bytes(&[7; 32]).unwrap();
        let other = SecretKey::from_bytes(&[8; 32]).unwrap();
        let store = Keystore::encrypt(&key, b"", label(&other)).unwrap();
        assert_eq!(store.decrypt(b"").unwrap_err().code, ErrorCode::KeyMalformed);
    }

    #[test]
    fn damaged_key_files_are_malformed() {
        let cut = &SCRYPT[..200];
        let other = SCRYPT.replace("aes-128-ctr", "aes-128-cbc");
        let version = SCRYPT.replace("\"version\":3", "\"version\":4");
        let long = format!("{SCRYPT}{}", " ".repeat(20_000));
        for text in [cut, &other, &version, &long, "", "[]", "{}"] {
            assert_eq!(Keystore::parse(text.as_bytes()).unwrap_err().code, ErrorCode::KeyMalformed);
        }
    }
}
