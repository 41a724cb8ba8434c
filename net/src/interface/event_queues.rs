//! The sending side of [`EventQueues`], through which the event loop passes events to the rest of
//! the node. Sending never waits: an event for a full or closed queue is dropped and counted.

use tokio::sync::mpsc;

use crate::interface::event::{
    ChunkEvent, ConsensusEvent, EventQueues, EvidenceEvent, InputEvent, OutputEvent, SnapshotEvent,
    TxEvent,
};
use crate::metrics::Metrics;

/// Names of the queues in metric labels. Dashboards depend on them, so the queue of validator
/// transactions keeps the label `duty`.
pub(crate) const QUEUE_NAMES: [&str; 9] =
    [CONSENSUS, EVIDENCE, VALIDATOR_TX, TX, BULK, SNAPSHOT, VALIDATOR_INPUT, INPUT, OUTPUT];
const CONSENSUS: &str = "consensus";
const EVIDENCE: &str = "evidence";
const VALIDATOR_TX: &str = "duty";
const TX: &str = "tx";
const BULK: &str = "bulk";
const SNAPSHOT: &str = "snapshot";
const VALIDATOR_INPUT: &str = "validator_input";
const INPUT: &str = "input";
const OUTPUT: &str = "output";

const CONSENSUS_EVENTS_MAX: usize = 1_024;
const EVIDENCE_EVENTS_MAX: usize = 128;
const VALIDATOR_TX_EVENTS_MAX: usize = 512;
const TX_EVENTS_MAX: usize = 2_048;
/// Four responses of each peer fit, so strangers that respond together displace no validator.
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
pub(crate) struct EventSenders {
    consensus: mpsc::Sender<ConsensusEvent>,
    evidence: mpsc::Sender<EvidenceEvent>,
    validator_tx: mpsc::Sender<TxEvent>,
    tx: mpsc::Sender<TxEvent>,
    bulk: mpsc::Sender<ChunkEvent>,
    snapshot: mpsc::Sender<SnapshotEvent>,
    validator_input: mpsc::Sender<InputEvent>,
    input: mpsc::Sender<InputEvent>,
    output: mpsc::Sender<OutputEvent>,
    metrics: Metrics,
}

impl EventSenders {
    pub(crate) fn new(metrics: Metrics) -> (Self, EventQueues) {
        let (consensus, consensus_rx) = mpsc::channel(CONSENSUS_EVENTS_MAX);
        let (evidence, evidence_rx) = mpsc::channel(EVIDENCE_EVENTS_MAX);
        let (validator_tx, validator_tx_rx) = mpsc::channel(VALIDATOR_TX_EVENTS_MAX);
        let (tx, tx_rx) = mpsc::channel(TX_EVENTS_MAX);
        let (bulk, bulk_rx) = mpsc::channel(BULK_EVENTS_MAX);
        let (snapshot, snapshot_rx) = mpsc::channel(SNAPSHOT_EVENTS_MAX);
        let (validator_input, validator_input_rx) = mpsc::channel(VALIDATOR_INPUT_EVENTS_MAX);
        let (input, input_rx) = mpsc::channel(INPUT_EVENTS_MAX);
        let (output, output_rx) = mpsc::channel(OUTPUT_EVENTS_MAX);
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
        (
            Self {
                consensus,
                evidence,
                validator_tx,
                tx,
                bulk,
                snapshot,
                validator_input,
                input,
                output,
                metrics,
            },
            queues,
        )
    }

    pub(crate) fn consensus(&self, event: ConsensusEvent) -> SendResult {
        self.send(&self.consensus, event, CONSENSUS)
    }

    pub(crate) fn evidence(&self, event: EvidenceEvent) -> SendResult {
        self.send(&self.evidence, event, EVIDENCE)
    }

    pub(crate) fn validator_tx(&self, event: TxEvent) -> SendResult {
        self.send(&self.validator_tx, event, VALIDATOR_TX)
    }

    pub(crate) fn tx(&self, event: TxEvent) -> SendResult {
        self.send(&self.tx, event, TX)
    }

    pub(crate) fn bulk(&self, event: ChunkEvent) -> SendResult {
        self.send(&self.bulk, event, BULK)
    }

    pub(crate) fn snapshot(&self, event: SnapshotEvent) -> SendResult {
        self.send(&self.snapshot, event, SNAPSHOT)
    }

    pub(crate) fn input(&self, event: InputEvent, is_from_validator: bool) -> SendResult {
        match is_from_validator {
            true => self.send(&self.validator_input, event, VALIDATOR_INPUT),
            false => self.send(&self.input, event, INPUT),
        }
    }

    pub(crate) fn output(&self, event: OutputEvent) -> SendResult {
        self.send(&self.output, event, OUTPUT)
    }

    fn send<T>(&self, queue: &mpsc::Sender<T>, event: T, name: &str) -> SendResult {
        if queue.try_send(event).is_ok() {
            return SendResult::Queued;
        }
        self.metrics.queue_dropped.with_label_values(&[name]).inc();
        SendResult::Dropped
    }

    /// Sets the metrics of the number of events in each queue.
    pub(crate) fn update_depth_gauges(&self) {
        self.update_depth_gauge(&self.consensus, CONSENSUS);
        self.update_depth_gauge(&self.evidence, EVIDENCE);
        self.update_depth_gauge(&self.validator_tx, VALIDATOR_TX);
        self.update_depth_gauge(&self.tx, TX);
        self.update_depth_gauge(&self.bulk, BULK);
        self.update_depth_gauge(&self.snapshot, SNAPSHOT);
        self.update_depth_gauge(&self.validator_input, VALIDATOR_INPUT);
        self.update_depth_gauge(&self.input, INPUT);
        self.update_depth_gauge(&self.output, OUTPUT);
    }

    fn update_depth_gauge<T>(&self, queue: &mpsc::Sender<T>, name: &str) {
        let waiting = queue.max_capacity() - queue.capacity();
        let gauge = self.metrics.queue_depth.with_label_values(&[name]);
        gauge.set(i64::try_from(waiting).unwrap_or(i64::MAX));
    }
}
