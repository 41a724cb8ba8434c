//! [`RequestContext`]: the graph and the limits with which a task answers one request.

use palisade_onnx::{Budget, ErrorKind, Model, ModelError, Stack, Tensor};
use palisade_protocol::job_files::RequestLimits;
use palisade_requests::cost::RESPONSE_BYTE_FUEL;
use palisade_requests::{Card, Request, RequestError, RequestRefusal};
use palisade_text::{Meter, Text};

use crate::graph_runs::{FinishedRun, GraphRun, GraphRuns};
use crate::trace::RunningTrace;

/// The largest integer that every reader of JSON gets exactly. No chain allows nearly as much fuel.
const JSON_INTEGER_MAX: u64 = (1 << 53) - 1;

/// The most runs that a request starts ahead at once.
const RUNS_AHEAD_MAX: u64 = 32;

/// Why a request has no answer.
#[derive(Debug)]
pub(crate) struct RequestFailure {
    /// The response, which validators sign.
    pub(crate) error: RequestError,
    /// An explanation for somebody who runs the model locally. It may quote the request.
    pub(crate) remark: String,
}

impl RequestFailure {
    pub(crate) fn new(error: RequestError, remark: impl ToString) -> Self {
        Self { error, remark: remark.to_string() }
    }
}

impl From<RequestError> for RequestFailure {
    fn from(error: RequestError) -> Self {
        Self { remark: error.to_string(), error }
    }
}

impl From<RequestRefusal> for RequestFailure {
    fn from(RequestRefusal { error, message }: RequestRefusal) -> Self {
        Self { error, remark: message }
    }
}

impl From<ModelError> for RequestFailure {
    fn from(error: ModelError) -> Self {
        let code = match error.kind {
            ErrorKind::FuelExhausted => RequestError::FuelExhausted { needed: None },
            ErrorKind::MemoryExceeded => RequestError::MemoryExceeded,
            _ => RequestError::ModelTrap,
        };
        Self::new(code, error)
    }
}

/// The parts of a text model besides its graph. Nothing guarantees that the three fit each other.
#[derive(Clone, Copy)]
pub(crate) struct TextModel<'a> {
    pub(crate) card: &'a Card,
    pub(crate) text: &'a Text<'a>,
}

/// What a run of the graph has taken.
#[derive(Clone, Copy)]
pub(crate) struct RunCost {
    pub(crate) fuel: u64,
    pub(crate) peak_bytes: u64,
}

/// What a request has taken, and adds to its job.
pub(crate) struct Usage {
    pub(crate) fuel: u64,
    /// The part of it for runs of the graph.
    pub(crate) graph_fuel: u64,
    /// The zeros that the job's output gets for this response.
    pub(crate) padding_bytes: u64,
    pub(crate) trace: RunningTrace,
    /// Whether it was refused memory that its own limit allows. Its response is then void.
    pub(crate) has_exceeded_share: bool,
}

/// Everything that changes while a request runs. Each request gets a new one.
pub(crate) struct RequestContext<'a> {
    pub(crate) graph: &'a Model,
    runs: &'a GraphRuns<'a>,
    limits: RequestLimits,
    /// The request's own limit, or what its job has left if that is less.
    fuel_max: u64,
    memory_left: u64,
    /// What is left of the memory that it may take beside other requests.
    share_left: u64,
    /// The most memory that a run of the graph has used for this request.
    peak_bytes: u64,
    /// The most fuel that one has taken.
    run_fuel_max: u64,
    usage: Usage,
}

impl<'a> RequestContext<'a> {
    pub(crate) fn new(
        runs: &'a GraphRuns<'a>,
        trace: RunningTrace,
        limits: RequestLimits,
        job_fuel_left: u64,
        share_bytes: u64,
    ) -> Self {
        Self {
            graph: runs.graph,
            runs,
            limits,
            fuel_max: limits.fuel.0.min(job_fuel_left),
            memory_left: limits.memory_bytes,
            share_left: share_bytes,
            peak_bytes: 0,
            run_fuel_max: 0,
            usage: Usage {
                fuel: 0,
                graph_fuel: 0,
                padding_bytes: 0,
                trace,
                has_exceeded_share: false,
            },
        }
    }

    pub(crate) fn into_usage(self) -> Usage {
        self.usage
    }

    /// Runs the graph at once, with the fuel and the memory that are left.
    pub(crate) fn run(&mut self, inputs: Vec<Tensor>) -> Result<Vec<Tensor>, RequestFailure> {
        let mut budget = self.budget(self.fuel_left(), self.usable_memory());
        let sink = &mut |samples: &[u8]| self.usage.trace.update(samples);
        let outputs = self.runs.timed(|graph| graph.run_sampled(inputs, &mut budget, sink));
        self.pay_for_run(&budget, outputs)
    }

    /// As [`Self::run`], for the tokens of a text. It waits for the runs of other requests.
    pub(crate) async fn run_text(
        &mut self,
        inputs: Vec<Tensor>,
    ) -> Result<Vec<Tensor>, RequestFailure> {
        let finished = self.runs.submit(self.next_run(inputs)).await;
        self.take(finished)
    }

    /// As [`Self::run_text`], for [a step](palisade_onnx::Run::is_step) of a decoder.
    pub(crate) async fn run_step(
        &mut self,
        inputs: Vec<Tensor>,
    ) -> Result<Vec<Tensor>, RequestFailure> {
        let finished = self.runs.submit(GraphRun { is_step: true, ..self.next_run(inputs) }).await;
        self.take(finished)
    }

    /// Does the first few of these runs together, before it is known whether the request gets to them. A run that
    /// takes more fuel or memory than all before it fails, so they should not have longer texts than those.
    pub(crate) async fn run_ahead(
        &self,
        inputs: impl Iterator<Item = Vec<Tensor>>,
    ) -> Vec<FinishedRun> {
        if !self.usage.trace.is_nested() {
            return Vec::new();
        }
        // The request may fail before it has paid for them, so they take no more work than it has paid for. Half of
        // the memory is for what it does while their outputs wait.
        let memory = self.usable_memory().min(self.runs.stack_bytes) / 2;
        let count = (self.usage.fuel / self.run_fuel_max.max(1))
            .min(memory / self.peak_bytes.max(1))
            .min(RUNS_AHEAD_MAX);
        let submit = |(_, inputs)| {
            let budget = self.budget(self.run_fuel_max, self.peak_bytes);
            self.runs.submit(GraphRun { budget, ..self.next_run(inputs) })
        };
        let mut finished = Vec::new();
        for run in Vec::from_iter((0..count).zip(inputs).map(submit)) {
            finished.push(run.await);
        }
        finished
    }

    /// Has the effects of [`Self::run_text`] for a run of [`Self::run_ahead`]. `None` if only a run of its own can
    /// tell them.
    pub(crate) fn accept(&mut self, run: FinishedRun) -> Option<Vec<Tensor>> {
        // It has stayed below the peak before it, so a peak that has risen since does not change its fuel.
        let cost = RunCost { fuel: run.budget.fuel_used(), peak_bytes: run.budget.peak_bytes() };
        (run.outputs.is_ok() && self.allows(cost)).then(|| self.take(run).ok())?
    }

    fn budget(&self, fuel: u64, memory_bytes: u64) -> Budget {
        Budget::new(fuel, memory_bytes).on_threads(self.runs.threads).after_peak(self.peak_bytes)
    }

    fn next_run(&self, inputs: Vec<Tensor>) -> GraphRun {
        let budget = self.budget(self.fuel_left(), self.usable_memory());
        GraphRun { inputs, budget, trace: self.usage.trace.part(), is_step: false }
    }

    fn take(&mut self, run: FinishedRun) -> Result<Vec<Tensor>, RequestFailure> {
        self.usage.trace.add(run.trace);
        self.pay_for_run(&run.budget, run.outputs)
    }

    /// A run that has failed pays for its work too.
    fn pay_for_run(
        &mut self,
        budget: &Budget,
        outputs: Result<Vec<Tensor>, ModelError>,
    ) -> Result<Vec<Tensor>, RequestFailure> {
        let lacks_memory =
            outputs.as_ref().is_err_and(|error| error.kind == ErrorKind::MemoryExceeded);
        self.usage.has_exceeded_share |= lacks_memory && self.share_left < self.memory_left;
        self.pay(RunCost { fuel: budget.fuel_used(), peak_bytes: budget.peak_bytes() })?;
        Ok(outputs?)
    }

    fn pay(&mut self, cost: RunCost) -> Result<(), RequestError> {
        self.peak_bytes = self.peak_bytes.max(cost.peak_bytes);
        self.run_fuel_max = self.run_fuel_max.max(cost.fuel);
        self.usage.graph_fuel += cost.fuel;
        self.charge(cost.fuel)
    }

    /// As [`Model::run_stack`]. The request pays nothing, and the trace gets nothing.
    pub(crate) fn run_stack(&self, matrix: Tensor) -> Option<Stack> {
        self.runs.timed(|graph| graph.run_stack(matrix))
    }

    pub(crate) fn allows(&self, cost: RunCost) -> bool {
        cost.fuel <= self.fuel_left() && cost.peak_bytes <= self.memory_left
    }

    /// Has the effects of [`Self::run`] on a row of the stack, given that it [allows](Self::allows) its cost.
    pub(crate) fn replay(
        &mut self,
        stack: &Stack,
        position: usize,
        cost: RunCost,
    ) -> Result<Vec<Tensor>, RequestFailure> {
        self.pay(cost)?;
        Ok(stack.replay(position, &mut |samples| self.usage.trace.update(samples))?)
    }

    /// Runs the tokenizer or the chat template with the fuel and the memory that are left.
    pub(crate) fn metered<T>(
        &mut self,
        step: impl FnOnce(&mut Meter) -> Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        let mut meter = Meter::new(self.fuel_left(), self.memory_left);
        let result = step(&mut meter);
        // A step that has failed pays for its work too.
        self.charge(meter.used())?;
        result
    }

    /// Ends a request whose tokens have just been counted, if the card says that its limit may be too low.
    /// Its client then learns the right limit without paying for a part of the run.
    pub(crate) fn require_fuel(
        &self,
        request: &Request,
        card: &Card,
        tokens: &[u32],
    ) -> Result<(), RequestError> {
        // An unusual text or template can have cost more than the formula allows for.
        let from_here =
            self.usage.fuel.saturating_add(request.fuel_after_tokenising(card, tokens).0);
        let needed = request.fuel(card, tokens).0.max(from_here);
        // Compared with the request's own limit and not with `fuel_max`, so that the response does
        // not depend on the other requests.
        if needed > self.limits.fuel.0 {
            return Err(RequestError::FuelExhausted { needed: Some(needed.min(JSON_INTEGER_MAX)) });
        }
        Ok(())
    }

    /// Pays for work before it is done. Work over the limit uses up the remaining fuel.
    pub(crate) fn charge(&mut self, fuel: u64) -> Result<(), RequestError> {
        let left = self.fuel_left();
        self.usage.fuel += fuel.min(left);
        if fuel <= left { Ok(()) } else { Err(RequestError::FuelExhausted { needed: None }) }
    }

    /// Pays for a response of this length, if the request allows it.
    pub(crate) fn charge_response(&mut self, bytes: u64) -> Result<(), RequestError> {
        if bytes > self.limits.response_bytes {
            return Err(RequestError::ResponseTooLarge { bytes });
        }
        self.charge(bytes * RESPONSE_BYTE_FUEL)
    }

    /// Lets a response of `bytes` count as one of `padded_bytes`, in fuel and in the length of the job's output,
    /// as far as the request's limit allows.
    pub(crate) fn pad_response(
        &mut self,
        bytes: u64,
        padded_bytes: u64,
    ) -> Result<(), RequestError> {
        let padding_bytes = padded_bytes.min(self.limits.response_bytes).saturating_sub(bytes);
        self.charge(padding_bytes * RESPONSE_BYTE_FUEL)?;
        self.usage.padding_bytes = padding_bytes;
        Ok(())
    }

    /// Counts memory that stays in use until the request ends.
    pub(crate) fn reserve(&mut self, bytes: u64) -> Result<(), RequestError> {
        self.require_memory(bytes)?;
        self.memory_left -= bytes;
        self.share_left -= bytes;
        Ok(())
    }

    /// Checks memory that is freed, or handed to the graph, before anything else is allocated.
    pub(crate) fn require_memory(&mut self, bytes: u64) -> Result<(), RequestError> {
        if bytes <= self.usable_memory() {
            return Ok(());
        }
        self.usage.has_exceeded_share |= bytes <= self.memory_left;
        Err(RequestError::MemoryExceeded)
    }

    fn usable_memory(&self) -> u64 {
        self.memory_left.min(self.share_left)
    }

    pub(crate) fn fuel_left(&self) -> u64 {
        self.fuel_max - self.usage.fuel
    }

    /// For work that ends before another request goes on, and so needs no share.
    pub(crate) fn memory_left(&self) -> u64 {
        self.memory_left
    }

    pub(crate) fn peak_bytes(&self) -> u64 {
        self.peak_bytes
    }

    pub(crate) fn fuel_used(&self) -> u64 {
        self.usage.fuel
    }
}
