//! The thread that runs all timers.
//!
//! Actors do not use actix timers: actix handles all waiting messages first, so its timers starve under
//! load. Here, one thread holds all deadlines and sends a message to the actor when one has passed.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use palisade_consensus::TimerId;

use crate::supervisor::{Fatal, HaltReason, Supervisor};

/// Maximum number of commands that wait for the thread. One more halts the node, because a timer
/// must not be lost and the caller must not block.
const COMMANDS_MAX: usize = 8_192;

/// The timers of a node. Each belongs to one actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TimerKey {
    Consensus(TimerId),
    /// Fires periodically while the blob fetch actor has pending requests. The actor then sends
    /// overdue requests to other peers, and repeats those that storage was too busy for.
    RetryBlobs,
    /// The blob fetch actor has storage look for old uploads.
    SweepBlobs,
    /// Fires when a report has waited long enough for seats that are about to finish.
    ReportDue,
}

enum TimerCommand<K> {
    Set { key: K, at: Instant },
    Cancel { key: K },
}

/// Sets and cancels timers. There is one timer per key; setting it again replaces its deadline.
#[derive(Debug)]
pub struct Timers<K> {
    commands: SyncSender<TimerCommand<K>>,
    supervisor: Supervisor,
}

impl<K> Clone for Timers<K> {
    fn clone(&self) -> Self {
        Self { commands: self.commands.clone(), supervisor: self.supervisor.clone() }
    }
}

impl<K: Clone + Eq + Hash + Send + 'static> Timers<K> {
    /// Starts the clock thread. `fire` is called with the key of each expired timer and must not block.
    /// The thread ends when all handles are dropped.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(
        supervisor: Supervisor,
        fire: impl FnMut(K) + Send + 'static,
    ) -> std::io::Result<Self> {
        let (commands, inbox) = sync_channel(COMMANDS_MAX);
        std::thread::Builder::new()
            .name("clock".into())
            .spawn(move || Deadlines::default().run(&inbox, fire))?;
        Ok(Self { commands, supervisor })
    }

    /// Sets the timer to expire after this duration.
    pub fn set(&self, key: K, after: Duration) {
        let now = palisade_clock::now();
        self.command(TimerCommand::Set { key, at: now.checked_add(after).unwrap_or(now) });
    }

    /// Cancels the timer if it is set.
    pub fn cancel(&self, key: K) {
        self.command(TimerCommand::Cancel { key });
    }

    fn command(&self, command: TimerCommand<K>) {
        if self.commands.try_send(command).is_err() {
            self.supervisor.raise(Fatal::new(HaltReason::Stuck, "the clock thread is stuck"));
        }
    }
}

struct Deadlines<K> {
    /// Keys by deadline and sequence number. Timers with equal deadlines fire in the order in which
    /// they were set.
    queue: BTreeMap<(Instant, u64), K>,
    deadlines: HashMap<K, (Instant, u64)>,
    sequence: u64,
}

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Self { queue: BTreeMap::new(), deadlines: HashMap::new(), sequence: 0 }
    }
}

impl<K: Clone + Eq + Hash> Deadlines<K> {
    fn run(&mut self, inbox: &Receiver<TimerCommand<K>>, mut fire: impl FnMut(K)) {
        loop {
            let command = match self.queue.first_key_value() {
                None => inbox.recv().map_err(|_| RecvTimeoutError::Disconnected),
                Some(((at, _), _)) => {
                    inbox.recv_timeout(at.saturating_duration_since(palisade_clock::now()))
                }
            };
            match command {
                Ok(TimerCommand::Set { key, at }) => self.set(key, at),
                Ok(TimerCommand::Cancel { key }) => self.cancel(&key),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            while let Some(key) = self.take_due(palisade_clock::now()) {
                fire(key);
            }
        }
    }

    fn set(&mut self, key: K, at: Instant) {
        self.cancel(&key);
        self.sequence = self.sequence.wrapping_add(1);
        let deadline = (at, self.sequence);
        self.queue.insert(deadline, key.clone());
        self.deadlines.insert(key, deadline);
    }

    fn cancel(&mut self, key: &K) {
        if let Some(deadline) = self.deadlines.remove(key) {
            self.queue.remove(&deadline);
        }
    }

    fn take_due(&mut self, now: Instant) -> Option<K> {
        let ((at, _), _) = self.queue.first_key_value()?;
        if *at > now {
            return None;
        }
        let (_, key) = self.queue.pop_first()?;
        self.deadlines.remove(&key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_expire_in_order_and_can_be_moved() {
        let start = palisade_clock::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut deadlines = Deadlines::default();
        deadlines.set("late", at(30));
        deadlines.set("moved", at(10));
        deadlines.set("early", at(20));
        deadlines.set("cancelled", at(5));
        deadlines.set("moved", at(40));
        deadlines.cancel(&"cancelled");
        assert_eq!(deadlines.take_due(at(15)), None);
        assert_eq!(deadlines.take_due(at(50)), Some("early"));
        assert_eq!(deadlines.take_due(at(50)), Some("late"));
        assert_eq!(deadlines.take_due(at(50)), Some("moved"));
        assert_eq!(deadlines.take_due(at(50)), None);
    }

    #[test]
    fn the_thread_delivers_and_ends_with_its_handles() {
        let (sender, fired) = std::sync::mpsc::channel();
        let timers = Timers::start(Supervisor::new(), move |key: u8| sender.send(key).unwrap());
        let timers = timers.unwrap();
        // Timers 2 and 3 are long, so that timer 1 fires first even if this thread is preempted.
        timers.set(2, Duration::from_secs(3_600));
        timers.set(3, Duration::from_secs(3_600));
        timers.set(1, Duration::from_millis(1));
        assert_eq!(fired.recv(), Ok(1));
        timers.set(2, Duration::from_millis(1));
        assert_eq!(fired.recv(), Ok(2));
        drop(timers);
        assert!(fired.recv().is_err(), "the thread has dropped its sender");
    }
}
