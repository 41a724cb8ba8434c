//! [`Certificate`]: what HTTPS is served with. It can be replaced while the gateway runs.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{self, as_file_problem};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

pub(super) const HELP: &str = "palisade gateway --help";

pub(crate) struct Certificate {
    certificate_file: PathBuf,
    key_file: PathBuf,
    current: Mutex<Arc<CertifiedKey>>,
}

impl Certificate {
    pub(crate) fn read(certificate_file: &Path, key_file: &Path) -> Result<Self, Problem> {
        Ok(Self {
            current: Mutex::new(read_files(certificate_file, key_file)?),
            certificate_file: certificate_file.to_owned(),
            key_file: key_file.to_owned(),
        })
    }

    /// Reads the files again, for new connections. After an error, the previous certificate stays.
    pub(super) fn reload(&self) -> Result<(), Problem> {
        let renewed = read_files(&self.certificate_file, &self.key_file)?;
        *self.current.lock() = renewed;
        Ok(())
    }

    pub(super) fn server_config(self: Arc<Self>) -> Result<Arc<ServerConfig>, Problem> {
        let builder = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| Problem::new(ErrorCode::Internal, error))?;
        Ok(Arc::new(builder.with_no_client_auth().with_cert_resolver(self)))
    }
}

fn read_files(certificate: &Path, key: &Path) -> Result<Arc<CertifiedKey>, Problem> {
    let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect);
    let chain = chain.map_err(|error| invalid_file(certificate, &error))?;
    file::check_mode(key).map_err(as_file_problem)?;
    let secret = PrivateKeyDer::from_pem_file(key).map_err(|error| invalid_file(key, &error))?;
    let certified = CertifiedKey::from_der(chain, secret, &default_provider());
    certified.map(Arc::new).map_err(|error| invalid_file(certificate, &error))
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current.lock().clone())
    }
}

/// Omits the key.
impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").field("file", &self.certificate_file).finish_non_exhaustive()
    }
}

pub(super) fn invalid_file(path: &Path, why: &dyn std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ConfigInvalid, format!("{}: {why}", path.display())).hint(HELP)
}
