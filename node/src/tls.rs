//! TLS for the node's HTTP listeners: the reloadable server certificate, and the verification of
//! client certificates on the admin listener. Only TLS 1.3 is supported.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::errno::Errno;
use nix::unistd::{AccessFlags, access};
use palisade_api::{ErrorCode, Problem};
use palisade_home::Home;
use palisade_keystore::file::{check_mode, read_user_file};
use parking_lot::RwLock;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, ServerConfig};
use webpki::EndEntityCert;

use crate::certificates::{self, Expiry};
use crate::config::ApiSection;

/// Maximum size of a PEM file.
pub const PEM_BYTES_MAX: u64 = 1 << 20;

/// Maximum size of a certificate chain. Clients abort handshakes above 64 KiB.
const CHAIN_BYTES_MAX: usize = 32 << 10;

/// The cryptography provider for TLS. It is passed explicitly, because two providers are linked and
/// rustls then has no default.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// Role of a client of the admin listener. Its certificate contains the role as a URI.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ClientRole {
    /// May only read.
    Auditor,
    /// May read, and make changes that are also signed by an operator's wallet.
    Operator,
}

impl ClientRole {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Auditor => "auditor",
            Self::Operator => "operator",
        }
    }

    /// The subject alternative name of certificates for this role.
    pub fn uri(self) -> String {
        format!("palisade:role:{}", self.name())
    }

    /// The role that a certificate names; if it names both, the less privileged `Auditor`. The
    /// caller must have verified the certificate's issuer.
    pub fn from_certificate(certificate: &CertificateDer<'_>) -> Option<Self> {
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let mut roles = [Self::Auditor, Self::Operator].into_iter();
        roles.find(|role| certificate.valid_uri_names().any(|name| name == role.uri()))
    }
}

/// The certificate of the API, which can be reloaded from its files.
#[derive(Debug)]
pub struct ApiCertificate {
    chain: PathBuf,
    key: PathBuf,
    current: RwLock<Arc<CertifiedKey>>,
}

impl ApiCertificate {
    /// Loads the configured certificate; `None` if the API does not use TLS.
    pub fn open(home: &Home, config: &ApiSection) -> Result<Option<Arc<Self>>, Problem> {
        let (Some(chain), Some(key)) = (&config.certificate, &config.private_key) else {
            return Ok(None);
        };
        let chain = home.root().join(chain);
        let key = home.root().join(key);
        check_access(home, [&chain, &key])?;
        let current = RwLock::new(load(&chain, &key)?);
        Ok(Some(Arc::new(Self { chain, key, current })))
    }

    /// Reloads the files for new connections. After an error, the old certificate stays in use.
    ///
    /// # Errors
    /// If the files cannot be read or used.
    pub(crate) fn reload(&self) -> Result<(), Problem> {
        let new = load(&self.chain, &self.key)?;
        *self.current.write() = new;
        Ok(())
    }

    /// The expiry of the certificate that new connections get.
    pub(crate) fn expiry(&self) -> Option<Expiry> {
        let current = self.current.read();
        certificates::of_api(current.cert.first()?)
    }

    /// The TLS configuration of a listener with this certificate.
    pub(crate) fn server_config(self: &Arc<Self>) -> Result<ServerConfig, rustls::Error> {
        let config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_no_client_auth()
            .with_cert_resolver(self.clone());
        Ok(config)
    }

    /// As [`Self::server_config`], but requires a client certificate that was issued by the
    /// certificate authority in the PEM file `authority`. [`Self::reload`] does not reread it.
    ///
    /// # Errors
    /// If the file cannot be read or used.
    pub(crate) fn admin_config(
        self: &Arc<Self>,
        authority: &Path,
    ) -> Result<ServerConfig, Problem> {
        let invalid = |error: &dyn std::fmt::Display| {
            Problem::new(ErrorCode::TlsCertificate, format!("{}: {error}", authority.display()))
        };
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(&read(authority)?) {
            let certificate = certificate.map_err(|error| invalid(&error))?;
            roots.add(certificate).map_err(|error| invalid(&error))?;
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider())
            .build()
            .map_err(|error| invalid(&error))?;
        let config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| invalid(&error))?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(self.clone());
        Ok(config)
    }
}

impl ResolvesServerCert for ApiCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let current = self.current.read();
        Some(current.clone())
    }
}

/// Fails with `storage.denied` if one of the files is in the home directory and this user may not
/// read it. `Home::explain_denial` later adds the file's owner and a remedy to that error. It
/// searches only the home directory, so other files are left to fail in [`load`].
fn check_access(home: &Home, paths: [&Path; 2]) -> Result<(), Problem> {
    let is_denied = |path: &&Path| {
        path.starts_with(home.root()) && access(*path, AccessFlags::R_OK) == Err(Errno::EACCES)
    };
    if let Some(path) = paths.into_iter().find(is_denied) {
        let text = format!("cannot read {}", path.display());
        return Err(Problem::new(ErrorCode::StorageDenied, text));
    }
    Ok(())
}

/// Reads a certificate with its key, and checks that they belong together. Rejects a key file to which
/// other users have access.
pub fn load(chain: &Path, key: &Path) -> Result<Arc<CertifiedKey>, Problem> {
    let invalid = |path: &Path, error: &dyn std::fmt::Display| {
        Problem::new(ErrorCode::TlsCertificate, format!("{}: {error}", path.display()))
    };
    check_mode(key).map_err(|problem| match problem.code {
        ErrorCode::KeyMode => invalid(key, &problem.detail).hint(problem.hint),
        _ => invalid(key, &problem.detail),
    })?;
    for path in [chain, key] {
        // Reading a pipe or device might never end.
        if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(invalid(path, &"not a regular file"));
        }
    }
    let certificates = CertificateDer::pem_slice_iter(&read(chain)?)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| invalid(chain, &error))?;
    if certificates.is_empty() {
        return Err(invalid(chain, &"contains no certificate"));
    }
    let length: usize = certificates.iter().map(|certificate| certificate.len()).sum();
    if length > CHAIN_BYTES_MAX {
        let text = format!("{length} bytes of certificates, at most {CHAIN_BYTES_MAX} allowed");
        return Err(invalid(chain, &text));
    }
    let secret =
        PrivateKeyDer::from_pem_slice(&read(key)?).map_err(|error| invalid(key, &error))?;
    let certified = CertifiedKey::from_der(certificates, secret, &provider());
    certified.map(Arc::new).map_err(|error| invalid(chain, &error))
}

/// The URL at which commands on the node's host reach its API.
///
/// That is [`ApiSection::url`], unless the certificate lacks its address. No public authority
/// certifies a loopback address, so the first of `api.authorities` that the certificate has is used
/// then. An unusable certificate changes nothing here, because the node reports that.
pub fn own_url(home: &Home, config: &ApiSection, listening: SocketAddr) -> String {
    let by_address = config.url(listening);
    let certificate = config.certificate.as_ref().and_then(|chain| {
        let path = Some(home.root().join(chain)).filter(|path| path.is_file())?;
        CertificateDer::from_pem_slice(&read(&path).ok()?).ok()
    });
    let Some(certificate) = certificate else {
        return by_address;
    };
    let by_name = config.authorities.iter().map(|authority| format!("https://{authority}"));
    let mut urls = std::iter::once(by_address.clone()).chain(by_name);
    urls.find(|url| has_host_of(&certificate, url)).unwrap_or(by_address)
}

/// Whether a certificate is valid for the host of an `https://` URL without a path.
fn has_host_of(certificate: &CertificateDer<'_>, url: &str) -> bool {
    let authority = url.trim_start_matches("https://");
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => authority,
    };
    let Ok(name) = ServerName::try_from(host.trim_matches(['[', ']'])) else {
        return false;
    };
    EndEntityCert::try_from(certificate)
        .is_ok_and(|certificate| certificate.verify_is_valid_for_subject_name(&name).is_ok())
}

/// Reads a PEM file. Its bytes are zeroed when they are dropped.
pub fn read(path: &Path) -> Result<zeroize::Zeroizing<Vec<u8>>, Problem> {
    read_user_file(path, PEM_BYTES_MAX, ErrorCode::TlsCertificate).map(zeroize::Zeroizing::new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_keystore::file::write_private;

    fn issue(dir: &Path) {
        let generated = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let key = generated.key_pair.serialize_pem();
        write_private(&dir.join("key"), key.as_bytes()).unwrap();
        write_private(&dir.join("chain"), generated.cert.pem().as_bytes()).unwrap();
    }

    /// Goal: commands on the node's host work with the certificate of a public authority, which has
    /// only public names.
    #[test]
    fn own_url_has_a_host_of_the_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let config = ApiSection {
            certificate: Some("chain".into()),
            authorities: vec!["proxy.example".to_owned(), "node.example:8645".to_owned()],
            ..ApiSection::default()
        };
        for (names, listening, url) in [
            (&["node.example"][..], "0.0.0.0:8645", "https://node.example:8645"),
            (&["proxy.example"], "10.0.0.1:8645", "https://proxy.example"),
            (&["node.example", "127.0.0.1"], "0.0.0.0:8645", "https://127.0.0.1:8645"),
            (&["node.example", "::1"], "[::]:8645", "https://[::1]:8645"),
            (&["other.example"], "0.0.0.0:8645", "https://127.0.0.1:8645"),
        ] {
            let names = Vec::from_iter(names.iter().copied().map(str::to_owned));
            let generated = rcgen::generate_simple_self_signed(names).unwrap();
            std::fs::write(dir.path().join("chain"), generated.cert.pem()).unwrap();
            assert_eq!(own_url(&Home::at(dir.path()), &config, listening.parse().unwrap()), url);
        }
    }

    /// Goal: with invalid new files, the old certificate stays in use and the error names the
    /// cause.
    #[test]
    fn failed_reload_keeps_the_old_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        issue(dir);
        let config = ApiSection {
            certificate: Some("chain".into()),
            private_key: Some("key".into()),
            ..ApiSection::default()
        };
        let certificate = ApiCertificate::open(&Home::at(dir), &config).unwrap().unwrap();
        let served = || certificate.current.read().cert[0].clone();
        let first = served();
        let old_chain = std::fs::read(dir.join("chain")).unwrap();
        issue(dir);
        let new_chain = std::fs::read(dir.join("chain")).unwrap();
        // The old chain is invalid now, because it does not match the new key.
        for bad_chain in [&old_chain[..], b"nonsense", b""] {
            std::fs::write(dir.join("chain"), bad_chain).unwrap();
            let problem = certificate.reload().unwrap_err();
            assert!(problem.detail.contains("chain"), "{}", problem.detail);
            assert_eq!(served(), first);
        }
        std::fs::write(dir.join("chain"), new_chain).unwrap();
        certificate.reload().unwrap();
        assert_ne!(served(), first);
    }
}
