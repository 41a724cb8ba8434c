//! The messages of `onnx.proto` that an import changes, and a builder for further nodes.
//!
//! Attributes and functions are passed on as bytes, and weights stay on disk until the model is
//! written. What the engine ignores is dropped.

mod file;

use palisade_sdk::Result;
use prost::Message;
use prost::bytes::Bytes;

pub(super) use self::file::Sink;
use self::file::Weight;
use super::checkpoint;

/// Element types.
pub(super) const F32: i32 = 1;
pub(super) const U8: i32 = 2;
pub(super) const I32: i32 = 6;
pub(super) const I64: i32 = 7;
pub(super) const BOOL: i32 = 9;
pub(super) const F64: i32 = 11;

/// The versions of the graphs that the recipe writes.
const IR_VERSION: i64 = 10;
const OPERATOR_SETS: [(&str, i64); 2] = [("", 21), ("com.microsoft", 1)];

pub(super) struct ModelProto {
    header: Header,
    pub(super) graph: GraphProto,
    /// Further initializers of the main graph, whichever that is when the model is written.
    weights: Vec<Weight>,
}

/// The fields of a model other than its graph.
#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(int64, tag = "1")]
    ir_version: i64,
    #[prost(message, repeated, tag = "8")]
    opset_import: Vec<OperatorSet>,
    #[prost(bytes = "bytes", repeated, tag = "25")]
    functions: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct OperatorSet {
    #[prost(string, tag = "1")]
    domain: String,
    #[prost(int64, tag = "2")]
    version: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct GraphProto {
    #[prost(message, repeated, tag = "1")]
    pub(super) node: Vec<NodeProto>,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub(super) initializer: Vec<Bytes>,
    #[prost(message, repeated, tag = "11")]
    pub(super) input: Vec<Port>,
    #[prost(message, repeated, tag = "12")]
    pub(super) output: Vec<Port>,
    #[prost(bytes = "bytes", repeated, tag = "15")]
    pub(super) sparse_initializer: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct NodeProto {
    #[prost(string, repeated, tag = "1")]
    pub(super) input: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    pub(super) output: Vec<String>,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(string, tag = "4")]
    pub(super) op_type: String,
    #[prost(bytes = "bytes", repeated, tag = "5")]
    attribute: Vec<Bytes>,
    #[prost(string, tag = "7")]
    domain: String,
    #[prost(string, tag = "8")]
    overload: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct AttributeProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(float, optional, tag = "2")]
    float: Option<f32>,
    #[prost(int64, optional, tag = "3")]
    int: Option<i64>,
    #[prost(string, optional, tag = "4")]
    string: Option<String>,
    #[prost(message, optional, tag = "6")]
    graph: Option<GraphProto>,
    #[prost(int64, repeated, packed = "false", tag = "8")]
    ints: Vec<i64>,
    #[prost(int32, tag = "20")]
    kind: i32,
}

#[derive(Clone, PartialEq, Message)]
struct TensorProto {
    #[prost(int64, repeated, packed = "false", tag = "1")]
    dims: Vec<i64>,
    #[prost(int32, tag = "2")]
    data_type: i32,
    #[prost(string, tag = "8")]
    name: String,
    #[prost(bytes = "vec", tag = "9")]
    raw_data: Vec<u8>,
}

/// `ValueInfoProto`: an input or output of a graph.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Port {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, required, tag = "2")]
    value: ValueType,
}

#[derive(Clone, PartialEq, Message)]
struct ValueType {
    #[prost(message, required, tag = "1")]
    tensor: TensorType,
}

#[derive(Clone, PartialEq, Message)]
struct TensorType {
    #[prost(int32, tag = "1")]
    element: i32,
    #[prost(message, optional, tag = "2")]
    shape: Option<ShapeProto>,
}

#[derive(Clone, PartialEq, Message)]
struct ShapeProto {
    #[prost(message, repeated, tag = "1")]
    dim: Vec<Dim>,
}

#[derive(Clone, PartialEq, Message)]
struct Dim {
    #[prost(int64, optional, tag = "1")]
    length: Option<i64>,
    #[prost(string, optional, tag = "2")]
    name: Option<String>,
}

impl ModelProto {
    /// The version of the standard operators.
    pub(super) fn opset(&self) -> i64 {
        let is_standard = |set: &&OperatorSet| matches!(set.domain.as_str(), "" | "ai.onnx");
        self.header.opset_import.iter().find(is_standard).map_or(0, |set| set.version)
    }

    /// Adds all that a builder has made to the end of the graph.
    pub(super) fn append(&mut self, builder: Builder) {
        self.graph.node.extend(builder.nodes);
        self.graph.initializer.extend(builder.constants);
        self.weights.extend(builder.weights);
    }

    /// A builder whose names differ from those of the builders that made this model.
    pub(super) fn builder(&self) -> Builder {
        let outputs = self.graph.node.iter().map(|node| node.output.len()).sum::<usize>();
        Builder { scope: format!("{outputs}/"), ..Builder::default() }
    }
}

impl NodeProto {
    pub(super) fn remove_attribute(&mut self, name: &str) {
        self.attribute.retain(|bytes| {
            !AttributeProto::decode(bytes.clone()).is_ok_and(|one| one.name == name)
        });
    }
}

impl Port {
    /// A tensor whose axes have these lengths, or `None` for any.
    pub(super) fn new(name: &str, element: i32, dims: &[Option<i64>]) -> Self {
        let dim = dims.iter().map(|length| Dim { length: *length, name: None }).collect();
        let mut port = Self::shapeless(name, element);
        port.value.tensor.shape = Some(ShapeProto { dim });
        port
    }

    pub(super) fn shapeless(name: &str, element: i32) -> Self {
        let value = ValueType { tensor: TensorType { element, shape: None } };
        Self { name: name.to_owned(), value }
    }

    pub(super) fn name_last_axis(&mut self, name: &str) {
        if let Some(dim) = self.value.tensor.shape.as_mut().and_then(|shape| shape.dim.last_mut()) {
            dim.name = Some(name.to_owned());
        }
    }

    pub(super) fn element(&self) -> i32 {
        self.value.tensor.element
    }

    /// The length of an axis, if it is fixed.
    pub(super) fn length(&self, axis: usize) -> Option<i64> {
        self.value.tensor.shape.as_ref()?.dim.get(axis)?.length
    }
}

pub(super) fn int(name: &str, value: impl Into<i64>) -> AttributeProto {
    AttributeProto {
        name: name.to_owned(),
        int: Some(value.into()),
        kind: 2,
        ..AttributeProto::default()
    }
}

pub(super) fn float(name: &str, value: f32) -> AttributeProto {
    AttributeProto {
        name: name.to_owned(),
        float: Some(value),
        kind: 1,
        ..AttributeProto::default()
    }
}

pub(super) fn string(name: &str, value: &str) -> AttributeProto {
    AttributeProto {
        name: name.to_owned(),
        string: Some(value.into()),
        kind: 3,
        ..AttributeProto::default()
    }
}

pub(super) fn int_list(name: &str, values: &[i64]) -> AttributeProto {
    AttributeProto {
        name: name.to_owned(),
        ints: values.to_vec(),
        kind: 7,
        ..AttributeProto::default()
    }
}

/// A length as ONNX writes it.
pub(super) fn dim(length: usize) -> i64 {
    i64::try_from(length).unwrap_or(i64::MAX)
}

pub(super) fn subgraph(name: &str, graph: GraphProto) -> AttributeProto {
    AttributeProto {
        name: name.to_owned(),
        graph: Some(graph),
        kind: 5,
        ..AttributeProto::default()
    }
}

/// Makes nodes and constants, and names their values.
#[derive(Default)]
pub(super) struct Builder {
    nodes: Vec<NodeProto>,
    /// They belong into the main graph, where all subgraphs can read them.
    pub(super) constants: Vec<Bytes>,
    weights: Vec<Weight>,
    scope: String,
    values: usize,
}

impl Builder {
    pub(super) fn fresh_name(&mut self) -> String {
        self.values += 1;
        format!("palisade/{}{}", self.scope, self.values)
    }

    pub(super) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Takes the nodes that were made since the last call.
    pub(super) fn take_nodes(&mut self) -> Vec<NodeProto> {
        std::mem::take(&mut self.nodes)
    }

    pub(super) fn extend(&mut self, nodes: Vec<NodeProto>) {
        self.nodes.extend(nodes);
    }

    /// An operator of another domain is written like `com.microsoft.MatMulNBits`.
    pub(super) fn node(
        &mut self,
        operator: &str,
        inputs: &[&str],
        outputs: &[&str],
        attributes: &[AttributeProto],
    ) {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let (domain, operator) = operator.rsplit_once('.').unwrap_or(("", operator));
        self.nodes.push(NodeProto {
            input: owned(inputs),
            output: owned(outputs),
            op_type: operator.to_owned(),
            attribute: attributes.iter().map(|one| one.encode_to_vec().into()).collect(),
            domain: domain.to_owned(),
            ..NodeProto::default()
        });
    }

    /// Adds a node with one output, and returns the name of that.
    pub(super) fn apply_with(
        &mut self,
        operator: &str,
        inputs: &[&str],
        attributes: &[AttributeProto],
    ) -> String {
        let output = self.fresh_name();
        self.node(operator, inputs, &[&output], attributes);
        output
    }

    pub(super) fn apply(&mut self, operator: &str, inputs: &[&str]) -> String {
        self.apply_with(operator, inputs, &[])
    }

    pub(super) fn cast(&mut self, value: &str, element: i32) -> String {
        self.apply_with("Cast", &[value], &[int("to", element)])
    }

    pub(super) fn reshape(&mut self, value: &str, shape: &[i64]) -> String {
        let shape = self.ints(shape);
        self.apply("Reshape", &[value, &shape])
    }

    /// The slice at `index` along `axis`, without that axis.
    pub(super) fn pick(&mut self, value: &str, axis: i64, index: i64) -> String {
        let index = self.scalar(index);
        self.apply_with("Gather", &[value, &index], &[int("axis", axis)])
    }

    /// A constant with little-endian elements.
    pub(super) fn constant(&mut self, data_type: i32, dims: &[i64], raw_data: Vec<u8>) -> String {
        let name = self.fresh_name();
        let tensor = TensorProto { dims: dims.to_vec(), data_type, name: name.clone(), raw_data };
        self.constants.push(tensor.encode_to_vec().into());
        name
    }

    pub(super) fn ints(&mut self, values: &[i64]) -> String {
        let length = dim(values.len());
        self.constant(I64, &[length], values.iter().flat_map(|value| value.to_le_bytes()).collect())
    }

    pub(super) fn scalar(&mut self, value: i64) -> String {
        self.constant(I64, &[], value.to_le_bytes().to_vec())
    }

    pub(super) fn float(&mut self, value: f32) -> String {
        self.constant(F32, &[], value.to_le_bytes().to_vec())
    }

    /// A constant whose elements `write` produces when the model is written. Weights are written in
    /// the order in which they were made.
    pub(super) fn weight(
        &mut self,
        data_type: i32,
        dims: &[usize],
        write: impl FnOnce(&mut Sink) -> Result<()> + 'static,
    ) -> String {
        let name = self.fresh_name();
        self.weights.push(Weight::new(&name, data_type, dims, Box::new(write)));
        name
    }

    /// A tensor of a checkpoint, in f32.
    pub(super) fn tensor(&mut self, tensor: &checkpoint::StoredTensor) -> String {
        let source = tensor.clone();
        self.weight(F32, tensor.shape(), move |sink| source.for_each_rows(|rows| sink.floats(rows)))
    }

    /// A matrix of a checkpoint in f32, with PyTorch's `[outputs, inputs]` as `[inputs, outputs]`.
    pub(super) fn transposed(&mut self, matrix: &checkpoint::StoredTensor) -> String {
        let dims: Vec<usize> = matrix.shape().iter().rev().copied().collect();
        let source = matrix.clone();
        self.weight(F32, &dims, move |sink| source.for_each_columns(|columns| sink.floats(columns)))
    }

    /// A model of all that was made, but for the nodes that were taken.
    pub(super) fn into_model(self, name: &str, input: Vec<Port>, output: Vec<Port>) -> ModelProto {
        let set = |(domain, version): (&str, i64)| OperatorSet { domain: domain.into(), version };
        let opset_import = OPERATOR_SETS.map(set).into();
        let mut model = ModelProto {
            header: Header { ir_version: IR_VERSION, opset_import, functions: Vec::new() },
            graph: GraphProto { name: name.to_owned(), input, output, ..GraphProto::default() },
            weights: Vec::new(),
        };
        model.append(self);
        model
    }
}
