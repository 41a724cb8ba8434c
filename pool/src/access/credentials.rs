//! A member's folder with its key, its certificate and the certificate of the authority.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_keystore::file::read_limited;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use x509_parser::extensions::GeneralName;
use zeroize::Zeroizing;

use super::{AccessError, Member};

pub(super) const AUTHORITY_FILE: &str = "ca.pem";
pub(super) const CERTIFICATE_FILE: &str = "cert.pem";
pub(super) const KEY_FILE: &str = "key.pem";
const PEM_BYTES_MAX: u64 = 64 << 10;

/// What a certificate states. Times are in seconds since 1970.
pub(super) struct CertificateInfo {
    pub(super) not_before: u64,
    pub(super) not_after: u64,
    pub(super) member: Option<Member>,
    pub(super) public_key: Vec<u8>,
}

impl CertificateInfo {
    /// Reads a certificate in DER without verifying it.
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let extension = certificate.subject_alternative_name().ok()?;
        let mut names = extension.iter().flat_map(|names| &names.value.general_names);
        let member = names.find_map(|name| match name {
            GeneralName::URI(uri) => Member::from_uri(uri),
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

/// The contents of a member's folder.
pub(super) struct Credentials {
    pub(super) member: Member,
    pub(super) tls: Arc<ClientConfig>,
    dir: PathBuf,
    own: CertificateInfo,
    authority: CertificateInfo,
}

impl Credentials {
    /// Reads the folder. Modes and links are not checked, because Kubernetes and systemd choose them.
    pub(super) fn load(dir: &Path) -> Result<Self, AccessError> {
        let (root, authority) = read_certificate(dir, AUTHORITY_FILE)?;
        let (certificate, own) = read_certificate(dir, CERTIFICATE_FILE)?;
        let member = own.member.clone();
        let member = member.ok_or_else(|| unusable(dir, "not those of a node or a worker"))?;
        let tls = client_config(root, certificate, read_pem(dir, KEY_FILE)?);
        let tls = Arc::new(tls.map_err(|error| unusable(dir, error))?);
        Ok(Self { member, tls, dir: dir.to_owned(), own, authority })
    }

    /// When the first of the two certificates expires, in seconds since 1970.
    pub(super) fn expiry(&self) -> u64 {
        self.own.not_after.min(self.authority.not_after)
    }

    /// Checks that they belong to `member`, and are valid at the time `now_seconds`.
    pub(super) fn check(&self, member: &Member, now_seconds: u64) -> Result<(), AccessError> {
        let dir = self.dir.clone();
        if self.member != *member {
            Err(AccessError::WrongMember { dir, found: self.member.clone() })
        } else if now_seconds > self.authority.not_after {
            Err(AccessError::AuthorityExpired { expiry: self.authority.not_after })
        } else if now_seconds > self.own.not_after {
            Err(AccessError::Expired { dir, expiry: self.own.not_after })
        } else if now_seconds < self.own.not_before {
            Err(AccessError::NotYetValid)
        } else {
            Ok(())
        }
    }
}

fn client_config(
    root: CertificateDer<'static>,
    certificate: CertificateDer<'static>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add(root)?;
    ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate], key)
}

fn read_certificate(
    dir: &Path,
    file: &str,
) -> Result<(CertificateDer<'static>, CertificateInfo), AccessError> {
    let der: CertificateDer<'static> = read_pem(dir, file)?;
    let info = CertificateInfo::parse(&der).ok_or_else(|| malformed(dir, file))?;
    Ok((der, info))
}

fn read_pem<T: PemObject>(dir: &Path, file: &str) -> Result<T, AccessError> {
    let bytes = read_limited(&dir.join(file), PEM_BYTES_MAX);
    let bytes = Zeroizing::new(bytes.map_err(|problem| unusable(dir, problem.detail))?);
    // The parser's error could quote a line of the key.
    T::from_pem_slice(&bytes).map_err(|_| malformed(dir, file))
}

fn malformed(dir: &Path, file: &str) -> AccessError {
    unusable(dir, format_args!("{file} is malformed"))
}

fn unusable(dir: &Path, cause: impl Display) -> AccessError {
    AccessError::Credentials { dir: dir.to_owned(), cause: cause.to_string() }
}
