//! Collects the results of the iterations of `Loop` and `Scan`.
//!
//! Each run of the body graph returns the loop-carried states, which the next iteration reads, and
//! one slice for each scan output. After the last iteration, the slices of each scan output are
//! stacked along a new axis.

use crate::budget::Budget;
use crate::call::{BYTE_MILLIFUEL, Call, TEXT_MILLIFUEL};
use crate::error::{Result, trap};
use crate::graph::Subgraph;
use crate::shape::{normalize_axis, volume};
use crate::tensor::by_type;
use crate::{Dim, Dtype, Element, Tensor, TensorData, ValueInfo};

/// Memory that a tensor takes besides its elements, counted as for a tensor in a sequence. It
/// matters because a loop can collect many tiny tensors.
const TENSOR_BYTES: u64 = Dtype::Sequence.width() as u64;

/// Slices are copied as runs of contiguous elements. This is the price of each run after a slice's first.
pub(super) const RUN_MILLIFUEL: u64 = 4_000;

/// The axis along which a scan input is sliced or a scan output is stacked.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ScanAxis {
    /// Negative axes count from the end.
    pub(crate) axis: i64,
    /// Whether the iterations go from the last slice to the first.
    pub(crate) reversed: bool,
}

/// A scan output, which grows by a slice in each iteration.
struct ScanOutput<'a> {
    stacked_along: ScanAxis,
    slices: Vec<Tensor>,
    /// The declared type and shape of a slice.
    declared: &'a ValueInfo,
}

/// The loop-carried states and the scan outputs.
pub(crate) struct Iterations<'a> {
    call: &'a Call<'a>,
    pub(crate) states: Vec<Tensor>,
    state_count: usize,
    scan_outputs: Vec<ScanOutput<'a>>,
    /// Bytes of the slices collected so far.
    slice_bytes: u64,
    /// The memory in use according to the [`Budget`] before the first iteration.
    initial_bytes: u64,
}

impl<'a> Iterations<'a> {
    /// Starts with the initial `states`. `scan_outputs` has the axis of each scan output; their
    /// slices are the last outputs of `body`.
    pub(crate) fn new(
        call: &'a Call<'a>,
        body: &'a Subgraph,
        states: Vec<Tensor>,
        scan_outputs: Vec<ScanAxis>,
    ) -> Self {
        let declared = &body.outputs[body.outputs.len() - scan_outputs.len()..];
        let scan_outputs =
            scan_outputs.into_iter().zip(declared).map(|(stacked_along, declared)| ScanOutput {
                stacked_along,
                slices: Vec::new(),
                declared,
            });
        Self {
            call,
            state_count: states.len(),
            states,
            scan_outputs: scan_outputs.collect(),
            slice_bytes: 0,
            initial_bytes: call.budget().live_bytes(),
        }
    }

    /// Stores the outputs of one iteration: first the new states, then the slices. Releases all
    /// other memory that the iteration counted against the budget, and advances the budget's
    /// iteration counter, so that random operators draw new numbers in the next iteration.
    pub(crate) fn record(&mut self, outputs: impl IntoIterator<Item = Tensor>) {
        let mut outputs = outputs.into_iter();
        self.states.clear();
        self.states.extend(outputs.by_ref().take(self.state_count));
        for (output, slice) in self.scan_outputs.iter_mut().zip(outputs) {
            self.slice_bytes += slice.bytes() + TENSOR_BYTES;
            output.slices.push(slice);
        }
        let state_bytes: u64 = self.states.iter().map(Tensor::bytes).sum();
        let live = self.initial_bytes + self.slice_bytes + state_bytes;
        self.call.budget().set_live_bytes(live);
        self.call.budget().count_iteration();
    }

    /// Returns the last states and the scan outputs.
    pub(crate) fn finish(self) -> Result<Vec<Tensor>> {
        let budget = self.call.budget();
        let millifuel = self.call.node.operator.millifuel_per_write;
        budget.set_live_bytes(self.initial_bytes + self.slice_bytes);
        for state in &self.states {
            budget.claim(state.bytes())?;
        }
        let mut outputs = self.states;
        for mut output in self.scan_outputs {
            let ScanAxis { axis, reversed } = output.stacked_along;
            if reversed {
                output.slices.reverse();
            }
            outputs.push(match output.slices.is_empty() {
                true => empty_scan_output(output.declared, axis)?,
                false => stack(budget, millifuel, &output.slices, axis)?,
            });
        }
        Ok(outputs)
    }
}

/// Stacks tensors of the same shape along a new axis. `parts` must not be empty; `millifuel` is the
/// fuel price per element.
pub(crate) fn stack(
    budget: &Budget,
    millifuel: u64,
    parts: &[Tensor],
    axis: i64,
) -> Result<Tensor> {
    let first = &parts[0];
    let mut dims = first.dims().to_vec();
    let axis = normalize_axis(axis, dims.len() + 1)?;
    let outer = volume(&dims[..axis])?;
    dims.insert(axis, parts.len());
    let elements = volume(&dims)? as u64;
    budget.charge(elements, millifuel)?;
    let runs = outer.min(first.len()).saturating_sub(1).saturating_mul(parts.len());
    budget.charge(runs as u64, RUN_MILLIFUEL)?;
    let bytes: u64 = parts.iter().map(Tensor::bytes).sum();
    budget.allocate(bytes)?;
    if first.dtype() == Dtype::String {
        budget.charge(elements, TEXT_MILLIFUEL)?;
        budget.charge(bytes, BYTE_MILLIFUEL)?;
    }
    by_type!(first.data(), any, first_elements => {
        Tensor::new(dims, interleave(first_elements, first.dims(), parts, outer)?)
    })
}

/// Splits each tensor into `outer` equal chunks and concatenates chunk 0 of all tensors, then chunk 1, and so on. The
/// first argument only lets the compiler infer `T`.
fn interleave<T: Element>(
    _: &[T],
    dims: &[usize],
    parts: &[Tensor],
    outer: usize,
) -> Result<Vec<T>> {
    if let Some(other) = parts.iter().find(|part| part.dims() != dims) {
        let other = other.dims();
        return Err(trap(format!(
            "a scan output changes shape between iterations: {dims:?} and {other:?}"
        )));
    }
    let parts = parts.iter().map(Tensor::elements::<T>).collect::<Result<Vec<_>>>()?;
    let len = parts[0].len();
    let mut out = Vec::with_capacity(parts.len() * len);
    let inner = len.checked_div(outer).unwrap_or(0);
    for at in (0..len).step_by(inner.max(1)) {
        for part in &parts {
            out.extend_from_slice(&part[at..at + inner]);
        }
    }
    Ok(out)
}

/// Builds the scan output of a loop that ran no iteration, from the declared type and shape of a
/// slice. The stacking axis and all dimensions without a fixed length have length 0.
fn empty_scan_output(declared: &ValueInfo, axis: i64) -> Result<Tensor> {
    let dims = declared.dims.as_deref().unwrap_or_default();
    let length = |dim: &Dim| match dim {
        Dim::Fixed(length) => *length,
        Dim::Free(_) => 0,
    };
    let mut dims: Vec<usize> = dims.iter().map(length).collect();
    let axis = normalize_axis(axis, dims.len() + 1)?;
    dims.insert(axis, 0);
    let dtype = declared.dtype.ok_or_else(|| {
        let name = &declared.name;
        trap(format!("{name:?} needs a declared type if the loop runs zero times"))
    })?;
    Tensor::from_data(dims, TensorData::zeros(dtype, 0))
}
