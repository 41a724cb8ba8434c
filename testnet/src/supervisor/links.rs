//! Simulated links between the nodes of a testnet, and the faults that cut, delay or degrade them.
//!
//! The supervisor's main loop injects the faults. For each datagram, [`super::relay`] looks up here
//! whether to drop it and how long to delay it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use palisade_api::duration::parse_duration_ms;

use crate::plan::LinkDelay;

/// Maximum delay of a link in one direction.
const DELAY_MS_MAX: u64 = 10_000;

/// A fault of the links between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LinkFault {
    /// Cut all links of the nodes.
    Disconnect,
    /// Cut the links between the nodes and all others.
    Partition,
    /// Delay every datagram by this time, in each direction.
    Delay { ms: u64 },
    /// Drop this percentage of all datagrams, 1 to 100.
    Loss { percent: u8 },
    /// Undo all faults of the nodes' links.
    Heal,
}

impl LinkFault {
    /// Parses a delay, such as `80ms`.
    ///
    /// # Errors
    /// A message that describes the expected format.
    pub(crate) fn delay(text: &str) -> Result<Self, String> {
        delay_ms(text).map(|ms| Self::Delay { ms })
    }

    /// Parses a loss rate, such as `5%`.
    ///
    /// # Errors
    /// A message that describes the expected format.
    pub(crate) fn loss(text: &str) -> Result<Self, String> {
        let percent: Option<u8> = text.strip_suffix('%').and_then(|text| text.parse().ok());
        match percent {
            Some(percent @ 1..=100) => Ok(Self::Loss { percent }),
            _ => Err(format!("`{text}` is not a rate from 1% to 100%")),
        }
    }
}

/// Parses the delay of a link in one direction and returns milliseconds.
pub(crate) fn delay_ms(text: &str) -> Result<u64, String> {
    let parsed = parse_duration_ms(text).filter(|ms| *ms <= DELAY_MS_MAX);
    parsed.ok_or_else(|| format!("`{text}` is not a delay like 80ms, at most 10s"))
}

/// A link from one node to another, by their positions in the plan.
pub(super) type Link = (usize, usize);

/// Current delay and loss of one link.
#[derive(Debug, Clone, Copy, Default)]
struct LinkState {
    /// Delay from the manifest's `[zones]`, which no fault changes.
    zone_delay: Duration,
    fault_delay: Duration,
    loss_percent: u8,
    is_cut: bool,
}

impl LinkState {
    fn inject(&mut self, fault: LinkFault) {
        match fault {
            LinkFault::Disconnect | LinkFault::Partition => self.is_cut = true,
            LinkFault::Delay { ms } => self.fault_delay = Duration::from_millis(ms),
            LinkFault::Loss { percent } => self.loss_percent = percent,
            LinkFault::Heal => *self = Self { zone_delay: self.zone_delay, ..Self::default() },
        }
    }
}

/// The links of a testnet, shared by the thread that injects faults and the one that carries
/// datagrams.
#[derive(Debug, Clone)]
pub(super) struct Links {
    names: Vec<String>,
    states: Arc<Mutex<BTreeMap<Link, LinkState>>>,
}

impl Links {
    /// The links between these nodes, with the delays of their zones and without faults.
    pub(super) fn new(names: Vec<String>, delays: &[LinkDelay]) -> Self {
        let mut states = BTreeMap::new();
        for (from, sender) in names.iter().enumerate() {
            for (to, receiver) in names.iter().enumerate().filter(|(to, _)| *to != from) {
                let mut delays = delays.iter();
                let delay = delays.find(|delay| (&delay.from, &delay.to) == (sender, receiver));
                let state = LinkState {
                    zone_delay: Duration::from_millis(delay.map_or(0, |delay| delay.ms)),
                    ..LinkState::default()
                };
                states.insert((from, to), state);
            }
        }
        Self { names, states: Arc::new(Mutex::new(states)) }
    }

    /// Injects a fault into the links of these nodes, in both directions.
    pub(super) fn inject(&self, fault: LinkFault, nodes: &[String]) {
        for ((from, to), state) in self.states.lock().iter_mut() {
            let [has_from, has_to] = [from, to].map(|node| nodes.contains(&self.names[*node]));
            let is_affected = match fault {
                LinkFault::Partition => has_from != has_to,
                _ => has_from || has_to,
            };
            if is_affected {
                state.inject(fault);
            }
        }
    }

    /// Decides how long a datagram takes. Returns `None` if it is lost.
    pub(super) fn transit_time(&self, link: Link) -> Option<Duration> {
        let state = self.states.lock().get(&link).copied()?;
        let is_lost =
            state.is_cut || (state.loss_percent > 0 && random_percent() < state.loss_percent);
        (!is_lost).then_some(state.zone_delay + state.fault_delay)
    }
}

/// A random number from 0 to 99.
fn random_percent() -> u8 {
    // With the fallback of 99, datagrams are dropped only at a loss rate of 100 %.
    let random = getrandom::u32().unwrap_or(99);
    u8::try_from(random % 100).unwrap_or(99)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Transit times in milliseconds from a to b, a to c, and b to c.
    fn times(links: &Links) -> [Option<u128>; 3] {
        [(0, 1), (0, 2), (1, 2)].map(|link| Some(links.transit_time(link)?.as_millis()))
    }

    #[test]
    fn faults_affect_only_the_links_of_their_nodes() {
        let names = ["a", "b", "c"].map(str::to_owned);
        let delay = LinkDelay { from: "a".into(), to: "b".into(), ms: 30 };
        let links = Links::new(names.to_vec(), &[delay]);
        let inject = |fault, nodes: &[&str]| {
            let nodes: Vec<String> = nodes.iter().map(|name| (*name).to_owned()).collect();
            links.inject(fault, &nodes);
            times(&links)
        };
        assert_eq!(times(&links), [Some(30), Some(0), Some(0)]);
        let slow = LinkFault::delay("80ms").unwrap();
        assert_eq!(inject(slow, &["a"]), [Some(110), Some(80), Some(0)]);
        let together = inject(LinkFault::Partition, &["a", "b"]);
        assert_eq!(together, [Some(110), None, None]);
        assert_eq!(
            inject(LinkFault::Heal, &["a"]),
            [Some(30), Some(0), None],
            "the link from b to c is still cut"
        );
        assert_eq!(inject(LinkFault::Disconnect, &["a", "b"]), [None; 3]);
        inject(LinkFault::Heal, &["a", "b"]);
        let nothing_arrives = inject(LinkFault::loss("100%").unwrap(), &["c"]);
        assert_eq!(nothing_arrives, [Some(30), None, None]);
    }

    #[test]
    fn delay_and_loss_need_a_unit_and_a_valid_range() {
        for bad in ["", "80", "11s", "-1ms"] {
            let error = LinkFault::delay(bad).unwrap_err();
            assert!(error.contains("like 80ms"), "{error}");
        }
        for bad in ["", "5", "0%", "101%", "x%"] {
            let error = LinkFault::loss(bad).unwrap_err();
            assert!(error.contains("1% to 100%"), "{error}");
        }
    }
}
