//! Batches of write-ahead log records, and the outputs that wait until their batch is durable.
//!
//! A node must not have a message signed before the records that led to it are on disk; otherwise it
//! could contradict itself after a crash. The driver writes each batch and reports when the batch is
//! durable. A commit needs no batch of its own, because the block log gets the certificate.
//!
//! ```text
//! records -> open batch --close_batch--> Effect::Wal{seq} --Input::Durable(seq)--> outputs, in order
//! ```

use std::collections::VecDeque;
use std::sync::Arc;

use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::signing::{SignMark, Signable};
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;

use crate::effect::{BroadcastKind, Effect, OutgoingMessage, WalSeq};
use crate::wal::ConsensusRecord;

/// Whether records are logged. A node logs only at heights at which it may sign.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Logging {
    On,
    Off,
}

/// An effect that is held back until its batch is durable.
#[derive(Debug)]
pub(crate) enum PendingOutput {
    Sign(Signable),
    Broadcast(OutgoingMessage, BroadcastKind),
    /// The encoded block and its certificate.
    Commit(Arc<[u8]>, CommitCertificate),
}

#[derive(Debug)]
pub(crate) struct WalQueue {
    logging: Logging,
    /// The open batch: records that have not been handed to the driver yet.
    batch: Vec<ConsensusRecord>,
    /// This node's last signed message in the open batch, by height, round and step.
    sign_mark: Option<SignMark>,
    last_closed: WalSeq,
    last_durable: WalSeq,
    /// Each output with the batch that it waits for.
    outputs: VecDeque<(WalSeq, PendingOutput)>,
}

impl WalQueue {
    pub(crate) const fn new(logging: Logging) -> Self {
        Self {
            logging,
            batch: Vec::new(),
            sign_mark: None,
            last_closed: WalSeq(0),
            last_durable: WalSeq(0),
            outputs: VecDeque::new(),
        }
    }

    /// Turns logging on or off, and drops the inputs of committed heights that have led to no message.
    pub(crate) fn start_height(&mut self, height: Height, logging: Logging) {
        self.logging = logging;
        if self.sign_mark.is_none() {
            self.batch.retain(|record| record.height() >= height);
        }
    }

    pub(crate) fn append(&mut self, record: ConsensusRecord) {
        if self.logging == Logging::On {
            self.batch.push(record);
        }
    }

    /// Notes that this node will sign a message. Only the highest mark of a batch is kept, because the
    /// sign-state (the stored last-signed watermark) needs no other.
    pub(crate) fn record_signature(&mut self, mark: SignMark) {
        if self.sign_mark.is_none_or(|last| last.point < mark.point) {
            self.sign_mark = Some(mark);
        }
    }

    /// Hands the open batch to the driver unless it is empty or logging is off. Returns the number
    /// of the last closed batch, so outputs still wait for earlier batches in both cases.
    pub(crate) fn close_batch(&mut self, out: &mut Vec<Effect>) -> WalSeq {
        if self.logging == Logging::On && !(self.batch.is_empty() && self.sign_mark.is_none()) {
            self.last_closed = WalSeq(self.last_closed.0.saturating_add(1));
            out.push(Effect::Wal {
                records: std::mem::take(&mut self.batch),
                sign_mark: self.sign_mark.take(),
                seq: self.last_closed,
            });
        }
        self.last_closed
    }

    /// Queues an output until the records that it depends on are durable.
    pub(crate) fn queue_output(&mut self, output: PendingOutput, out: &mut Vec<Effect>) {
        let seq = match output {
            PendingOutput::Commit(..) => self.last_closed,
            PendingOutput::Sign(_) | PendingOutput::Broadcast(..) => self.close_batch(out),
        };
        self.outputs.push_back((seq, output));
    }

    pub(crate) const fn last_durable(&self) -> WalSeq {
        self.last_durable
    }

    pub(crate) fn pending_outputs(&self) -> usize {
        self.outputs.len()
    }

    /// Marks all closed batches up to and including `seq` as durable.
    pub(crate) fn mark_durable(&mut self, seq: WalSeq) {
        // A repeated answer cannot lower the mark, and a wrong one cannot cover a batch that has
        // not been handed out yet.
        self.last_durable = self.last_durable.max(seq.min(self.last_closed));
    }

    /// Takes the next output if its batch is durable.
    pub(crate) fn next_durable_output(&mut self) -> Option<(WalSeq, PendingOutput)> {
        let (seq, _) = self.outputs.front()?;
        if *seq > self.last_durable && !InjectedFault::SendBeforeDurable.is_active() {
            return None;
        }
        self.outputs.pop_front()
    }
}
