//! The sending side of [`EventQueues`], through which the event loop passes events to the rest of
//! the node. Sending never waits: an event for a full or closed queue is dropped and counted.

use palisade_metrics::{IntCounter, IntGauge};
use tokio::sync::mpsc;

use crate::interface::event::{
    ChunkEvent, ConsensusEvent, EventQueues, EvidenceEvent, InputEvent, OutputEvent, SnapshotEvent,
    TxEvent,
};
use crate::metrics::Metrics;

const CONSENSUS_EVENTS_MAX: usize = 1_024;
const EVIDENCE_EVENTS_MAX: usize = 128;
const VALIDATOR_TX_EVENTS_MAX: usize = 512;
const TX_EVENTS_MAX: usize = 2_048;
/// Four responses of each peer fit, so unstaked peers that respond together displace no validator.
const BULK_EVENTS_MAX: usize = 1_024;
/// A joining node requests one offer from each of its peers, of which it has about twenty at most.
const SNAPSHOT_EVENTS_MAX: usize = 64;
/// A batch of inputs has up to 256 KiB, and an honest peer waits for at most two.
const VALIDATOR_INPUT_EVENTS_MAX: usize = 128;
const INPUT_EVENTS_MAX: usize = 32;
const OUTPUT_EVENTS_MAX: usize = 512;

/// Whether an event was added to its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendResult {
    Queued,
    Dropped,
}

#[derive(Debug)]
pub(crate) struct EventSender<T> {
    queue: mpsc::Sender<T>,
    dropped: IntCounter,
    depth: IntGauge,
}

fn channel<T>(metrics: &Metrics, name: &str, size: usize) -> (EventSender<T>, mpsc::Receiver<T>) {
    let (queue, receiver) = mpsc::channel(size);
    let dropped = metrics.queue_dropped.with_label_values(&[name]);
    let depth = metrics.queue_depth.with_label_values(&[name]);
    (EventSender { queue, dropped, depth }, receiver)
}

impl<T> EventSender<T> {
    pub(crate) fn send(&self, event: T) -> SendResult {
        if self.queue.try_send(event).is_ok() {
            return SendResult::Queued;
        }
        self.dropped.inc();
        SendResult::Dropped
    }

    fn update_depth_gauge(&self) {
        let waiting = self.queue.max_capacity() - self.queue.capacity();
        self.depth.set(i64::try_from(waiting).unwrap_or(i64::MAX));
    }
}

#[derive(Debug)]
pub(crate) struct EventSenders {
    pub(crate) consensus: EventSender<ConsensusEvent>,
    pub(crate) evidence: EventSender<EvidenceEvent>,
    pub(crate) validator_tx: EventSender<TxEvent>,
    pub(crate) tx: EventSender<TxEvent>,
    pub(crate) bulk: EventSender<ChunkEvent>,
    pub(crate) snapshot: EventSender<SnapshotEvent>,
    pub(crate) validator_input: EventSender<InputEvent>,
    pub(crate) input: EventSender<InputEvent>,
    pub(crate) output: EventSender<OutputEvent>,
}

impl EventSenders {
    pub(crate) fn new(metrics: &Metrics) -> (Self, EventQueues) {
        let (consensus, consensus_rx) = channel(metrics, "consensus", CONSENSUS_EVENTS_MAX);
        let (evidence, evidence_rx) = channel(metrics, "evidence", EVIDENCE_EVENTS_MAX);
        let (validator_tx, validator_tx_rx) = channel(metrics, "duty", VALIDATOR_TX_EVENTS_MAX);
        let (tx, tx_rx) = channel(metrics, "tx", TX_EVENTS_MAX);
        let (bulk, bulk_rx) = channel(metrics, "bulk", BULK_EVENTS_MAX);
        let (snapshot, snapshot_rx) = channel(metrics, "snapshot", SNAPSHOT_EVENTS_MAX);
        let (validator_input, validator_input_rx) =
            channel(metrics, "validator_input", VALIDATOR_INPUT_EVENTS_MAX);
        let (input, input_rx) = channel(metrics, "input", INPUT_EVENTS_MAX);
        let (output, output_rx) = channel(metrics, "output", OUTPUT_EVENTS_MAX);
        let queues = EventQueues {
            consensus: consensus_rx,
            evidence: evidence_rx,
            validator_tx: validator_tx_rx,
            tx: tx_rx,
            bulk: bulk_rx,
            snapshot: snapshot_rx,
            validator_input: validator_input_rx,
            input: input_rx,
            output: output_rx,
        };
        let senders = Self {
            consensus,
            evidence,
            validator_tx,
            tx,
            bulk,
            snapshot,
            validator_input,
            input,
            output,
        };
        (senders, queues)
    }

    /// Sets the metrics of the number of events in each queue.
    pub(crate) fn update_depth_gauges(&self) {
        self.consensus.update_depth_gauge();
        self.evidence.update_depth_gauge();
        self.validator_tx.update_depth_gauge();
        self.tx.update_depth_gauge();
        self.bulk.update_depth_gauge();
        self.snapshot.update_depth_gauge();
        self.validator_input.update_depth_gauge();
        self.input.update_depth_gauge();
        self.output.update_depth_gauge();
    }
}
