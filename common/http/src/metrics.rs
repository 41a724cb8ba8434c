//! What Prometheus expects of `GET /metrics`, for all programs that serve it.

use std::io::{self, Read as _};
use std::net::TcpListener;
use std::sync::Arc;

use flate2::Compression;
use flate2::bufread::GzEncoder;
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING, HeaderValue, VARY};

use crate::{
    Body, Connections, Limits, Listener, Method, RequestHead, Response, Socket, StatusCode,
    response,
};

/// The media type of Prometheus' text format.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
/// Leaves the file descriptors to the program's real work.
const CONNECTIONS_MAX: usize = 16;

/// Serves the result of `text` at `/metrics`, in plain HTTP to anybody, until the process ends.
///
/// # Errors
/// If the listener's thread cannot be started.
pub fn serve(
    socket: TcpListener,
    text: impl Fn() -> String + Send + Sync + 'static,
) -> io::Result<()> {
    let limits = Limits { connections_max: CONNECTIONS_MAX, ..Limits::default() };
    let listener = Listener::new(Socket::Tcp(socket, None), Connections::new(limits));
    listener.start(Arc::new(move |request, _| {
        Box::pin(std::future::ready(match (&request.method, request.uri.path()) {
            (&Method::GET | &Method::HEAD, "/metrics") => answer(&request, text()),
            _ => response(StatusCode::NOT_FOUND, "text/plain", Body::new("use GET /metrics\n")),
        }))
    }))?;
    Ok(())
}

/// The response to a scrape.
pub fn answer(request: &RequestHead, text: String) -> Response {
    compress(request, response(StatusCode::OK, CONTENT_TYPE, Body::new(text)))
}

/// Compresses a successful response with gzip, if the client accepts that and the body is no stream.
pub fn compress(request: &RequestHead, mut response: Response) -> Response {
    response.headers_mut().insert(VARY, HeaderValue::from_static("accept-encoding"));
    let accepted = request.headers.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    let is_suitable = response.status().is_success() && response.body().remaining().is_some();
    if !is_suitable || !accepted.is_some_and(accepts_gzip) {
        return response;
    }
    let mut compressed = Vec::new();
    let plain = &response.body().unsent[..];
    if GzEncoder::new(plain, Compression::fast()).read_to_end(&mut compressed).is_ok() {
        response.body_mut().unsent = compressed.into();
        response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// An entry with a weight, such as `gzip;q=0`, is ignored: plain text is always acceptable.
fn accepts_gzip(accept_encoding: &str) -> bool {
    accept_encoding.split(',').any(|coding| coding.trim().eq_ignore_ascii_case("gzip"))
}
