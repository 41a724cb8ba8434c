//! Works on several items at once, and passes on the results in the order of the items.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};

/// Gives each item to `work` on a thread of its own, and each result to `take` on this thread. At most `width`
/// items are between the two, so memory does not grow with their number.
///
/// Once `work` has returned `Break`, no further item is begun. `take` still gets the results of all that were.
pub(super) fn in_order<T: Send, R: Send>(
    items: impl Iterator<Item = T>,
    width: usize,
    work: impl Fn(T) -> ControlFlow<R, R> + Sync,
    mut take: impl FnMut(R),
) {
    let mut items = items.fuse();
    let is_stopped = AtomicBool::new(false);
    let work = |item| match work(item) {
        ControlFlow::Continue(result) => result,
        ControlFlow::Break(result) => {
            is_stopped.store(true, Ordering::Relaxed);
            result
        }
    };
    let join =
        |thread: ScopedJoinHandle<'_, R>| thread.join().unwrap_or_else(|it| resume_unwind(it));
    thread::scope(|scope| {
        // The first item is alone. A mistake then costs one job, and the others learn their fuel from it.
        let Some(first) = items.next().map(|item| scope.spawn(|| work(item))) else { return };
        let mut ahead = Vec::new();
        while ahead.len() + 1 < width && !first.is_finished() {
            let Some(item) = items.next() else { break };
            ahead.push(item);
        }
        take(join(first));
        let mut running = VecDeque::<ScopedJoinHandle<'_, R>>::new();
        for item in ahead.into_iter().chain(items) {
            loop {
                let is_full = running.len() >= width;
                match running.pop_front_if(|oldest| is_full || oldest.is_finished()) {
                    Some(oldest) => take(join(oldest)),
                    None => break,
                }
            }
            if is_stopped.load(Ordering::Relaxed) {
                break;
            }
            running.push_back(scope.spawn(|| work(item)));
        }
        running.into_iter().map(join).for_each(take);
    });
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[test]
    fn results_keep_their_order_and_only_so_many_items_are_open() {
        let together = Barrier::new(4);
        let open = AtomicUsize::new(0);
        let work = |item: usize| {
            assert!(open.fetch_add(1, Ordering::SeqCst) < 4);
            if item > 0 {
                together.wait();
            }
            ControlFlow::Continue(item)
        };
        let mut results = Vec::new();
        in_order(0..41, 4, work, |item| {
            open.fetch_sub(1, Ordering::SeqCst);
            results.push(item);
        });
        assert_eq!(results, Vec::from_iter(0..41));
    }

    #[test]
    fn after_a_failure_all_that_has_begun_is_taken_and_no_more() {
        for failing in [0, 7] {
            let begun = AtomicUsize::new(0);
            let work = |item: usize| {
                begun.fetch_add(1, Ordering::SeqCst);
                if item == failing { ControlFlow::Break(item) } else { ControlFlow::Continue(item) }
            };
            let mut results = Vec::new();
            in_order(0.., 4, work, |item| results.push(item));
            assert_eq!(results, Vec::from_iter(0..begun.into_inner()));
            assert!((failing + 1..=failing + 4).contains(&results.len()), "{results:?}");
        }
    }
}
