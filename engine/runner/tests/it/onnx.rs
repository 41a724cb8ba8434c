//! Builds small ONNX files for tests, valid and malformed ones.
//!
//! The protobuf messages are encoded by hand. The integer literals are field numbers of
//! `onnx.proto`, in the message that the doc comment of each function names.

/// Protobuf bytes under construction.
#[derive(Clone, Default)]
pub(crate) struct Bytes(pub(crate) Vec<u8>);

impl Bytes {
    fn varint(mut self, mut value: u64) -> Self {
        while value >= 0x80 {
            self.0.push(u8::try_from(value & 0x7f).unwrap() | 0x80);
            value >>= 7;
        }
        self.0.push(u8::try_from(value).unwrap());
        self
    }

    pub(crate) fn int(self, field: u64, value: i64) -> Self {
        self.varint(field << 3).varint(value.cast_unsigned())
    }

    pub(crate) fn bytes(self, field: u64, value: &[u8]) -> Self {
        let mut message = self.varint(field << 3 | 2).varint(value.len() as u64);
        message.0.extend_from_slice(value);
        message
    }

    pub(crate) fn text(self, field: u64, value: &str) -> Self {
        self.bytes(field, value.as_bytes())
    }

    fn repeated<'a>(self, field: u64, values: impl IntoIterator<Item = &'a Bytes>) -> Self {
        values.into_iter().fold(self, |bytes, value| bytes.bytes(field, &value.0))
    }
}

// Values of `TensorProto.DataType`.
pub(crate) const FLOAT: i64 = 1;
pub(crate) const UINT8: i64 = 2;
pub(crate) const INT32: i64 = 6;
pub(crate) const INT64: i64 = 7;
pub(crate) const STRING: i64 = 8;
pub(crate) const BOOL: i64 = 9;
pub(crate) const DOUBLE: i64 = 11;

/// A `TensorProto` with its elements in `raw_data`.
pub(crate) fn tensor(name: &str, data_type: i64, dims: &[i64], raw: &[u8]) -> Bytes {
    let tensor = dims.iter().fold(Bytes::default(), |tensor, dim| tensor.int(1, *dim));
    tensor.int(2, data_type).text(8, name).bytes(9, raw)
}

pub(crate) fn ints(name: &str, values: &[i64]) -> Bytes {
    let raw: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    tensor(name, INT64, &[i64::try_from(values.len()).unwrap()], &raw)
}

pub(crate) fn floats(name: &str, dims: &[i64], values: &[f32]) -> Bytes {
    let raw: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    tensor(name, FLOAT, dims, &raw)
}

/// A dimension of a declared shape: a fixed length or a symbolic name.
#[derive(Clone, Copy)]
pub(crate) enum Dim {
    Is(i64),
    Named(&'static str),
}

/// A `ValueInfoProto`, which declares an input or output tensor of a graph.
pub(crate) fn value_info(name: &str, data_type: i64, dims: &[Dim]) -> Bytes {
    let shape = dims.iter().fold(Bytes::default(), |shape, dim| {
        let dim = match dim {
            Dim::Is(length) => Bytes::default().int(1, *length),
            Dim::Named(symbol) => Bytes::default().text(2, symbol),
        };
        shape.bytes(1, &dim.0)
    });
    let tensor = Bytes::default().int(1, data_type).bytes(2, &shape.0);
    Bytes::default().text(1, name).bytes(2, &Bytes::default().bytes(1, &tensor.0).0)
}

/// A `NodeProto` without attributes.
pub(crate) fn node(operator: &str, inputs: &[&str], outputs: &[&str]) -> Bytes {
    let node = inputs.iter().fold(Bytes::default(), |node, name| node.text(1, name));
    let node = outputs.iter().fold(node, |node, name| node.text(2, name));
    node.text(4, operator)
}

/// Adds an `AttributeProto` of type `INT` to a node.
pub(crate) fn int_attribute(node: Bytes, name: &str, value: i64) -> Bytes {
    let attribute = Bytes::default().text(1, name).int(3, value).int(20, 2);
    node.bytes(5, &attribute.0)
}

/// Adds an `AttributeProto` of type `GRAPH` to a node.
pub(crate) fn graph_attribute(node: Bytes, name: &str, graph: &Bytes) -> Bytes {
    let attribute = Bytes::default().text(1, name).bytes(6, &graph.0).int(20, 5);
    node.bytes(5, &attribute.0)
}

/// The encoded parts of a `GraphProto`. `weights` are its initializers.
#[derive(Clone, Default)]
pub(crate) struct EncodedGraph {
    pub(crate) nodes: Vec<Bytes>,
    pub(crate) weights: Vec<Bytes>,
    pub(crate) inputs: Vec<Bytes>,
    pub(crate) outputs: Vec<Bytes>,
}

impl EncodedGraph {
    pub(crate) fn bytes(&self) -> Bytes {
        let graph =
            Bytes::default().repeated(1, &self.nodes).text(2, "g").repeated(5, &self.weights);
        graph.repeated(11, &self.inputs).repeated(12, &self.outputs)
    }

    pub(crate) fn file(&self) -> Vec<u8> {
        self.file_with_opset(17)
    }

    /// A `ModelProto` of IR version 8 that holds this graph and imports opset `version`.
    pub(crate) fn file_with_opset(&self, version: i64) -> Vec<u8> {
        let opset = Bytes::default().text(1, "").int(2, version);
        let model = Bytes::default().int(1, 8).bytes(7, &self.bytes().0).bytes(8, &opset.0);
        model.0
    }
}

/// A graph with one input `x` and one output `y`, both of type `f32[N]`.
pub(crate) fn x_to_y_graph(nodes: Vec<Bytes>, weights: Vec<Bytes>) -> EncodedGraph {
    EncodedGraph {
        nodes,
        weights,
        inputs: vec![value_info("x", FLOAT, &[Dim::Named("N")])],
        outputs: vec![value_info("y", FLOAT, &[Dim::Named("N")])],
    }
}
