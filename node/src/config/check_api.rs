//! Validates the section `[api]` of `node.toml`: listen addresses, TLS files, accepted `Host`
//! headers and authorised keys. [`Config::check`] calls it.

use std::net::SocketAddr;

use actix_web::http::uri::Authority;
use api::ErrorCode;
use protocol::keys::PublicKey;

use super::Config;
use super::check::{CheckResult, InvalidValue, check_each, conflict};

impl Config {
    /// Checks the values of `[api]`. A local chain is a development chain, whose nodes may only
    /// listen on loopback.
    pub(super) fn check_api(&self, is_local_chain: bool) -> CheckResult {
        let api = &self.api;
        if api.certificate.is_some() != api.private_key.is_some() {
            let text = "certificate and private_key must be set together";
            return Err(InvalidValue::new("api.certificate", text.to_owned()));
        }
        let may_leave_loopback = api.allow_plain || api.certificate.is_some();
        check_listener("api.listen", api.listen, may_leave_loopback, is_local_chain)?;
        if let Some(listen) = api.admin_listen {
            self.check_admin_listener(listen, is_local_chain)?;
        }
        check_each("api.authorities", &api.authorities, check_authority)?;
        check_each("api.auditors", &api.auditors, check_public_key)?;
        check_each("api.operators", &api.operators, check_public_key)
    }

    fn check_admin_listener(&self, listen: SocketAddr, is_local_chain: bool) -> CheckResult {
        let key = "api.admin_listen";
        if self.api.certificate.is_none() {
            let text = "needs certificate and private_key: palisade certs init creates them";
            return Err(InvalidValue::new(key, text.to_owned()));
        }
        for (section, other) in [("api", self.api.listen), ("metrics", self.metrics.listen)] {
            if conflict(listen, other) {
                let text = format!("{listen} is also the address of {section}.listen");
                return Err(InvalidValue::new(key, text));
            }
        }
        // The admin listener always uses TLS.
        let may_leave_loopback = true;
        check_listener(key, listen, may_leave_loopback, is_local_chain)
    }
}

/// Checks that `listen` is a loopback address, unless `may_leave_loopback` is set (the listener
/// uses TLS, or the configuration allows plaintext). Local chains accept only loopback addresses.
pub(super) fn check_listener(
    key: &str,
    listen: SocketAddr,
    may_leave_loopback: bool,
    is_local_chain: bool,
) -> CheckResult {
    let invalid = |code, text| InvalidValue { code, key: key.to_owned(), text };
    if listen.ip().is_loopback() {
        return Ok(());
    }
    if !may_leave_loopback {
        let text = format!("{listen} is off loopback and not encrypted");
        return Err(invalid(ErrorCode::ConfigPlain, text));
    }
    match is_local_chain {
        true => {
            let text = format!("{listen} is off loopback, which local chains do not allow");
            Err(invalid(ErrorCode::ConfigChain, text))
        }
        false => Ok(()),
    }
}

/// Checks an expected `Host` header: a name or an address, with the port unless it is the default.
fn check_authority(text: &str) -> Result<(), String> {
    let parsed: Result<Authority, _> = text.parse();
    match parsed {
        Ok(authority) if !text.contains('@') && !authority.host().is_empty() => Ok(()),
        _ => Err(format!(
            "{text:?} is not a Host header: write name, or name:port if clients send a port"
        )),
    }
}

fn check_public_key(text: &str) -> Result<(), String> {
    let parsed: Result<PublicKey, _> = text.parse();
    parsed.map(drop).map_err(|_| {
        format!(
            "{text:?} is not a public key: copy its 66 hex digits from palisade --output json keys list"
        )
    })
}
