//! [`GraphRuns`]: runs the graph for the requests of a job, for several at once where it can.
//!
//! A request for a text is a future that waits only for runs of the graph. When every request waits, their runs are
//! done together, and the requests go on. So the code of a task still reads as if it were alone.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use palisade_onnx::{Budget, Model, ModelError, Run, Tensor};

use crate::trace::RunningTrace;

/// With this many tokens, a product takes far longer than reading its weights. More would only leave the cache.
const STACK_TOKENS_MAX: usize = 256;

/// Reads the processor time of the calling thread.
pub(crate) type CpuClock = fn() -> Duration;

/// A run that a request asks for.
pub(crate) struct GraphRun {
    /// The first has an element for each token.
    pub(crate) inputs: Vec<Tensor>,
    pub(crate) budget: Budget,
    pub(crate) trace: RunningTrace,
    /// As [`Run::is_step`].
    pub(crate) is_step: bool,
}

pub(crate) struct FinishedRun {
    pub(crate) outputs: Result<Vec<Tensor>, ModelError>,
    pub(crate) budget: Budget,
    pub(crate) trace: RunningTrace,
}

type Reply = Rc<Cell<Option<FinishedRun>>>;

/// What all runs of the graph in one job have in common. None of it can influence a response.
pub(crate) struct GraphRuns<'a> {
    pub(crate) graph: &'a Model,
    pub(crate) threads: usize,
    /// The memory for all that runs at once, unless that is a single request.
    pub(crate) stack_bytes: u64,
    clock: CpuClock,
    /// The time of the runs so far.
    cpu: Cell<Duration>,
    waiting: RefCell<Vec<(GraphRun, Reply)>>,
}

impl<'a> GraphRuns<'a> {
    pub(crate) fn new(graph: &'a Model, threads: usize, stack_bytes: u64, clock: CpuClock) -> Self {
        Self {
            graph,
            threads,
            stack_bytes,
            clock,
            cpu: Cell::default(),
            waiting: RefCell::default(),
        }
    }

    /// Reads a clock that stands still while the graph runs.
    pub(crate) fn time_outside(&self) -> Duration {
        (self.clock)().saturating_sub(self.cpu.get())
    }

    /// Counts the time of `run` as that of the graph.
    pub(crate) fn timed<T>(&self, run: impl FnOnce(&Model) -> T) -> T {
        let start = (self.clock)();
        let result = run(self.graph);
        self.cpu.set(self.cpu.get() + (self.clock)().saturating_sub(start));
        result
    }

    /// Queues a run at once. Only a task of [`Self::complete`] may wait for it.
    pub(crate) fn submit(&self, run: GraphRun) -> impl Future<Output = FinishedRun> + use<> {
        let reply = Reply::default();
        self.waiting.borrow_mut().push((run, Rc::clone(&reply)));
        poll_fn(move |_| reply.take().map_or(Poll::Pending, Poll::Ready))
    }

    /// Returns the result of each task. They take turns on this thread.
    pub(crate) fn complete<F: Future>(&self, tasks: impl Iterator<Item = F>) -> Vec<F::Output> {
        let mut tasks = Vec::from_iter(tasks.map(|task| (Box::pin(task), None)));
        let context = &mut Context::from_waker(Waker::noop());
        loop {
            for (task, result) in tasks.iter_mut().filter(|(_, result)| result.is_none()) {
                if let Poll::Ready(ready) = task.as_mut().poll(context) {
                    *result = Some(ready);
                }
            }
            let mut waiting = self.waiting.take();
            if waiting.is_empty() {
                let ended =
                    |(_, result): (_, Option<_>)| result.expect("a task waits only for runs");
                return tasks.into_iter().map(ended).collect();
            }
            while !waiting.is_empty() {
                let count = stack_length(waiting.iter().map(|(run, _)| run));
                self.run_stack(waiting.drain(..count).collect());
            }
        }
    }

    fn run_stack(&self, mut stack: Vec<(GraphRun, Reply)>) {
        let mut parts = Vec::with_capacity(stack.len());
        for (GraphRun { inputs, budget, trace, is_step }, _) in &mut stack {
            parts.push((inputs, budget, |samples: &[u8]| trace.update(samples), *is_step));
        }
        let runs = parts.iter_mut().map(|(inputs, budget, sink, is_step)| Run {
            inputs: std::mem::take(*inputs),
            budget,
            sink,
            is_step: *is_step,
        });
        let results = self.timed(|graph| graph.run_together(runs.collect()));
        drop(parts);
        for ((GraphRun { budget, trace, .. }, reply), outputs) in stack.into_iter().zip(results) {
            reply.set(Some(FinishedRun { outputs, budget, trace }));
        }
    }
}

/// How many of these runs make the next stack. The first always does.
fn stack_length<'a>(runs: impl Iterator<Item = &'a GraphRun>) -> usize {
    let mut tokens = 0;
    let fitting = runs.take_while(|run| {
        tokens += run.inputs.first().map_or(0, Tensor::len);
        tokens <= STACK_TOKENS_MAX
    });
    fitting.count().max(1)
}
