//! [`Gathering`]: batches concurrent calls for the same model into one job.
//!
//! A call waits for others only while jobs of its model are running, and each running job makes the
//! wait longer. So a single call starts at once, and under load a few large jobs replace many small
//! ones.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use palisade_protocol::digest::Digest;
use palisade_protocol::units::Fuel;

use crate::lock;

/// How long a group stays open for each job that is running when it opens.
const WAIT_PER_JOB: Duration = Duration::from_millis(30);
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The most requests in a shared job. Each doubling of this number adds a hash to every proof.
const REQUESTS_MAX: usize = 1_024;
const INPUT_BYTES_MAX: usize = 1 << 20;

/// `M` is a member of a group, and `T` is how the group's job has ended.
pub(super) struct Gathering<M, T> {
    models: Mutex<BTreeMap<Digest, Queue<M, T>>>,
    changed: Condvar,
}

struct Queue<M, T> {
    running: u32,
    open: Option<(Arc<Group<M, T>>, Size)>,
}

struct Group<M, T> {
    members: Mutex<Vec<M>>,
    ending: OnceLock<Option<Arc<T>>>,
}

/// What the requests of a call or a group take of a job.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub(super) requests: usize,
    pub(super) input_bytes: usize,
    pub(super) fuel: Fuel,
}

pub(super) enum Company<'a, M, T> {
    /// The call runs a job of its own, and keeps this meanwhile.
    Alone(Running<'a, M, T>),
    /// `first` is the index of the call's first request in the shared job.
    Shared { ending: Arc<T>, first: usize },
}

/// Counts a job of a model until it is dropped.
pub(super) struct Running<'a, M, T>(&'a Gathering<M, T>, Digest);

impl Size {
    /// Whether two calls of this size fit into one job.
    pub(super) fn is_small(self, fuel_max: Fuel) -> bool {
        self.plus(self).fits(fuel_max)
    }

    fn plus(self, other: Self) -> Self {
        Self {
            requests: self.requests + other.requests,
            input_bytes: self.input_bytes + other.input_bytes,
            fuel: self.fuel.saturating_add(other.fuel),
        }
    }

    fn fits(self, fuel_max: Fuel) -> bool {
        self.requests <= REQUESTS_MAX
            && self.input_bytes <= INPUT_BYTES_MAX
            && self.fuel <= fuel_max
    }
}

impl<M, T> Gathering<M, T> {
    pub(super) fn new() -> Self {
        Self { models: Mutex::default(), changed: Condvar::new() }
    }

    /// Blocks until the call's group has ended, or until it is clear that there is none. One of the members
    /// calls its `run` for all.
    pub(super) fn join(
        &self,
        model: Digest,
        (member, size): (M, Size),
        fuel_max: Fuel,
        run: impl FnOnce(&[M]) -> T,
    ) -> Company<'_, M, T> {
        let mut models = lock(&self.models);
        let queue = models.entry(model).or_insert(Queue { running: 0, open: None });
        if queue.running == 0 && queue.open.is_none() {
            queue.running = 1;
            return Company::Alone(Running(self, model));
        }
        let (group, first, total) = match queue.open.take() {
            Some((group, before)) if before.plus(size).fits(fuel_max) => {
                (group, before.requests, before.plus(size))
            }
            _ => {
                self.changed.notify_all();
                (Arc::new(Group { members: Mutex::default(), ending: OnceLock::new() }), 0, size)
            }
        };
        lock(&group.members).push(member);
        queue.open = Some((group.clone(), total));
        drop(models);

        let mut alone = None;
        let ending = group.ending.get_or_init(|| {
            let (running, members) = (self.close(model, &group), lock(&group.members));
            if members.len() == 1 {
                alone = Some(running);
                return None;
            }
            Some(Arc::new(run(&members)))
        });
        match ending.clone() {
            Some(ending) => Company::Shared { ending, first },
            None => Company::Alone(alone.expect("the only member has closed the group")),
        }
    }

    /// Waits until a group is full, has waited long enough, or has no reason to wait any more.
    fn close(&self, model: Digest, group: &Arc<Group<M, T>>) -> Running<'_, M, T> {
        let is_open =
            |queue: &Queue<M, T>| queue.open.as_ref().is_some_and(|it| Arc::ptr_eq(&it.0, group));
        let models = lock(&self.models);
        let wait = (WAIT_PER_JOB * models[&model].running).min(WAIT_MAX);
        let waited = self.changed.wait_timeout_while(models, wait, |models| {
            is_open(&models[&model]) && models[&model].running > 0
        });
        let (mut models, _) = waited.unwrap_or_else(PoisonError::into_inner);
        models.entry(model).and_modify(|queue| {
            queue.running += 1;
            if is_open(queue) {
                queue.open = None;
            }
        });
        Running(self, model)
    }
}

impl<M, T> Drop for Running<'_, M, T> {
    fn drop(&mut self) {
        lock(&self.0.models).entry(self.1).and_modify(|queue| queue.running -= 1);
        self.0.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: Size = Size { requests: 2, input_bytes: 1, fuel: Fuel(1) };

    #[test]
    fn a_call_is_alone_unless_its_model_is_busy_and_others_wait_too() {
        let gathering = Gathering::new();
        let join = |model| gathering.join(Digest([model; 32]), ((), SIZE), Fuel(9), |_| ());
        let all = [1, 1, 2].map(join);
        assert!(all.iter().all(|company| matches!(company, Company::Alone(_))));
    }

    /// The scheduler decides who meets whom. This holds for every such meeting.
    #[test]
    fn each_call_is_in_one_job_at_its_own_place_and_no_job_is_too_large() {
        let gathering = Gathering::new();
        let join = |member: u32| {
            gathering.join(Digest::ZERO, (member, SIZE), Fuel(5), |members| members.to_vec())
        };
        let _busy = join(0);
        std::thread::scope(|scope| {
            for member in 1..64 {
                scope.spawn(move || {
                    if let Company::Shared { ending, first } = join(member) {
                        assert!((2..=5).contains(&ending.len()));
                        assert_eq!(ending[first / SIZE.requests], member);
                    }
                });
            }
        });
        assert_eq!(lock(&gathering.models)[&Digest::ZERO].running, 1);
    }
}
