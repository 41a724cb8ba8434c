//! [`RowRuns`]: runs the graph of a table model on many rows ahead of their requests.
//!
//! A request still asks for one row at a time, and gets the outputs, fuel and samples of a run on that row alone.
//! So nothing that validators attest depends on the size of a stack, or on whether there is one.

use std::collections::{BTreeMap, VecDeque};
use std::iter::{Peekable, empty};

use palisade_onnx::{Stack, Tensor};

use crate::context::{RequestContext, RequestFailure, RunCost};

/// The engine's trees take this many rows at once, and more would only leave the processor's cache.
pub(crate) const STACK_ROWS_MAX: usize = 128;
/// The requests may fail before they have paid for a stack, so its work is bounded.
const STACK_FUEL_MAX: u64 = 50_000_000;
/// No request's limit counts this memory, for which the sandbox has room.
const STACK_BYTES_MAX: u64 = 16 << 20;

type Rows<'a> = Box<dyn Iterator<Item = Vec<f64>> + 'a>;

pub(crate) struct RowRuns<'a> {
    /// The rows that the requests will ask for if none fails. Once one is left out, all others run alone.
    expected: Peekable<Rows<'a>>,
    rows_max: usize,
    stack: Option<Stack>,
    /// The rows of the stack that nobody has asked for yet, with their positions.
    stacked: VecDeque<(usize, Vec<f64>)>,
    /// What a run alone has taken, by the request's peak of memory before it.
    costs: BTreeMap<u64, RunCost>,
}

impl<'a> RowRuns<'a> {
    pub(crate) fn new(expected: impl Iterator<Item = Vec<f64>> + 'a, rows_max: usize) -> Self {
        Self {
            expected: (Box::new(expected) as Rows<'a>).peekable(),
            rows_max,
            stack: None,
            stacked: VecDeque::new(),
            costs: BTreeMap::new(),
        }
    }

    /// As [`RequestContext::run`] on this row.
    pub(crate) fn run(
        &mut self,
        context: &mut RequestContext<'_>,
        row: &[f64],
    ) -> Result<Vec<Tensor>, RequestFailure> {
        let peak_before = context.peak_bytes();
        // Only a run alone shows where exactly a request exceeds its limits.
        let cost = self.costs.get(&peak_before).copied().filter(|cost| context.allows(*cost));
        if let Some(cost) = cost
            && self.stacked.is_empty()
            && self.expected.peek().is_some_and(|next| has_same_bits(next, row))
        {
            self.run_ahead(context, cost);
        }
        if let (Some(position), Some(cost), Some(stack)) = (self.take(row), cost, &self.stack) {
            return context.replay(stack, position, cost);
        }
        let fuel_before = context.fuel_used();
        let outputs = context.run(vec![Tensor::new([1, row.len()], row.to_vec())?])?;
        let fuel = context.fuel_used() - fuel_before;
        self.costs.insert(peak_before, RunCost { fuel, peak_bytes: context.peak_bytes() });
        Ok(outputs)
    }

    /// Ticks off the row if it is the next that is expected. Returns its position if it is in the stack.
    fn take(&mut self, row: &[f64]) -> Option<usize> {
        let Some((position, next)) = self.stacked.front() else {
            self.expected.next_if(|next| has_same_bits(next, row));
            return None;
        };
        let position = has_same_bits(next, row).then_some(*position)?;
        self.stacked.pop_front();
        Some(position)
    }

    fn run_ahead(&mut self, context: &RequestContext<'_>, cost: RunCost) {
        // The samples of a run take fewer bytes than it takes fuel.
        let fitting =
            (STACK_FUEL_MAX / cost.fuel.max(1)).min(STACK_BYTES_MAX / cost.peak_bytes.max(1));
        let count = self.rows_max.min(usize::try_from(fitting).unwrap_or(usize::MAX));
        let rows = Vec::from_iter(self.expected.by_ref().take(count));
        let dims = [rows.len(), rows.first().map_or(0, Vec::len)];
        self.stack = Tensor::new(dims, rows.concat()).ok().and_then(|it| context.run_stack(it));
        match self.stack {
            Some(_) => self.stacked.extend(rows.into_iter().enumerate()),
            None => self.expected = (Box::new(empty()) as Rows<'a>).peekable(),
        }
    }
}

/// Unlike `==`, this tells 0 from -0, and finds a missing value equal to itself.
fn has_same_bits(one: &[f64], other: &[f64]) -> bool {
    // Without an early end, the loop is vectorised.
    let difference = |bits, (one, other): (&f64, &f64)| bits | (one.to_bits() ^ other.to_bits());
    one.len() == other.len() && one.iter().zip(other).fold(0, difference) == 0
}
