//! `palisade node certs`: creates a certificate authority in the node's home directory, and issues TLS
//! certificates from it: a server certificate for the API and client certificates for its
//! admin listener.

use std::net::{IpAddr, SocketAddr};

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, refuse};
use palisade_node::certificates::{Authority, LEAF_DAYS, parse_host, previous_names};
use palisade_node::home::NodeHome as _;
use palisade_node::tls::ClientRole;
use serde::Serialize;

use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct CertsArgs {
    /// Host name or IP address of the API, in addition to localhost and `api.listen`; may be repeated. By
    /// default, the names of the previous certificate are kept.
    #[arg(long = "name", value_name = "HOST", value_parser = parse_host)]
    names: Vec<String>,
    /// Issue a certificate with which a client may use the admin listener (`api.admin_listen`), and leave that
    /// of the API as it is.
    #[arg(long, value_enum, value_name = "ROLE", conflicts_with = "names")]
    client: Option<ClientRole>,
}

#[derive(Serialize)]
struct ServerCertificate {
    schema: &'static str,
    authority: String,
    certificate: String,
    private_key: String,
    days: u64,
}

#[derive(Serialize)]
struct ClientCertificate {
    schema: &'static str,
    role: &'static str,
    certificate: String,
    private_key: String,
    days: u64,
}

pub(super) fn run(context: &Context, args: &CertsArgs) -> Result<Exit> {
    let home = &context.home;
    if !home.root().exists() {
        refuse!(ErrorCode::HomeMissing, "no {}", home.root().display());
    }
    if let Some(role) = args.client {
        return create_client(context, role);
    }
    let names = if args.names.is_empty() { previous_names(home)? } else { args.names.clone() };
    let is_first = !home.authority_file().exists();
    let authority = if is_first { Authority::create(home)? } else { Authority::open(home)? };
    let listen = api_listener(context);
    let issued = authority.issue_server(&names, listen.ip())?;
    let document = ServerCertificate {
        schema: "palisade.certs/1",
        authority: home.authority_file().display().to_string(),
        certificate: issued.certificate.display().to_string(),
        private_key: issued.private_key.display().to_string(),
        days: LEAF_DAYS,
    };
    context.output.document(&document, || {
        let next = match is_first {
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
            document.certificate, document.authority
        )
    });
    Ok(Exit::Ok)
}

fn create_client(context: &Context, role: ClientRole) -> Result<Exit> {
    let home = &context.home;
    let issued = Authority::open(home)?.issue_client(role)?;
    let document = ClientCertificate {
        schema: "palisade.certs-client/1",
        role: role.name(),
        certificate: issued.certificate.display().to_string(),
        private_key: issued.private_key.display().to_string(),
        days: LEAF_DAYS,
    };
    context.output.document(&document, || {
        format!(
            "{} is valid for {LEAF_DAYS} days\nnext: give it and its key to the {}, with a copy of {}",
            document.certificate, role.name(),
            home.authority_file().display()
        )
    });
    Ok(Exit::Ok)
}

/// Address of the API in the home's configuration, or the default address if that cannot be read.
fn api_listener(context: &Context) -> SocketAddr {
    context
        .home
        .load_config(context.global.config.as_deref())
        .map(|loaded| loaded.config.api)
        .unwrap_or_default()
        .listen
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
}
