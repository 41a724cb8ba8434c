//! Runs a recurrent layer, one direction after the other, step by step.

use super::gates::{Activation, Gates, pair};
use super::sequence::{Cell, Sizes};
use super::weights::{B, INITIAL_C, INITIAL_H, P, PackedMatrix, SEQUENCE_LENS, StateElement};
use crate::Dtype;
use crate::call::{Call, to_usize};
use crate::error::{Result, trap};
use crate::kernels::{Matrix, vectorised};
use crate::ops::product_cost::reserve_products;
use crate::shape::volume;

/// Price of a gate, besides the products.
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
    /// The gate values of every time step and sequence, `[steps * batch, gates]`; initially `x · W`.
    gates: Vec<T>,
    /// Buffers with a row for each sequence: the hidden state `h`, an LSTM's cell state, `h · R`, and for a GRU
    /// `reset · h` (just `h` if `linear_before_reset`).
    states: Vec<T>,
    cells: Vec<T>,
    products: Vec<T>,
    reset_states: Vec<T>,
}

impl<'a, T: StateElement> Layer<'a, T> {
    pub(super) fn new(call: &'a Call<'_>, cell: Cell, sizes: Sizes) -> Result<Self> {
        let Sizes {
            steps,
            batch,
            directions,
            gates,
            hidden,
            ..
        } = sizes;
        let rows = volume(&[steps, batch])?;
        let all = rows.saturating_mul(gates).saturating_mul(directions);
        call.charge(all, GATE_MILLIFUEL)?;
        // The states are initialised even if there are no steps.
        call.charge(rows.max(batch).saturating_mul(directions), STATE_MILLIFUEL)?;
        reserve_products(call, T::DTYPE, directions, [rows, sizes.inputs, gates])?;
        let all_steps = steps.saturating_mul(directions);
        let [_, parts] = cell.parts();
        for part in parts {
            let columns = gates / parts.iter().sum::<usize>() * part;
            reserve_products(call, T::DTYPE, all_steps, [batch, hidden, columns])?;
        }
        let states = batch.saturating_mul(hidden);
        let room = rows.saturating_add(batch).saturating_mul(gates);
        call.reserve_scratch(room.saturating_add(states.saturating_mul(3)), T::DTYPE)?;
        // For each sequence its length, and its entry in `Self::rows`.
        call.reserve_scratch(batch.saturating_mul(3), Dtype::U64)?;
        // A quantised product keeps the sum of each row.
        call.reserve_scratch(rows, Dtype::I32)?;
        let given = |at: usize, dims: &[usize]| match call.optional(at) {
            Some(input) if input.dims() == dims => input.elements::<T>(),
            Some(input) => Err(trap(format!(
                "input {at} has the shape {:?}, not {dims:?}",
                input.dims()
            ))),
            None => Ok(&[][..]),
        };
        let (_, last) = sizes.dims();
        let cells = if cell == Cell::Lstm { states } else { 0 };
        Ok(Self {
            cell,
            sizes,
            lengths: lengths(call, steps, batch)?,
            clip: call.float("clip").map(|clip| T::from_f64(clip.into())),
            coupled: call.flag("input_forget", false),
            linear_before_reset: call.flag("linear_before_reset", false),
            biases: given(B, &[directions, 2 * gates])?,
            initial_states: given(INITIAL_H, &last)?,
            initial_cells: given(INITIAL_C, &last)?,
            peepholes: given(P, &[directions, 3 * hidden])?,
            threads: call.budget().threads(),
            gates: vec![T::default(); rows * gates],
            states: vec![T::default(); states],
            cells: vec![T::default(); cells],
            products: vec![T::default(); batch * gates],
            reset_states: vec![T::default(); states],
        })
    }

    /// Runs one direction and writes its state after each step.
    pub(super) fn run(
        &mut self,
        direction: usize,
        reverse: bool,
        inputs: Matrix<'_, T>,
        [input_weights, state_weights]: [&[Box<dyn PackedMatrix<T>>]; 2],
        activations: &[Activation<T>],
        all: &mut [T],
    ) {
        let (sizes, width) = (self.sizes, self.sizes.hidden);
        match input_weights {
            [weights, ..] => weights.multiply(inputs, &mut self.gates, self.threads),
            // Inputs without features have empty weights, of which none are packed.
            [] => self.gates.fill(T::default()),
        }
        let of_direction = |values: &'a [T], count: usize| {
            values
                .chunks_exact(count)
                .nth(direction)
                .unwrap_or_default()
        };
        let biases = of_direction(self.biases, 2 * sizes.gates);
        let (of_inputs, of_states) = biases.split_at(biases.len() / 2);
        vectorised(
            #[inline(always)]
            || {
                for gates in self.gates.chunks_exact_mut(sizes.gates) {
                    pair(gates, of_inputs, |gate, bias| gate + bias);
                }
            },
        );
        for sequence in 0..sizes.batch {
            let to = sequence * width..(sequence + 1) * width;
            let from = sizes.state(direction, sequence) * width;
            for (values, initial) in [
                (&mut self.states, self.initial_states),
                (&mut self.cells, self.initial_cells),
            ] {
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
            self.step(step, reverse, state_weights, of_states, gates);
            for (sequence, length) in self.lengths.iter().enumerate() {
                if step < *length && !all.is_empty() {
                    let time = if reverse { length - 1 - step } else { step };
                    let to = sizes.output(time, direction, sequence) * width;
                    let state = &self.states[sequence * width..][..width];
                    all[to..to + width].copy_from_slice(state);
                }
            }
        }
    }

    /// The sequences that are long enough for this step, and the offset of their gates.
    fn rows(&self, step: usize, reverse: bool) -> Vec<(usize, usize)> {
        let lengths = self.lengths.iter().enumerate();
        let rows = lengths.filter(|(_, length)| step < **length);
        let rows = rows.map(|(sequence, length)| {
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
        weights: &[Box<dyn PackedMatrix<T>>],
        biases: &[T],
        gates: Gates<'_, T>,
    ) {
        let (sizes, width, cell) = (self.sizes, self.sizes.hidden, self.cell);
        let rows = self.rows(step, reverse);
        // The hidden gate of a GRU needs the reset gate first.
        let first = if cell == Cell::Gru {
            2 * width
        } else {
            sizes.gates
        };
        let (products, hidden) = self.products.split_at_mut(sizes.batch * first);
        let states = Matrix::new(&self.states, sizes.batch, width);
        weights[0].multiply(states, products, self.threads);
        let plus = |one: T, other: T| one + other;
        vectorised(
            #[inline(always)]
            || {
                for &(sequence, row) in &rows {
                    let own = &mut self.gates[row..row + sizes.gates];
                    let product = &mut products[sequence * first..][..first];
                    pair(product, biases, plus);
                    pair(own, product, plus);
                    let states = sequence * width..(sequence + 1) * width;
                    let state = &mut self.states[states.clone()];
                    match cell {
                        Cell::Plain => gates.plain(own, state),
                        Cell::Lstm => gates.lstm(own, &mut self.cells[states], state),
                        Cell::Gru => {
                            gates.update_and_reset(&mut own[..first]);
                            let reset_states = &mut self.reset_states[states];
                            reset_states.copy_from_slice(state);
                            if !self.linear_before_reset {
                                pair(reset_states, &own[width..first], |state, reset| {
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
        weights[1].multiply(reset_states, hidden, self.threads);
        vectorised(
            #[inline(always)]
            || {
                for &(sequence, row) in &rows {
                    let (others, own) = self.gates[row..row + sizes.gates].split_at_mut(first);
                    let (update, reset) = others.split_at(width);
                    let product = &mut hidden[sequence * width..][..width];
                    pair(product, biases.get(first..).unwrap_or_default(), plus);
                    if self.linear_before_reset {
                        pair(product, reset, |product, reset| reset * product);
                    }
                    pair(own, product, plus);
                    gates.gru(update, own, &mut self.states[sequence * width..][..width]);
                }
            },
        );
    }

    /// Writes the last states and cells of a direction; those of sequences without steps stay 0.
    pub(super) fn keep(&self, direction: usize, states: &mut [T], cells: &mut [T]) {
        let width = self.sizes.hidden;
        for (sequence, _) in self
            .lengths
            .iter()
            .enumerate()
            .filter(|(_, length)| **length > 0)
        {
            let (from, to) = (
                sequence * width,
                self.sizes.state(direction, sequence) * width,
            );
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
    let given = call.elements::<i32>(SEQUENCE_LENS)?;
    let mut lengths = Vec::with_capacity(batch);
    for length in given.iter().take(batch) {
        lengths.push(to_usize((*length).into())?);
    }
    if given.len() != batch || lengths.iter().any(|length| *length > steps) {
        return Err(trap(format!(
            "sequence_lens do not fit {batch} sequences of {steps} steps"
        )));
    }
    Ok(lengths)
}
