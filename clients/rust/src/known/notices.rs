//! Wakes whoever waits for a job when a node's event stream says that it is decided.
//!
//! A notice is not trusted: it only prompts the waiter to fetch the job's output and statement. Each
//! waiter gets at most one, and also polls its job, so a stream that lies or stays silent can only cause a
//! delay.

use std::collections::BTreeMap;
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use palisade_api::events::{Event, EventFields, JobEvent};
use palisade_clock::Deadline;
use palisade_protocol::digest::{Address, JobId};
use palisade_protocol::units::Height;
use parking_lot::Mutex;

use crate::transport::{Transport, Watching};

/// A stream is closed once nobody has waited on it for this time.
const UNUSED_MAX: Duration = Duration::from_secs(30);
/// Pause before a stream that has failed is opened at the next node.
const REOPEN_PAUSE: Duration = Duration::from_millis(500);
/// A stream is given up after this many jobs in a row were decided without its notice. One is not
/// enough, because a request can overtake the notice.
const MISSES_MAX: u32 = 3;

/// The waiters and the event streams of a client: one stream for each account, read by a thread.
#[derive(Debug, Default)]
pub(crate) struct Notices(Mutex<NoticeTables>);

#[derive(Debug, Default)]
struct NoticeTables {
    /// By job and serial number.
    waiters: BTreeMap<(JobId, u64), NoticeWaiter>,
    streams: BTreeMap<Address, NoticeStream>,
    last_serial: u64,
}

/// A node's word that a job is decided.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Notice {
    job: JobId,
    /// Zero if the job has no output, or the event does not tell.
    pub(crate) output_bytes: u32,
}

#[derive(Debug)]
struct NoticeWaiter {
    notice: Arc<OnceLock<Notice>>,
    wake: Sender<()>,
}

#[derive(Debug)]
struct NoticeStream {
    /// Identifies the thread that reads it. A thread that finds another number here ends.
    serial: u64,
    /// Pinned to the node that is read.
    node: Transport,
    has_failed: bool,
    misses: u32,
    /// The latest height that a waiter has reported.
    height: Height,
    unused_at: Deadline,
}

/// The registration of a waiter, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Subscription {
    notices: Arc<Notices>,
    key: (JobId, u64),
    notice: Arc<OnceLock<Notice>>,
}

impl Subscription {
    pub(crate) fn notice(&self) -> Option<Notice> {
        self.notice.get().copied()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.notices.0.lock().waiters.remove(&self.key);
    }
}

impl Notices {
    /// Registers a waiter. `wake` gets a message with the job's notice.
    pub(crate) fn subscribe(self: &Arc<Self>, job: JobId, wake: &Sender<()>) -> Subscription {
        let mut tables = self.0.lock();
        tables.last_serial += 1;
        let key = (job, tables.last_serial);
        let notice = Arc::new(OnceLock::new());
        tables
            .waiters
            .insert(key, NoticeWaiter { notice: Arc::clone(&notice), wake: wake.clone() });
        Subscription { notices: Arc::clone(self), key, notice }
    }

    /// Keeps the stream of an account open. A new one begins after `height`.
    pub(crate) fn listen(
        self: &Arc<Self>,
        transport: &Transport,
        account: Address,
        height: Height,
    ) {
        let mut tables = self.0.lock();
        match tables.streams.get_mut(&account) {
            Some(stream) => {
                stream.height = height;
                stream.unused_at = Deadline::after(UNUSED_MAX);
            }
            None => self.open(&mut tables, transport.pinned(), account, height),
        }
    }

    /// Whether notices for the jobs of this account can be expected.
    pub(crate) fn is_listening(&self, account: &Address) -> bool {
        self.0.lock().streams.get(account).is_some_and(|stream| !stream.has_failed)
    }

    /// Watches the node whose stream is read for this account. A frozen node's stream looks like an idle one.
    pub(crate) fn watch_stream(&self, account: &Address) -> Option<Watching> {
        self.0.lock().streams.get(account).map(|stream| stream.node.watch())
    }

    /// Records whether the stream has announced a job that is proven to be decided, and changes to
    /// the next node if it keeps failing to.
    pub(crate) fn record_announcement(self: &Arc<Self>, account: Address, was_announced: bool) {
        let mut tables = self.0.lock();
        let Some(stream) = tables.streams.get_mut(&account).filter(|stream| !stream.has_failed)
        else {
            return;
        };
        stream.misses = if was_announced { 0 } else { stream.misses + 1 };
        if stream.misses >= MISSES_MAX {
            let node = stream.node.node_after(1);
            let height = stream.height;
            self.open(&mut tables, node, account, height);
        }
    }

    fn open(
        self: &Arc<Self>,
        tables: &mut NoticeTables,
        node: Transport,
        account: Address,
        height: Height,
    ) {
        tables.last_serial += 1;
        let serial = tables.last_serial;
        let unused_at = Deadline::after(UNUSED_MAX);
        let reader = StreamReader { notices: Arc::downgrade(self), account, serial };
        let first = node.clone();
        let thread = std::thread::Builder::new().name("palisade-events".to_owned());
        let has_failed = thread.spawn(move || reader.run(first, height)).is_err();
        let stream = NoticeStream { serial, node, has_failed, misses: 0, height, unused_at };
        tables.streams.insert(account, stream);
    }
}

/// The thread that reads a stream. It does not keep the client alive.
struct StreamReader {
    notices: Weak<Notices>,
    account: Address,
    serial: u64,
}

impl StreamReader {
    /// Reads from one node after the other, until the stream is no longer needed.
    fn run(&self, mut node: Transport, mut after: Height) -> Option<()> {
        loop {
            if let Ok(lines) = node.events(&format!("client={}", self.account), (after, u32::MAX)) {
                self.update(None, |stream| stream.has_failed = false)?;
                for event in lines {
                    // The connection may end in the middle of a block.
                    after = event.as_ref().map_or(after, |event| event.height.previous());
                    self.update(event.as_ref().and_then(notice_of), |_| ())?;
                }
            }
            let pause = if node.is_left() { Duration::ZERO } else { REOPEN_PAUSE };
            node = node.node_after(1);
            self.update(None, |stream| {
                stream.has_failed = true;
                stream.node = node.clone();
                // A false height in the last stream must not silence the next one.
                after = after.min(stream.height);
            })?;
            std::thread::sleep(pause);
        }
    }

    /// Wakes the waiters of a job and changes the stream's row; `None` if this thread is to end.
    fn update(&self, notice: Option<Notice>, change: impl FnOnce(&mut NoticeStream)) -> Option<()> {
        let notices = self.notices.upgrade()?;
        let mut tables = notices.0.lock();
        let stream = tables.streams.get_mut(&self.account)?;
        if stream.serial != self.serial {
            return None;
        }
        if stream.unused_at.passed() {
            tables.streams.remove(&self.account);
            return None;
        }
        change(stream);
        if let Some(notice @ Notice { job, .. }) = notice {
            for (_, waiter) in tables.waiters.range((job, 0)..=(job, u64::MAX)) {
                if waiter.notice.set(notice).is_ok() {
                    // The waiter may be ending.
                    let _is_waiting = waiter.wake.send(()).is_ok();
                }
            }
        }
        Some(())
    }
}

/// `None` unless a job has a statement after this event.
fn notice_of(event: &Event) -> Option<Notice> {
    match event.fields {
        EventFields::Jobs(JobEvent::Final { job, answer, .. }) => {
            Some(Notice { job, output_bytes: answer.output_bytes })
        }
        EventFields::Jobs(
            JobEvent::Settled { job, .. }
            | JobEvent::Failed { job, .. }
            | JobEvent::Displaced { job, .. }
            | JobEvent::Cancelled { job, .. }
            | JobEvent::Expired { job, .. },
        ) => Some(Notice { job, output_bytes: 0 }),
        _ => None,
    }
}
