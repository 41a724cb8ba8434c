//! A fake model engine for the cluster tests. It replaces the sandbox and runs no model: the output
//! of a job is the sum of the bytes of its input (the *bundle*).

use std::sync::{Arc, Condvar, Mutex};

use actors::engine::{Engine, RunEnd, RunSlot, SeatWork};
use actors::seat::SeatResult;
use protocol::job::Outcome;
use protocol::result::{Dtype, OutputTensor, encode_blob, result_root};
use protocol::units::Fuel;
use sandbox::CancelToken;

/// An input that begins with this byte makes the slot's thread panic.
pub(crate) const PANIC_BYTE: u8 = 254;
/// An input that begins with this byte gives an output of several chunks.
pub(crate) const LONG_OUTPUT_BYTE: u8 = 255;

/// Blocks model runs while it is closed. The `bool` is true if it is closed; a new gate is open.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gate(Arc<(Mutex<bool>, Condvar)>);

impl Gate {
    pub(crate) fn close(&self) {
        *self.0.0.lock().unwrap() = true;
    }

    pub(crate) fn open(&self) {
        *self.0.0.lock().unwrap() = false;
        self.0.1.notify_all();
    }

    fn wait_until_open(&self) {
        let closed = self.0.0.lock().unwrap();
        drop(self.0.1.wait_while(closed, |closed| *closed).unwrap());
    }
}

/// An engine with one slot, so that it runs one job at a time.
#[derive(Debug)]
pub(crate) struct FakeEngine(pub(crate) Gate);

struct FakeSlot(Gate);

impl Engine for FakeEngine {
    fn slots(&self) -> usize {
        1
    }

    fn slot(&self, _: u32) -> Result<Box<dyn RunSlot>, String> {
        Ok(Box::new(FakeSlot(self.0.clone())))
    }

    fn tier(&self) -> String {
        "fake".to_owned()
    }
}

impl RunSlot for FakeSlot {
    fn run(&mut self, work: &SeatWork, _: &CancelToken) -> RunEnd {
        self.0.wait_until_open();
        assert_ne!(work.bundle.first(), Some(&PANIC_BYTE), "the input requests a panic");
        let sum = work.bundle.iter().fold(0, |sum: u8, byte| sum.wrapping_add(*byte));
        let count: u32 = if work.bundle.first() == Some(&LONG_OUTPUT_BYTE) { 300_000 } else { 1 };
        let outputs = [OutputTensor {
            name: "sum".to_owned(),
            dtype: Dtype::U8,
            dims: vec![u64::from(count)],
            elements: (0..count).map(|_| sum).collect(),
        }];
        let result = SeatResult {
            outcome: Outcome::Ok,
            result_root: result_root(&outputs).unwrap(),
            fuel: Fuel(1_000_000),
            output: encode_blob(&outputs).unwrap(),
            code: 0,
        };
        RunEnd {
            result: Ok(result),
            outcome: "exited",
            tier: "fake".to_owned(),
            wall_seconds: 0.001,
            setup_seconds: 0.001,
            peak_memory_bytes: 1,
        }
    }
}
