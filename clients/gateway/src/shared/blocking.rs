//! The threads for work that blocks. Their number is fixed, and a call waits for one without a thread of
//! its own.
//!
//! Each kind of work has its own pool, so that slow nodes do not keep anybody from reading records.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;

use crossbeam_channel::Sender;
use palisade_api::{ErrorCode, Problem};
use tokio::sync::oneshot;

use crate::shared::error::{HttpRefusal, Result};

/// One for each job in flight, and some for the questions of other calls.
const NODE_THREADS: usize = 48;
const DATABASE_THREADS: usize = 8;
const CPU_THREADS: usize = 2;

static NODES: LazyLock<Result<ThreadPool, Problem>> =
    LazyLock::new(|| ThreadPool::new("nodes", NODE_THREADS));
static DATABASE: LazyLock<Result<ThreadPool, Problem>> =
    LazyLock::new(|| ThreadPool::new("database", DATABASE_THREADS));
static CPU: LazyLock<Result<ThreadPool, Problem>> =
    LazyLock::new(|| ThreadPool::new("compute", CPU_THREADS));

/// Starts all threads, so that a limit on tasks is an error at the start and not under load.
pub(crate) fn start() -> Result<(), Problem> {
    for pool in [&NODES, &DATABASE, &CPU] {
        pool.as_ref().map_err(Problem::clone)?;
    }
    Ok(())
}

/// Runs work that waits for nodes. It runs even if the future is dropped, and fails only if it panics.
pub(crate) async fn on_nodes<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    NODES.as_ref().map_err(Problem::clone)?.run(work).await
}

/// As [`on_nodes`], for work that waits for the database.
pub(crate) async fn on_database<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    DATABASE.as_ref().map_err(Problem::clone)?.run(work).await
}

/// As [`on_nodes`], for a long computation.
pub(crate) async fn on_cpu<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    CPU.as_ref().map_err(Problem::clone)?.run(work).await
}

/// Starts a thread that lives as long as the gateway.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), Problem> {
    let started = std::thread::Builder::new().name(name.to_owned()).spawn(work);
    started.map(drop).map_err(|error| {
        Problem::new(ErrorCode::Internal, format!("cannot start a thread: {error}"))
            .hint("Allow the gateway 128 tasks, with ulimit -u, TasksMax or pids_limit.")
    })
}

type BlockingWork = Box<dyn FnOnce() + Send>;

/// Threads that take work in the order of its arrival. The number of open requests bounds its queue.
pub(crate) struct ThreadPool(Sender<BlockingWork>);

impl ThreadPool {
    pub(crate) fn new(name: &str, threads: usize) -> Result<Self, Problem> {
        let (sender, queue) = crossbeam_channel::unbounded::<BlockingWork>();
        for _ in 0..threads {
            let queue = queue.clone();
            // A panic is logged, and its caller sees that no result has come.
            let run = |work| drop(catch_unwind(AssertUnwindSafe(work)));
            spawn(name, move || queue.into_iter().for_each(run))?;
        }
        Ok(Self(sender))
    }

    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let (sender, result) = oneshot::channel();
        drop(self.0.send(Box::new(move || drop(sender.send(work())))));
        result.await.map_err(|_| HttpRefusal::panicked())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::{Arc, RwLock};

    use futures::future::join_all;

    use super::*;
    use crate::shared::error::RefusalCode;

    #[tokio::test]
    async fn a_thousand_calls_share_the_threads_of_their_pool() {
        let pool = ThreadPool::new("test", 3).unwrap();
        let calls = (0..1_000).map(|_| pool.run(|| std::thread::current().id()));
        let threads: HashSet<_> = join_all(calls).await.into_iter().map(Result::unwrap).collect();
        assert!(threads.len() <= 3, "{threads:?}");
    }

    #[tokio::test]
    async fn a_panic_fails_its_call_and_costs_no_thread() {
        let pool = ThreadPool::new("test", 1).unwrap();
        let refusal = pool.run(|| panic!("on purpose")).await.unwrap_err();
        assert_eq!(refusal.code, RefusalCode::Internal);
        assert_eq!(pool.run(|| 7).await.unwrap(), 7);
    }

    #[test]
    fn the_database_is_served_while_all_nodes_hang() {
        let nodes = Arc::new(RwLock::new(()));
        let _hanging = nodes.write().unwrap();
        let questions = (0..2 * NODE_THREADS).map(|_| {
            let nodes = nodes.clone();
            on_nodes(move || drop(nodes.read()))
        });
        futures::executor::block_on(async {
            let mut questions = Box::pin(join_all(questions));
            assert!(futures::poll!(&mut questions).is_pending());
            assert_eq!(on_database(|| 7).await.unwrap(), 7);
        });
    }
}
