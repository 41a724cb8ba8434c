//! TLS settings of a client: the certificate authorities that it trusts, and its own certificate.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{check_mode, read_user_file};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls_native_certs::load_native_certs;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};
use zeroize::Zeroizing;

use crate::error::Result;

/// Maximum size of a PEM file.
const PEM_BYTES_MAX: u64 = 1 << 20;

/// The certificates for `https://` URLs. By default, the system's authorities are trusted.
#[derive(Clone, Debug)]
pub struct Tls {
    /// PEM file with certificate authorities to trust.
    pub authority: Option<PathBuf>,
    /// Whether the authorities of the operating system are trusted too.
    pub system_roots: bool,
    /// PEM file with the client's certificate, for a node's admin listener. The private key is in
    /// the file of the same name with the extension `.key`.
    pub client_certificate: Option<PathBuf>,
}

impl Default for Tls {
    fn default() -> Self {
        Self { authority: None, system_roots: true, client_certificate: None }
    }
}

impl Tls {
    /// These settings for an HTTP client of your own.
    ///
    /// # Errors
    /// If a file cannot be read, or is not the certificate or key that it should be.
    pub fn for_ureq(&self) -> Result<TlsConfig> {
        let mut roots = Vec::new();
        if let Some(path) = &self.authority {
            let hint = "--ca takes a PEM file, such as HOME/tls/ca.pem from palisade node certs";
            roots = parse_certificates(path, &read(path)?).map_err(|error| error.hint(hint))?;
        }
        if self.system_roots {
            roots.extend(load_native_certs().certs);
        }
        let client = self.client_certificate.as_deref().map(read_client_certificate).transpose();
        let client = client.map_err(|problem| {
            problem.hint(
                "--cert takes a certificate from palisade node certs --client. Its private key must be in \
                 the file of the same name with the extension .key and mode 0600",
            )
        })?;
        // The provider is passed explicitly, because rustls has no default if two are linked.
        Ok(TlsConfig::builder()
            .root_certs(RootCerts::new_with_certs(&owned(&roots)))
            .client_cert(client)
            .unversioned_rustls_crypto_provider(Arc::new(default_provider()))
            .build())
    }
}

/// Reads a certificate that `palisade node certs --client` has created, and its private key.
fn read_client_certificate(path: &Path) -> Result<ClientCert> {
    let key_file = path.with_extension("key");
    check_mode(&key_file).map_err(|problem| match problem.code {
        ErrorCode::KeyMode => invalid(&key_file, problem.detail).hint(problem.hint),
        _ => invalid(&key_file, problem.detail),
    })?;
    // Reading a pipe or device might never end.
    if let Some(path) = [path, &key_file].into_iter().find(|path| path.exists() && !path.is_file())
    {
        return Err(invalid(path, "not a regular file"));
    }
    let chain = parse_certificates(path, &read(path)?)?;
    let pem = read(&key_file)?;
    // ureq panics if the certificate and the key do not match, so that is checked first.
    let key = PrivateKeyDer::from_pem_slice(&pem).map_err(|error| invalid(&key_file, error))?;
    CertifiedKey::from_der(chain.clone(), key, &default_provider())
        .map_err(|error| invalid(path, error))?;
    let key = PrivateKey::from_pem(&pem).map_err(|error| invalid(&key_file, error))?;
    Ok(ClientCert::new_with_certs(&owned(&chain), key))
}

fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>> {
    read_user_file(path, PEM_BYTES_MAX, ErrorCode::TlsCertificate).map(Zeroizing::new)
}

fn parse_certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match certificates.map_err(|error| invalid(path, error))? {
        certificates if certificates.is_empty() => Err(invalid(path, "it contains no certificate")),
        certificates => Ok(certificates),
    }
}

fn owned(certificates: &[CertificateDer<'_>]) -> Vec<Certificate<'static>> {
    certificates.iter().map(|der| Certificate::from_der(der).to_owned()).collect()
}

fn invalid(path: &Path, error: impl Display) -> Problem {
    Problem::new(ErrorCode::TlsCertificate, format!("{}: {error}", path.display()))
}
