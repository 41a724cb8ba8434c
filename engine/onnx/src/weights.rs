//! [`Weights`]: the large constants of a file while its graph is built. The decoder keeps them apart from
//! the messages, so that each becomes a tensor without a second copy.

use std::ops::Range;

use crate::constant::{check_detached, detached_tensor_of, tensor_of};
use crate::error::{Result, bad_model};
use crate::{Tensor, proto};

/// Indexed by [`proto::TensorProto::detached`].
#[derive(Default)]
pub(crate) struct Weights(Vec<Weight>);

enum Weight {
    /// The length in bytes, in a model that is only checked.
    Skipped(u64),
    Raw(Vec<u8>),
    /// A constant in a function is needed once for each call.
    Decoded(Tensor),
}

impl Weights {
    pub(crate) fn read(weights: Vec<Vec<u8>>) -> Self {
        Self(weights.into_iter().map(Weight::Raw).collect())
    }

    pub(crate) fn skipped(ranges: &[Range<u64>]) -> Self {
        Self(ranges.iter().map(|range| Weight::Skipped(range.end - range.start)).collect())
    }

    /// Decodes any constant, and returns it with the bytes that it takes. A skipped weight gives the same
    /// errors and bytes as one that was read, and a placeholder.
    pub(crate) fn tensor(&mut self, proto: &proto::TensorProto) -> Result<(Tensor, u64)> {
        let Some(index) = proto.detached.filter(|_| proto.raw_data.is_empty()) else {
            let tensor = tensor_of(proto)?;
            let bytes = tensor.bytes();
            return Ok((tensor, bytes));
        };
        let weight = usize::try_from(index).ok().and_then(|index| self.0.get_mut(index));
        let weight = weight.ok_or_else(|| bad_model("a weight is missing"))?;
        match weight {
            Weight::Skipped(bytes) => Ok((Tensor::scalar(0_u8), check_detached(proto, *bytes)?)),
            Weight::Decoded(tensor) => Ok((tensor.clone(), tensor.bytes())),
            Weight::Raw(raw) => {
                let bytes = check_detached(proto, raw.len() as u64)?;
                let tensor = detached_tensor_of(proto, std::mem::take(raw))?;
                *weight = Weight::Decoded(tensor.clone());
                Ok((tensor, bytes))
            }
        }
    }
}
