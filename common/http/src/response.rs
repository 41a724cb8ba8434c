//! What a handler returns: a [`Response`] with its [`Body`].

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::stream::{BoxStream, Stream, StreamExt as _};
use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};

/// hyper copies each piece into its write buffer, and takes the next one when that has space.
const PIECE_BYTES: usize = 8 << 10;

pub type Response = hyper::Response<Body>;

/// A response whose only header is its `Content-Type`.
pub fn response(status: StatusCode, content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// The body of a response, as a stream of small pieces. The default is empty.
#[derive(Default)]
pub struct Body {
    pub(crate) unsent: Bytes,
    further_parts: Option<BoxStream<'static, Bytes>>,
    on_last_piece: Option<Box<dyn FnOnce() + Send>>,
}

impl Body {
    pub fn new(bytes: impl Into<Bytes>) -> Self {
        Self { unsent: bytes.into(), ..Self::default() }
    }

    /// A body of unknown length. Its next part is requested when the client has read most of the last.
    pub fn streaming(parts: BoxStream<'static, Bytes>) -> Self {
        Self { further_parts: Some(parts), ..Self::default() }
    }

    /// A body that calls `on_last_piece` just before its last piece is written, and thus before the
    /// client can react to it. If the client leaves earlier, or `bytes` is empty, it is not called.
    pub fn notifying(bytes: Vec<u8>, on_last_piece: Box<dyn FnOnce() + Send>) -> Self {
        Self { on_last_piece: Some(on_last_piece), ..Self::new(bytes) }
    }

    /// The number of bytes that are left to send; `None` for a streaming body.
    pub fn remaining(&self) -> Option<usize> {
        self.further_parts.is_none().then_some(self.unsent.len())
    }
}

impl Stream for Body {
    type Item = Bytes;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        while self.unsent.is_empty() {
            let Some(parts) = &mut self.further_parts else { return Poll::Ready(None) };
            let Some(part) = ready!(parts.poll_next_unpin(cx)) else { return Poll::Ready(None) };
            self.unsent = part;
        }
        if self.unsent.len() > PIECE_BYTES {
            return Poll::Ready(Some(self.unsent.split_to(PIECE_BYTES)));
        }
        if let Some(on_last_piece) = self.on_last_piece.take() {
            // The copy frees the whole body, whose memory the callback may give to another request.
            self.unsent = Bytes::copy_from_slice(&self.unsent);
            on_last_piece();
        }
        Poll::Ready(Some(std::mem::take(&mut self.unsent)))
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Body").field("remaining", &self.remaining()).finish_non_exhaustive()
    }
}
