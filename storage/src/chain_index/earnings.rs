//! What each account has earned and lost by staking, summed by day in UTC. The sums are small, so they
//! outlive the blocks, and an operator can export a whole financial year.
//!
//! A sum is wrong if a block is missing from it or is added twice. Both could happen, because a node may begin
//! at a snapshot, and a backfill of the earlier blocks starts over after a crash. [`SummedBlocks`] therefore records
//! which blocks were added, and is committed in one batch with the sums.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use palisade_protocol::codec::{Canonical, encode};
use palisade_protocol::digest::{Address, Digest, sha256};
use palisade_protocol::earnings::Earning;
use palisade_protocol::units::{Amount, Height, TimeMs};

use super::reader::{decode, read_rows};
use super::rows::key_of;
use super::{ChainIndex, MODULE, kind};
use crate::kv::{Kv, StoreError, WriteBatch};

type Result<T> = std::result::Result<T, StoreError>;

const DAY_MS: u64 = 86_400_000;
/// A financial year can be exported during all of the next one, with a margin.
const KEPT_MS: u64 = 800 * DAY_MS;
/// Maximum number of sums that one step of pruning deletes.
const PRUNED_ROWS_MAX: usize = 1_024;
const SUMS_PREFIX: [u8; 2] = [MODULE, kind::EARNING];
const SUMMED_KEY: [u8; 2] = [MODULE, kind::EARNINGS_SUMMED];

/// The earnings of one block, which may be none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BlockEarnings {
    pub(super) height: Height,
    pub(super) time_ms: TimeMs,
    pub(super) earnings: Vec<Earning>,
}

/// The sum of a day's earnings that differ only in their amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct DailyEarning {
    /// The start of the day.
    pub day_ms: TimeMs,
    pub first_height: Height,
    pub last_height: Height,
    pub earning: Earning,
}

impl Canonical for DailyEarning {
    const BYTES_MAX: usize = 256;
}

impl DailyEarning {
    /// Identifies the sum among those of its day, and does not change while it grows.
    #[must_use]
    pub fn id(&self) -> Digest {
        let first_height = Height::ZERO;
        let last_height = Height::ZERO;
        let earning = Earning { amount: Amount::ZERO, ..self.earning };
        sha256(&encode(&Self { first_height, last_height, earning, ..*self }))
    }

    fn add(&mut self, other: &Self) {
        self.first_height = self.first_height.min(other.first_height);
        self.last_height = self.last_height.max(other.last_height);
        self.earning.amount = self.earning.amount.saturating_add(other.earning.amount);
    }
}

/// Sums of one account, and the period for which the node has all earnings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarningsPage {
    /// Ordered by day, and then by [`DailyEarning::id`].
    pub sums: Vec<DailyEarning>,
    /// The start of the first complete day; zero if nothing since the genesis is missing.
    pub from_ms: TimeMs,
    /// The time of the newest block that was added.
    pub through_ms: TimeMs,
}

/// Which blocks are in the sums.
#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
struct SummedBlocks {
    /// As in [`EarningsPage`].
    from_ms: TimeMs,
    through_ms: TimeMs,
    through: Height,
    /// The first and the last missing height, if adding these blocks would complete all sums.
    gap: Option<(Height, Height)>,
}

impl Canonical for SummedBlocks {
    const BYTES_MAX: usize = 64;
}

impl SummedBlocks {
    fn read(kv: &dyn Kv) -> Result<Self> {
        kv.get(&SUMMED_KEY)?.map_or_else(|| Ok(Self::default()), |bytes| decode(&bytes))
    }

    /// Records a block, and returns whether its earnings have yet to be added.
    fn insert(&mut self, height: Height, time_ms: TimeMs) -> bool {
        if height > self.through {
            if height > self.through.next() {
                let was_complete = self.from_ms == TimeMs(0);
                self.gap = was_complete.then(|| (self.through.next(), height.previous()));
                self.from_ms = next_day(time_ms);
            }
            self.through = height;
            self.through_ms = time_ms;
            return true;
        }
        let Some((_, last)) = self.gap.filter(|(first, _)| *first == height) else { return false };
        self.gap = (height < last).then(|| (height.next(), last));
        if self.gap.is_none() {
            self.from_ms = TimeMs(0);
        }
        true
    }
}

const fn day_of(time: TimeMs) -> TimeMs {
    TimeMs(time.0 - time.0 % DAY_MS)
}

const fn next_day(time: TimeMs) -> TimeMs {
    TimeMs(day_of(time).0.saturating_add(DAY_MS))
}

/// The day comes first, so that a commit writes adjacent rows, and pruning deletes the first ones.
fn sum_key(day: TimeMs, account: &[u8], id: &[u8]) -> Vec<u8> {
    key_of(kind::EARNING, &[&day.0.to_be_bytes(), account, id])
}

/// A sum of the first day, from `day` on, on which any account has one.
fn first_sum_from(kv: &dyn Kv, day: TimeMs) -> Result<Option<DailyEarning>> {
    Ok(read_rows(kv, (&SUMS_PREFIX, &sum_key(day, &[], &[])), 1, |_, value| decode(value))?.pop())
}

/// Adds each earning to the sums of its owner and of its recipient.
pub(super) fn add(blocks: Vec<BlockEarnings>, kv: &dyn Kv, batch: &mut WriteBatch) -> Result<()> {
    if blocks.is_empty() {
        return Ok(());
    }
    let mut summed = SummedBlocks::read(kv)?;
    let mut sums = BTreeMap::<_, DailyEarning>::new();
    for BlockEarnings { height, time_ms, earnings } in blocks {
        if !summed.insert(height, time_ms) {
            continue;
        }
        let day_ms = day_of(time_ms);
        for earning in earnings {
            let new = DailyEarning { day_ms, first_height: height, last_height: height, earning };
            sums.entry(new.id()).and_modify(|sum| sum.add(&new)).or_insert(new);
        }
    }
    for (id, mut sum) in sums {
        let [of_owner, of_recipient] = [sum.earning.owner, sum.earning.paid_to]
            .map(|account| sum_key(sum.day_ms, &account.0, &id.0));
        if let Some(stored) = kv.get(&of_owner)? {
            sum.add(&decode(&stored)?);
        }
        batch.put(of_owner, encode(&sum))?;
        batch.put(of_recipient, encode(&sum))?;
    }
    batch.put(SUMMED_KEY.to_vec(), encode(&summed))
}

/// Deletes some sums of the oldest day, if it is older than [`KEPT_MS`] and blocks of it are pruned. `first` is
/// the oldest block that is kept.
pub(super) fn prune(first: Height, kv: &dyn Kv, batch: &mut WriteBatch) -> Result<()> {
    let summed = SummedBlocks::read(kv)?;
    let Some(oldest) = first_sum_from(kv, TimeMs(0))? else { return Ok(()) };
    let end = next_day(oldest.day_ms);
    if oldest.last_height >= first || summed.through_ms.0.saturating_sub(end.0) < KEPT_MS {
        return Ok(());
    }
    let day = sum_key(oldest.day_ms, &[], &[]);
    for key in read_rows(kv, (&day, &day), PRUNED_ROWS_MAX, |key, _| Ok(key.to_vec()))? {
        batch.delete(key)?;
    }
    let summed = SummedBlocks { from_ms: summed.from_ms.max(end), gap: None, ..summed };
    batch.put(SUMMED_KEY.to_vec(), encode(&summed))
}

impl ChainIndex {
    /// At most `limit` sums of an account, from the day of `from` on. On that day they begin after the id
    /// `after`. Days of which blocks are missing are left out.
    pub fn earnings(
        &self,
        account: Address,
        (from, after): (TimeMs, Option<Digest>),
        limit: usize,
    ) -> Result<EarningsPage> {
        let mut start = sum_key(day_of(from), &account.0, &[]);
        start.extend(after.into_iter().flat_map(|id| id.0.into_iter().chain([0])));
        self.kv.with(|kv| {
            let before = SummedBlocks::read(kv)?;
            let mut sums = Vec::new();
            let mut day = day_of(from).max(before.from_ms);
            while sums.len() < limit
                && let Some(DailyEarning { day_ms, .. }) = first_sum_from(kv, day)?
            {
                let prefix = sum_key(day_ms, &account.0, &[]);
                let keys = (prefix.as_slice(), prefix.as_slice().max(start.as_slice()));
                let read = |_: &[u8], value: &[u8]| decode::<DailyEarning>(value);
                sums.extend(read_rows(kv, keys, limit - sums.len(), read)?);
                day = next_day(day_ms);
            }
            // Pruning may have overtaken the query.
            let from_ms = before.from_ms.max(SummedBlocks::read(kv)?.from_ms);
            Ok(EarningsPage { sums, from_ms, through_ms: before.through_ms })
        })
    }
}
