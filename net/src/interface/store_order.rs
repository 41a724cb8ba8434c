//! Orders the writes of one file of the [`PeerStore`](crate::PeerStore). Each runs on a blocking
//! thread of its own, so an older one may get its turn after a newer one.

use std::sync::Arc;

use parking_lot::Mutex;

/// Numbers the writes of one file. Each of them replaces the whole file.
#[derive(Default)]
pub(crate) struct StoreOrder {
    last_issued: u64,
    last_run: Arc<Mutex<u64>>,
}

impl StoreOrder {
    /// A blocking task that calls `write`, unless a task that was made later has run already.
    pub(crate) fn task<W: FnOnce() + Send>(&mut self, write: W) -> impl FnOnce() + Send + use<W> {
        self.last_issued += 1;
        let number = self.last_issued;
        let last_run = Arc::clone(&self.last_run);
        move || {
            // The lock is held during the write, or a newer one could overtake it.
            let mut last_run = last_run.lock();
            if *last_run < number {
                *last_run = number;
                write();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_write_never_follows_a_newer_one() {
        let written = &Mutex::new(Vec::new());
        let mut order = StoreOrder::default();
        let [first, second, third] =
            [1, 2, 3].map(|version| order.task(move || written.lock().push(version)));
        first();
        third();
        second();
        assert_eq!(*written.lock(), [1, 3]);
    }
}
