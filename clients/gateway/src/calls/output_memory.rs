//! [`OutputMemory`]: reserves memory for the responses of a call.
//!
//! The expected size is reserved before the job is paid, so a call that is too large costs nothing.
//! If an output is larger than expected, the rest is reserved before it is read.

use std::sync::Arc;

use palisade_requests::{Card, Request, RequestBody, Task};
use parking_lot::Mutex;

use crate::calls::request::HttpRequest;
use crate::shared::error::Result;
use crate::shared::memory::Reservation;

/// Tensors are held three times by the SDK's result, and then by the proof and its files.
pub(crate) const TENSOR_COPIES: usize = 6;
/// Other responses also become structs, and then the JSON of another API.
const RESPONSE_COPIES: usize = 8;
/// The JSON of a label, an entity, a rank or a token.
const ENTRY_BYTES: usize = 64;
/// The JSON of a decision with a few bands and its reasons.
const DECISION_BYTES: usize = 512;
/// The hashes of one request's proof.
const PROOF_BYTES: usize = 2 << 10;

pub(super) struct OutputMemory {
    reservation: Arc<Reservation>,
    copies: usize,
    /// The bytes of output that are reserved for, and not yet read.
    expected: Mutex<usize>,
}

impl OutputMemory {
    pub(super) async fn expect(
        http: &HttpRequest,
        card: Option<&Card>,
        requests: &[Request],
    ) -> Result<Self> {
        let has_tensors = requests.iter().any(|request| request.body.task() == Task::Tensors);
        let copies = if has_tensors { TENSOR_COPIES } else { RESPONSE_COPIES };
        let each = requests.iter().filter_map(|request| Some(expected_bytes(card?, request)));
        let expected: usize = each.sum();
        http.reserve(copies * expected + PROOF_BYTES * requests.len()).await?;
        Ok(Self { reservation: http.memory().clone(), copies, expected: Mutex::new(expected) })
    }

    /// For the output of a job. This blocks until the memory is free.
    pub(super) fn reserve(&self, bytes: usize) -> Result<()> {
        self.reservation.add_blocking(self.beyond_expected(bytes))
    }

    /// As [`Self::reserve`], without a thread.
    pub(super) async fn reserve_async(&self, bytes: usize) -> Result<()> {
        self.reservation.add(self.beyond_expected(bytes)).await
    }

    fn beyond_expected(&self, bytes: usize) -> usize {
        let mut expected = self.expected.lock();
        // The jobs of a call use up one estimate together, and only what exceeds it is reserved again.
        let unexpected = bytes.saturating_sub(*expected);
        *expected = expected.saturating_sub(bytes);
        self.copies * unexpected
    }
}

fn expected_bytes(card: &Card, request: &Request) -> usize {
    let tokens = || request.estimate_tokens(card).iter().sum::<u32>() as usize;
    let entries = match &request.body {
        RequestBody::Tensors { .. } => 0,
        RequestBody::Embedding { .. } => {
            return size_of::<f32>() * card.dimensions.unwrap_or(0) as usize;
        }
        RequestBody::Classification { .. } => {
            card.head.as_ref().map_or(0, |head| head.labels.len())
        }
        RequestBody::Table { .. } => card.table.as_ref().map_or(0, |table| 1 + table.labels.len()),
        RequestBody::TokenClassification { .. } => tokens(),
        RequestBody::Reranking { documents, .. } => documents.len(),
        RequestBody::Generation(generation) => generation.logprobs.map_or(0, |logprobs| {
            let scored = if logprobs.prompt { tokens() } else { 0 };
            let positions = (scored + generation.max_tokens as usize).min(card.tokens_max as usize);
            positions * (2 + logprobs.alternatives as usize)
        }),
    };
    entries * ENTRY_BYTES + card.policy.as_ref().map_or(0, |_| DECISION_BYTES)
}
