//! When the certificates of the API expire, and the renewal of the one that the node can issue itself.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use palisade_home::Home;
use palisade_keystore::file::write_private;
use palisade_pool::access::x509;
use rcgen::KeyPair;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use super::{AUTHORITY_NAME, Authority, previous_names, read_text, server_params};
use crate::config::ApiSection;
use crate::tls::{self, ClientRole};

/// The node renews its certificate this long before it expires, as ACME clients do.
pub const RENEWAL_DAYS: u64 = 30;
/// A certificate that expires within this many days causes a warning, because automatic renewal
/// would have replaced it by then.
pub const WARNING_DAYS: u64 = 14;
/// The values of [`Expiry::name`].
pub const NAMES: [&str; 4] = [API, AUTHORITY, "auditor", "operator"];
const API: &str = "api";
const AUTHORITY: &str = "authority";

/// The end of a certificate's validity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    pub name: &'static str,
    /// Seconds since 1970.
    pub seconds: u64,
}

impl Expiry {
    /// Whole days until the expiry; `None` once it has passed.
    pub fn days_left(&self) -> Option<u64> {
        self.seconds.checked_sub(palisade_clock::unix_seconds()).map(|left| left / 86_400)
    }

    /// Whether the API is unreachable once this certificate has expired.
    pub fn is_needed_by_all_clients(&self) -> bool {
        [API, AUTHORITY].contains(&self.name)
    }

    pub fn remedy(&self) -> String {
        match self.name {
            API => "a running node renews a certificate of its own authority, and loads any other once you \
                    replace the file; its log says why it has not"
                .to_owned(),
            AUTHORITY => "delete the folder tls, run palisade node certs, restart the node, and give \
                          clients the new ca.pem"
                .to_owned(),
            role => format!(
                "palisade node certs --client {role}, and hand out the new files; or delete tls/{role}.pem if \
                 nobody needs it"
            ),
        }
    }
}

/// The expiry of each certificate that this configuration depends on, by the files of the home. Of the
/// certificates for a role, it knows the one that was issued last.
pub fn expiries(home: &Home, config: &ApiSection) -> Vec<Expiry> {
    let Some(chain) = config.certificate.as_ref().map(|path| home.root().join(path)) else {
        return Vec::new();
    };
    let has_admin = config.admin_listen.is_some();
    let is_own = is_of_own_authority(home, &chain);
    let mut files = vec![(API, chain)];
    files.extend((has_admin || is_own).then(|| (AUTHORITY, home.authority_file())));
    for role in [ClientRole::Auditor, ClientRole::Operator].into_iter().filter(|_| has_admin) {
        files.push((role.name(), home.tls_dir().join(format!("{}.pem", role.name()))));
    }
    let expiry = |(name, path): &(&'static str, std::path::PathBuf)| {
        Some(Expiry { name, seconds: x509::not_after(&first_certificate(path)?)? })
    };
    files.iter().filter_map(expiry).collect()
}

/// The expiry of the API's certificate, which is given in DER.
pub(crate) fn of_api(certificate: &[u8]) -> Option<Expiry> {
    Some(Expiry { name: API, seconds: x509::not_after(certificate)? })
}

/// Issues the API's certificate anew if the home's authority has signed it, and it expires within
/// [`RENEWAL_DAYS`]. Returns whether it has. The key stays, so a crash cannot leave files that do not match.
pub(crate) fn renew(home: &Home, config: &ApiSection) -> Result<bool> {
    let (Some(chain), Some(key)) = (&config.certificate, &config.private_key) else {
        return Ok(false);
    };
    let chain = home.root().join(chain);
    let key = home.root().join(key);
    let expiry = first_certificate(&chain).and_then(|certificate| of_api(&certificate));
    // A clock that was far ahead has left a certificate that is not valid yet.
    let is_due = expiry.is_some_and(|it| {
        it.days_left().is_none_or(|days| !(RENEWAL_DAYS..=super::LEAF_DAYS).contains(&days))
    });
    if !is_due || !is_of_own_authority(home, &chain) {
        return Ok(false);
    }
    let params = server_params(&previous_names(home)?, config.listen.ip())?;
    let key = KeyPair::from_pem(&read_text(&key)?)?;
    let authority = Authority::open(home)?;
    let renewed = x509::certify(params, &key, AUTHORITY_NAME, &authority.key)?;
    write_private(&chain, renewed.pem().as_bytes())?;
    Ok(true)
}

fn first_certificate(path: &Path) -> Option<CertificateDer<'static>> {
    // Reading a pipe might never end.
    let pem = tls::read(Some(path).filter(|path| path.is_file())?).ok()?;
    CertificateDer::from_pem_slice(&pem).ok()
}

/// Whether the home's authority has signed a server certificate, which may have expired.
fn is_of_own_authority(home: &Home, chain: &Path) -> bool {
    let verify = || {
        let leaf = first_certificate(chain)?;
        let root = first_certificate(&home.authority_file())?;
        let anchors = [webpki::anchor_from_trusted_cert(&root).ok()?];
        let time = UnixTime::since_unix_epoch(Duration::from_secs(x509::not_after(&leaf)?));
        let algorithms = tls::provider().signature_verification_algorithms.all;
        let leaf = EndEntityCert::try_from(&leaf).ok()?;
        let usage = KeyUsage::server_auth();
        let path = leaf.verify_for_usage(algorithms, &anchors, &[], time, usage, None, None);
        Some(path.is_ok())
    };
    verify().unwrap_or(false)
}
