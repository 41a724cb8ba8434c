//! [`Connections`]: decides which connections are closed, so that a new one is always accepted.
//!
//! A connection is anonymous until it has shown the token. A new connection displaces only an anonymous
//! one, and an authenticated connection is displaced only by another, and never while it is being answered.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use futures::task::AtomicWaker;
use tokio::sync::Notify;

use crate::memory::Memory;

/// How long a client may take for a head, or for the next [`PROGRESS_BYTES`] of a response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long it may take for those of any body while another request waits for memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
const PROGRESS_BYTES: usize = 1 << 20;
/// How long what a client still sends after the last response is read and discarded.
const LINGER_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Waiting for the TLS handshake, or for the head of a request.
    Head,
    /// The head has arrived, and the body is not wanted yet.
    Queued,
    Body,
    Handling,
    Sending,
    Closing,
}

pub(super) struct Connection {
    peer: IpAddr,
    is_authenticated: Cell<bool>,
    phase: Cell<Phase>,
    /// When the phase began or last made progress, and the bytes that it has moved since.
    since: Cell<Instant>,
    moved: Cell<usize>,
    /// What is missing of the request's body, if its length is known.
    pub(super) body_bytes_left: Cell<Option<usize>>,
    /// Woken by a change of the phase.
    pub(super) reader: AtomicWaker,
    displaced: Notify,
}

impl Connection {
    pub(super) fn phase(&self) -> Phase {
        self.phase.get()
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.phase.set(phase);
        self.since.set(palisade_clock::now());
        self.moved.set(0);
        self.reader.wake();
    }

    /// Counts bytes that were read or written, and returns the sum since the last progress.
    pub(super) fn count(&self, bytes: usize) -> usize {
        let moved = self.moved.get() + bytes;
        self.moved.set(moved);
        if moved >= PROGRESS_BYTES {
            self.enter(self.phase());
        }
        moved
    }

    /// Returns when the connection must be closed.
    pub(super) async fn expired(&self, memory: &Memory) {
        while tokio::time::timeout(CHECK_INTERVAL, self.displaced.notified()).await.is_err() {
            let timeout = match self.phase() {
                Phase::Queued | Phase::Handling => continue,
                Phase::Body | Phase::Sending if memory.was_short_within(CHECK_INTERVAL) => {
                    STALL_TIMEOUT
                }
                Phase::Head | Phase::Body | Phase::Sending => IDLE_TIMEOUT,
                Phase::Closing => LINGER_TIMEOUT,
            };
            if self.since.get().elapsed() > timeout {
                return;
            }
        }
    }
}

pub(super) struct Connections {
    capacity: usize,
    /// Oldest first.
    open: RefCell<Vec<Weak<Connection>>>,
}

impl Connections {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, open: RefCell::default() }
    }

    /// If the table is full, the address with the most anonymous connections loses its oldest.
    pub(super) fn admit(&self, peer: IpAddr) -> Rc<Connection> {
        self.open.borrow_mut().retain(|one| one.strong_count() > 0);
        if self.open.borrow().len() >= self.capacity {
            let anonymous = self.select(|one| !one.is_authenticated.get());
            let mut counts = BTreeMap::<IpAddr, usize>::new();
            anonymous.iter().for_each(|one| *counts.entry(one.peer).or_default() += 1);
            if let Some(oldest) = anonymous.iter().rev().max_by_key(|one| counts[&one.peer]) {
                self.displace(oldest);
            }
        }
        let connection = Rc::new(Connection {
            peer,
            is_authenticated: Cell::new(false),
            phase: Cell::new(Phase::Head),
            since: Cell::new(palisade_clock::now()),
            moved: Cell::new(0),
            body_bytes_left: Cell::new(None),
            reader: AtomicWaker::new(),
            displaced: Notify::new(),
        });
        self.open.borrow_mut().push(Rc::downgrade(&connection));
        connection
    }

    /// A third of the table stays anonymous, so that a new connection has time to show its token. Returns
    /// false if all the others are being answered.
    pub(super) fn authenticate(&self, connection: &Connection) -> bool {
        if connection.is_authenticated.get() {
            return true;
        }
        let others = self.select(|one| one.is_authenticated.get());
        if others.len() >= self.capacity * 2 / 3 {
            let waiting = others.iter().filter(|one| one.phase() != Phase::Handling);
            let Some(slowest) = waiting.min_by_key(|one| one.since.get()) else {
                return false;
            };
            self.displace(slowest);
        }
        connection.is_authenticated.set(true);
        true
    }

    fn select(&self, is_wanted: impl Fn(&Rc<Connection>) -> bool) -> Vec<Rc<Connection>> {
        self.open.borrow().iter().filter_map(Weak::upgrade).filter(is_wanted).collect()
    }

    fn displace(&self, connection: &Rc<Connection>) {
        self.open.borrow_mut().retain(|one| one.as_ptr() != Rc::as_ptr(connection));
        connection.displaced.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn is_displaced(connection: &Connection) -> bool {
        connection.displaced.notified().now_or_never().is_some()
    }

    #[test]
    fn a_flood_displaces_neither_the_owner_nor_another_address() {
        let table = Connections::new(4);
        let admit = |host| table.admit([10, 0, 0, host].into());
        let (owner, other) = (admit(1), admit(2));
        assert!(table.authenticate(&owner));
        let flood = [1; 4].map(admit);
        assert_eq!(flood.map(|one| is_displaced(&one)), [true, true, false, false]);
        assert!(!is_displaced(&owner) && !is_displaced(&other));
    }

    #[test]
    fn a_connection_that_is_being_answered_is_never_displaced() {
        let table = Connections::new(3);
        let [first, second, third] = [1; 3].map(|host| table.admit([10, 0, 0, host].into()));
        for one in [&first, &second] {
            assert!(table.authenticate(one));
            one.enter(Phase::Handling);
        }
        assert!(!table.authenticate(&third));
        second.enter(Phase::Sending);
        assert!(table.authenticate(&third));
        assert!(!is_displaced(&first) && is_displaced(&second));
    }
}
