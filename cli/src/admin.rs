//! Client of the admin API, for CLI commands.
//!
//! By default it uses the unix socket in the node's home directory. With `--admin-api` it connects
//! to a node on another host over TLS, with the client certificate from `--cert`.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use api::{ErrorCode, Problem, refuse};
use node::home::Home;
use palisade_sdk::{Wallet, parse_response};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::global_options::Global;

const RESPONSE_BYTES_MAX: u64 = 1 << 20;

/// Sends a `POST` request with a JSON body. A request over TLS is signed by `signer`, or by the
/// user's wallet if `signer` is `None`.
pub(crate) fn post<T: DeserializeOwned>(
    context: &Context,
    signer: Option<&Wallet>,
    path: &str,
    body: &impl Serialize,
) -> Result<T> {
    let Some(node) = remote_node(context)? else {
        return socket_request(&context.home, "POST", path, &serde_json::to_string(body)?);
    };
    let chain = node.chain()?;
    let signer = match signer {
        Some(signer) => signer.clone(),
        None => node.wallet(&chain)?,
    };
    Ok(node.transport.signed_by(&signer, chain.id).post(path, body).map_err(with_remote_hint)?)
}

/// Sends a `GET` request and parses the JSON response.
pub(crate) fn get<T: DeserializeOwned>(context: &Context, path: &str) -> Result<T> {
    match remote_node(context)? {
        Some(node) => Ok(node.transport.get(path).map_err(with_remote_hint)?),
        None => socket_request(&context.home, "GET", path, ""),
    }
}

/// The error for a response of the admin API that no correct node sends.
pub(crate) fn false_response(detail: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ApiBadRequest, detail)
        .hint("The node is faulty or runs another release. Check its host before you try again.")
}

/// A client for the admin listener that `--admin-api` names; `None` without that option.
fn remote_node(context: &Context) -> Result<Option<NodeClient>> {
    let global = &context.global;
    if global.admin_api.is_none() {
        return Ok(None);
    }
    if global.cert.is_none() {
        let problem = Problem::new(ErrorCode::Usage, "--admin-api needs --cert");
        let hint = "Create a certificate on the node's host: palisade certs client operator";
        return Err(problem.hint(hint).into());
    }
    let global = Global { api: global.admin_api.clone(), ..global.clone() };
    NodeClient::new(&global, &context.home).map(Some)
}

/// Replaces the default hint of an error, which is written for the public API, with advice for the
/// remote admin listener.
fn with_remote_hint(problem: Problem) -> Problem {
    let hint = match problem.code {
        // The node closes connections with a certificate that it does not accept.
        ErrorCode::ApiUnreachable => {
            "Check the node's api.admin_listen and its firewall. --cert must be issued by the node's own CA and \
             expires after 90 days. Create a new one with palisade certs client operator"
        }
        ErrorCode::AuthRole => {
            "Changes need an operator's certificate, and the node's api.operators must list the signing key: \
             palisade --output json keys list"
        }
        _ => return problem,
    };
    problem.hint(hint)
}

/// Sends one HTTP request over the admin socket of the local node, and parses the response.
fn socket_request<T: DeserializeOwned>(
    home: &Home,
    method: &str,
    path: &str,
    body: &str,
) -> Result<T> {
    let socket = home.admin_socket();
    let unreachable = |error: std::io::Error| {
        let text = format!("no node runs in this home: {}: {error}", socket.display());
        Problem::new(ErrorCode::ApiUnreachable, text).hint(
            "Start it with palisade node run, or select its home with --home. A node on another host is \
             administered with --admin-api and --cert",
        )
    };
    let mut stream = connect(&socket).map_err(unreachable)?;
    stream.set_read_timeout(Some(Duration::from_secs(15)))?;
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: admin\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).map_err(unreachable)?;
    let mut response = Vec::new();
    stream.take(RESPONSE_BYTES_MAX + 1).read_to_end(&mut response).map_err(unreachable)?;
    if u64::try_from(response.len()).unwrap_or(u64::MAX) > RESPONSE_BYTES_MAX {
        refuse!(ErrorCode::ApiBadRequest, "the response has more than {RESPONSE_BYTES_MAX} bytes");
    }
    Ok(parse_http(&response)?)
}

/// Connects to a unix socket. Socket paths are limited to 108 bytes, so this function opens the
/// parent directory and uses the short path `/proc/self/fd/<directory>/<name>`.
fn connect(socket: &Path) -> std::io::Result<UnixStream> {
    let dir = File::open(socket.parent().unwrap_or(Path::new(".")))?;
    let name = socket.file_name().unwrap_or_default();
    let short = Path::new("/proc/self/fd").join(dir.as_raw_fd().to_string());
    UnixStream::connect(short.join(name))
}

/// Parses an HTTP response into its JSON body, or into the [`Problem`] that it reports. Admin
/// routes never use chunked encoding, so the body is everything after the head.
fn parse_http<T: DeserializeOwned>(response: &[u8]) -> Result<T, Problem> {
    let text = String::from_utf8_lossy(response);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let status: u16 = head.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
    parse_response(status, body.as_bytes(), "the admin socket")
}

#[cfg(test)]
mod tests {
    use api::admin::DrainRequest;

    use super::*;

    #[test]
    fn long_socket_paths_work() {
        let dir = tempfile::tempdir().unwrap();
        let deep = dir.path().join("x".repeat(60)).join("y".repeat(60));
        std::fs::create_dir_all(&deep).unwrap();
        let socket = deep.join("admin.sock");
        assert!(connect(&socket).is_err());
        let open = File::open(&deep).unwrap();
        let short = format!("/proc/self/fd/{}/admin.sock", open.as_raw_fd());
        let _listener = std::os::unix::net::UnixListener::bind(short).unwrap();
        connect(&socket).unwrap();
    }

    #[test]
    fn documents_and_problems_are_parsed() {
        let plain = b"HTTP/1.1 200 OK\r\nContent-Length: 11\r\n\r\n{\"on\":true}";
        assert!(parse_http::<DrainRequest>(plain).unwrap().on);
        let problem = Problem::new(ErrorCode::AuthRequired, "x").hint("\x1b[2J");
        let refused = format!("HTTP/1.1 401 No\r\n\r\n{}", problem.to_json_line());
        let found = parse_http::<DrainRequest>(refused.as_bytes()).unwrap_err();
        assert_eq!((found.code, found.hint.as_str()), (ErrorCode::AuthRequired, "\\u{1b}[2J"));
        assert!(parse_http::<DrainRequest>(b"").is_err());
    }

    #[test]
    fn incomplete_responses_are_errors() {
        for body in ["", "{\"on\":", "{}", "busy"] {
            let response = format!("HTTP/1.1 200 OK\r\n\r\n{body}");
            let problem = parse_http::<DrainRequest>(response.as_bytes()).unwrap_err();
            assert_eq!(problem.code, ErrorCode::ApiBadRequest, "{body}");
        }
    }
}
