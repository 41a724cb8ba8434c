//! A ring buffer of the events of recent blocks. The consensus actor appends to it. The API reads
//! it for server-sent events, and after a restart of the node, the actors for staking, jobs and the
//! other domains get from it the events that they have not processed yet.

use std::collections::VecDeque;
use std::sync::Arc;

use palisade_protocol::events::{Domain, Event};
use palisade_protocol::units::Height;
use palisade_storage::state::EVENT_HEIGHTS;
use parking_lot::RwLock;
use tokio::sync::watch;

/// The events of one height. The id `<height>-<index>` of an event is the same on every node.
#[derive(Clone, Debug)]
pub struct HeightEvents {
    pub height: Height,
    pub events: Arc<Vec<Event>>,
}

impl HeightEvents {
    /// Returns the events of one domain, such as staking or jobs.
    #[must_use]
    pub fn in_domain(&self, domain: Domain) -> Vec<Event> {
        self.events.iter().filter(|event| event.domain() == domain).cloned().collect()
    }
}

/// Maximum number of events in memory: about eight megabytes, or some thousand jobs. The newest
/// height is kept even if it alone has more.
pub(crate) const EVENTS_MAX: usize = 48 << 10;

/// The events of the last [`EVENT_HEIGHTS`] heights, or of fewer if there are many events. Clones share
/// the buffer.
#[derive(Clone, Debug)]
pub struct EventFeed {
    ring: Arc<RwLock<EventRing>>,
    newest: watch::Sender<Height>,
}

#[derive(Debug, Default)]
struct EventRing {
    entries: VecDeque<HeightEvents>,
    /// Number of events in all entries.
    events: usize,
}

impl EventRing {
    fn push(&mut self, entry: HeightEvents) {
        self.events += entry.events.len();
        self.entries.push_back(entry);
        while self.is_over_limit() && self.entries.len() > 1 {
            let oldest = self.entries.pop_front();
            self.events -= oldest.map_or(0, |oldest| oldest.events.len());
        }
    }

    fn is_over_limit(&self) -> bool {
        let heights = u64::try_from(self.entries.len());
        self.events > EVENTS_MAX || heights.is_ok_and(|heights| heights > EVENT_HEIGHTS)
    }
}

impl EventFeed {
    /// Creates a feed with events from storage, oldest first.
    #[must_use]
    pub fn new(history: Vec<HeightEvents>, newest: Height) -> Self {
        let mut ring = EventRing::default();
        history.into_iter().for_each(|entry| ring.push(entry));
        Self { ring: Arc::new(RwLock::new(ring)), newest: watch::Sender::new(newest) }
    }

    /// Returns a receiver of the newest committed height.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Height> {
        self.newest.subscribe()
    }

    /// Returns the events after this height, oldest first. Heights that have left the memory are missing.
    #[must_use]
    pub fn after(&self, height: Height) -> Vec<HeightEvents> {
        let ring = self.ring.read();
        let start = ring.entries.partition_point(|entry| entry.height <= height);
        ring.entries.range(start..).cloned().collect()
    }

    /// Returns the events of one height, if they are still in memory.
    #[must_use]
    pub fn at(&self, height: Height) -> Option<HeightEvents> {
        let ring = self.ring.read();
        let at = ring.entries.binary_search_by_key(&height, |entry| entry.height).ok()?;
        ring.entries.get(at).cloned()
    }

    pub(crate) fn push(&self, entry: HeightEvents) {
        let height = entry.height;
        {
            let mut ring = self.ring.write();
            ring.push(entry);
        }
        self.newest.send_replace(height);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(height: u64) -> HeightEvents {
        HeightEvents { height: Height(height), events: Arc::default() }
    }

    #[test]
    fn heights_with_many_events_shorten_the_feed() {
        let feed = EventFeed::new(Vec::new(), Height(0));
        let full = |height, count| HeightEvents {
            events: Arc::new(vec![burned(); count]),
            ..entry(height)
        };
        for height in 1..=10 {
            feed.push(full(height, EVENTS_MAX / 4));
        }
        assert_eq!(oldest(&feed), Some(Height(7)));
        feed.push(full(11, EVENTS_MAX + 1));
        assert_eq!(oldest(&feed), Some(Height(11)));
    }

    fn oldest(feed: &EventFeed) -> Option<Height> {
        feed.after(Height(0)).first().map(|entry| entry.height)
    }

    fn burned() -> Event {
        Event::Burned { amount: palisade_protocol::units::Amount(1), job: None, tx: None }
    }

    #[test]
    fn the_feed_keeps_the_last_heights() {
        let feed = EventFeed::new(vec![entry(1), entry(2)], Height(2));
        for height in 3..=EVENT_HEIGHTS + 2 {
            feed.push(entry(height));
        }
        assert_eq!(oldest(&feed), Some(Height(3)));
        assert_eq!(*feed.watch().borrow(), Height(EVENT_HEIGHTS + 2));
        let last: Vec<u64> =
            feed.after(Height(EVENT_HEIGHTS)).iter().map(|entry| entry.height.0).collect();
        assert_eq!(last, [EVENT_HEIGHTS + 1, EVENT_HEIGHTS + 2]);
        assert!(feed.at(Height(2)).is_none());
        assert_eq!(feed.at(Height(3)).map(|entry| entry.height), Some(Height(3)));
    }
}
