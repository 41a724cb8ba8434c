//! Builder for operators that are defined in terms of other operators, such as those in `fused`.
//! When a model is loaded, such a node is replaced by the ONNX function that [`Expansion`] builds.
//! `int`, `float` and `text` construct attributes for the new nodes.

use crate::operator::{MICROSOFT_OPSETS, OPSETS};
use crate::proto;

/// The body of the function under construction: its nodes in execution order.
#[derive(Default)]
pub(super) struct Expansion {
    nodes: Vec<proto::NodeProto>,
}

impl Expansion {
    /// Adds a node of the default domain. `inputs` and `outputs` are value names separated by
    /// spaces; `_` marks an omitted input or output.
    pub(super) fn add(
        &mut self,
        operator: &str,
        inputs: &str,
        outputs: &str,
        attributes: &[proto::AttributeProto],
    ) {
        self.nodes.push(proto::NodeProto {
            op_type: operator.to_owned(),
            input: names(inputs),
            output: names(outputs),
            attribute: attributes.to_vec(),
            ..Default::default()
        });
    }

    /// As [`Expansion::add`], for an operator of `com.microsoft`.
    pub(super) fn add_microsoft(
        &mut self,
        operator: &str,
        inputs: &str,
        outputs: &str,
        attributes: &[proto::AttributeProto],
    ) {
        self.add(operator, inputs, outputs, attributes);
        if let Some(node) = self.nodes.last_mut() {
            node.domain = "com.microsoft".to_owned();
        }
    }

    /// Adds a scalar constant `name`, cast to the element type of the value `like`.
    pub(super) fn add_number(&mut self, value: f32, like: &str, name: &str) {
        let f32_name = format!("{name}_f32");
        self.add("Constant", "", &f32_name, &[float("value_float", value)]);
        self.add("CastLike", &format!("{f32_name} {like}"), name, &[]);
    }

    /// Adds a constant `name` that is a list of i64.
    pub(super) fn add_ints(&mut self, values: &[i64], name: &str) {
        self.add("Constant", "", name, &[ints("value_ints", values)]);
    }

    /// Builds the function that replaces `node`. `inputs` and `outputs` name the node's inputs and
    /// outputs by position. An input that `node` omits is also omitted wherever the body names it.
    pub(super) fn replacing(
        self,
        node: &proto::NodeProto,
        inputs: &str,
        outputs: &str,
    ) -> proto::FunctionProto {
        // Inlining rejects a node with an attribute that the function does not declare.
        let attributes = node.attribute.iter();
        let imports = [("", OPSETS.1), ("com.microsoft", MICROSOFT_OPSETS.1)];
        let imports = imports.map(|(domain, version)| proto::OperatorSetIdProto {
            domain: domain.to_owned(),
            version,
        });
        proto::FunctionProto {
            input: names(inputs),
            output: names(outputs),
            attribute: attributes.map(|attribute| attribute.name.clone()).collect(),
            node: self.nodes,
            opset_import: imports.into(),
            ..Default::default()
        }
    }
}

/// Splits a list of value names. `_` becomes the empty name, which ONNX uses for an omitted value.
fn names(names: &str) -> Vec<String> {
    let names = names.split_whitespace();
    let name = |name: &str| String::from(if name == "_" { "" } else { name });
    names.map(name).collect()
}

/// Whether a node has the optional input at this position.
pub(super) fn has_input(node: &proto::NodeProto, at: usize) -> bool {
    node.input.get(at).is_some_and(|name| !name.is_empty())
}

/// Whether a node names the output at this position.
pub(super) fn has_output(node: &proto::NodeProto, at: usize) -> bool {
    node.output.get(at).is_some_and(|name| !name.is_empty())
}

pub(super) fn int(name: &str, i: i64) -> proto::AttributeProto {
    proto::AttributeProto { name: name.to_owned(), i, ..Default::default() }
}

fn ints(name: &str, ints: &[i64]) -> proto::AttributeProto {
    proto::AttributeProto { name: name.to_owned(), ints: ints.to_vec(), ..Default::default() }
}

pub(super) fn float(name: &str, f: f32) -> proto::AttributeProto {
    proto::AttributeProto { name: name.to_owned(), f, ..Default::default() }
}

pub(super) fn text(name: &str, text: &str) -> proto::AttributeProto {
    proto::AttributeProto {
        name: name.to_owned(),
        s: text.as_bytes().to_vec().into(),
        ..Default::default()
    }
}
