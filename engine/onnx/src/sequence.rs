//! ONNX sequences: ordered lists of tensors of one element type, passed between nodes as one value.
//!
//! Nodes exchange only [`Tensor`]s, so a sequence is wrapped in a tensor with one axis whose data
//! is [`TensorData::Sequence`]. The operators on sequences are in `ops::sequence`.

use std::sync::Arc;

use crate::error::{Result, unsupported_type};
use crate::{Dtype, Tensor, TensorData};

/// The tensors of a value that is a sequence.
#[derive(PartialEq, Debug, Default)]
pub struct Sequence {
    tensors: Vec<Tensor>,
    /// Cached total size of the tensors, which the budget needs after every node that outputs the sequence.
    bytes: u64,
}

impl Sequence {
    pub(crate) fn of(tensors: Vec<Tensor>) -> Self {
        let bytes = tensors.iter().map(Tensor::bytes).fold(0, u64::saturating_add);
        Self { tensors, bytes }
    }

    /// The tensors in order.
    #[must_use]
    pub fn tensors(&self) -> &[Tensor] {
        &self.tensors
    }

    /// Bytes of memory of all tensors, as [`Tensor::bytes`] counts them.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Tensor {
    /// Puts tensors into a sequence. Fails if their types differ, or if one is a sequence itself.
    pub(crate) fn sequence(tensors: Vec<Self>) -> Result<Self> {
        let first = tensors.first().map(Self::dtype);
        let mut types = tensors.iter().map(Self::dtype);
        let is_wrong = |dtype: &Dtype| *dtype == Dtype::Sequence || Some(*dtype) != first;
        if let Some(wrong) = types.find(is_wrong) {
            return Err(unsupported_type(wrong));
        }
        let dims = [tensors.len()];
        let data = TensorData::Sequence(Arc::new(Sequence::of(tensors)));
        Self::from_data(dims, data)
    }

    /// The tensors of a sequence. Fails if `self` is an ordinary tensor.
    pub(crate) fn tensors(&self) -> Result<&[Self]> {
        match self.data() {
            TensorData::Sequence(sequence) => Ok(sequence.tensors()),
            other => Err(unsupported_type(other.dtype())),
        }
    }
}
