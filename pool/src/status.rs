//! What the node knows about its pool, for its operator.

/// The state of the pool. The dispatcher refreshes it twice a second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PoolStatus {
    /// Why the broker cannot be used, with the remedy; `None` while it can.
    pub broker_problem: Option<String>,
    /// When the first certificate of node, broker or authority expires, in seconds since 1970.
    pub certificate_expiry: Option<u64>,
    /// The conforming worker processes that were heard in the last ten seconds.
    pub workers: Vec<WorkerStatus>,
    /// The newest refusal of each worker in the last minute.
    pub refused: Vec<RefusedWorker>,
    /// The capacity that the node declares to the chain; zero before a worker was heard.
    pub hosts: u16,
    /// Seats that wait for a worker, in the order of `Lane::ALL`.
    pub tickets_waiting: [u64; 3],
    pub seats_running: u64,
    /// The age of the oldest seat that waits.
    pub oldest_ticket_ms: u64,
    /// Claims of a seat after its first, since the node started.
    pub redeliveries: u64,
}

/// One worker process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerStatus {
    /// The name in its certificate.
    pub name: String,
    pub instance: u64,
    /// Zero while it finishes its runs before it exits.
    pub slots: u16,
    pub seats_running: u64,
    /// The number of models on its disk.
    pub models: u64,
}

/// A worker whose request was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedWorker {
    pub name: String,
    /// The cause and its remedy.
    pub message: String,
}
