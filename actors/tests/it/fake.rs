//! A fake model engine for the cluster tests. It replaces the sandbox and runs no model: the output
//! of a job is the sum of the bytes of its input after the secret.

use std::io::Read;
use std::sync::Arc;

use palisade_executor::{Capacity, Engine, RunEnd, RunSlot, RunTimes, SeatResult, SeatWork};
use palisade_protocol::attestation::{Answer, TraceHasher};
use palisade_protocol::job::{DeclineReason, JobSecret, Outcome};
use palisade_protocol::job_files::{ResponseRecord, encode_output, root_of_output};
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::units::Fuel;
use palisade_sandbox::{CancelToken, SharedFile};
use parking_lot::{Condvar, Mutex};

/// An input that begins with this byte makes the slot's thread panic.
pub(crate) const PANIC_BYTE: u8 = 254;
/// An input that begins with this byte gives an output of several chunks.
pub(crate) const LONG_OUTPUT_BYTE: u8 = 255;

/// Blocks model runs while it is closed. The `bool` is true if it is closed; a new gate is open.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunGate(Arc<(Mutex<bool>, Condvar)>);

impl RunGate {
    pub(crate) fn close(&self) {
        *self.0.0.lock() = true;
    }

    pub(crate) fn open(&self) {
        *self.0.0.lock() = false;
        self.0.1.notify_all();
    }

    fn wait_until_open(&self) {
        self.0.1.wait_while(&mut self.0.0.lock(), |closed| *closed);
    }
}

/// An engine with one slot, so that it runs one job at a time.
#[derive(Debug)]
pub(crate) struct FakeEngine {
    pub(crate) gate: RunGate,
    pub(crate) memory_bytes: u64,
}

struct FakeSlot(RunGate);

impl Engine for FakeEngine {
    fn slots(&self) -> usize {
        1
    }

    fn capacity(&self) -> Capacity {
        Capacity { memory_bytes: self.memory_bytes, ..Capacity::UNMEASURED }
    }

    fn slot(&self, _: u32) -> Result<Box<dyn RunSlot>, String> {
        Ok(Box::new(FakeSlot(self.gate.clone())))
    }

    fn tier(&self) -> String {
        "fake".to_owned()
    }
}

impl RunSlot for FakeSlot {
    fn load(
        &mut self,
        _: u16,
        model: &ModelManifest,
        file: &mut dyn Read,
        _: u64,
        _: &CancelToken,
    ) -> Result<SharedFile, DeclineReason> {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).unwrap();
        let loaded = model.file.matches(&bytes).then(|| SharedFile::new(&bytes).unwrap());
        loaded.ok_or(DeclineReason::ModelMissing)
    }

    fn run(&mut self, work: &SeatWork, _: &CancelToken) -> RunEnd {
        self.0.wait_until_open();
        let (secret, data) = work.bundle.split_first_chunk().unwrap();
        let job = work.order.job;
        let secret = JobSecret(*secret);
        assert_ne!(data.first(), Some(&PANIC_BYTE), "the input requests a panic");
        let sum = data.iter().fold(0, |sum: u8, byte| sum.wrapping_add(*byte));
        let count = if data.first() == Some(&LONG_OUTPUT_BYTE) { 300_000 } else { 1 };
        let response = ResponseRecord {
            request_hash: secret.request_salt(&job, 0),
            salt: secret.response_salt(&job, 0),
            bytes: &vec![sum; count],
        };
        let output = encode_output(&[response]).unwrap();
        let trace = TraceHasher::new(&job, &secret).finish(&output);
        let answer = Answer {
            outcome: Outcome::Ok,
            result_root: root_of_output(&output).unwrap(),
            output_bytes: output.len().try_into().unwrap(),
            fuel: Fuel(1_000_000),
            trace_hash: trace.hash(),
        };
        RunEnd {
            result: Ok(SeatResult { answer, trace, output, times: RunTimes::default() }),
            outcome: "exited",
            tier: "fake".to_owned(),
            setup_seconds: 0.001,
            peak_memory_bytes: 1,
        }
    }
}
