//! Generates random models from the engine's operator table, for the property tests in `mutations`
//! and the fuzz target `onnx_graph`. Attributes and inputs are arbitrary, so most models are
//! invalid.

use std::sync::LazyLock;

use palisade_onnx::{Dtype, Element, Tensor, bf16, f16};
use palisade_onnx_format::proto;
use prost::bytes::Bytes;

use crate::choices::Choices;

/// A row of the engine's operator table.
struct OperatorSignature {
    domain: &'static str,
    name: &'static str,
    /// Minimum and maximum number of inputs to generate.
    inputs: (usize, usize),
    /// Maximum number of outputs to generate.
    outputs: usize,
    types: Vec<&'static str>,
    /// Name, kind, and the first and last operator set of each attribute.
    attributes: Vec<(&'static str, &'static str, (i64, i64))>,
}

static ROWS: LazyLock<Vec<OperatorSignature>> = LazyLock::new(|| {
    let table: &'static str = palisade_onnx::operators().leak();
    table.lines().map(parse_row).collect()
});

/// Parses a line of `palisade_onnx::operators()`. Input and output counts are capped to keep nodes small.
fn parse_row(line: &'static str) -> OperatorSignature {
    fn range(text: &str) -> (i64, i64) {
        let (first, last) = text.split_once('-').unwrap();
        (first.parse().unwrap(), last.parse().unwrap_or(i64::MAX))
    }
    let fields: Vec<&str> = line.split('\t').collect();
    let [domain, name, _, inputs, outputs, types, attributes] = fields.try_into().unwrap();
    let (min_inputs, max_inputs) = range(inputs);
    let attributes = attributes.split_terminator(',').map(|spec| {
        let (name, spec) = spec.split_once(':').unwrap();
        let (kind, opsets) = spec.split_once(':').unwrap();
        (name, kind, range(opsets))
    });
    let min_inputs = usize::try_from(min_inputs).unwrap();
    OperatorSignature {
        domain,
        name,
        inputs: (min_inputs, usize::try_from(max_inputs).unwrap().min(min_inputs + 4)),
        outputs: outputs.parse().unwrap_or(3).min(3),
        types: types.split(',').collect(),
        attributes: attributes.collect(),
    }
}

// Values to choose from: common ones, edge cases, and keywords of string attributes.
const DIMS: &[usize] = &[1, 2, 3, 4, 0, 5, 8, 17];
const INTS: &[i64] = &[
    0,
    1,
    2,
    3,
    -1,
    4,
    5,
    7,
    -2,
    8,
    -3,
    16,
    100,
    -100,
    65_536,
    1 << 31,
    1 << 33,
    1 << 62,
    i64::MAX,
    i64::MIN,
    i64::MIN + 1,
    -(1 << 31),
    -(1 << 62),
];
const FLOATS: &[f32] = &[
    1.0,
    0.0,
    2.0,
    0.5,
    -1.0,
    -0.0,
    3.0,
    0.01,
    1e-45,
    1e10,
    f32::MAX,
    f32::MIN,
    f32::INFINITY,
    f32::NEG_INFINITY,
    f32::NAN,
];
const TEXTS: &[&str] = &[
    "",
    "SAME_UPPER",
    "SAME_LOWER",
    "VALID",
    "NOTSET",
    "constant",
    "reflect",
    "edge",
    "wrap",
    "nearest",
    "linear",
    "cubic",
    "half_pixel",
    "align_corners",
    "asymmetric",
    "pytorch_half_pixel",
    "tf_crop_and_resize",
    "half_pixel_symmetric",
    "floor",
    "ceil",
    "round_prefer_ceil",
    "stretch",
    "not_larger",
    "not_smaller",
    "DCR",
    "CRD",
    "none",
    "add",
    "mul",
    "max",
    "min",
    "mean",
    "circular",
    "silu",
    "gated",
    "delta",
    "forward",
    "reverse",
    "bidirectional",
    "Relu",
    "Tanh",
    "Sigmoid",
    "Affine",
    "avg",
    "tanh",
    "ij,jk->ik",
    "ii->i",
    "...ij,...jk->...ik",
    "i,j",
    "ij->",
    "BRANCH_LEQ",
    "BRANCH_LT",
    "LEAF",
    "SOFTMAX",
    "LOGISTIC",
    "PROBIT",
    "SUM",
    "AVERAGE",
    "LINEAR",
    "RBF",
    "POLY",
    "MAX",
    "L1",
    "L2",
    "a",
    "ü",
];

/// A model of one to four nodes, and inputs for it.
pub fn model(choices: &mut Choices<'_>) -> (proto::ModelProto, Vec<Tensor>) {
    let version = i64::try_from(choices.within(7, 29)).unwrap();
    let inputs: Vec<Tensor> = (0..choices.within(1, 4)).map(|_| tensor(choices)).collect();
    let names = (0..inputs.len()).map(|at| format!("input{at}")).collect();
    let mut graph = graph(choices, version, names, 0);
    for (value_info, input) in graph.input.iter_mut().zip(&inputs) {
        let elem_type = i32::try_from(input.dtype().code()).unwrap();
        let tensor_type = Some(proto::TensorType { elem_type, shape: None });
        value_info.r#type = Some(proto::TypeProto { tensor_type });
    }
    let opset =
        |domain: &str, version| proto::OperatorSetIdProto { domain: domain.to_owned(), version };
    let ml_version = i64::try_from(choices.within(1, 5)).unwrap();
    let model = proto::ModelProto {
        ir_version: 10,
        graph: Some(graph),
        opset_import: vec![
            opset("", version),
            opset("ai.onnx.ml", ml_version),
            opset("com.microsoft", 1),
        ],
        functions: Vec::new(),
        metadata_props: Vec::new(),
    };
    (model, inputs)
}

/// A graph whose nodes may read `values`. At `depth` 0 these are the graph's inputs. In a subgraph
/// they are values of the enclosing graphs.
fn graph(
    choices: &mut Choices<'_>,
    opset: i64,
    mut values: Vec<String>,
    depth: usize,
) -> proto::GraphProto {
    let value = |name: &String| proto::ValueInfoProto { name: name.clone(), r#type: None };
    let mut graph = proto::GraphProto::default();
    if depth > 0 {
        values.extend((0..choices.below(4)).map(|at| format!("input{depth}.{at}")));
        let own_inputs = values.iter().filter(|name| name.contains(&format!("{depth}.")));
        graph.input = own_inputs.map(value).collect();
    } else {
        graph.input = values.iter().map(value).collect();
    }
    for at in 0..choices.within(1, 4) {
        let row = &ROWS[choices.below(ROWS.len())];
        let mut inputs = Vec::new();
        for position in 0..choices.within(row.inputs.0, row.inputs.1) {
            // An input is omitted (if optional), a new constant, or an existing value.
            inputs.push(match choices.below(8) {
                0 if position >= row.inputs.0 => String::new(),
                0..=3 => {
                    let name = format!("constant{depth}.{at}.{position}");
                    let types = if position == 0 { row.types.as_slice() } else { &[] };
                    graph.initializer.push(constant(choices, &name, types));
                    name
                }
                _ => choices.one(&values),
            });
        }
        let outputs = (0..choices.within(1, row.outputs.max(1)))
            .map(|position| format!("value{depth}.{at}.{position}"));
        let outputs: Vec<String> = outputs.collect();
        graph.node.push(proto::NodeProto {
            op_type: row.name.to_owned(),
            domain: row.domain.to_owned(),
            input: inputs,
            output: outputs.clone(),
            attribute: attributes(choices, row, opset, &values, depth),
            ..Default::default()
        });
        values.extend(outputs);
    }
    let last = values.len() - 1;
    graph.output = vec![value(&values[last])];
    for _ in 0..choices.below(3) {
        graph.output.push(value(&choices.one(&values)));
    }
    graph
}

/// Sets about half of the attributes that `row` has in `opset`. Graph attributes are always set,
/// down to two levels of nesting.
fn attributes(
    choices: &mut Choices<'_>,
    row: &OperatorSignature,
    opset: i64,
    values: &[String],
    depth: usize,
) -> Vec<proto::AttributeProto> {
    let mut attributes = Vec::new();
    for (name, kind, (first, last)) in &row.attributes {
        let is_graph = *kind == "Graph";
        if !(*first..=*last).contains(&opset)
            || (!is_graph && choices.below(2) == 0)
            || (is_graph && depth > 1)
        {
            continue;
        }
        let text = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let mut attribute =
            proto::AttributeProto { name: (*name).to_owned(), ..Default::default() };
        match *kind {
            "Int" => attribute.i = choices.one(INTS),
            "Ints" => attribute.ints = choices.some(INTS, 8),
            "Float" => attribute.f = choices.one(FLOATS),
            "Floats" => attribute.floats = choices.some(FLOATS, 8),
            "String" => attribute.s = text(choices.one(TEXTS)),
            "Strings" => attribute.strings = choices.some(TEXTS, 5).into_iter().map(text).collect(),
            "Tensor" => attribute.t = Some(constant(choices, "", &[])),
            "Graph" => attribute.g = Some(graph(choices, opset, values.to_vec(), depth + 1)),
            other => unreachable!("a new kind of attribute: {other}"),
        }
        attributes.push(attribute);
    }
    attributes
}

/// A constant. It tries a few times to get one of `types`; an empty list allows any type.
fn constant(choices: &mut Choices<'_>, name: &str, types: &[&str]) -> proto::TensorProto {
    let mut value = tensor(choices);
    for _ in 0..4 {
        if types.is_empty() || types.contains(&value.dtype().to_string().as_str()) {
            break;
        }
        value = tensor(choices);
    }
    proto::TensorProto {
        name: name.to_owned(),
        dims: value.dims().iter().map(|dim| i64::try_from(*dim).unwrap()).collect(),
        data_type: i32::try_from(value.dtype().code()).unwrap(),
        ..elements(&value)
    }
}

/// A `TensorProto` in which only the elements are set.
fn elements(tensor: &Tensor) -> proto::TensorProto {
    macro_rules! raw {
        ($($type:ty)+) => {
            $(if let Ok(elements) = tensor.elements::<$type>() {
                let raw_data = Bytes::from_iter(elements.iter().flat_map(|element| element.to_le_bytes()));
                return proto::TensorProto { raw_data, ..Default::default() };
            })+
        };
    }
    raw!(f32 f64 f16 bf16 i8 i16 i32 i64 u8 u16 u32 u64);
    let mut proto = proto::TensorProto::default();
    if let Ok(elements) = tensor.elements::<bool>() {
        proto.raw_data = Bytes::from_iter(elements.iter().map(|element| u8::from(*element)));
    }
    if let Ok(texts) = tensor.elements::<String>() {
        proto.string_data =
            texts.iter().map(|text| Bytes::copy_from_slice(text.as_bytes())).collect();
    }
    proto
}

/// A tensor of a random type and shape, with at most 4,096 elements.
fn tensor(choices: &mut Choices<'_>) -> Tensor {
    let dims = choices.some(DIMS, 5);
    let len = dims.iter().product::<usize>();
    if len > 4096 {
        return Tensor::scalar(1.0_f32);
    }
    // Only a few values are chosen and then repeated, because fuzzer inputs are short.
    let ints = choices.some(INTS, 3);
    let floats = choices.some(FLOATS, 3);
    let int = |at: usize| ints.get(at % 4).copied().unwrap_or(at as i64);
    let float = |at: usize| floats.get(at % 5).copied().unwrap_or(at as f32 * 0.25);
    fn of<T: Element>(dims: Vec<usize>, len: usize, element: impl Fn(usize) -> T) -> Tensor {
        Tensor::new(dims, (0..len).map(element).collect()).unwrap()
    }
    macro_rules! ints {
        ($type:ty) => {
            of(dims, len, |at| {
                <$type>::from_le_bytes(*int(at).to_le_bytes().first_chunk().unwrap())
            })
        };
    }
    // F32 and I64 are listed twice, which makes them more likely.
    match choices.one(&[[Dtype::F32, Dtype::I64].as_slice(), &Dtype::ALL].concat()) {
        Dtype::F32 => of(dims, len, float),
        Dtype::F64 => of(dims, len, |at| f64::from(float(at))),
        Dtype::F16 => of(dims, len, |at| f16::from_f32(float(at))),
        Dtype::BF16 => of(dims, len, |at| bf16::from_f32(float(at))),
        Dtype::I8 => ints!(i8),
        Dtype::I16 => ints!(i16),
        Dtype::I32 => ints!(i32),
        Dtype::I64 => of(dims, len, int),
        Dtype::U8 => ints!(u8),
        Dtype::U16 => ints!(u16),
        Dtype::U32 => ints!(u32),
        Dtype::U64 => ints!(u64),
        Dtype::Bool => of(dims, len, |at| int(at) % 2 != 0),
        Dtype::String => of(dims, len, |at| TEXTS[at % TEXTS.len()].to_owned()),
        Dtype::Sequence => unreachable!("no type of a tensor's elements"),
    }
}
