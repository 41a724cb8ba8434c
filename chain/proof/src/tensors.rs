//! Reads the numbers in the tensors of a text model.

use palisade_primitives::tensor::Dtype;

use crate::proof::Tensor;

/// The most tokens of one tensor, and the most scores, that are shown in words. Each takes many times
/// more memory in a report than in a file.
const TOKENS_MAX: usize = 1 << 20;
pub const SCORES_MAX: usize = 1 << 18;

pub(crate) fn named<'a>(tensors: &'a [Tensor], name: &str) -> Option<&'a Tensor> {
    tensors.iter().find(|tensor| tensor.name == name)
}

/// The tensor of this name and its shape; `None` if it has another type or rank.
pub(crate) fn find<'a, const RANK: usize>(
    tensors: &'a [Tensor],
    name: &str,
    dtype: Dtype,
) -> Option<(&'a Tensor, [usize; RANK])> {
    let tensor = named(tensors, name).filter(|tensor| tensor.dtype == dtype)?;
    let dims: Option<Vec<_>> = tensor.dims.iter().map(|dim| usize::try_from(*dim).ok()).collect();
    Some((tensor, dims?.try_into().ok()?))
}

/// The tensor of this name; `None` if it has another type or shape.
pub(crate) fn shaped<'a, const RANK: usize>(
    tensors: &'a [Tensor],
    name: &str,
    dtype: Dtype,
    shape: [usize; RANK],
) -> Option<&'a Tensor> {
    find(tensors, name, dtype).and_then(|(tensor, dims)| (dims == shape).then_some(tensor))
}

pub(crate) fn has_only(tensors: &[Tensor], names: &[&str]) -> bool {
    tensors.iter().all(|tensor| names.contains(&tensor.name.as_str()))
}

/// `None` if there are too many ids, or one is negative: the engine would count it from the end of the
/// vocabulary.
pub(crate) fn token_ids(tensor: &Tensor) -> Option<Vec<u32>> {
    let ids = Some(integers(tensor)).filter(|ids| ids.len() <= TOKENS_MAX)?;
    ids.map(|id| u32::try_from(id).ok()).collect()
}

pub(crate) fn integers(tensor: &Tensor) -> impl ExactSizeIterator<Item = i64> {
    tensor.elements.as_chunks().0.iter().copied().map(i64::from_le_bytes)
}

pub(crate) fn floats(tensor: &Tensor) -> impl ExactSizeIterator<Item = f32> {
    tensor.elements.as_chunks().0.iter().copied().map(f32::from_le_bytes)
}
