//! The attributes of an ONNX node, such as `axis` of `Concat`. The graph builder checks them
//! against the operator's [`AttributeSpec`]s and decodes them once, when the model is loaded.

use crate::constant::text_of;
use crate::error::{Result, bad_model, unsupported};
use crate::graph::{Graph, Subgraph};
use crate::operator::{AttributeSpec, Kind};
use crate::weights::Weights;
use crate::{Dtype, Tensor, proto};

/// The value of an attribute.
#[derive(Debug)]
pub(crate) enum AttributeValue {
    Int(i64),
    Ints(Vec<i64>),
    Float(f32),
    Floats(Vec<f32>),
    String(String),
    Strings(Vec<String>),
    Tensor(Tensor),
    Graph(Box<Subgraph>),
}

impl AttributeValue {
    /// The size that counts against the memory limit. It is 0 for a single number, and for a graph,
    /// whose constants are counted when that graph is built.
    pub(crate) fn bytes(&self) -> u64 {
        let text = |text: &String| (Dtype::String.width() + text.len()) as u64;
        match self {
            Self::Int(_) | Self::Float(_) | Self::Graph(_) => 0,
            Self::Ints(list) => size_of_val(list.as_slice()) as u64,
            Self::Floats(list) => size_of_val(list.as_slice()) as u64,
            Self::String(value) => text(value),
            Self::Strings(list) => list.iter().map(text).sum(),
            Self::Tensor(tensor) => tensor.bytes(),
        }
    }
}

/// A node's attributes by name; there are few, so a lookup is a linear search.
#[derive(Debug, Default)]
pub(crate) struct Attributes(Vec<(&'static str, AttributeValue)>);

impl Attributes {
    pub(crate) fn insert(&mut self, name: &'static str, value: AttributeValue) -> Result<()> {
        if self.get(name).is_some() {
            return Err(bad_model(format!("the attribute {name} is given twice")));
        }
        self.0.push((name, value));
        Ok(())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&AttributeValue> {
        let found = self.0.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| value)
    }

    /// The required graph attribute of this name, such as the body of a `Loop`.
    pub(crate) fn graph(&self, name: &str) -> Result<&Subgraph> {
        match self.get(name) {
            Some(AttributeValue::Graph(graph)) => Ok(graph),
            _ => Err(bad_model(format!("the graph attribute {name} is missing"))),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(&'static str, AttributeValue)> {
        self.0.iter()
    }

    pub(crate) fn subgraphs(&self) -> impl Iterator<Item = &Subgraph> {
        self.0.iter().filter_map(|(_, value)| match value {
            AttributeValue::Graph(graph) => Some(graph.as_ref()),
            _ => None,
        })
    }

    pub(crate) fn graphs_mut(&mut self) -> impl Iterator<Item = &mut Graph> {
        self.0.iter_mut().filter_map(|(_, value)| match value {
            AttributeValue::Graph(subgraph) => Some(&mut subgraph.graph),
            _ => None,
        })
    }
}

/// Finds the entry of `specs` that defines `attribute` in the operator set `opset`.
pub(crate) fn find_spec(
    specs: &'static [AttributeSpec],
    attribute: &proto::AttributeProto,
    opset: i64,
) -> Result<&'static AttributeSpec> {
    let fits = |spec: &&AttributeSpec| {
        spec.name == attribute.name && (spec.opsets.0..=spec.opsets.1).contains(&opset)
    };
    let name = &attribute.name;
    match specs.iter().find(fits) {
        None => Err(unsupported(format!("the attribute {name} in operator set {opset}"))),
        Some(AttributeSpec { only: Some(only), .. }) if attribute.i != *only => {
            Err(unsupported(format!("the attribute {name} with a value other than {only}")))
        }
        Some(spec) => Ok(spec),
    }
}

/// The code of a kind in `AttributeProto.AttributeType`.
const fn code_of(kind: Kind) -> i32 {
    match kind {
        Kind::Float => 1,
        Kind::Int => 2,
        Kind::String => 3,
        Kind::Tensor => 4,
        Kind::Graph => 5,
        Kind::Floats => 6,
        Kind::Ints => 7,
        Kind::Strings => 8,
    }
}

/// Reads an attribute other than a graph, and returns it with the bytes that it takes.
pub(crate) fn read_value(
    attribute: &proto::AttributeProto,
    kind: Kind,
    weights: &mut Weights,
) -> Result<(AttributeValue, u64)> {
    let name = &attribute.name;
    let found = attribute.r#type;
    // 0 is `UNDEFINED`: the file does not state the type.
    if found != 0 && found != code_of(kind) {
        let expected = code_of(kind);
        return Err(bad_model(format!(
            "the attribute {name} has the type {found}, not {expected} ({kind:?})"
        )));
    }
    let missing = || bad_model(format!("the attribute {name} has no value"));
    let value = match kind {
        Kind::Int => AttributeValue::Int(attribute.i),
        Kind::Ints => AttributeValue::Ints(attribute.ints.clone()),
        Kind::Float => AttributeValue::Float(attribute.f),
        Kind::Floats => AttributeValue::Floats(attribute.floats.clone()),
        Kind::String => AttributeValue::String(text_of(&attribute.s)?),
        Kind::Strings => {
            let texts = attribute.strings.iter().map(|text| text_of(text));
            AttributeValue::Strings(texts.collect::<Result<_>>()?)
        }
        Kind::Tensor => {
            let (tensor, bytes) = weights.tensor(attribute.t.as_ref().ok_or_else(missing)?)?;
            return Ok((AttributeValue::Tensor(tensor), bytes));
        }
        // The caller builds graphs itself, so it gets here only if the graph is absent.
        Kind::Graph => return Err(missing()),
    };
    let bytes = value.bytes();
    Ok((value, bytes))
}
