//! One request and its response on a TCP connection: moves their bodies in small pieces, and tells
//! the connection's gate and the table of connections how far they are.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use actix_web::body::{BodySize, BoxBody, MessageBody};
use actix_web::http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use actix_web::web::{Bytes, Payload};
use actix_web::{HttpRequest, HttpResponse};

use super::connections::ConnectionHandle;
use super::gate::Gate;

/// Size of the pieces in which actix gets bodies, which bounds its buffers.
pub(super) const PIECE_BYTES: usize = 8 << 10;
/// A transfer has made progress when it has moved this much, so a trickle counts as stalled.
const PROGRESS_BYTES: usize = 64 << 10;

/// Dropping it ends the exchange, and the connection can take the next request.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) connection: ConnectionHandle,
    gate: Gate,
    /// Length of the request's body; `None` if the head does not tell it.
    body_length: Option<usize>,
    /// Bytes of the body in transfer after which progress is reported next.
    next_progress: usize,
}

impl Exchange {
    /// Begins the exchange of a request. Returns `None` on the admin socket, which has no limits.
    pub(crate) fn begin(request: &HttpRequest) -> Option<Self> {
        let connection = request.conn_data::<ConnectionHandle>()?.clone();
        let gate = request.conn_data::<Gate>()?.clone();
        let body_length = match request.headers().get(CONTENT_LENGTH) {
            _ if request.headers().contains_key(TRANSFER_ENCODING) => None,
            Some(length) => length.to_str().ok().and_then(|text| text.parse().ok()),
            None => Some(0),
        };
        connection.serving();
        Some(Self { connection, gate, body_length, next_progress: 0 })
    }

    /// Asks for the next piece of the request's body, of which `received` bytes have arrived.
    pub(crate) fn read_on(&mut self, received: usize) {
        if self.has_progressed(received) {
            self.connection.reading();
        }
        self.gate.allow_body(self.body_length.unwrap_or(0).min(received + PIECE_BYTES));
    }

    fn has_progressed(&mut self, moved: usize) -> bool {
        let has_progressed = moved >= self.next_progress;
        if has_progressed {
            self.next_progress = moved + PROGRESS_BYTES;
        }
        has_progressed
    }

    /// Makes `response` send its body in pieces, and end the exchange after the last.
    pub(crate) fn respond(mut self, response: HttpResponse, payload: Payload) -> HttpResponse {
        self.next_progress = PROGRESS_BYTES;
        self.connection.sending();
        response.map_body(|_, body| {
            let (size, rest) = (body.size(), Bytes::new());
            BoxBody::new(PiecedBody {
                body,
                size,
                rest,
                sent: 0,
                exchange: self,
                _payload: payload,
            })
        })
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.connection.idle();
        self.gate.finish(self.body_length);
    }
}

struct PiecedBody {
    body: BoxBody,
    size: BodySize,
    /// What was taken from `body` and is not sent yet.
    rest: Bytes,
    sent: usize,
    exchange: Exchange,
    /// While it exists, actix closes the connection after a request whose body was not read.
    /// Otherwise it would wait for the rest of a chunked one.
    _payload: Payload,
}

impl MessageBody for PiecedBody {
    type Error = <BoxBody as MessageBody>::Error;

    fn size(&self) -> BodySize {
        self.size
    }

    fn poll_next(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        let this = self.get_mut();
        if this.exchange.has_progressed(this.sent) {
            this.exchange.connection.sending();
            // The other connections of this worker get their turn.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if this.rest.is_empty() {
            match ready!(Pin::new(&mut this.body).poll_next(cx)) {
                Some(Ok(bytes)) => this.rest = bytes,
                end => return Poll::Ready(end),
            }
        }
        let piece = this.rest.split_to(this.rest.len().min(PIECE_BYTES));
        this.sent += piece.len();
        Poll::Ready(Some(Ok(piece)))
    }
}
