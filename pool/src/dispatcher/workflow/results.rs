//! Assembles the outputs that workers upload, and checks them against their answers.
//!
//! This shows that the node can serve the output and reveal the trace that it attests. Only running the
//! job again could show that the answer is right.

use std::collections::BTreeMap;

use palisade_executor::SeatResult;
use palisade_protocol::digest::JobId;
use palisade_protocol::job::JobSpec;
use palisade_protocol::job_files::root_of_output;
use palisade_protocol::limits::{FUEL_STEP, OUTPUT_BYTES_MAX};

use super::{WorkerId, count};
use crate::messages::{LEASE_MS, NodeReply, PrivateBytes, ResultPart};

/// Memory for all incomplete outputs. Each reserves its whole length, so those that have begun can end.
const RESERVED_BYTES_MAX: u64 = 8 * OUTPUT_BYTES_MAX;
/// An upload that has not grown for this long must start again.
const IDLE_MS: u64 = 2 * LEASE_MS;

#[derive(Debug)]
struct ResultUpload {
    size: u64,
    output: PrivateBytes,
    grown_at: u64,
}

#[derive(Debug)]
pub(super) enum UploadProgress {
    Incomplete(NodeReply),
    Complete(Box<SeatResult>),
    Invalid,
}

#[derive(Debug, Default)]
pub(super) struct ResultUploads(BTreeMap<(JobId, WorkerId), ResultUpload>);

impl ResultUploads {
    pub(super) fn add(
        &mut self,
        worker: &WorkerId,
        part: ResultPart,
        spec: &JobSpec,
        now: u64,
    ) -> UploadProgress {
        let ResultPart { job, answer, trace, times, offset, output: PrivateBytes(chunk) } = part;
        let key = (job, worker.clone());
        let size = u64::from(answer.output_bytes);
        // Taken out, and put back only if it goes on, so that an invalid part frees the memory of
        // its upload.
        let begun = self.0.remove(&key);
        let mut upload =
            begun.unwrap_or(ResultUpload { size, output: PrivateBytes(Vec::new()), grown_at: now });
        let is_possible = size == upload.size
            && size <= spec.params.out_bytes
            && count(chunk.len()) <= size.saturating_sub(offset)
            && (size == 0 || !chunk.is_empty())
            && answer.fuel <= spec.fuel_limit
            && answer.fuel.0.is_multiple_of(FUEL_STEP)
            && answer.trace_hash == trace.hash();
        if !is_possible {
            return UploadProgress::Invalid;
        }
        // A part at any other offset, such as a retry, is ignored. The reply says where to
        // continue.
        if offset == count(upload.output.0.len()) {
            upload.output.0.extend(chunk);
            upload.grown_at = now;
        }
        let offset = count(upload.output.0.len());
        if offset < size {
            if self.0.values().map(|it| it.size).fold(size, u64::saturating_add)
                > RESERVED_BYTES_MAX
            {
                return UploadProgress::Incomplete(NodeReply::Busy);
            }
            self.0.insert(key, upload);
            return UploadProgress::Incomplete(NodeReply::Continue { offset });
        }
        let PrivateBytes(output) = upload.output;
        let matches = if answer.outcome.has_output() {
            root_of_output(&output).is_ok_and(|root| root == answer.result_root)
        } else {
            output.is_empty() && answer.failure_code().is_some()
        };
        if matches {
            UploadProgress::Complete(Box::new(SeatResult { answer, trace, output, times }))
        } else {
            UploadProgress::Invalid
        }
    }

    pub(super) fn expire(&mut self, now: u64) {
        self.0.retain(|_, upload| now.saturating_sub(upload.grown_at) < IDLE_MS);
    }
}
