//! The one file that a member needs. Its first line is `broker: HOST:PORT`, which TLS libraries skip. Then
//! follow, in PEM, the member's key, its certificate and the certificate of the authority.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_keystore::file::{check_mode, read_limited};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use x509_parser::extensions::GeneralName;
use zeroize::Zeroizing;

use super::{AccessError, BrokerAddress, PoolMember};

pub(super) const BROKER_PREFIX: &str = "broker: ";
const PEM_BYTES_MAX: u64 = 64 << 10;

/// What a certificate states. Times are in seconds since 1970.
pub(super) struct CertificateInfo {
    pub(super) not_before: u64,
    pub(super) not_after: u64,
    pub(super) member: Option<PoolMember>,
    pub(super) public_key: Vec<u8>,
}

impl CertificateInfo {
    /// Reads a certificate in DER without verifying it.
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let extension = certificate.subject_alternative_name().ok()?;
        let mut names = extension.iter().flat_map(|names| &names.value.general_names);
        let member = names.find_map(|name| match name {
            GeneralName::URI(uri) => PoolMember::from_uri(uri),
            _ => None,
        });
        Some(Self {
            not_before: certificate.validity().not_before.timestamp().try_into().ok()?,
            not_after: certificate.validity().not_after.timestamp().try_into().ok()?,
            member,
            public_key: certificate.public_key().raw.to_vec(),
        })
    }
}

/// The contents of a member's file.
pub(super) struct Credentials {
    pub(super) member: PoolMember,
    pub(super) tls: Arc<ClientConfig>,
    pub(super) broker: BrokerAddress,
    file: PathBuf,
    own: CertificateInfo,
    authority: CertificateInfo,
}

impl Credentials {
    /// Reads the file, and refuses it if other users have access to it. Symbolic links are followed,
    /// because Kubernetes mounts secrets with them.
    pub(super) fn load(file: &Path) -> Result<Self, AccessError> {
        let unusable = |cause| AccessError::Credentials { file: file.to_owned(), cause };
        let bytes = read_limited(file, PEM_BYTES_MAX).map_err(|it| unusable(it.detail))?;
        let credentials = Self::parse(file, &Zeroizing::new(bytes))
            .map_err(|error| unusable(error.to_string()))?;
        check_mode(file)
            .map_err(|it| AccessError::Exposed { cause: it.detail, remedy: it.hint })?;
        Ok(credentials)
    }

    /// Errors of the parsers are replaced, because they could quote a line of the key.
    fn parse(file: &Path, bytes: &[u8]) -> Result<Self, Box<dyn Error>> {
        let line = str::from_utf8(bytes)?.lines().next();
        let broker = line.and_then(|line| line.strip_prefix(BROKER_PREFIX)?.parse().ok());
        let broker = broker.ok_or("the first line names no broker")?;
        let key = PrivateKeyDer::from_pem_slice(bytes).map_err(|_| "no key")?;
        let mut chain = CertificateDer::pem_slice_iter(bytes)
            .map_while(Result::ok)
            .map_while(|der| Some((CertificateInfo::parse(&der)?, der)));
        let (own, certificate) = chain.next().ok_or("no certificate")?;
        let (authority, root) = chain.next().ok_or("no certificate of the authority")?;
        let member = own.member.clone().ok_or("not those of a node or a worker")?;
        let mut roots = RootCertStore::empty();
        roots.add(root)?;
        let tls = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate], key)?;
        Ok(Self { member, tls: Arc::new(tls), broker, file: file.to_owned(), own, authority })
    }

    /// When the first of the two certificates expires, in seconds since 1970.
    pub(super) fn expiry(&self) -> u64 {
        self.own.not_after.min(self.authority.not_after)
    }

    /// Checks that they belong to `member`, and are valid at the time `now_seconds`.
    pub(super) fn check(&self, member: &PoolMember, now_seconds: u64) -> Result<(), AccessError> {
        let file = self.file.clone();
        if self.member != *member {
            Err(AccessError::WrongMember { file, found: self.member.clone() })
        } else if now_seconds > self.authority.not_after {
            Err(AccessError::AuthorityExpired { expiry: self.authority.not_after })
        } else if now_seconds > self.own.not_after {
            Err(AccessError::Expired { file, expiry: self.own.not_after })
        } else if now_seconds < self.own.not_before {
            Err(AccessError::NotYetValid)
        } else {
            Ok(())
        }
    }
}
