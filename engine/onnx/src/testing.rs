//! Test helpers that build small models, usually of one node. Each model is encoded as an ONNX file
//! and loaded as validators load it, so tests also cover decoding, validation and the [`Image`].

use prost::Message;
use prost::bytes::Bytes;

use crate::error::Result;
use crate::operator::{ML_OPSETS, OPSETS};
use crate::{Budget, Dtype, Element, Image, Limits, Model, Tensor, proto};

// Values of `AttributeProto.AttributeType`.
const FLOAT: i32 = 1;
const INT: i32 = 2;
const STRING: i32 = 3;
const TENSOR: i32 = 4;
const GRAPH: i32 = 5;
const FLOATS: i32 = 6;
const INTS: i32 = 7;
const STRINGS: i32 = 8;

/// Builder of a test node: [`node`] creates it, methods add attributes, and [`TestNode::run`] runs it.
pub(crate) struct TestNode {
    node: proto::NodeProto,
    opset: i64,
    ml_opset: i64,
    outputs: usize,
}

/// A node of the newest supported operator set, with one output.
pub(crate) fn node(operator: &str) -> TestNode {
    let op_type = operator.to_owned();
    let node = proto::NodeProto { op_type, ..Default::default() };
    TestNode { node, opset: OPSETS.1, ml_opset: ML_OPSETS.1, outputs: 1 }
}

/// A graph of nodes built with [`TestNode::wired`]. `inputs` and `outputs` are space-separated names.
pub(crate) fn graph(
    inputs: &str,
    nodes: Vec<proto::NodeProto>,
    outputs: &str,
) -> proto::GraphProto {
    let values = |names: &str| names.split(' ').map(value).collect();
    proto::GraphProto {
        node: nodes,
        input: values(inputs),
        output: values(outputs),
        ..Default::default()
    }
}

/// An input or output without a declared type.
fn value(name: &str) -> proto::ValueInfoProto {
    let name = name.to_owned();
    let r#type = None;
    proto::ValueInfoProto { name, r#type }
}

/// An input or output with a declared type and shape.
pub(crate) fn typed(name: &str, dtype: Dtype, dims: &[i64]) -> proto::ValueInfoProto {
    let dim = dims.iter().map(|dim| proto::Dimension { dim_value: *dim, ..Default::default() });
    let tensor_type = Some(proto::TensorType {
        elem_type: i32::try_from(dtype.code()).unwrap(),
        shape: Some(proto::TensorShapeProto { dim: dim.collect() }),
    });
    let r#type = Some(proto::TypeProto { tensor_type });
    proto::ValueInfoProto { r#type, ..value(name) }
}

/// Loads a model that imports the newest operator sets. `functions` belong to the domain `local`.
pub(crate) fn model(
    graph: proto::GraphProto,
    functions: Vec<proto::FunctionProto>,
) -> Result<Model> {
    load(graph, functions, OPSETS.1, ML_OPSETS.1)
}

fn load(
    graph: proto::GraphProto,
    functions: Vec<proto::FunctionProto>,
    opset: i64,
    ml_opset: i64,
) -> Result<Model> {
    let file = proto::ModelProto {
        ir_version: 10,
        graph: Some(graph),
        opset_import: opsets(opset, ml_opset),
        functions,
        metadata_props: Vec::new(),
    };
    let mut image = Vec::new();
    Model::load(file.encode_to_vec(), &Limits::default())?.write_image(&mut image).unwrap();
    Image::new(Image::leak(&image))?.open()
}

/// The `opset_import` list of a model or function.
pub(crate) fn opsets(opset: i64, ml_opset: i64) -> Vec<proto::OperatorSetIdProto> {
    let versions = [("", opset), ("ai.onnx.ml", ml_opset), ("com.microsoft", 1), ("local", 1)];
    let opsets = versions
        .map(|(domain, version)| proto::OperatorSetIdProto { domain: domain.to_owned(), version });
    opsets.into()
}

/// A tensor of typed elements.
pub(crate) fn tensor<T: Element>(dims: &[usize], elements: impl Into<Vec<T>>) -> Tensor {
    Tensor::new(dims, elements.into()).unwrap()
}

impl TestNode {
    fn with(mut self, name: &str, value: proto::AttributeProto) -> Self {
        let name = name.to_owned();
        self.node.attribute.push(proto::AttributeProto { name, ..value });
        self
    }

    pub(crate) fn int(self, name: &str, i: i64) -> Self {
        self.with(name, proto::AttributeProto { i, r#type: INT, ..Default::default() })
    }

    pub(crate) fn ints(self, name: &str, ints: &[i64]) -> Self {
        let ints = ints.to_vec();
        self.with(name, proto::AttributeProto { ints, r#type: INTS, ..Default::default() })
    }

    pub(crate) fn float(self, name: &str, f: f32) -> Self {
        self.with(name, proto::AttributeProto { f, r#type: FLOAT, ..Default::default() })
    }

    pub(crate) fn floats(self, name: &str, floats: &[f32]) -> Self {
        let floats = floats.to_vec();
        self.with(name, proto::AttributeProto { floats, r#type: FLOATS, ..Default::default() })
    }

    pub(crate) fn text(self, name: &str, text: &str) -> Self {
        let s = Bytes::copy_from_slice(text.as_bytes());
        self.with(name, proto::AttributeProto { s, r#type: STRING, ..Default::default() })
    }

    pub(crate) fn texts(self, name: &str, texts: &[&str]) -> Self {
        let strings = texts.iter().map(|text| Bytes::copy_from_slice(text.as_bytes())).collect();
        self.with(name, proto::AttributeProto { strings, r#type: STRINGS, ..Default::default() })
    }

    /// Adds a tensor attribute with one axis, from its elements' little-endian bytes.
    pub(crate) fn bytes(self, name: &str, dtype: Dtype, bytes: Vec<u8>) -> Self {
        let tensor = proto::TensorProto {
            dims: vec![i64::try_from(bytes.len() / dtype.width()).unwrap()],
            data_type: i32::try_from(dtype.code()).unwrap(),
            raw_data: bytes.into(),
            ..Default::default()
        };
        self.with(
            name,
            proto::AttributeProto { t: Some(tensor), r#type: TENSOR, ..Default::default() },
        )
    }

    pub(crate) fn graph(self, name: &str, graph: proto::GraphProto) -> Self {
        self.with(
            name,
            proto::AttributeProto { g: Some(graph), r#type: GRAPH, ..Default::default() },
        )
    }

    /// For a node in a function body: adds an attribute that refers to the function attribute `of`.
    pub(crate) fn reference(self, name: &str, of: &str) -> Self {
        self.with(
            name,
            proto::AttributeProto { ref_attr_name: of.to_owned(), ..Default::default() },
        )
    }

    /// A model of this node, whose `inputs` name the model's input `x` or one of the constants.
    pub(crate) fn model_with(
        self,
        inputs: &str,
        constants: Vec<proto::TensorProto>,
    ) -> Result<Model> {
        let Self { opset, ml_opset, .. } = self;
        let graph = graph("x", vec![self.wired(inputs, "y")], "y");
        load(proto::GraphProto { initializer: constants, ..graph }, Vec::new(), opset, ml_opset)
    }

    /// Moves the node to the domain `ai.onnx.ml`.
    pub(crate) fn ml(self) -> Self {
        self.domain("ai.onnx.ml")
    }

    pub(crate) fn domain(mut self, domain: &str) -> Self {
        self.node.domain = domain.to_owned();
        self
    }

    pub(crate) fn opset(self, opset: i64) -> Self {
        Self { opset, ..self }
    }

    pub(crate) fn ml_opset(self, ml_opset: i64) -> Self {
        Self { ml_opset, ..self }
    }

    pub(crate) fn outputs(self, outputs: usize) -> Self {
        Self { outputs, ..self }
    }

    /// Returns the node with these space-separated input and output names. `_` marks an omitted
    /// input or output; names must not contain it.
    pub(crate) fn wired(mut self, inputs: &str, outputs: &str) -> proto::NodeProto {
        let names = |names: &str| {
            let names = names.split_whitespace().map(|name| name.replace('_', ""));
            names.collect()
        };
        self.node.input = names(inputs);
        self.node.output = names(outputs);
        self.node
    }

    /// Runs the node; `None` is an optional input that is left out.
    pub(crate) fn run(self, inputs: Vec<Option<Tensor>>) -> Result<Vec<Tensor>> {
        self.run_within(&mut Budget::new(1_000_000_000, 1 << 30), inputs)
    }

    /// Runs the node and returns the fuel that it used.
    pub(crate) fn fuel(self, inputs: Vec<Option<Tensor>>) -> u64 {
        let mut budget = Budget::new(1_000_000_000, 1 << 30);
        self.run_within(&mut budget, inputs).unwrap();
        budget.fuel_used()
    }

    fn run_within(self, budget: &mut Budget, inputs: Vec<Option<Tensor>>) -> Result<Vec<Tensor>> {
        let opset = self.opset;
        let ml_opset = self.ml_opset;
        let mut names = String::new();
        let mut graph_inputs = Vec::new();
        for (at, input) in inputs.iter().enumerate() {
            let name = input.as_ref().map_or("_".to_owned(), |_| format!("in{at}"));
            graph_inputs.extend(input.as_ref().map(|_| value(&name)));
            names = names + &name + " ";
        }
        let outputs = (0..self.outputs).map(|at| format!("out{at}"));
        let outputs = outputs.collect::<Vec<_>>().join(" ");
        let node = self.wired(&names, &outputs);
        let mut graph = graph("", vec![node], &outputs);
        graph.input = graph_inputs;
        let model = load(graph, Vec::new(), opset, ml_opset)?;
        model.run(inputs.into_iter().flatten().collect(), budget)
    }

    /// Runs the node with no input omitted and returns its first output.
    ///
    /// # Panics
    /// If loading or running the model fails.
    pub(crate) fn output(self, inputs: &[Tensor]) -> Tensor {
        let outputs = self.run(inputs.iter().cloned().map(Some).collect());
        outputs.unwrap().swap_remove(0)
    }
}
