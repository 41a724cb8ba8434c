//! `Conv`: convolutions with any number of spatial axes.
//!
//! Each output element starts at 0 and accumulates `sum = fma(weight, input, sum)`: channel by
//! channel of its group, and within a channel in row-major order of the kernel. Padding is
//! multiplied like an input of 0. The bias is added last.
//!
//! Two implementations follow this order: a matrix product of filters and windows (f32, see
//! [`Group::is_product`]), and a kernel that slides each filter over its input (all other cases).

use std::sync::Arc;

use crate::call::{Call, to_usize};
use crate::error::{Result, trap};
use crate::graph::GraphNode;
use crate::image::stored;
use crate::kernels::{
    Filters, Instructions, Lanes, Matrix, MatrixElement, convolve, share_pieces, slide, threads_for,
};
use crate::operator::{Kind, Operator, Prepared, ReserveFn, attribute, operator};
use crate::shape::volume;
use crate::tensor::by_type;
use crate::{Dtype, Element, Tensor};

use super::window::{Window, kernel_of};
use super::window_layout::WindowLayout;
use crate::ops::linear_algebra::product_cost::{charge_slides, charge_windows, padded_rows};

pub(crate) const OPERATORS: &[Operator] = &[operator("Conv", |call| call.run_widened(conv))
    .inputs(2, 3)
    .attributes(&[
        attribute("auto_pad", Kind::String),
        attribute("dilations", Kind::Ints),
        attribute("group", Kind::Int),
        attribute("kernel_shape", Kind::Ints),
        attribute("pads", Kind::Ints),
        attribute("strides", Kind::Ints),
    ])
    .pack::<PackedFilters>(pack_filters)];

/// Minimum number of filters at which a group with a single channel is computed as a matrix product.
/// It affects speed and fuel, but not the results.
const PRODUCT_FILTERS: usize = 4;
/// Memory of a group's packed filters besides their elements, in units of four bytes: the struct and its allocations.
pub(crate) const GROUP_OVERHEAD: usize = 32;

/// The number of filters and channels in each group.
#[derive(Clone, Copy)]
pub(crate) struct Group {
    pub(crate) filters: usize,
    pub(crate) channels: usize,
}

impl Group {
    /// Divides weights of shape `weights` into `groups` groups. Returns their number and size.
    pub(crate) fn new(groups: i64, weights: &[usize]) -> Result<(usize, Self)> {
        let misfit =
            || trap(format!("weights of shape {weights:?} cannot be split into {groups} groups"));
        let groups = to_usize(groups).ok().filter(|groups| *groups > 0);
        let (Some(groups), &[filters, channels, ..]) = (groups, weights) else {
            return Err(misfit());
        };
        if channels == 0 || !filters.is_multiple_of(groups) {
            return Err(misfit());
        }
        let filters = filters / groups;
        Ok((groups, Self { filters, channels }))
    }

    /// Whether to compute a matrix product of filters and windows, rather than slide each filter over its input.
    pub(crate) fn is_product(self) -> bool {
        self.channels > 1 || self.filters >= PRODUCT_FILTERS
    }

    fn lanes(self, steps: usize) -> Lanes {
        Lanes::of(self.filters, self.channels, steps)
    }

    /// The f32 elements of a group's packed filters. An image's length is part of each job's fuel, so it keeps the
    /// padding that is counted.
    fn filter_elements(self, steps: usize) -> usize {
        padded_rows(self.filters).saturating_mul(steps)
    }

    /// The memory, in f32 elements, that counts for packing `groups` groups whose filters have `steps` weights each.
    fn packed_elements(self, groups: usize, steps: usize) -> usize {
        self.filter_elements(steps).saturating_add(GROUP_OVERHEAD).saturating_mul(groups)
    }

    /// The filters of each group as a matrix `[filters, steps]`.
    fn matrices(self, weights: &[f32], steps: usize) -> impl Iterator<Item = Matrix<'_, f32>> {
        let groups = weights.chunks_exact((self.filters * steps).max(1));
        groups.map(move |weights| Matrix::new(weights, self.filters, steps))
    }
}

/// Packed constant filters, with their original dimensions.
struct PackedFilters {
    dims: Vec<usize>,
    groups: Vec<Filters>,
}

stored!(PackedFilters { dims, groups });

/// Packs constant f32 weights at load time if the convolution will run as a matrix product.
fn pack_filters(
    node: &GraphNode,
    constants: &mut [Option<Tensor>],
    claim: ReserveFn<'_>,
) -> Prepared {
    let weights = constants.get_mut(1)?;
    let tensor = weights.as_ref()?;
    let elements = tensor.elements::<f32>().ok()?;
    let groups = node.attributes.int("group").unwrap_or(1);
    let (groups, group) = Group::new(groups, tensor.dims()).ok()?;
    if !group.is_product() {
        return None;
    }
    let steps = volume(&tensor.dims()[1..]).ok()?;
    claim(group.packed_elements(groups, steps), Dtype::F32).ok()?;
    let pack = |filters| Filters::new(filters, group.lanes(steps), group.filter_elements(steps));
    let groups = group.matrices(elements, steps).map(pack).collect();
    let dims = tensor.dims().to_vec();
    *weights = None;
    Some(Arc::new(PackedFilters { dims, groups }))
}

/// The sizes of a convolution.
pub(crate) struct Sizes {
    pub(crate) groups: usize,
    pub(crate) group: Group,
    pub(crate) window: Window,
    /// The dimensions of the output.
    pub(crate) dims: Vec<usize>,
    /// Number of weights per filter, `channels · kernel size`: the inner dimension of the matrix product.
    pub(crate) steps: usize,
}

impl Sizes {
    /// Reads the attributes for an input and weights of these dimensions.
    pub(crate) fn new(call: &Call<'_>, input: &[usize], weights: &[usize]) -> Result<Self> {
        let (groups, group) = Group::new(call.int("group").unwrap_or(1), weights)?;
        let (images, spatial) = match input {
            [images, channels, spatial @ ..]
                if *channels == groups.saturating_mul(group.channels) =>
            {
                (*images, spatial)
            }
            other => {
                return Err(trap(format!(
                    "input shape {other:?} does not match weights {weights:?} with group={groups}"
                )));
            }
        };
        let window = Window::new(call, spatial, kernel_of(call, weights)?)?;
        let dims = [vec![images, weights[0]], window.output()].concat();
        let steps = volume(&weights[1..])?;
        Ok(Self { groups, group, window, dims, steps })
    }
}

fn conv(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    // If `pack_filters` took the weights at load time, the node no longer has input 1.
    let packed = call.prepared::<PackedFilters>().ok();
    let weights = match packed {
        Some(packed) => &packed.dims[..],
        None => call.input(1)?.dims(),
    };
    let Sizes { groups, group, window, dims, steps } = Sizes::new(call, input.dims(), weights)?;
    let elements = call.reserve_output(&dims, input.dtype())?;
    if let Some(bias) = call.optional(2).filter(|bias| bias.dims() != &weights[..1]) {
        let bias = bias.dims();
        return Err(trap(format!("bias shape {bias:?} does not match weight shape {weights:?}")));
    }
    if elements == 0 {
        return by_type!(input.data(), [F32 F64], elements => {
            Ok(vec![Tensor::new(dims, elements[..0].to_vec())?])
        });
    }
    let as_product = group.is_product() && input.dtype() == Dtype::F32;
    // The sliding kernel reads past the last window, so it needs a copy of the input with spare
    // space at the end.
    let layout = WindowLayout::new(call, &window, group.channels, !as_product)?;
    call.reserve_scratch(layout.copy_elements(), input.dtype())?;
    // The number of groups, counted over all images of the batch.
    let count = input.dims()[0].saturating_mul(groups);
    layout.charge(call, count)?;
    if as_product {
        charge_windows(call, count, [group.filters, steps], &layout)?;
    } else {
        charge_slides(call, input.dtype(), count * group.filters, steps, &layout)?;
    }
    let convolution = Convolution { call, groups, group, steps, layout };
    if as_product {
        let out = convolution.multiply(elements)?;
        return Ok(vec![Tensor::new(dims, out)?]);
    }
    by_type!(input.data(), [F32 F64], input => {
        let out = convolution.slide(input, elements)?;
        Ok(vec![Tensor::new(dims, out)?])
    })
}

/// A validated convolution whose output is not empty.
struct Convolution<'a> {
    call: &'a Call<'a>,
    groups: usize,
    group: Group,
    /// Number of weights per filter.
    steps: usize,
    layout: WindowLayout,
}

/// The index of a group, its input channels in one image, and the biases of its filters.
type GroupInput<'i, T> = (usize, &'i [T], Option<&'i [T]>);

impl Convolution<'_> {
    /// The inputs of each group, image by image.
    fn inputs<'i, T: Element>(
        &'i self,
        input: &'i [T],
    ) -> Result<impl Iterator<Item = GroupInput<'i, T>>> {
        let bias = self.call.optional(2).map(Tensor::elements::<T>).transpose()?;
        let images = self.call.input(0)?.dims()[0];
        let group_elements = input.len() / images / self.groups;
        Ok((0..images * self.groups).map(move |at| {
            let group_at = at % self.groups;
            let bias =
                bias.map(|bias| &bias[group_at * self.group.filters..][..self.group.filters]);
            (group_at, &input[at * group_elements..][..group_elements], bias)
        }))
    }

    /// Computes the matrix product of each group's filters and windows.
    fn multiply(&self, elements: usize) -> Result<Vec<f32>> {
        let packed = self.call.prepared::<PackedFilters>().ok();
        let mut unpacked = Vec::new();
        if packed.is_none() {
            let elements = self.group.packed_elements(self.groups, self.steps);
            self.call.reserve_scratch(elements, Dtype::F32)?;
            unpacked.reserve_exact(self.groups);
            unpacked.extend(self.group.matrices(self.call.elements(1)?, self.steps));
        }
        // The kernel keeps a slice for each row of a group's output.
        self.call.reserve_list::<&[f32]>(self.group.filters)?;
        let input = self.call.elements(0)?;
        let threads = self.call.budget().threads();
        let best = Instructions::best();
        let lanes = self.group.lanes(self.steps);
        let mut copy = vec![0.0; self.layout.copy_elements()];
        let mut out = vec![0.0; elements];
        let outs = out.chunks_exact_mut(self.group.filters * self.layout.count());
        for ((group, input, bias), out) in self.inputs(input)?.zip(outs) {
            let windows = self.layout.windows(input, &mut copy);
            match packed {
                Some(packed) => {
                    packed.groups[group].convolve(best, lanes, windows, bias, out, threads)
                }
                None => convolve(best, unpacked[group], windows, bias, out, threads),
            }
        }
        Ok(out)
    }

    /// Slides each filter over its channels.
    fn slide<T: MatrixElement>(&self, input: &[T], elements: usize) -> Result<Vec<T>> {
        let weights: &[T] = self.call.elements(1)?;
        let mut out = vec![T::default(); elements];
        let windows = self.layout.count();
        let outs = out.chunks_exact_mut(self.group.filters * windows);
        self.call.reserve_list::<(GroupInput<'_, T>, &[T])>(outs.len())?;
        let groups: Vec<_> = self.inputs(input)?.zip(outs).collect();
        let layout = &self.layout;
        let filters = self.group.filters;
        let steps = self.steps;
        let threads = threads_for(elements.saturating_mul(steps), self.call.budget().threads());
        share_pieces(groups, threads, |groups| {
            let mut copy = vec![T::default(); layout.copy_elements()];
            for ((group, input, bias), out) in groups {
                let input_windows = layout.windows(input, &mut copy);
                for (at, out) in out.chunks_exact_mut(windows).enumerate() {
                    let weights = &weights[(group * filters + at) * steps..][..steps];
                    slide(input_windows, weights, bias.map(|bias| bias[at]), out);
                }
            }
        });
        Ok(out)
    }
}

#[cfg(test)]
mod tests;
