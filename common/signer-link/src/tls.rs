//! TLS 1.3 with raw public keys (RFC 7250). Each side pins the other's key, so there is no certificate
//! authority, and nothing expires.

use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use aws_lc_rs::signature::Ed25519KeyPair;
use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file;
use palisade_protocol::digest::{Digest, sha256};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::aws_lc_rs::sign::any_eddsa_type;
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::wire::ALPN;

const KEY_FILE_BYTES_MAX: u64 = 1_024;

/// Identifies a node or a signer: the SHA-256 of its TLS key's `SubjectPublicKeyInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Identity(pub Digest);

impl Identity {
    /// The identity of the key that a peer has presented.
    pub fn of(key: &CertificateDer<'_>) -> Self {
        Self(sha256(key))
    }
}

impl FromStr for Identity {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes)
            .map_err(|_| "an identity has 64 hexadecimal digits")?;
        Ok(Self(Digest(bytes)))
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TryFrom<String> for Identity {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Identity> for String {
    fn from(identity: Identity) -> Self {
        identity.to_string()
    }
}

/// The Ed25519 key with which one side authenticates itself. It signs nothing on the chain.
#[expect(missing_debug_implementations, reason = "a secret")]
pub struct TlsKey(Arc<CertifiedKey>);

impl TlsKey {
    /// Reads a key in PKCS #8 (DER), and first creates the file if it is missing.
    ///
    /// # Errors
    /// If the file cannot be used, or others may read it.
    pub fn open_or_create(path: &Path) -> Result<Self, Problem> {
        if !path.exists() {
            let key =
                Ed25519KeyPair::generate().and_then(|key| key.to_pkcs8v1()).map_err(internal)?;
            file::write_private(path, key.as_ref())?;
        }
        file::check_mode(path)?;
        let der = Zeroizing::new(file::read_private(path, KEY_FILE_BYTES_MAX)?);
        let malformed = || {
            Problem::new(
                ErrorCode::KeyMalformed,
                format!("{} is not an Ed25519 key", path.display()),
            )
            .hint("Delete it to get a new identity, and tell that to the other side.")
        };
        let key = any_eddsa_type(&der.as_slice().into()).map_err(|_| malformed())?;
        let public = key.public_key().ok_or_else(malformed)?.to_vec();
        Ok(Self(Arc::new(CertifiedKey::new(vec![public.into()], key))))
    }

    pub fn identity(&self) -> Identity {
        Identity::of(&self.0.cert[0])
    }

    /// The settings of a node that accepts only this signer.
    pub fn client_config(&self, signer: Identity) -> Result<Arc<ClientConfig>, Problem> {
        let mut config = ClientConfig::builder_with_provider(default_provider().into())
            .with_protocol_versions(&[&TLS13])
            .map_err(internal)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Pinned(vec![signer])))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(
                self.0.clone(),
            )));
        config.alpn_protocols = vec![ALPN.to_vec()];
        // A resumed session would skip the check of the pinned key.
        config.resumption = Resumption::disabled();
        Ok(config.into())
    }

    /// The settings of a signer that accepts only these nodes.
    pub fn server_config(&self, nodes: Vec<Identity>) -> Result<Arc<ServerConfig>, Problem> {
        let mut config = ServerConfig::builder_with_provider(default_provider().into())
            .with_protocol_versions(&[&TLS13])
            .map_err(internal)?
            .with_client_cert_verifier(Arc::new(Pinned(nodes)))
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(self.0.clone())));
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.send_tls13_tickets = 0;
        Ok(config.into())
    }
}

fn internal(error: impl fmt::Display) -> Problem {
    Problem::new(ErrorCode::Internal, error)
}

#[derive(Debug)]
struct Pinned(Vec<Identity>);

impl Pinned {
    /// The peer sees this error as the alert `access_denied`.
    fn check(&self, key: &CertificateDer<'_>) -> Result<(), Error> {
        let is_pinned = self.0.contains(&Identity::of(key));
        if is_pinned {
            Ok(())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }
}

/// The methods that the verifiers of both sides have in common.
macro_rules! verify_raw_ed25519 {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("TLS 1.2 is not offered".to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            key: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = default_provider().signature_verification_algorithms;
            verify_tls13_signature_with_raw_key(
                message,
                &key.as_ref().into(),
                signature,
                &algorithms,
            )
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for Pinned {
    verify_raw_ed25519!();

    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(key).map(|()| ServerCertVerified::assertion())
    }
}

impl ClientCertVerifier for Pinned {
    verify_raw_ed25519!();

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(key).map(|()| ClientCertVerified::assertion())
    }
}
