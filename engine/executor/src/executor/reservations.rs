//! Divides memory among sandboxes so that their limits never add up to more than there is. Pure.
//!
//! Nearly every job asks for the chain's maximum and uses a fraction. Reserving what it asks for would
//! leave a small host idle. So a task first gets an equal share. If it fails with that, it is repeated
//! with all that it may need, or with all that there is. Tasks get their memory in the order of asking.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::collections::VecDeque;

use palisade_protocol::job::DeclineReason;

#[derive(Clone, Copy, Debug)]
struct MemoryRequest<T> {
    task: T,
    needed_bytes: u64,
    is_last_try: bool,
}

/// In all methods, `free_bytes` is the memory that the loaded models leave.
#[derive(Debug)]
pub(super) struct Reservations<T> {
    shares: u64,
    waiting: VecDeque<MemoryRequest<T>>,
    /// The running tasks and their bytes.
    granted: Vec<(MemoryRequest<T>, u64)>,
}

impl<T: Copy + Eq> Reservations<T> {
    pub(super) const fn new(shares: u64) -> Self {
        Self { shares, waiting: VecDeque::new(), granted: Vec::new() }
    }

    pub(super) fn request(&mut self, task: T, needed_bytes: u64) {
        self.waiting.push_back(MemoryRequest { task, needed_bytes, is_last_try: false });
    }

    /// The next task that may start, and its bytes.
    pub(super) fn grant(&mut self, free_bytes: u64) -> Option<(T, u64)> {
        // Only the first may start. Smaller tasks that passed it could keep it waiting for ever.
        let next = *self.waiting.front()?;
        let offer = if next.is_last_try { free_bytes } else { self.share(free_bytes)? };
        let bytes = offer.min(next.needed_bytes);
        if bytes > self.unreserved(free_bytes) {
            return None;
        }
        self.waiting.pop_front();
        self.granted.push((next, bytes));
        Some((next.task, bytes))
    }

    /// Releases the memory of a task, and returns whether the task will be repeated with more.
    pub(super) fn ended(&mut self, task: T, failure: Option<DeclineReason>) -> bool {
        let ended = self.granted.extract_if(.., |(request, _)| request.task == task).next();
        let Some((request, bytes)) = ended else { return false };
        // A process that cannot map a stack crashes, and one with too low a limit is not started.
        let may_lack_memory = matches!(
            failure,
            Some(DeclineReason::MemoryLimit | DeclineReason::Crashed | DeclineReason::Unavailable)
        );
        let is_repeated = may_lack_memory && !request.is_last_try && bytes < request.needed_bytes;
        if is_repeated {
            self.waiting.push_back(MemoryRequest { is_last_try: true, ..request });
        }
        is_repeated
    }

    /// Returns whether the task was waiting. A running one keeps its memory until it has ended.
    pub(super) fn cancel(&mut self, task: T) -> bool {
        // A cancelled run ends as `Unavailable`, which `ended` would otherwise repeat.
        for (request, _) in &mut self.granted {
            request.is_last_try |= request.task == task;
        }
        let position = self.waiting.iter().position(|request| request.task == task);
        position.and_then(|position| self.waiting.remove(position)).is_some()
    }

    pub(super) fn is_exhausted(&self, free_bytes: u64) -> bool {
        !self.waiting.is_empty() || self.share(free_bytes).is_none()
    }

    /// Shares shrink when a model is loaded, while running tasks keep theirs. So half of one is accepted.
    fn share(&self, free_bytes: u64) -> Option<u64> {
        let share = free_bytes.checked_div(self.shares)?;
        Some(share.min(self.unreserved(free_bytes))).filter(|bytes| *bytes >= share.div_ceil(2))
    }

    fn unreserved(&self, free_bytes: u64) -> u64 {
        self.granted.iter().fold(free_bytes, |left, (_, bytes)| left.saturating_sub(*bytes))
    }
}

#[cfg(test)]
mod tests {
    use DeclineReason::{CpuLimit, MemoryLimit, Unavailable};

    use super::*;

    fn with_requests(needs: &[u64]) -> Reservations<usize> {
        let mut memory = Reservations::new(3);
        needs.iter().enumerate().for_each(|(task, bytes)| memory.request(task, *bytes));
        memory
    }

    fn grants(memory: &mut Reservations<usize>, free_bytes: u64) -> Vec<(usize, u64)> {
        std::iter::from_fn(|| memory.grant(free_bytes)).collect()
    }

    #[test]
    fn jobs_that_ask_for_more_than_there_is_share_it() {
        let mut memory = with_requests(&[4_000; 4]);
        assert_eq!(grants(&mut memory, 900), [(0, 300), (1, 300), (2, 300)]);
        assert!(memory.is_exhausted(900));
        assert!(!memory.ended(0, None));
        assert_eq!(grants(&mut memory, 800), [(3, 200)], "a model has taken 100");
    }

    #[test]
    fn a_job_that_exceeds_its_share_runs_alone_once() {
        let mut memory = with_requests(&[4_000; 2]);
        grants(&mut memory, 900);
        assert!(memory.ended(0, Some(Unavailable)));
        memory.request(2, 10);
        assert_eq!(grants(&mut memory, 900), [], "later jobs cannot starve it");
        memory.ended(1, None);
        assert_eq!(grants(&mut memory, 900), [(0, 900)]);
        assert!(!memory.ended(0, Some(Unavailable)));
        assert_eq!(grants(&mut memory, 900), [(2, 10)]);
        assert!(!memory.is_exhausted(900));
    }

    #[test]
    fn a_job_is_not_repeated_if_more_memory_would_not_help() {
        let mut memory = with_requests(&[300, 4_000, 4_000, 4_000]);
        grants(&mut memory, 900);
        assert_eq!([memory.cancel(2), memory.cancel(3)], [false, true]);
        for (task, reason) in [MemoryLimit, CpuLimit, Unavailable].into_iter().enumerate() {
            assert!(!memory.ended(task, Some(reason)), "{reason:?}");
        }
        assert_eq!(grants(&mut memory, 900), []);
    }
}
