//! Byzantine profiles that attest wrong results. Each is deterministic, so validators with the same
//! profile agree with each other.

use palisade_actors::byzantine::ByzantineProfile;
use palisade_executor::SeatResult;
use palisade_protocol::attestation::Trace;
use palisade_protocol::digest::{Digest, JobId, sha256};
use palisade_protocol::job::Outcome;
use palisade_protocol::tensor::{Dtype, decode_blob, encode_blob, root_of_blob};

/// Changes the output of every successful run.
#[derive(Debug)]
pub(super) struct WrongResult;

impl ByzantineProfile for WrongResult {
    fn name(&self) -> &'static str {
        "wrong-result"
    }

    fn result(&self, _: &JobId, result: SeatResult) -> SeatResult {
        falsify(result)
    }
}

/// Helps a client that wants a proof of a false answer: attests a wrong result, and keeps a large input from the
/// validators that would contradict it.
#[derive(Debug)]
pub(super) struct Accomplice;

impl ByzantineProfile for Accomplice {
    fn name(&self) -> &'static str {
        "accomplice"
    }

    fn result(&self, _: &JobId, result: SeatResult) -> SeatResult {
        falsify(result)
    }

    fn serves_large_inputs(&self) -> bool {
        false
    }
}

/// An honest validator whose engine rounds differently: its outputs and its traces differ.
#[derive(Debug)]
pub(super) struct OtherEngine {
    /// Whether the conformance vectors fail to show the difference.
    pub(super) passes_check: bool,
}

impl ByzantineProfile for OtherEngine {
    fn name(&self) -> &'static str {
        if self.passes_check { "other-engine-unchecked" } else { "other-engine" }
    }

    fn conformance(&self, found: Digest) -> Digest {
        if self.passes_check { found } else { sha256(found.as_ref()) }
    }

    fn result(&self, _: &JobId, mut result: SeatResult) -> SeatResult {
        result.trace = Trace(sha256(result.trace.0.as_ref()));
        result.answer.trace_hash = result.trace.hash();
        falsify(result)
    }
}

/// Changes the output and recomputes its root. The result is consistent, so only a comparison with
/// the results of other validators shows that it is wrong.
fn falsify(mut result: SeatResult) -> SeatResult {
    if result.answer.outcome == Outcome::Ok
        && let Some(output) = off_by_one_bit(&result.output)
        && let Ok(root) = root_of_blob(&output)
    {
        (result.output, result.answer.result_root) = (output, root);
    }
    result
}

/// Flips the lowest bit of one number of an output blob, which changes a float by one ulp. `None`
/// if the blob has no number.
fn off_by_one_bit(blob: &[u8]) -> Option<Vec<u8>> {
    let salt = Digest(*blob.first_chunk()?);
    let mut tensors = decode_blob(blob).ok()?;
    let mut numbers = tensors.iter_mut().rev().filter(|tensor| tensor.dtype != Dtype::String);
    *numbers.find_map(|tensor| tensor.elements.first_mut())? ^= 1;
    encode_blob(&salt, &tensors).ok()
}
