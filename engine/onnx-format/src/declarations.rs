//! What a file declares about the inputs and outputs of its graph.

use std::collections::BTreeSet;

use crate::error::{Result, malformed};
use crate::proto;

/// The length of an axis in a declared shape.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Dim {
    Fixed(usize),
    /// Any length. The file may give it a name, which has no effect.
    Free(Option<String>),
}

/// The main graph of a model.
///
/// # Errors
/// If it has none.
pub fn graph_of(model: &proto::ModelProto) -> Result<&proto::GraphProto> {
    model.graph.as_ref().ok_or_else(|| malformed("the file has no graph"))
}

/// A graph's inputs. Older ONNX files also list their initializers as inputs; those are skipped.
pub fn inputs_of(graph: &proto::GraphProto) -> impl Iterator<Item = &proto::ValueInfoProto> {
    let constants: BTreeSet<&str> =
        graph.initializer.iter().map(|constant| constant.name.as_str()).collect();
    let inputs = graph.input.iter();
    inputs.filter(move |input| !constants.contains(input.name.as_str()))
}

/// The `TensorProto.DataType` of a value's elements; `None` if it is not declared as a tensor.
#[must_use]
pub fn element_type_of(value: &proto::ValueInfoProto) -> Option<i32> {
    Some(tensor_type_of(value)?.elem_type)
}

/// The shape of a value, if it declares one. A length of 0 or less counts as free; an absent length
/// decodes as 0.
#[must_use]
pub fn dims_of(value: &proto::ValueInfoProto) -> Option<Vec<Dim>> {
    let shape = tensor_type_of(value)?.shape.as_ref()?;
    let dims = shape.dim.iter().map(|dim| match usize::try_from(dim.dim_value) {
        Ok(length) if length > 0 => Dim::Fixed(length),
        _ => Dim::Free(Some(dim.dim_param.clone()).filter(|name| !name.is_empty())),
    });
    Some(dims.collect())
}

fn tensor_type_of(value: &proto::ValueInfoProto) -> Option<&proto::TensorType> {
    value.r#type.as_ref()?.tensor_type.as_ref()
}
