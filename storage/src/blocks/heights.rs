//! A set of heights, stored as ranges ("runs") because heights are mostly consecutive. The index of
//! the block log uses it to track which blocks it holds and which are missing.

use std::collections::BTreeMap;

use palisade_protocol::units::Height;

use super::BlockGap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HeightSet {
    /// Maps the first height of each run to its last. Runs neither overlap nor adjoin.
    runs: BTreeMap<u64, u64>,
}

impl HeightSet {
    pub(super) fn insert(&mut self, height: Height) {
        self.insert_run(height.0, height.0);
    }

    /// Adds all heights from `first` through `last`.
    pub(super) fn insert_run(&mut self, mut first: u64, mut last: u64) {
        let touching = |runs: &BTreeMap<u64, u64>, first: u64, last: u64| {
            let before = runs.range(..=last.saturating_add(1)).next_back();
            let (&begin, &end) = before?;
            (end.saturating_add(1) >= first).then_some((begin, end))
        };
        while let Some((begin, end)) = touching(&self.runs, first, last) {
            self.runs.remove(&begin);
            first = first.min(begin);
            last = last.max(end);
        }
        self.runs.insert(first, last);
    }

    /// Removes all heights from `first` through `last`.
    pub(super) fn remove_run(&mut self, first: u64, last: u64) {
        let overlapping = |runs: &BTreeMap<u64, u64>| {
            let (&begin, &end) = runs.range(..=last).next_back()?;
            (end >= first).then_some((begin, end))
        };
        while let Some((begin, end)) = overlapping(&self.runs) {
            self.runs.remove(&begin);
            if begin < first {
                self.runs.insert(begin, first - 1);
            }
            if last < end {
                self.runs.insert(last + 1, end);
            }
        }
    }

    /// First and last height of each run, ascending.
    pub(super) fn runs(&self) -> impl Iterator<Item = (u64, u64)> {
        self.runs.iter().map(|(first, last)| (*first, *last))
    }

    /// Index of a height among the heights of the set, in ascending order.
    pub(super) fn index_of(&self, height: Height) -> Option<u64> {
        let mut below = 0;
        for (first, last) in self.runs() {
            if height.0 <= last {
                return height.0.checked_sub(first).map(|index| below + index);
            }
            below += last - first + 1;
        }
        None
    }

    pub(super) fn lowest(&self) -> Option<Height> {
        self.runs.keys().next().copied().map(Height)
    }

    pub(super) fn highest(&self) -> Option<Height> {
        self.runs.values().next_back().copied().map(Height)
    }

    /// Returns the highest height such that the set has all heights above `from` up to it. Returns
    /// `from` if the height after `from` is missing.
    pub(super) fn contiguous_after(&self, from: Height) -> Height {
        let next = from.next();
        let run = self.runs.range(..=next.0).next_back();
        let last = run.map_or(0, |(_, last)| *last);
        if last >= next.0 { Height(last) } else { from }
    }

    /// The missing heights from `first` through `tip`, ascending.
    pub(super) fn gaps_between(&self, mut first: Height, tip: Height) -> Vec<BlockGap> {
        let mut gaps = Vec::new();
        let runs = self.runs().take_while(|(begin, _)| *begin <= tip.0);
        // The empty run after `tip` ends the last gap.
        for (begin, end) in runs.chain([(tip.next().0, tip.0)]) {
            if first.0 < begin {
                let last = Height(begin).previous();
                gaps.push(BlockGap { first, last });
            }
            first = first.max(Height(end).next());
        }
        gaps
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Goal: `HeightSet` behaves like a plain set. Method: apply the same changes to a `BTreeSet`
        /// and compare all queries.
        #[test]
        fn heights_match_a_btree_set(
            runs in prop::collection::vec((1..120_u64, 0..30_u64), 0..8),
            removed in (1..120_u64, 0..40_u64),
            queried in 0..160_u64,
        ) {
            let mut heights = HeightSet::default();
            let mut model = BTreeSet::new();
            for (first, length) in runs {
                heights.insert_run(first, first + length);
                model.extend(first..=first + length);
                heights.insert(Height(first + 40));
                model.insert(first + 40);
            }
            let (first, length) = removed;
            heights.remove_run(first, first + length);
            model.retain(|height| !(first..=first + length).contains(height));
            let all: Vec<u64> = heights.runs().flat_map(|(first, last)| first..=last).collect();
            prop_assert_eq!(&all, &model.iter().copied().collect::<Vec<_>>());
            let index = model.contains(&queried).then(|| model.range(..queried).count() as u64);
            prop_assert_eq!(heights.index_of(Height(queried)), index);
            prop_assert_eq!(heights.lowest(), model.first().copied().map(Height));
            prop_assert_eq!(heights.highest(), model.last().copied().map(Height));
            let end = (queried + 1..).take_while(|height| model.contains(height)).last();
            let end = Height(end.unwrap_or(queried));
            prop_assert_eq!(heights.contiguous_after(Height(queried)), end);
            for first in [1, 30, 200] {
                let missing = (first..=queried).filter(|height| !model.contains(height));
                let gaps = heights.gaps_between(Height(first), Height(queried));
                let gaps = gaps.iter().flat_map(|gap| gap.first.0..=gap.last.0);
                prop_assert_eq!(gaps.collect::<Vec<_>>(), missing.collect::<Vec<_>>());
            }
        }
    }
}
