//! Limits the memory of responses that are being sent.
//!
//! actix keeps a whole response in memory until the client has read it, so clients that never read
//! could use up the memory of a node. `dispatch` therefore reserves the size of each long response
//! from a shared budget. When the budget is used up, a stalled connection is closed, or else one
//! from an IP network with more responses in progress than the requester's (see `connections`).

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use actix_web::HttpResponse;
use actix_web::body::{BodySize, BoxBody, MessageBody};
use actix_web::web::Bytes;
use api::{ErrorCode, Problem};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::server::transport::connections::{Activity, ConnectionHandle};

const KIB: usize = 1 << 10;
/// Maximum total size of the responses that are not completely sent.
const UNSENT_BYTES_MAX: usize = 64 << 20;
/// Size of the chunks in which responses are handed to actix. A response of at most one chunk uses
/// no budget, because the connection limit bounds the memory of such responses.
const CHUNK_BYTES: usize = 16 * KIB;

/// Memory for responses, as a semaphore with one permit for each KiB.
#[derive(Debug)]
pub(crate) struct ResponseBudget {
    unsent_kib: Arc<Semaphore>,
}

impl Default for ResponseBudget {
    fn default() -> Self {
        Self { unsent_kib: Arc::new(Semaphore::new(UNSENT_BYTES_MAX / KIB)) }
    }
}

impl ResponseBudget {
    /// Reserves budget for a response, if necessary by closing other connections. Returns `None`
    /// for a short response, which needs no budget.
    async fn reserve(
        &self,
        bytes: usize,
        connection: Option<&ConnectionHandle>,
    ) -> Result<Option<OwnedSemaphorePermit>, Problem> {
        if bytes <= CHUNK_BYTES {
            return Ok(None);
        }
        let kib = u32::try_from(bytes.div_ceil(KIB)).unwrap_or(u32::MAX);
        let take = || self.unsent_kib.clone().try_acquire_many_owned(kib).ok();
        let permit = match connection {
            Some(connection) => connection.reserve(Activity::Sending, take).await,
            None => take(),
        };
        let full = || Problem::new(ErrorCode::ApiOverloaded, "too many unread responses");
        permit.map(Some).ok_or_else(full)
    }

    /// Reserves budget for a response until it is sent, and splits its body into chunks.
    pub(crate) async fn send(
        &self,
        response: HttpResponse,
        connection: Option<&ConnectionHandle>,
    ) -> Result<HttpResponse, Problem> {
        let length = match response.body().size() {
            BodySize::Sized(length) => usize::try_from(length).unwrap_or(usize::MAX),
            BodySize::None => 0,
            // Event streams need no budget, and update the state of their connection themselves.
            BodySize::Stream => return Ok(response),
        };
        let permit = self.reserve(length, connection).await?;
        let connection = connection.cloned();
        Ok(response.map_body(move |_, body| match body.try_into_bytes() {
            Ok(remaining) => {
                if let Some(connection) = &connection {
                    connection.sending();
                }
                BoxBody::new(ChunkedBody { remaining, connection, _permit: permit })
            }
            // The conversion fails only for a streamed body, which needs no budget, so the
            // permit is dropped.
            Err(body) => body,
        }))
    }
}

/// A body of known length that actix takes in chunks of [`CHUNK_BYTES`]. Each chunk taken marks the
/// connection as not stalled. Dropping the body releases its budget.
struct ChunkedBody {
    remaining: Bytes,
    connection: Option<ConnectionHandle>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl MessageBody for ChunkedBody {
    type Error = Infallible;

    fn size(&self) -> BodySize {
        BodySize::Sized(u64::try_from(self.remaining.len()).unwrap_or(u64::MAX))
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Infallible>>> {
        if self.remaining.is_empty() {
            return Poll::Ready(None);
        }
        if let Some(connection) = &self.connection {
            connection.sending();
        }
        let length = self.remaining.len().min(CHUNK_BYTES);
        Poll::Ready(Some(Ok(self.remaining.split_to(length))))
    }
}

impl Drop for ChunkedBody {
    fn drop(&mut self) {
        if let Some(connection) = &self.connection {
            connection.idle();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: unread responses are bounded, and reading or dropping them releases their budget.
    #[test]
    fn unread_responses_are_bounded() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let budget = ResponseBudget::default();
            let long = || HttpResponse::Ok().body(vec![7_u8; 1 << 20]);
            let mut held = Vec::new();
            while held.len() < 64 {
                held.push(budget.send(long(), None).await.unwrap());
            }
            let refused = budget.send(long(), None).await.unwrap_err();
            assert_eq!(refused.code, ErrorCode::ApiOverloaded);
            let short = HttpResponse::Ok().body("short");
            assert!(budget.send(short, None).await.is_ok());
            held.pop();
            assert!(budget.send(long(), None).await.is_ok());
        });
    }
}
