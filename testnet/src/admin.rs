//! Client for the admin socket of a node, to switch byzantine profiles.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use api::admin::ByzantineRequest;
use protocol::units::Height;

const RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// Switches a node to a byzantine profile, starting at a height, or back to normal if `profile` is `None`.
///
/// # Errors
/// If the admin socket does not respond, or returns an error.
pub(crate) fn set_byzantine(home: &Path, profile: Option<&str>, from_height: u64) -> Result<()> {
    let body =
        ByzantineRequest { profile: profile.map(str::to_owned), from_height: Height(from_height) };
    post(home, "/v1/admin/byzantine", &serde_json::to_string(&body)?)
}

/// Sends an HTTP POST request to `run/admin.sock` in the home of a node.
fn post(home: &Path, path: &str, body: &str) -> Result<()> {
    let run_dir = home.join("run");
    // The path of a Unix socket has at most 108 bytes, and the home can be nested deeply. The
    // path through the folder's file descriptor is always short.
    let folder = File::open(&run_dir).with_context(|| run_dir.display().to_string())?;
    let socket = format!("/proc/self/fd/{}/admin.sock", folder.as_raw_fd());
    let mut stream = UnixStream::connect(socket)
        .with_context(|| format!("no node is running in {}", home.display()))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    write!(
        stream,
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response)?;
    let status = response.split_whitespace().nth(1).unwrap_or("no answer");
    if status.starts_with('2') {
        return Ok(());
    }
    let detail = response.rsplit("\r\n\r\n").next().unwrap_or_default();
    bail!("the admin socket answered {status}: {detail}")
}
