//! Minimal HTTP client that can send any bytes from any address of this host.

use std::io::{Read, Write};
use std::net::{SocketAddrV4, TcpStream};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, socket};

/// Timeout for a response, long enough for a busy machine.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Connects from the local IP address `source` to `target`, which is `ip:port`.
pub(crate) fn connect_from(source: &str, target: &str) -> TcpStream {
    let socket =
        socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None).unwrap();
    let socket_address = |text: &str| SockaddrIn::from(text.parse::<SocketAddrV4>().unwrap());
    bind(socket.as_raw_fd(), &socket_address(&format!("{source}:0"))).unwrap();
    connect(socket.as_raw_fd(), &socket_address(target)).unwrap();
    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
    stream
}

/// Sends a raw request, and returns the status and the whole response. The status is 0 if no HTTP
/// response arrives.
pub(crate) fn http_exchange(mut stream: impl Read + Write, request: &[u8]) -> (u16, String) {
    // A server that rejects the head of a request may close before the rest was sent.
    let _refused = stream.write_all(request).is_err();
    let (mut response, mut bytes) = (Vec::new(), vec![0; 64 << 10]);
    // A server that closes with unread data resets the connection, so a read error only ends the
    // response.
    while !is_complete(&response) {
        match stream.read(&mut bytes) {
            Ok(read @ 1..) => response.extend_from_slice(&bytes[..read]),
            Ok(_) | Err(_) => break,
        }
    }
    let text = String::from_utf8_lossy(&response).into_owned();
    let status = text.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
    (status, text)
}

/// Whether a response is complete according to its `Content-Length`; the server may keep the
/// connection open. An event stream counts as complete after its headers.
fn is_complete(response: &[u8]) -> bool {
    let Some(head) = response.windows(4).position(|bytes| bytes == b"\r\n\r\n") else {
        return false;
    };
    let text = String::from_utf8_lossy(&response[..head]).to_ascii_lowercase();
    if text.contains("content-type: text/event-stream") {
        return true;
    }
    let mut lengths = text.lines().filter_map(|line| line.strip_prefix("content-length:"));
    let length = lengths.next().and_then(|text| text.trim().parse().ok());
    length.is_some_and(|length: usize| response.len() >= head + 4 + length)
}
