//! `palisade certs …`: creates a certificate authority in the node's home directory, and issues TLS
//! certificates from it: a server certificate for the API and client certificates for its
//! admin listener.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use anyhow::Result;
use api::{ErrorCode, Exit, Problem, refuse};
use clap::Subcommand;
use keystore::file::{private_dir, read_private, write_private};
use node::clock;
use node::tls::{ClientRole, PEM_BYTES_MAX};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, SanType,
};
use serde_json::json;

use super::Context;

/// Validity of server and client certificates in days.
const LEAF_DAYS: u64 = 90;
/// Validity of the authority's certificate in days.
const AUTHORITY_DAYS: u64 = 3_650;

#[derive(Subcommand, Debug)]
pub(crate) enum CertsCommand {
    /// Create a certificate authority and a certificate for the API in the home's `tls` folder.
    Init {
        /// Host name or IP address, in addition to localhost and `api.listen`; may be repeated.
        #[arg(long = "name", value_name = "HOST", value_parser = parse_host)]
        names: Vec<String>,
    },
    /// Issue a new API certificate from the existing authority, so that clients need no change.
    Rotate {
        /// Host name or IP address, in addition to localhost and `api.listen`; by default the names
        /// of the previous certificate.
        #[arg(long = "name", value_name = "HOST", value_parser = parse_host)]
        names: Vec<String>,
    },
    /// Create a certificate with which a client may use the admin listener (`api.admin_listen`).
    Client {
        /// What the client may do.
        #[arg(value_enum)]
        role: ClientRole,
    },
}

pub(crate) fn run(context: &Context, command: &CertsCommand) -> Result<Exit> {
    let home = &context.home;
    if !home.root().exists() {
        refuse!(ErrorCode::HomeMissing, "no {}", home.root().display());
    }
    let authority = home.authority_file();
    let names_file = home.tls_dir().join("names");
    let (names, is_new) = match command {
        CertsCommand::Init { names } => (names.clone(), true),
        CertsCommand::Rotate { names } if names.is_empty() && names_file.exists() => {
            (read_names(&names_file)?, false)
        }
        CertsCommand::Rotate { names } => (names.clone(), false),
        CertsCommand::Client { role } => return create_client(context, *role),
    };
    if is_new && authority.exists() {
        refuse!(
            ErrorCode::FileExists,
            "{}; use palisade certs rotate to keep this authority",
            authority.display()
        );
    }
    let authority_key = match is_new {
        true => create_authority(&home.tls_dir(), &authority)?,
        false => load_authority(&authority)?,
    };
    let (certificate, private_key) =
        (home.tls_dir().join("server.pem"), home.tls_dir().join("server.key"));
    let server_key = KeyPair::generate()?;
    let issuer = authority_certificate(&authority_key)?;
    let listen = api_listener(context);
    let issued =
        server_params(&names, listen.ip())?.signed_by(&server_key, &issuer, &authority_key)?;
    // Until both files are written they do not match. A node that reloads them meanwhile keeps its
    // old certificate.
    write_private(&private_key, server_key.serialize_pem().as_bytes())?;
    write_private(&certificate, issued.pem().as_bytes())?;
    write_private(&names_file, names.join("\n").as_bytes())?;
    let document = json!({
        "schema": "palisade.certs/1", "authority": authority.display().to_string(),
        "certificate": certificate.display().to_string(),
        "private_key": private_key.display().to_string(), "days": LEAF_DAYS,
    });
    context.output.document(&document, || {
        let next = match is_new {
            true => format!(
                "next: in node.toml, under [api], then restart the node:\n  certificate = \"tls/server.pem\"\n  \
                 private_key = \"tls/server.key\"\n{}clients on other hosts need palisade --ca with a copy of \
                 the authority",
                authorities_setting(&names, listen.port())
            ),
            false => "next: send the node SIGHUP (its pid is in run/lock) to load the new certificate".to_owned(),
        };
        format!(
            "{} is valid for {LEAF_DAYS} days, signed by {}\n{next}",
            certificate.display(),
            authority.display()
        )
    });
    Ok(Exit::Ok)
}

/// Creates a certificate that names a role, signed by the home's authority. It overwrites the files
/// of the role's previous certificate. Copies of that one stay valid: there is no revocation.
fn create_client(context: &Context, role: ClientRole) -> Result<Exit> {
    let home = &context.home;
    let authority_key = load_authority(&home.authority_file())?;
    let issuer = authority_certificate(&authority_key)?;
    let mut params = params_valid_for(LEAF_DAYS, Vec::new())?;
    params.subject_alt_names = vec![SanType::URI(role.uri().try_into()?)];
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate()?;
    let issued = params.signed_by(&key, &issuer, &authority_key)?;
    let certificate = home.tls_dir().join(format!("{}.pem", role.name()));
    let private_key = certificate.with_extension("key");
    write_private(&private_key, key.serialize_pem().as_bytes())?;
    write_private(&certificate, issued.pem().as_bytes())?;
    let document = json!({
        "schema": "palisade.certs-client/1", "role": role.name(), "days": LEAF_DAYS,
        "certificate": certificate.display().to_string(),
        "private_key": private_key.display().to_string(),
    });
    context.output.document(&document, || {
        format!(
            "{} is valid for {LEAF_DAYS} days\nnext: give it and its key to the {}, with a copy of {}",
            certificate.display(),
            role.name(),
            home.authority_file().display()
        )
    });
    Ok(Exit::Ok)
}

/// Creates a certificate authority in the directory `dir` and returns its key.
fn create_authority(dir: &Path, certificate: &Path) -> Result<KeyPair> {
    private_dir(dir)?;
    let key = KeyPair::generate()?;
    let key_file = certificate.with_extension("key");
    write_private(&key_file, key.serialize_pem().as_bytes())?;
    write_private(certificate, authority_certificate(&key)?.pem().as_bytes())?;
    Ok(key)
}

/// Loads the key of an existing authority, after checking that it matches the certificate.
fn load_authority(certificate: &Path) -> Result<KeyPair> {
    let key_file = certificate.with_extension("key");
    node::tls::load(certificate, &key_file)?;
    Ok(KeyPair::from_pem(&read_text(&key_file)?)?)
}

/// Parses a DNS name or an IP address, without scheme and port.
fn parse_host(text: &str) -> Result<String, String> {
    match rustls::pki_types::ServerName::try_from(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("expected a host name or an IP address, without scheme and port".to_owned()),
    }
}

/// Reads the host names that were saved with the previous server certificate. Errors never quote
/// the file: this command may run as root, and the owner of the home could have replaced the file
/// with a link to secrets that only root can read.
fn read_names(path: &Path) -> Result<Vec<String>, Problem> {
    let text = read_text(path)?;
    let names: Result<Vec<String>, String> = text.lines().map(parse_host).collect();
    names.map_err(|error| {
        let text = format!("{}: {error}", path.display());
        Problem::new(ErrorCode::TlsCertificate, text).hint("palisade certs rotate --name HOST")
    })
}

/// Address of the API in the home's configuration, or the default address if that cannot be read.
fn api_listener(context: &Context) -> SocketAddr {
    let loaded = context.home.load_config(context.global.config.as_deref());
    let api = loaded.map(|loaded| loaded.config.api).unwrap_or_default();
    api.listen
}

/// Host and port as in a `Host` header, where IPv6 addresses have brackets.
fn host_header(host: &str, port: u16) -> String {
    match host.parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, port).to_string(),
        Err(_) => format!("{host}:{port}"),
    }
}

/// The line of `node.toml` that lets the API accept requests to these hosts on its port.
/// `api.authorities` are hosts with ports, not certificate authorities.
fn authorities_setting(names: &[String], port: u16) -> String {
    let authorities: Vec<String> =
        names.iter().map(|name| format!("\"{}\"", host_header(name, port))).collect();
    match authorities.is_empty() {
        true => String::new(),
        false => format!(
            "  authorities = [{}]  # host and port in the URLs of clients\n",
            authorities.join(", ")
        ),
    }
}

fn read_text(path: &Path) -> Result<String, Problem> {
    let bytes = read_private(path, PEM_BYTES_MAX)?;
    let refused =
        |error| Problem::new(ErrorCode::TlsCertificate, format!("{}: {error}", path.display()));
    String::from_utf8(bytes).map_err(refused)
}

/// Creates the authority's self-signed certificate. It is also recreated as the issuer for each
/// signing. Clients that trust the original accept the result, because an issued certificate refers
/// only to the authority's key and its fixed name.
fn authority_certificate(key: &KeyPair) -> Result<Certificate> {
    let mut params = params_valid_for(AUTHORITY_DAYS, Vec::new())?;
    let name = "Palisade node authority";
    params.distinguished_name.push(DnType::CommonName, name);
    let intermediates_max = 0;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(intermediates_max));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    Ok(params.self_signed(key)?)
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
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    Ok(params)
}

fn params_valid_for(days: u64, names: Vec<String>) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(names)?;
    let today = clock::unix_seconds() / 86_400;
    let date = |day: u64| -> Result<_> {
        Ok(time::OffsetDateTime::from_unix_timestamp((day * 86_400).try_into()?)?)
    };
    // Valid from yesterday on, for clients whose clocks are behind.
    (params.not_before, params.not_after) = (date(today.saturating_sub(1))?, date(today + days)?);
    Ok(params)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authorities_are_written_as_in_host_headers() {
        let names = ["node.example", "203.0.113.7", "2001:db8::7"].map(str::to_owned);
        let line = authorities_setting(&names, 9_000);
        let expected = r#"["node.example:9000", "203.0.113.7:9000", "[2001:db8::7]:9000"]"#;
        assert!(line.contains(expected), "{line}");
        assert_eq!(authorities_setting(&[], 9_000), "");
    }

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
