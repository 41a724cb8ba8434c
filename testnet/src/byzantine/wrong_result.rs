//! Byzantine profiles that attest wrong results. Each is deterministic, so validators with the same
//! profile agree with each other.

use palisade_actors::byzantine::ByzantineProfile;
use palisade_executor::SeatResult;
use palisade_protocol::attestation::Trace;
use palisade_protocol::digest::{Digest, JobId, sha256};
use palisade_protocol::job::Outcome;
use palisade_protocol::job_files::{decode_output, encode_output, root_of_output};
use palisade_sdk::requests::{Dtype, Response};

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
        && let Ok(root) = root_of_output(&output)
    {
        result.output = output;
        result.answer.result_root = root;
    }
    result
}

/// Changes one number of the first response, which stays well-formed: a tensor's element by its lowest bit,
/// or else the last digit of its JSON. `None` if it has no number.
fn off_by_one_bit(output: &[u8]) -> Option<Vec<u8>> {
    let mut records = decode_output(output).ok()?;
    let first = records.first_mut()?;
    let mut response = Response::from_bytes(first.bytes).ok()?;
    let mut bytes = first.bytes.to_vec();
    if let Response::Tensors { tensors, .. } | Response::Embedding { tensors, .. } = &mut response {
        let mut numbers = tensors.iter_mut().rev().filter(|tensor| tensor.dtype != Dtype::String);
        *numbers.find_map(|tensor| tensor.elements.first_mut())? ^= 1;
        bytes = response.to_bytes();
    } else {
        *bytes.iter_mut().rfind(|byte| byte.is_ascii_digit())? ^= 1;
    }
    first.bytes = &bytes;
    encode_output(&records).ok()
}

#[cfg(test)]
mod tests {
    use palisade_protocol::job_files::ResponseRecord;
    use palisade_sdk::requests::{InputUsage, Task, Tensor};

    use super::*;

    #[test]
    fn a_false_output_has_a_well_formed_response() {
        let tensors =
            vec![Tensor { name: "y".into(), dtype: Dtype::U8, dims: vec![1], elements: vec![7] }];
        for honest in [
            Response::Tensors { tensors, model_task: Task::Tensors },
            Response::Reranking { ranking: Vec::new(), input: InputUsage::default() },
        ] {
            let record = ResponseRecord {
                request_hash: Digest::ZERO,
                salt: Digest::ZERO,
                bytes: &honest.to_bytes(),
            };
            let output = off_by_one_bit(&encode_output(&[record]).unwrap()).unwrap();
            let changed = decode_output(&output).unwrap()[0].bytes;
            assert_eq!(changed.len(), record.bytes.len());
            assert_ne!(Response::from_bytes(changed).unwrap(), honest);
        }
    }
}
