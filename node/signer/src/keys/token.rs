//! Keys that are generated in a PKCS#11 token, and cannot be read from it.
//!
//! The two objects of a key pair have the same random `CKA_ID`. Objects without our `CKA_LABEL` are ignored.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::types::RawAuthPin;
use k256::ecdsa;
use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file;
use palisade_protocol::digest::Digest;
use palisade_protocol::keys::{PublicKey, Signature};
use palisade_signer_link::wire::unknown_key;
use zeroize::Zeroizing;

use super::KeyBackend;
use crate::config::{TokenConfig, invalid};

const LABEL: &[u8] = b"palisade-consensus";
/// The object identifier 1.3.132.0.10 (SEC 2, A.2.1) in DER.
const SECP256K1: [u8; 7] = [0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x0a];

#[derive(Clone, Copy)]
struct KeyHandles {
    public: ObjectHandle,
    private: ObjectHandle,
}

/// A session, and the handles that are valid in it.
struct Login {
    session: Session,
    pairs: BTreeMap<PublicKey, KeyHandles>,
}

pub(super) struct Pkcs11Token {
    library: Pkcs11,
    label: String,
    pin: RawAuthPin,
    /// Exists after the token has rejected the PIN. Tokens lock or erase themselves after a few attempts,
    /// and restarts of the service would use them up.
    rejection_file: PathBuf,
    login: Option<Login>,
}

impl Pkcs11Token {
    pub(super) fn load(
        home: &Path,
        config: &TokenConfig,
        pin: Zeroizing<Vec<u8>>,
    ) -> Result<Self, Problem> {
        if cfg!(target_feature = "crt-static") {
            return Err(invalid("this build is linked statically, and cannot load a PKCS#11 module")
                .hint("Install the package palisade-signer, or build it with deploy/release/release.sh signer."));
        }
        let library = Pkcs11::new(home.join(&config.module));
        Ok(Self {
            library: library.map_err(|error| invalid(format!("pkcs11.module: {error}")))?,
            label: config.token.clone(),
            pin: RawAuthPin::new(Box::new(pin.to_vec())),
            rejection_file: home.join("pin-rejected"),
            login: None,
        })
    }

    fn log_in(&self) -> Result<Login, Problem> {
        if self.rejection_file.exists() {
            return Err(self.rejected_pin());
        }
        // Many libraries find a token that has returned only when they are initialised again.
        self.library.clone().finalize().ok();
        self.library
            .initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))
            .map_err(failed)?;
        let mut slots = self.library.get_slots_with_token().map_err(failed)?;
        slots.retain(|slot| {
            self.library.get_token_info(*slot).is_ok_and(|it| it.label() == self.label)
        });
        // With several matches, the PIN could use up an attempt of the wrong token.
        let [slot] = slots[..] else {
            return Err(failed(format!("{} tokens have the label {:?}", slots.len(), self.label)));
        };
        let session = self.library.open_rw_session(slot).map_err(failed)?;
        match session.login_with_raw(UserType::User, &self.pin) {
            Ok(()) => Ok(Login { session, pairs: BTreeMap::new() }),
            Err(Error::Pkcs11(
                RvError::PinIncorrect
                | RvError::PinInvalid
                | RvError::PinLenRange
                | RvError::PinLocked,
                _,
            )) => {
                // Without the file, the exit code still keeps the service from restarting.
                file::write_private(&self.rejection_file, b"").ok();
                Err(self.rejected_pin())
            }
            Err(error) => Err(failed(error)),
        }
    }

    fn rejected_pin(&self) -> Problem {
        Problem::new(
            ErrorCode::KeyPassword,
            "the token has rejected the PIN, so it is not tried again",
        )
        .hint(format!("Correct the PIN, and then delete {}.", self.rejection_file.display()))
    }

    /// Does `work` in the open session. If that fails, the session may be lost, so a new one is tried.
    fn with_login<T>(
        &mut self,
        work: impl Fn(&mut Login) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        if let Some(Ok(done)) = self.login.as_mut().map(&work) {
            return Ok(done);
        }
        // The old session is closed before `log_in` initialises the library again.
        self.login = None;
        work(self.login.insert(self.log_in()?))
    }
}

impl Login {
    fn find_pairs(&mut self) -> Result<(), Problem> {
        let find = |class, attribute| {
            self.session.find_objects(&[Attribute::Class(class), attribute]).map_err(failed)
        };
        self.pairs.clear();
        for public in find(ObjectClass::PUBLIC_KEY, Attribute::Label(LABEL.to_vec()))? {
            let (id, key) = self.describe(public)?;
            if let [private] = find(ObjectClass::PRIVATE_KEY, id)?[..] {
                self.pairs.insert(key, KeyHandles { public, private });
            }
        }
        Ok(())
    }

    /// The id and the value of a public key object.
    fn describe(&self, public: ObjectHandle) -> Result<(Attribute, PublicKey), Problem> {
        let wanted = [AttributeType::Id, AttributeType::EcPoint];
        let described = match &self.session.get_attributes(public, &wanted).map_err(failed)?[..] {
            [id, Attribute::EcPoint(point)] => parse_point(point).map(|key| (id.clone(), key)),
            _ => None,
        };
        described.ok_or_else(|| failed("a key with Palisade's label is not a secp256k1 key"))
    }

    fn pair(&mut self, key: &PublicKey) -> Result<KeyHandles, Problem> {
        if !self.pairs.contains_key(key) {
            self.find_pairs()?;
        }
        self.pairs.get(key).copied().ok_or_else(|| unknown_key(key))
    }
}

impl KeyBackend for Pkcs11Token {
    fn list(&mut self) -> Result<Vec<PublicKey>, Problem> {
        self.with_login(|login| login.find_pairs().map(|()| login.pairs.keys().copied().collect()))
    }

    fn generate(&mut self) -> Result<PublicKey, Problem> {
        use Attribute::{
            Decrypt, Derive, EcParams, Extractable, Id, Label, Private, Sensitive, Sign, Token,
            Unwrap, Verify,
        };
        self.with_login(|login| {
            let id = palisade_keystore::format::random::<16>()?;
            let both = [Token(true), Label(LABEL.to_vec()), Id(id.to_vec())];
            let public = [&both[..], &[EcParams(SECP256K1.to_vec()), Verify(true)]].concat();
            // The token never reveals the private key, not even wrapped in another key.
            let secrecy = [Private(true), Sensitive(true), Extractable(false)];
            let private =
                [&both[..], &secrecy, &[Sign(true), Derive(false), Decrypt(false), Unwrap(false)]]
                    .concat();
            let generated =
                login.session.generate_key_pair(&Mechanism::EccKeyPairGen, &public, &private);
            let (public, _) = generated.map_err(failed)?;
            login.describe(public).map(|(_, key)| key)
        })
    }

    fn erase(&mut self, key: &PublicKey) -> Result<(), Problem> {
        self.with_login(|login| {
            let KeyHandles { public, private } = login.pair(key)?;
            // The private key goes first, so an interruption leaves only the harmless half.
            [private, public]
                .into_iter()
                .try_for_each(|it| login.session.destroy_object(it))
                .map_err(failed)
        })
    }

    fn sign_unverified(&mut self, key: &PublicKey, digest: &Digest) -> Result<Signature, Problem> {
        let bytes = self.with_login(|login| {
            let private = login.pair(key)?.private;
            login.session.sign(&Mechanism::Ecdsa, private, digest.as_ref()).map_err(failed)
        })?;
        // A token returns either of the two values of S, and the chain accepts only the lower.
        let signature = ecdsa::Signature::from_slice(&bytes).map_err(failed)?.normalize_s();
        Signature::from_slice(&signature.to_bytes()).map_err(failed)
    }
}

/// The standard wraps the point in a DER octet string, which some tokens leave out.
fn parse_point(bytes: &[u8]) -> Option<PublicKey> {
    let parse = |bytes| ecdsa::VerifyingKey::from_sec1_bytes(bytes).ok();
    let key = parse(bytes).or_else(|| parse(bytes.get(2..)?))?;
    PublicKey::from_slice(key.to_sec1_point(true).as_bytes()).ok()
}

fn failed(error: impl Display) -> Problem {
    Problem::new(ErrorCode::SignerToken, error)
}
