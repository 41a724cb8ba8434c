//! The small inputs that a node holds in memory, within a budget for each source. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_net::PeerId;
use palisade_protocol::digest::{Address, JobId};
use palisade_protocol::units::Height;

use super::inputs::SmallInput;

const MIB: usize = 1 << 20;
/// Memory that an entry takes beyond its input.
const ENTRY_BYTES: usize = 512;
/// The last quarter of a pool is for sources that hold less than this, so that a few sources cannot
/// lock out all others.
const MODEST_BYTES: usize = 256 << 10;
/// The pool for the inputs from the clients of the API, and the part that one of them may take.
const CLIENT_POOL_BYTES: usize = 128 * MIB;
const CLIENT_SHARE_BYTES: usize = 32 * MIB;
/// The pool for the inputs from the peers of validators, and the part that one of them may take.
const VALIDATOR_POOL_BYTES: usize = 64 * MIB;
const VALIDATOR_SHARE_BYTES: usize = 16 * MIB;
/// The pool for the inputs from unstaked peers, and the part that one of them may take.
const UNSTAKED_POOL_BYTES: usize = 16 * MIB;
const UNSTAKED_SHARE_BYTES: usize = 4 * MIB;
/// The same for the inputs of this validator's seats, which count as one source.
const SEAT_POOL_BYTES: usize = 128 * MIB;
const SEAT_SHARE_BYTES: usize = 96 * MIB;

/// To whom an input is charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InputSource {
    /// A client of this node's API.
    Client(Address),
    /// A push from a peer that belongs to a validator.
    Validator(PeerId),
    /// A push from another peer, such as a full node.
    Unstaked(PeerId),
    /// A push for a job in which this validator has a seat.
    Seat,
}

/// The budget of a source or of its pool is used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoCapacity;

impl InputSource {
    const fn is_client(&self) -> bool {
        matches!(self, Self::Client(_))
    }

    /// The number of its pool, the size of the pool, and how much of it one source may take.
    const fn budget(&self) -> (u8, usize, usize) {
        match self {
            Self::Client(_) => (0, CLIENT_POOL_BYTES, CLIENT_SHARE_BYTES),
            Self::Validator(_) => (1, VALIDATOR_POOL_BYTES, VALIDATOR_SHARE_BYTES),
            Self::Unstaked(_) => (2, UNSTAKED_POOL_BYTES, UNSTAKED_SHARE_BYTES),
            Self::Seat => (3, SEAT_POOL_BYTES, SEAT_SHARE_BYTES),
        }
    }
}

/// What the chain says about the job of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InputJobStatus {
    /// No block has included it.
    Unknown,
    Queued,
    Running {
        has_seat: bool,
    },
    Decided,
}

#[derive(Debug)]
struct HeldInput {
    input: Arc<SmallInput>,
    source: InputSource,
    /// The last height for which it waits to be included or, if it was pushed, to start.
    until: Height,
}

impl HeldInput {
    fn bytes(&self) -> usize {
        self.input.bytes() + ENTRY_BYTES
    }
}

/// The bytes in use, by source and by pool.
#[derive(Debug, Default)]
struct BytesInUse {
    sources: BTreeMap<InputSource, usize>,
    pools: BTreeMap<u8, usize>,
}

impl BytesInUse {
    fn has_capacity(&self, source: &InputSource, bytes: usize) -> bool {
        let (pool, pool_max, source_max) = source.budget();
        let of_source = self.sources.get(source).unwrap_or(&0) + bytes;
        let of_pool = self.pools.get(&pool).unwrap_or(&0) + bytes;
        let pool_max = if of_source <= MODEST_BYTES { pool_max } else { pool_max / 4 * 3 };
        of_source <= source_max && of_pool <= pool_max
    }

    fn add(&mut self, entry: &HeldInput) {
        let (pool, ..) = entry.source.budget();
        *self.sources.entry(entry.source).or_default() += entry.bytes();
        *self.pools.entry(pool).or_default() += entry.bytes();
    }
}

#[derive(Debug, Default)]
pub(crate) struct HeldInputs {
    entries: BTreeMap<JobId, HeldInput>,
    usage: BytesInUse,
}

impl HeldInputs {
    pub(crate) fn get(&self, job: &JobId) -> Option<Arc<SmallInput>> {
        self.entries.get(job).map(|entry| entry.input.clone())
    }

    /// Whether a client gave the input of this job to this node.
    pub(crate) fn is_from_client(&self, job: &JobId) -> bool {
        self.entries.get(job).is_some_and(|entry| entry.source.is_client())
    }

    /// Whether [`Self::insert`] would succeed now.
    pub(crate) fn has_capacity(
        &self,
        job: &JobId,
        source: &InputSource,
        input_bytes: usize,
    ) -> bool {
        !self.is_charged_to(job, source)
            || self.usage.has_capacity(source, input_bytes + ENTRY_BYTES)
    }

    /// Whether an insertion takes from the budget of `source`. A client relies on this node, even if
    /// the input was pushed here before.
    fn is_charged_to(&self, job: &JobId, source: &InputSource) -> bool {
        self.entries.get(job).is_none_or(|known| source.is_client() && !known.source.is_client())
    }

    /// Adds an input. Returns whether it is new.
    pub(crate) fn insert(
        &mut self,
        job: JobId,
        input: Arc<SmallInput>,
        source: InputSource,
        until: Height,
    ) -> Result<bool, NoCapacity> {
        if !self.has_capacity(&job, &source, input.bytes()) {
            return Err(NoCapacity);
        }
        Ok(self.insert_promised(job, input, source, until))
    }

    /// As [`Self::insert`], for an input that [had capacity](Self::has_capacity) when its job was
    /// accepted. Others may have taken that capacity since, but without the input the job would be
    /// blamed. The number of concurrent API requests bounds the excess.
    pub(crate) fn insert_promised(
        &mut self,
        job: JobId,
        input: Arc<SmallInput>,
        source: InputSource,
        until: Height,
    ) -> bool {
        if self.is_charged_to(&job, &source) {
            let entry = HeldInput { input, source, until };
            self.usage.add(&entry);
            return self.entries.insert(job, entry).is_none();
        }
        if let Some(entry) = self.entries.get_mut(&job).filter(|_| source.is_client()) {
            // The client has signed the job again, with a later expiry.
            entry.until = entry.until.max(until);
        }
        false
    }

    /// Drops what is not needed after the block at `height`.
    pub(crate) fn retain(&mut self, height: Height, status: impl Fn(&JobId) -> InputJobStatus) {
        let seats = self.usage.sources.get(&InputSource::Seat).copied().unwrap_or_default();
        let (_, _, seats_max) = InputSource::Seat.budget();
        let mut free_for_seats = seats_max.saturating_sub(seats);
        let mut usage = BytesInUse::default();
        self.entries.retain(|job, entry| {
            let is_needed = match (status(job), entry.source) {
                (InputJobStatus::Decided, _) => false,
                (InputJobStatus::Unknown, _) => height < entry.until,
                // The validators that are called later ask this node.
                (_, InputSource::Client(_) | InputSource::Seat) => true,
                (InputJobStatus::Queued, _) => height < entry.until,
                (InputJobStatus::Running { has_seat }, _) => {
                    if has_seat && let Some(rest) = free_for_seats.checked_sub(entry.bytes()) {
                        free_for_seats = rest;
                        entry.source = InputSource::Seat;
                    }
                    has_seat
                }
            };
            if is_needed {
                usage.add(entry);
            }
            is_needed
        });
        self.usage = usage;
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;

    use super::*;

    const BYTES: usize = (64 << 10) - ENTRY_BYTES;

    fn input() -> Arc<SmallInput> {
        Arc::new(SmallInput { manifest: Vec::new(), bundle: vec![0; BYTES] })
    }

    /// Adds inputs of one source until it has no capacity, and returns their memory.
    fn fill(held: &mut HeldInputs, source: InputSource) -> usize {
        let before = held.entries.len();
        let input = input();
        let next_job = |held: &HeldInputs| JobId(sha256(&held.entries.len().to_be_bytes()));
        while let Ok(is_new) = held.insert(next_job(held), input.clone(), source, Height(9)) {
            assert!(is_new);
        }
        (held.entries.len() - before) << 16
    }

    #[test]
    fn memory_is_bounded_for_each_peer_and_unstaked_peers_leave_capacity_for_validators() {
        let mut held = HeldInputs::default();
        let taken: Vec<usize> =
            (0..40).map(|_| fill(&mut held, InputSource::Unstaked(PeerId::random()))).collect();
        assert_eq!(taken[..4], [4 * MIB, 4 * MIB, 4 * MIB, MODEST_BYTES]);
        assert_eq!(taken.iter().sum::<usize>(), 16 * MIB);
        assert_eq!(fill(&mut held, InputSource::Validator(PeerId::random())), 16 * MIB);
        assert_eq!(fill(&mut held, InputSource::Client(Address([1; 20]))), 32 * MIB);
        held.retain(Height(9), |_| InputJobStatus::Unknown);
        assert!(held.entries.is_empty() && held.usage.sources.is_empty());
    }

    #[test]
    fn inputs_are_held_only_while_they_are_needed() {
        use InputJobStatus::{Decided, Queued, Running, Unknown};
        let client = InputSource::Client(Address([1; 20]));
        let peer = InputSource::Validator(PeerId::random());
        for (status, height, by_client, by_peer) in [
            (Unknown, 8, true, true),
            (Unknown, 9, false, false),
            (Queued, 8, true, true),
            (Queued, 9, true, false),
            (Running { has_seat: false }, 1, true, false),
            (Running { has_seat: true }, 99, true, true),
            (Decided, 1, false, false),
        ] {
            for (source, is_held) in [(client, by_client), (peer, by_peer)] {
                let mut held = HeldInputs::default();
                held.insert(JobId::ZERO, input(), source, Height(9)).unwrap();
                held.retain(Height(height), |_| status);
                assert_eq!(held.get(&JobId::ZERO).is_some(), is_held, "{status:?} {source:?}");
            }
        }
    }

    #[test]
    fn a_pushed_input_passes_to_its_client_only_within_the_budget() {
        let mut held = HeldInputs::default();
        let client = InputSource::Client(Address([1; 20]));
        let insert =
            |held: &mut HeldInputs, job, source| held.insert(job, input(), source, Height(9));
        let early = JobId::ZERO;
        let late = JobId(sha256(b"late"));
        for job in [early, late] {
            assert_eq!(insert(&mut held, job, InputSource::Unstaked(PeerId::random())), Ok(true));
        }
        assert_eq!(insert(&mut held, early, client), Ok(false));
        fill(&mut held, client);
        assert_eq!(insert(&mut held, late, client), Err(NoCapacity));
        assert_eq!(insert(&mut held, early, client), Ok(false));
        assert_eq!(held.usage.sources[&client], 32 * MIB);
    }

    #[test]
    fn a_flood_does_not_take_the_input_of_an_accepted_job() {
        let mut held = HeldInputs::default();
        let honest = InputSource::Client(Address([0; 20]));
        assert!(held.has_capacity(&JobId::ZERO, &honest, BYTES));
        let flood = (1..=200).map(|byte| fill(&mut held, InputSource::Client(Address([byte; 20]))));
        assert_eq!(flood.sum::<usize>(), 128 * MIB);
        assert!(held.insert_promised(JobId::ZERO, input(), honest, Height(9)));
        held.retain(Height(99), |job| {
            if *job == JobId::ZERO { InputJobStatus::Queued } else { InputJobStatus::Decided }
        });
        assert_eq!(Vec::from_iter(held.entries.keys()), [&JobId::ZERO]);
    }

    #[test]
    fn a_seat_frees_the_budget_of_the_peer() {
        let mut held = HeldInputs::default();
        let peer = InputSource::Unstaked(PeerId::random());
        fill(&mut held, peer);
        held.retain(Height(1), |_| InputJobStatus::Running { has_seat: true });
        assert_eq!(fill(&mut held, peer), 4 * MIB);
    }
}
