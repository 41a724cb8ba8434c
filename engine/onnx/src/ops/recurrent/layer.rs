//! The time loop of `RNN`, `GRU` and `LSTM`; the parent module gives the formulas and names.
//!
//! For each direction, `Layer::run` computes `x · W` for all time steps at once. Each step then
//! adds `h · R` for the whole batch and lets `Gates` compute the next states.

use super::gates::{Activation, Gates, combine};
use super::sequence::{Cell, Sizes};
use super::weights::{B, INITIAL_C, INITIAL_H, P, PackedMatrix, SEQUENCE_LENS, StateElement};
use crate::Dtype;
use crate::call::{Call, to_usize};
use crate::error::{Result, trap};
use crate::kernels::{Matrix, vectorised};
use crate::ops::linear_algebra::product_cost::reserve_products;
use crate::shape::volume;

/// Price of computing one gate of one hidden unit in one time step, besides the matrix products.
const GATE_MILLIFUEL: u64 = 2_000;
/// Price of one time step of one sequence, besides the gates.
const STATE_MILLIFUEL: u64 = 60_000;

/// The parameters of a layer, and the buffers of the current direction.
pub(super) struct Layer<'a, T> {
    cell: Cell,
    sizes: Sizes,
    /// The number of steps of each sequence.
    lengths: Vec<usize>,
    clip: Option<T>,
    /// Whether an LSTM's forget gate is `1 - input` (`input_forget`).
    coupled: bool,
    /// Whether a GRU applies its reset gate after the product with its state.
    linear_before_reset: bool,
    /// For each direction the biases of the inputs, then those of the state; or empty.
    biases: &'a [T],
    peepholes: &'a [T],
    initial_states: &'a [T],
    initial_cells: &'a [T],
    threads: usize,
    /// The gate sums of every time step and sequence, `[steps * batch, gates]`; initially `x · W`.
    sums: Vec<T>,
    /// Buffers with a row for each sequence: the hidden state `h`, an LSTM's cell state, `h · R`, and for a GRU
    /// `reset · h` (just `h` if `linear_before_reset`).
    states: Vec<T>,
    cells: Vec<T>,
    products: Vec<T>,
    reset_states: Vec<T>,
}

impl<'a, T: StateElement> Layer<'a, T> {
    pub(super) fn new(call: &'a Call<'_>, cell: Cell, sizes: Sizes) -> Result<Self> {
        let Sizes { steps, batch, directions, gates, hidden, .. } = sizes;
        let rows = volume(&[steps, batch])?;
        let gate_count = rows.saturating_mul(gates).saturating_mul(directions);
        call.charge(gate_count, GATE_MILLIFUEL)?;
        // The states are initialised even if there are no steps.
        call.charge(rows.max(batch).saturating_mul(directions), STATE_MILLIFUEL)?;
        reserve_products(call, T::DTYPE, directions, [rows, sizes.inputs, gates])?;
        let all_steps = steps.saturating_mul(directions);
        let [_, parts] = cell.parts();
        for part in parts {
            let columns = gates / parts.iter().sum::<usize>() * part;
            reserve_products(call, T::DTYPE, all_steps, [batch, hidden, columns])?;
        }
        // Memory for `sums` and `products`, and for `states`, `cells` and `reset_states`.
        let states = batch.saturating_mul(hidden);
        let gate_buffers = rows.saturating_add(batch).saturating_mul(gates);
        call.reserve_scratch(gate_buffers.saturating_add(states.saturating_mul(3)), T::DTYPE)?;
        // For each sequence its length, and its entry in `Self::active_rows`.
        call.reserve_scratch(batch.saturating_mul(3), Dtype::U64)?;
        // A quantised product keeps the sum of each row.
        call.reserve_scratch(rows, Dtype::I32)?;
        let optional_input = |at: usize, dims: &[usize]| match call.optional(at) {
            Some(input) if input.dims() == dims => input.elements::<T>(),
            Some(input) => {
                Err(trap(format!("input {at} has the shape {:?}, not {dims:?}", input.dims())))
            }
            None => Ok(&[][..]),
        };
        let (_, state_dims) = sizes.dims();
        let cells = if cell == Cell::Lstm { states } else { 0 };
        Ok(Self {
            cell,
            sizes,
            lengths: lengths(call, steps, batch)?,
            clip: call.float("clip").map(|clip| T::from_f64(clip.into())),
            coupled: call.flag("input_forget", false),
            linear_before_reset: call.flag("linear_before_reset", false),
            biases: optional_input(B, &[directions, 2 * gates])?,
            initial_states: optional_input(INITIAL_H, &state_dims)?,
            initial_cells: optional_input(INITIAL_C, &state_dims)?,
            peepholes: optional_input(P, &[directions, 3 * hidden])?,
            threads: call.budget().threads(),
            sums: vec![T::default(); rows * gates],
            states: vec![T::default(); states],
            cells: vec![T::default(); cells],
            products: vec![T::default(); batch * gates],
            reset_states: vec![T::default(); states],
        })
    }

    /// Runs one direction, and writes the state after each step to `all_states` (the output `Y`),
    /// which is empty if that output is unused.
    pub(super) fn run(
        &mut self,
        direction: usize,
        reverse: bool,
        inputs: Matrix<'_, T>,
        [input_weights, state_weights]: [&[T::Packed]; 2],
        activations: &[Activation<T>],
        all_states: &mut [T],
    ) {
        let sizes = self.sizes;
        let width = self.sizes.hidden;
        match input_weights {
            [weights, ..] => weights.multiply(inputs, &mut self.sums, self.threads),
            // If the input has no features, `W` is empty and no matrix was packed.
            [] => self.sums.fill(T::default()),
        }
        let of_direction = |values: &'a [T], count: usize| {
            values.chunks_exact(count).nth(direction).unwrap_or_default()
        };
        let biases = of_direction(self.biases, 2 * sizes.gates);
        let (input_biases, state_biases) = biases.split_at(biases.len() / 2);
        vectorised(
            #[inline(always)]
            || {
                for sums in self.sums.chunks_exact_mut(sizes.gates) {
                    combine(sums, input_biases, |sum, bias| sum + bias);
                }
            },
        );
        for sequence in 0..sizes.batch {
            let to = sequence * width..(sequence + 1) * width;
            let from = sizes.state(direction, sequence) * width;
            for (values, initial) in
                [(&mut self.states, self.initial_states), (&mut self.cells, self.initial_cells)]
            {
                if let Some(values) = values.get_mut(to.clone()) {
                    match initial.get(from..from + width) {
                        Some(initial) => values.copy_from_slice(initial),
                        None => values.fill(T::default()),
                    }
                }
            }
        }
        let gates = Gates {
            activations,
            clip: self.clip,
            peepholes: of_direction(self.peepholes, 3 * width),
            coupled: self.coupled,
        };
        for step in 0..self.lengths.iter().copied().max().unwrap_or(0) {
            self.step(step, reverse, state_weights, state_biases, gates);
            for (sequence, length) in self.lengths.iter().enumerate() {
                if step < *length && !all_states.is_empty() {
                    let time = if reverse { length - 1 - step } else { step };
                    let to = sizes.output(time, direction, sequence) * width;
                    let state = &self.states[sequence * width..][..width];
                    all_states[to..to + width].copy_from_slice(state);
                }
            }
        }
    }

    /// For each sequence that is long enough for this step: its index in the batch, and the offset
    /// of its row in `self.sums`.
    fn active_rows(&self, step: usize, reverse: bool) -> Vec<(usize, usize)> {
        let lengths = self.lengths.iter().enumerate();
        let rows = lengths.filter(|(_, length)| step < **length).map(|(sequence, length)| {
            let time = if reverse { length - 1 - step } else { step };
            (sequence, self.sizes.row(time, sequence) * self.sizes.gates)
        });
        let mut list = Vec::with_capacity(self.lengths.len());
        list.extend(rows);
        list
    }

    /// Computes the next state of every sequence that is long enough for this step.
    fn step(
        &mut self,
        step: usize,
        reverse: bool,
        weights: &[T::Packed],
        biases: &[T],
        gates: Gates<'_, T>,
    ) {
        let sizes = self.sizes;
        let width = self.sizes.hidden;
        let cell = self.cell;
        let rows = self.active_rows(step, reverse);
        // A GRU's hidden gate, from column `split` on, needs the reset gate and is computed later.
        let split = if cell == Cell::Gru { 2 * width } else { sizes.gates };
        let (products, hidden_products) = self.products.split_at_mut(sizes.batch * split);
        let states = Matrix::new(&self.states, sizes.batch, width);
        weights[0].multiply(states, products, self.threads);
        let plus = |one: T, other: T| one + other;
        vectorised(
            #[inline(always)]
            || {
                for &(sequence, row) in &rows {
                    let sums = &mut self.sums[row..row + sizes.gates];
                    let product = &mut products[sequence * split..][..split];
                    combine(product, biases, plus);
                    combine(sums, product, plus);
                    let units = sequence * width..(sequence + 1) * width;
                    let state = &mut self.states[units.clone()];
                    match cell {
                        Cell::Plain => gates.plain(sums, state),
                        Cell::Lstm => gates.lstm(sums, &mut self.cells[units], state),
                        Cell::Gru => {
                            gates.update_and_reset(&mut sums[..split]);
                            let reset_states = &mut self.reset_states[units];
                            reset_states.copy_from_slice(state);
                            if !self.linear_before_reset {
                                combine(reset_states, &sums[width..split], |state, reset| {
                                    reset * state
                                });
                            }
                        }
                    }
                }
            },
        );
        if cell != Cell::Gru {
            return;
        }
        let reset_states = Matrix::new(&self.reset_states, sizes.batch, width);
        weights[1].multiply(reset_states, hidden_products, self.threads);
        vectorised(
            #[inline(always)]
            || {
                for &(sequence, row) in &rows {
                    let (earlier, sums) = self.sums[row..row + sizes.gates].split_at_mut(split);
                    let (update, reset) = earlier.split_at(width);
                    let product = &mut hidden_products[sequence * width..][..width];
                    combine(product, biases.get(split..).unwrap_or_default(), plus);
                    if self.linear_before_reset {
                        combine(product, reset, |product, reset| reset * product);
                    }
                    combine(sums, product, plus);
                    gates.gru(update, sums, &mut self.states[sequence * width..][..width]);
                }
            },
        );
    }

    /// Writes the last states and cells of a direction. As in onnxruntime, those of a sequence
    /// without steps stay 0, even if it has an initial state.
    pub(super) fn write_last_states(&self, direction: usize, states: &mut [T], cells: &mut [T]) {
        let width = self.sizes.hidden;
        for (sequence, _) in self.lengths.iter().enumerate().filter(|(_, length)| **length > 0) {
            let from = sequence * width;
            let to = self.sizes.state(direction, sequence) * width;
            states[to..to + width].copy_from_slice(&self.states[from..from + width]);
            if let Some(cells) = cells.get_mut(to..to + width) {
                cells.copy_from_slice(&self.cells[from..from + width]);
            }
        }
    }
}

/// The number of steps of each sequence.
fn lengths(call: &Call<'_>, steps: usize, batch: usize) -> Result<Vec<usize>> {
    if call.optional(SEQUENCE_LENS).is_none() {
        return Ok(vec![steps; batch]);
    }
    let sequence_lens = call.elements::<i32>(SEQUENCE_LENS)?;
    let mut lengths = Vec::with_capacity(batch);
    for length in sequence_lens.iter().take(batch) {
        lengths.push(to_usize((*length).into())?);
    }
    if sequence_lens.len() != batch || lengths.iter().any(|length| *length > steps) {
        return Err(trap(format!("sequence_lens must have {batch} values, each at most {steps}")));
    }
    Ok(lengths)
}
