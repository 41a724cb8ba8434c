//! Requests to the admin API of a node on this host, over the unix socket in its home directory.
//!
//! They fail with the problem that the node reports, with `api.unreachable` if there is no answer,
//! and with `api.bad_request` if the answer is malformed.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use palisade_api::admin::CHANGE_RESPONSE_TIMEOUT;
use palisade_api::{ErrorCode, Problem, refuse};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Result;
use crate::transport::parse_response;

const RESPONSE_BYTES_MAX: u64 = 1 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends a `GET` request and parses the response.
pub fn get<T: DeserializeOwned>(socket: &Path, path: &str) -> Result<T> {
    request(socket, "GET", path, "", READ_TIMEOUT)
}

/// Sends a `POST` request with a JSON body, and parses the response.
pub fn post<T: DeserializeOwned>(socket: &Path, path: &str, body: &impl Serialize) -> Result<T> {
    let body =
        serde_json::to_string(body).map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    request(socket, "POST", path, &body, CHANGE_RESPONSE_TIMEOUT)
}

fn request<T: DeserializeOwned>(
    socket: &Path,
    method: &str,
    path: &str,
    body: &str,
    timeout: Duration,
) -> Result<T> {
    let unreachable = |error: std::io::Error| {
        let text = format!("no node runs in this home: {}: {error}", socket.display());
        Problem::new(ErrorCode::ApiUnreachable, text).hint(
            "Start it with palisade node run, or select its home with --home. A node on another host is \
             administered with --admin-api and --cert",
        )
    };
    let mut stream = connect(socket).map_err(unreachable)?;
    stream.set_read_timeout(Some(timeout)).map_err(unreachable)?;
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
    parse_http(&response)
}

/// Connects to a unix socket. Socket paths are limited to 108 bytes, so this function opens the
/// parent directory and uses the short path `/proc/self/fd/<directory>/<name>`.
pub fn connect(socket: &Path) -> std::io::Result<UnixStream> {
    let dir = File::open(socket.parent().unwrap_or(Path::new(".")))?;
    let name = socket.file_name().unwrap_or_default();
    let short = Path::new("/proc/self/fd").join(dir.as_raw_fd().to_string());
    UnixStream::connect(short.join(name))
}

/// Parses an HTTP response into its JSON body, or into the [`Problem`] that it reports. Admin
/// routes never use chunked encoding, so the body is everything after the head.
fn parse_http<T: DeserializeOwned>(response: &[u8]) -> Result<T> {
    let text = String::from_utf8_lossy(response);
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
    let status: u16 = head.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
    parse_response(status, body.as_bytes(), "the admin socket")
}

#[cfg(test)]
mod tests {
    use palisade_api::admin::DrainRequest;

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
