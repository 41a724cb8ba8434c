//! What a handler gets: a [`RequestHead`] and its [`IncomingBody`].

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hyper::body::{Body as _, Bytes, Incoming};
use hyper::{HeaderMap, Method, Uri};
use rustls::pki_types::CertificateDer;

use crate::connections::{Activity, ConnectionHandle};

/// The head of a request, and the connection on which it has arrived.
#[expect(missing_debug_implementations, reason = "headers can hold secrets")]
pub struct RequestHead {
    pub method: Method,
    pub uri: Uri,
    /// Whether the client can tell a streaming body that is cut from a complete one. In HTTP/1.0, both end
    /// with the connection.
    pub takes_chunks: bool,
    pub headers: HeaderMap,
    pub peer: Arc<Peer>,
    pub connection: ConnectionHandle,
}

/// What is known about the other end of a connection.
#[derive(Debug, Default)]
pub struct Peer {
    /// The client's address; `None` on a unix socket.
    pub address: Option<SocketAddr>,
    /// The address to which the client has connected; `None` on a unix socket.
    pub local_address: Option<SocketAddr>,
    /// The client's certificate, if the TLS configuration asks for one. rustls has verified it.
    pub certificate: Option<CertificateDer<'static>>,
    /// On a unix socket, the user id of the process that has connected.
    pub uid: Option<u32>,
}

/// The body of a request, which is received only as fast as the handler reads it. If the handler does
/// not read it to its end, the connection is closed after the response.
#[derive(Debug)]
pub struct IncomingBody {
    incoming: Incoming,
    connection: ConnectionHandle,
    /// Bytes that must arrive before progress is reported again.
    bytes_until_progress: usize,
    pub(crate) is_complete: Arc<AtomicBool>,
}

impl IncomingBody {
    pub(crate) fn new(incoming: Incoming, connection: ConnectionHandle) -> Self {
        let is_complete = Arc::new(AtomicBool::new(incoming.is_end_stream()));
        Self { incoming, connection, bytes_until_progress: 0, is_complete }
    }

    /// The number of bytes that are left to read; `None` for a chunked body.
    pub fn remaining(&self) -> Option<usize> {
        self.incoming.size_hint().exact().map(|bytes| bytes.try_into().unwrap_or(usize::MAX))
    }

    /// Waits for the next piece, of some KiB. Returns `None` at the end.
    ///
    /// # Errors
    /// If the connection ends early, or a chunked body is malformed.
    pub async fn next_piece(&mut self) -> io::Result<Option<Bytes>> {
        // Progress is reported only after a whole portion, so that a byte now and then does not keep the
        // connection alive.
        if self.bytes_until_progress == 0 {
            self.connection.set(Activity::Reading);
            self.bytes_until_progress = self.connection.limits().progress_bytes;
        }
        let frame = std::future::poll_fn(|cx| Pin::new(&mut self.incoming).poll_frame(cx)).await;
        // A frame without data holds the trailers, which end a chunked body.
        let piece = frame.transpose().map_err(io::Error::other)?.and_then(|it| it.into_data().ok());
        let received = piece.as_ref().map_or(0, Bytes::len);
        self.bytes_until_progress = self.bytes_until_progress.saturating_sub(received);
        if piece.is_none() || self.incoming.is_end_stream() {
            self.is_complete.store(true, Ordering::Relaxed);
            self.connection.set(Activity::Serving);
        }
        Ok(piece)
    }

    /// Reports that the handler has to wait before it reads on, so the client does not count as stalled.
    pub fn pause(&mut self) {
        self.connection.set(Activity::Queued);
        self.bytes_until_progress = 0;
    }
}
