//! [`Exchange`]: moves the bodies of one request and its response, and tells the connection how far it is.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use actix_web::body::{BodySize, BoxBody, MessageBody};
use actix_web::http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use actix_web::web::{Bytes, Payload};
use actix_web::{HttpRequest, HttpResponse};
use futures::StreamExt as _;

use super::connections::{Connection, Phase};
use crate::error::{Code, Refusal, Result};
use crate::memory::Reservation;
use crate::payer::Delivery;
use crate::response::Response;

const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// What is read before memory is reserved, so that merely announcing a large body takes none.
const UNRESERVED_BYTES: usize = 16 << 10;

/// When this is dropped, the connection takes its next request.
pub(super) struct Exchange {
    pub(super) connection: Rc<Connection>,
    /// While this exists, actix closes the connection after a request whose body was not read.
    payload: Payload,
    /// `None` for a chunked body.
    length: Option<usize>,
    /// What the handler has left for the time in which its response is sent.
    pub(super) delivery: Delivery,
    pub(super) memory: Option<Reservation>,
}

impl Exchange {
    pub(super) fn begin(http: &HttpRequest, payload: Payload) -> Self {
        let connection = http.conn_data::<Rc<Connection>>().expect("set by the listener").clone();
        connection.enter(Phase::Queued);
        let length = match http.headers().get(CONTENT_LENGTH) {
            _ if http.headers().contains_key(TRANSFER_ENCODING) => None,
            Some(length) => length.to_str().ok().and_then(|text| text.parse().ok()),
            None => Some(0),
        };
        Self { connection, payload, length, delivery: Delivery::default(), memory: None }
    }

    pub(super) async fn read_body(
        &mut self,
        bytes_max: usize,
        memory: &Reservation,
    ) -> Result<Vec<u8>> {
        let (mut body, expected) = (Vec::new(), self.length.unwrap_or(bytes_max));
        if expected > bytes_max {
            return Err(Refusal::too_large(bytes_max));
        }
        self.read_beyond(UNRESERVED_BYTES, &mut body).await?;
        if body.len() > UNRESERVED_BYTES {
            memory.add_body(expected).await?;
            body.reserve_exact(expected.saturating_sub(body.len()));
            self.read_beyond(bytes_max, &mut body).await?;
        }
        memory.set(body.len());
        if body.len() > bytes_max { Err(Refusal::too_large(bytes_max)) } else { Ok(body) }
    }

    /// Reads until the body ends, or is longer than `bytes`.
    async fn read_beyond(&mut self, bytes: usize, body: &mut Vec<u8>) -> Result<()> {
        self.connection.enter(Phase::Body);
        let read = tokio::time::timeout(BODY_TIMEOUT, async {
            while body.len() <= bytes {
                let left = self.length.map(|length| length.saturating_sub(body.len()));
                self.connection.body_bytes_left.set(left);
                let Some(piece) = self.payload.next().await else { break };
                body.extend_from_slice(
                    &piece.map_err(|error| Refusal::new(Code::InvalidBody, error))?,
                );
            }
            Ok(())
        })
        .await;
        self.connection.enter(Phase::Queued);
        read.map_err(|_| Refusal::new(Code::Timeout, "the body has not arrived within a minute"))?
    }

    pub(super) fn respond(mut self, response: Response) -> HttpResponse {
        self.connection.enter(Phase::Sending);
        let mut head = response.head();
        let pieces = std::mem::take(&mut self.delivery).body(response.body.into()).boxed();
        head.body(Sending { pieces, exchange: self })
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.connection.enter(Phase::Head);
    }
}

struct Sending {
    pieces: BoxBody,
    exchange: Exchange,
}

impl MessageBody for Sending {
    type Error = <BoxBody as MessageBody>::Error;

    fn size(&self) -> BodySize {
        self.pieces.size()
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        let piece = ready!(Pin::new(&mut self.pieces).poll_next(cx));
        if let Some(Ok(piece)) = &piece {
            self.exchange.connection.count(piece.len());
        }
        Poll::Ready(piece)
    }
}
