//! The certificate authority in a node's home directory. It issues the server certificate of the API
//! and client certificates for the admin listener; [`crate::tls`] uses them.

mod expiry;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_home::Home;
use palisade_keystore::file::{private_dir, read_private, write_private};
use palisade_pool::access::x509::{self, authority_certificate, params_valid_for};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair, SanType};

pub use expiry::{Expiry, NAMES, RENEWAL_DAYS, WARNING_DAYS, expiries};
pub(crate) use expiry::{of_api, renew};

use crate::tls::{self, ClientRole, PEM_BYTES_MAX};

/// Validity of server and client certificates in days.
pub const LEAF_DAYS: u64 = 90;
const AUTHORITY_NAME: &str = "Palisade node authority";
/// File in the folder `tls` with the host names of the server certificate, one on each line.
const NAMES_FILE: &str = "names";

/// The certificate authority of a home.
#[derive(Debug)]
pub struct Authority {
    dir: PathBuf,
    key: KeyPair,
}

/// The PEM files of an issued certificate.
#[derive(Debug)]
pub struct IssuedCertificate {
    pub certificate: PathBuf,
    pub private_key: PathBuf,
}

impl Authority {
    /// Creates the authority of a home. Fails if the home has one.
    pub fn create(home: &Home) -> Result<Self> {
        let file = home.authority_file();
        if file.exists() {
            refuse!(ErrorCode::FileExists, "{}", file.display());
        }
        private_dir(&home.tls_dir())?;
        let key = KeyPair::generate()?;
        // The certificate marks the authority as existing, so it is written last. An interrupted
        // run can then be repeated.
        write_private(&file.with_extension("key"), key.serialize_pem().as_bytes())?;
        write_private(&file, authority_certificate(AUTHORITY_NAME, &key)?.pem().as_bytes())?;
        Ok(Self { dir: home.tls_dir(), key })
    }

    /// Loads the key of a home's authority, after checking that it matches the certificate.
    pub fn open(home: &Home) -> Result<Self> {
        let file = home.authority_file();
        let key_file = file.with_extension("key");
        tls::load(&file, &key_file)?;
        Ok(Self { dir: home.tls_dir(), key: KeyPair::from_pem(&read_text(&key_file)?)? })
    }

    /// Issues the certificate of the API for `names`, loopback and the address `listen`, and saves
    /// `names` for [`previous_names`].
    pub fn issue_server(&self, names: &[String], listen: IpAddr) -> Result<IssuedCertificate> {
        let issued = self.issue("server", server_params(names, listen)?)?;
        write_private(&self.dir.join(NAMES_FILE), names.join("\n").as_bytes())?;
        Ok(issued)
    }

    /// Issues a certificate that names a role. It overwrites the files of the role's previous
    /// certificate. Copies of that one stay valid: there is no revocation.
    pub fn issue_client(&self, role: ClientRole) -> Result<IssuedCertificate> {
        let mut params = params_valid_for(LEAF_DAYS, Vec::new())?;
        params.subject_alt_names = vec![SanType::URI(role.uri().try_into()?)];
        // The same authority signs the server's certificate. This keeps a client from posing as the
        // server.
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(role.name(), params)
    }

    /// Generates a key and its certificate, and writes them to `NAME.key` and `NAME.pem`.
    fn issue(&self, name: &str, params: CertificateParams) -> Result<IssuedCertificate> {
        let (signed, key) = x509::issue(params, AUTHORITY_NAME, &self.key)?;
        let certificate = self.dir.join(format!("{name}.pem"));
        let private_key = certificate.with_extension("key");
        // Until both files are written they do not match. A node that reloads them meanwhile keeps
        // its old certificate.
        write_private(&private_key, key.serialize_pem().as_bytes())?;
        write_private(&certificate, signed.pem().as_bytes())?;
        Ok(IssuedCertificate { certificate, private_key })
    }
}

/// The host names of the home's server certificate; none if it has no certificate.
pub fn previous_names(home: &Home) -> Result<Vec<String>, Problem> {
    let path = home.tls_dir().join(NAMES_FILE);
    if path.exists() { read_names(&path) } else { Ok(Vec::new()) }
}

/// Parses a DNS name or an IP address, without scheme and port.
pub fn parse_host(text: &str) -> Result<String, String> {
    match rustls::pki_types::ServerName::try_from(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("expected a host name or an IP address, without scheme and port".to_owned()),
    }
}

/// Reads the host names that were saved with the previous server certificate. Errors never quote
/// the file: the caller may run as root, and the owner of the home could have replaced the file
/// with a link to secrets that only root can read.
fn read_names(path: &Path) -> Result<Vec<String>, Problem> {
    let text = read_text(path)?;
    let names: Result<Vec<String>, String> = text.lines().map(parse_host).collect();
    names.map_err(|error| {
        let text = format!("{}: {error}", path.display());
        Problem::new(ErrorCode::TlsCertificate, text).hint("palisade node certs --name HOST")
    })
}

fn read_text(path: &Path) -> Result<String, Problem> {
    let bytes = read_private(path, PEM_BYTES_MAX)?;
    let refused =
        |error| Problem::new(ErrorCode::TlsCertificate, format!("{}: {error}", path.display()));
    String::from_utf8(bytes).map_err(refused)
}

/// Parameters of the server certificate. It is valid for `names`, for loopback, and for the API's
/// address `listen`, to which commands on this host connect.
fn server_params(names: &[String], listen: IpAddr) -> Result<CertificateParams> {
    let local = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
    let names = local.into_iter().chain(names.iter().cloned()).collect();
    let mut params = params_valid_for(LEAF_DAYS, names)?;
    let listen_name = SanType::IpAddress(listen);
    if !listen.is_unspecified() && !params.subject_alt_names.contains(&listen_name) {
        params.subject_alt_names.push(listen_name);
    }
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    Ok(params)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: if the file of names was replaced, its content leaks into no certificate and no error.
    #[test]
    fn names_of_the_last_certificate_are_hosts() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("names");
        write_private(&path, b"node.example\n2001:db8::7").unwrap();
        let names = read_names(&path).unwrap();
        assert_eq!(names, ["node.example", "2001:db8::7"]);
        write_private(&path, b"node.example\nroot:$6$salt:20000").unwrap();
        let problem = read_names(&path).unwrap_err();
        assert_eq!(problem.code, ErrorCode::TlsCertificate);
        assert!(!problem.detail.contains("$6$"), "{}", problem.detail);
    }

    #[test]
    fn the_certificate_has_the_address_of_the_listener_once() {
        for (listen, expected) in [("127.70.1.1", 1), ("127.0.0.1", 1), ("0.0.0.0", 0)] {
            let listen: IpAddr = listen.parse().unwrap();
            let names = server_params(&[], listen).unwrap().subject_alt_names;
            let found = names.iter().filter(|name| **name == SanType::IpAddress(listen));
            assert_eq!(found.count(), expected, "{names:?}");
        }
    }
}
