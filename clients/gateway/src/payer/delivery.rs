//! [`Delivery`]: notices that an answer has been sent, after which an equal request is a new one.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use actix_web::body::{BodySize, MessageBody};
use actix_web::web::Bytes;

/// The server takes a piece only when it has written most of those before, so a client that hangs up
/// during a large answer never causes the last piece to be taken.
const PIECE_BYTES: usize = 32 << 10;

/// If this is dropped, the answer was not delivered, and a retry gets it.
#[derive(Default)]
pub(crate) struct Delivery(Option<Box<dyn FnOnce() + Send>>);

struct Body {
    rest: Bytes,
    delivery: Delivery,
}

impl Delivery {
    pub(super) fn new(on_delivery: impl FnOnce() + Send + 'static) -> Self {
        Self(Some(Box::new(on_delivery)))
    }

    pub(crate) fn body(self, answer: Bytes) -> impl MessageBody<Error = Infallible> + Unpin {
        Body { rest: answer, delivery: self }
    }
}

impl MessageBody for Body {
    type Error = Infallible;

    fn size(&self) -> BodySize {
        BodySize::Sized(self.rest.len() as u64)
    }

    fn poll_next(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Infallible>>> {
        let Self { rest, delivery } = self.get_mut();
        let piece = rest.split_to(rest.len().min(PIECE_BYTES));
        // This precedes the last write, or the client's next request could overtake it.
        if let Some(on_delivery) = delivery.0.take_if(|_| rest.is_empty()) {
            on_delivery();
        }
        Poll::Ready((!piece.is_empty()).then_some(Ok(piece)))
    }
}
