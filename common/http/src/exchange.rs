//! The requests and responses of one connection: runs hyper on it, and tells the table of connections
//! how far each exchange is.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use hyper::body::{Bytes, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::sync::watch;

use crate::connections::{Activity, ConnectionHandle};
use crate::{Body, IncomingBody, Limits, Peer, RequestHead, Response};

/// How long what a client still sends after the last response is read and discarded.
const LINGER_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers every request of a listener. Its future is dropped when the connection is closed, and a
/// panic in it closes only that connection.
pub type Handler =
    Arc<dyn Fn(RequestHead, IncomingBody) -> BoxFuture<'static, Response> + Send + Sync>;

/// A socket, or TLS on top of one. It is used as a trait object, so that hyper is compiled once.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// Passes the requests of one connection to the handler.
#[derive(Clone)]
pub(crate) struct ConnectionService {
    pub(crate) handler: Handler,
    pub(crate) peer: Arc<Peer>,
    pub(crate) connection: ConnectionHandle,
}

/// Resolves once the server has been told to stop.
pub(crate) async fn stopping(is_stopping: &watch::Sender<bool>) {
    is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).map(drop).await;
}

/// Serves requests until the connection ends. A server that stops still answers the open request.
pub(crate) async fn serve(
    stream: &mut dyn ByteStream,
    service: ConnectionService,
    is_stopping: &watch::Sender<bool>,
) {
    let discarded_bytes_max = service.connection.limits().discarded_bytes_max;
    let ended = {
        let builder = configure(service.connection.limits());
        let mut http = pin!(builder.serve_connection(TokioIo::new(&mut *stream), service));
        tokio::select! {
            ended = &mut http => ended,
            () = stopping(is_stopping) => {
                http.as_mut().graceful_shutdown();
                http.await
            }
        }
    };
    // hyper answers a malformed request with an error, which the client should get. After any other failure
    // there is no response to protect.
    if ended.is_err_and(|error| !error.is_parse()) {
        return;
    }
    // Closing with unread data resets the connection, and a client that was refused while it was
    // sending would lose the error (RFC 9112, section 9.6).
    let mut unread = stream.take(discarded_bytes_max);
    let mut sink = tokio::io::sink();
    tokio::select! {
        _ = tokio::time::timeout(LINGER_TIMEOUT, tokio::io::copy(&mut unread, &mut sink)) => {}
        () = stopping(is_stopping) => {}
    }
}

fn configure(limits: &Limits) -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(limits.idle_timeout)
        .max_headers(limits.headers_max)
        .max_header_size(limits.head_bytes_max)
        .max_buf_size(limits.head_bytes_max)
        .half_close(limits.allows_half_close)
        // With vectored writes, hyper would queue slices of a body instead of copies. The last slice
        // would keep the whole body in memory after its reservation has ended.
        .writev(false);
    builder
}

impl hyper::service::Service<hyper::Request<Incoming>> for ConnectionService {
    type Response = hyper::Response<OutgoingBody>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn call(&self, request: hyper::Request<Incoming>) -> Self::Future {
        self.clone().answer(request).map(Ok).boxed()
    }
}

impl ConnectionService {
    async fn answer(self, request: hyper::Request<Incoming>) -> hyper::Response<OutgoingBody> {
        let Self { handler, peer, connection } = self;
        connection.set(Activity::Serving);
        // hyper would otherwise answer 16 pipelined requests before another connection gets its turn.
        tokio::task::yield_now().await;
        let (Parts { method, uri, version, headers, .. }, incoming) = request.into_parts();
        let body = IncomingBody::new(incoming, connection.clone());
        let is_body_complete = body.is_complete.clone();
        let takes_chunks = version >= hyper::Version::HTTP_11;
        let request = RequestHead {
            method,
            uri,
            takes_chunks,
            headers,
            peer,
            connection: connection.clone(),
        };
        let mut response = handler(request, body).await;
        // A proxy may disagree about where a refused request ends, so nothing after it is served.
        if !is_body_complete.load(Ordering::Relaxed) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        connection.sending();
        response.map(|body| OutgoingBody { body, connection, bytes_since_progress: 0 })
    }
}

/// A body that is being sent. When hyper drops it, the connection is idle.
pub(crate) struct OutgoingBody {
    body: Body,
    connection: ConnectionHandle,
    bytes_since_progress: usize,
}

impl hyper::body::Body for OutgoingBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.bytes_since_progress >= self.connection.limits().progress_bytes {
            self.bytes_since_progress = 0;
            self.connection.sending();
            // The other connections get their turn.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let piece = ready!(self.body.poll_next_unpin(cx));
        self.bytes_since_progress += piece.as_ref().map_or(0, Bytes::len);
        Poll::Ready(piece.map(Frame::data).map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.remaining() == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.remaining().map(|bytes| SizeHint::with_exact(bytes as u64)).unwrap_or_default()
    }
}

impl Drop for OutgoingBody {
    fn drop(&mut self) {
        self.connection.set(Activity::Idle);
    }
}
