//! [`RequestContext`]: the graph and the limits with which a task answers one request.

use std::time::Duration;

use palisade_onnx::{Budget, ErrorKind, Model, ModelError, Stack, Tensor};
use palisade_protocol::attestation::TraceHasher;
use palisade_protocol::job_files::RequestLimits;
use palisade_requests::cost::RESPONSE_BYTE_FUEL;
use palisade_requests::{Card, Request, RequestError, RequestRefusal};
use palisade_text::{Meter, Text};

/// The largest integer that every reader of JSON gets exactly. No chain allows nearly as much fuel.
const JSON_INTEGER_MAX: u64 = (1 << 53) - 1;

/// Reads the processor time of the calling thread.
pub(crate) type CpuClock = fn() -> Duration;

/// A method of the engine that runs a graph, and passes on the samples of the run.
type RunGraph =
    fn(&Model, Vec<Tensor>, &mut Budget, &mut dyn FnMut(&[u8])) -> Result<Vec<Tensor>, ModelError>;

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

/// What all runs of the graph in one job have in common. None of it can influence a response.
pub(crate) struct GraphRuns {
    pub(crate) threads: usize,
    pub(crate) clock: CpuClock,
    pub(crate) trace: TraceHasher,
    /// The fuel of the runs so far.
    pub(crate) fuel: u64,
    /// Their time by `clock`.
    pub(crate) cpu: Duration,
}

/// What a run of the graph has taken.
#[derive(Clone, Copy)]
pub(crate) struct RunCost {
    pub(crate) fuel: u64,
    pub(crate) peak_bytes: u64,
}

/// Everything that changes while a request runs. Each request gets a new one.
pub(crate) struct RequestContext<'a> {
    pub(crate) graph: &'a Model,
    runs: &'a mut GraphRuns,
    limits: RequestLimits,
    /// The request's own limit, or what its job has left if that is less.
    fuel_max: u64,
    fuel_used: u64,
    memory_left: u64,
    /// The most memory that a run of the graph has used for this request.
    peak_bytes: u64,
    is_in_graph: bool,
    /// The zeros that the job's output gets for this response.
    padding_bytes: u64,
}

impl<'a> RequestContext<'a> {
    pub(crate) fn new(
        graph: &'a Model,
        runs: &'a mut GraphRuns,
        limits: RequestLimits,
        job_fuel_left: u64,
    ) -> Self {
        Self {
            graph,
            runs,
            limits,
            fuel_max: limits.fuel.0.min(job_fuel_left),
            fuel_used: 0,
            memory_left: limits.memory_bytes,
            peak_bytes: 0,
            is_in_graph: false,
            padding_bytes: 0,
        }
    }

    /// Runs the graph with the fuel and the memory that are left.
    pub(crate) fn run(&mut self, inputs: Vec<Tensor>) -> Result<Vec<Tensor>, RequestFailure> {
        self.run_with(Model::run_sampled, inputs)
    }

    /// As [`Self::run`], with the outputs of [`Model::run_step`].
    pub(crate) fn run_step(&mut self, inputs: Vec<Tensor>) -> Result<Vec<Tensor>, RequestFailure> {
        self.run_with(Model::run_step, inputs)
    }

    fn run_with(
        &mut self,
        run: RunGraph,
        inputs: Vec<Tensor>,
    ) -> Result<Vec<Tensor>, RequestFailure> {
        let mut budget = Budget::new(self.fuel_left(), self.memory_left)
            .on_threads(self.runs.threads)
            .after_peak(self.peak_bytes);
        let GraphRuns { clock, trace, fuel, cpu, .. } = &mut *self.runs;
        let start = clock();
        // A panic skips the reset below, which tells `task` that it came from the engine.
        self.is_in_graph = true;
        let outputs = run(self.graph, inputs, &mut budget, &mut |samples| trace.update(samples));
        self.is_in_graph = false;
        self.peak_bytes = budget.peak_bytes();
        *cpu += clock().saturating_sub(start);
        *fuel += budget.fuel_used();
        // A run that has failed pays for its work too.
        self.charge(budget.fuel_used())?;
        Ok(outputs?)
    }

    /// As [`Model::run_stack`]. The request pays nothing, and the trace gets nothing.
    pub(crate) fn run_stack(&mut self, matrix: Tensor) -> Option<Stack> {
        let start = (self.runs.clock)();
        let stack = self.graph.run_stack(matrix);
        self.runs.cpu += (self.runs.clock)().saturating_sub(start);
        stack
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
        self.peak_bytes = cost.peak_bytes;
        self.runs.fuel += cost.fuel;
        self.charge(cost.fuel)?;
        Ok(stack.replay(position, &mut |samples| self.runs.trace.update(samples))?)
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
            self.fuel_used.saturating_add(request.fuel_after_tokenising(card, tokens).0);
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
        self.fuel_used += fuel.min(left);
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
        self.padding_bytes = padding_bytes;
        Ok(())
    }

    pub(crate) fn padding_bytes(&self) -> u64 {
        self.padding_bytes
    }

    /// Counts memory that stays in use until the request ends.
    pub(crate) fn reserve(&mut self, bytes: u64) -> Result<(), RequestError> {
        self.require_memory(bytes)?;
        self.memory_left -= bytes;
        Ok(())
    }

    /// Checks memory that is freed, or handed to the graph, before anything else is allocated.
    pub(crate) fn require_memory(&self, bytes: u64) -> Result<(), RequestError> {
        if bytes <= self.memory_left { Ok(()) } else { Err(RequestError::MemoryExceeded) }
    }

    pub(crate) fn fuel_left(&self) -> u64 {
        self.fuel_max - self.fuel_used
    }

    pub(crate) fn memory_left(&self) -> u64 {
        self.memory_left
    }

    pub(crate) fn peak_bytes(&self) -> u64 {
        self.peak_bytes
    }

    pub(crate) fn fuel_used(&self) -> u64 {
        self.fuel_used
    }

    /// After a panic: whether it was the engine's.
    pub(crate) fn is_in_graph(&self) -> bool {
        self.is_in_graph
    }
}
