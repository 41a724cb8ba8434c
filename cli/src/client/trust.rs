//! TLS settings of a client: the certificate authorities that it trusts, and its own certificate.

use std::path::Path;

use api::{ErrorCode, Problem};
use node::home::Home;
use node::tls::{self, provider};
use rustls_native_certs::load_native_certs;
use ureq::tls::{Certificate, ClientCert, PemItem, PrivateKey, RootCerts, TlsConfig, parse_pem};

use crate::global_options::Global;

/// Builds the TLS configuration of the API client. With `--ca`, it trusts only the authorities in
/// that file. Otherwise it trusts the system's authorities and the one that `palisade certs init`
/// created in the home directory, if any. `--cert` adds a client certificate.
pub(super) fn tls_config(global: &Global, home: &Home) -> Result<TlsConfig, Problem> {
    let ca_option = global.ca.as_deref();
    let home_ca = home.authority_file();
    let mut roots = Vec::new();
    if let Some(path) = ca_option.or_else(|| home_ca.exists().then_some(home_ca.as_path())) {
        roots = read_certificates(path)?;
    }
    if ca_option.is_none() {
        let system = load_native_certs().certs;
        roots.extend(system.iter().map(|der| Certificate::from_der(der).to_owned()));
    }
    let client = global.cert.as_deref().map(read_client_certificate);
    Ok(TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(&roots))
        .client_cert(client.transpose()?)
        .unversioned_rustls_crypto_provider(provider())
        .build())
}

fn read_certificates(path: &Path) -> Result<Vec<Certificate<'static>>, Problem> {
    let invalid = |text: String| {
        Problem::new(ErrorCode::TlsCertificate, format!("{}: {text}", path.display()))
            .hint("--ca takes a PEM file, such as HOME/tls/ca.pem from palisade certs init")
    };
    let bytes = tls::read(path)?;
    let items = parse_pem(&bytes).collect::<Result<Vec<_>, _>>();
    let items = items.map_err(|error| invalid(error.to_string()))?;
    let certificates = items.into_iter().filter_map(|item| match item {
        PemItem::Certificate(certificate) => Some(certificate),
        _ => None,
    });
    let certificates: Vec<_> = certificates.collect();
    match certificates.is_empty() {
        true => Err(invalid("it contains no certificate".to_owned())),
        false => Ok(certificates),
    }
}

/// Reads a certificate that `palisade certs client` has created, and its private key.
fn read_client_certificate(path: &Path) -> Result<ClientCert, Problem> {
    let with_hint = |problem: Problem| {
        problem.hint(
            "--cert takes a certificate from palisade certs client. Its private key must be in the \
             file of the same name with the extension .key and mode 0600",
        )
    };
    let key_file = path.with_extension("key");
    // Check first that the certificate and the key match, because ureq panics if they do not.
    tls::load(path, &key_file).map_err(with_hint)?;
    let key = PrivateKey::from_pem(&tls::read(&key_file)?)
        .map_err(|error| with_hint(Problem::new(ErrorCode::TlsCertificate, error)))?;
    Ok(ClientCert::new_with_certs(&read_certificates(path)?, key))
}
