//! [`Call`], the argument that `run` passes to the implementation of an operator. It gives access
//! to one node's inputs and attributes, and charges fuel and memory to the run's [`Budget`].

use std::fmt::Display;

use crate::attributes::{AttributeValue, Attributes};
use crate::budget::Budget;
use crate::convert::Number;
use crate::error::{ErrorKind, ModelError, Result, bad_model, trap, unsupported_type};
use crate::graph::{GraphNode, Subgraph};
use crate::operator::Domain;
use crate::run::{Frame, RANK_MAX};
use crate::shape::volume;
use crate::tensor::{Element, by_type};
use crate::{Dtype, Tensor, TensorData};

/// One execution of a node.
pub(crate) struct Call<'a> {
    pub(crate) node: &'a GraphNode,
    /// The inputs by position; `None` for an omitted or packed input. An input that no later node
    /// reads is moved here, so [`Tensor::into_elements`] copies it only if it is shared.
    pub(crate) inputs: Vec<Option<Tensor>>,
    pub(crate) frame: &'a Frame<'a>,
}

impl Call<'_> {
    /// The operator set that the model uses for this operator's domain.
    pub(crate) fn opset(&self) -> i64 {
        self.node.opset
    }

    pub(crate) fn budget(&self) -> &Budget {
        self.frame.budget
    }

    /// A required input by its position in the standard's definition; fails if the node omits it.
    pub(crate) fn input(&self, at: usize) -> Result<&Tensor> {
        self.optional(at).ok_or_else(|| missing(at))
    }

    /// An optional input, `None` if the node omits it.
    pub(crate) fn optional(&self, at: usize) -> Option<&Tensor> {
        self.inputs.get(at)?.as_ref()
    }

    /// Takes ownership of a required input, to return or overwrite it.
    pub(crate) fn take(&mut self, at: usize) -> Result<Tensor> {
        let input = self.inputs.get_mut(at).and_then(Option::take);
        input.ok_or_else(|| missing(at))
    }

    /// The elements of an input of a known type.
    pub(crate) fn elements<T: Element>(&self, at: usize) -> Result<&[T]> {
        self.input(at)?.elements()
    }

    /// Copies an i32 or i64 input, such as a shape, axes or indices, to a list of i64.
    pub(crate) fn ints(&self, at: usize) -> Result<Vec<i64>> {
        let input = self.input(at)?;
        self.reserve_scratch(input.len(), Dtype::I64)?;
        self.charge(input.len(), LISTED_MILLIFUEL)?;
        by_type!(input.data(), [I64 I32], elements => {
            Ok(elements.iter().map(|element| element.to_i64()).collect())
        })
    }

    /// An input that must be short, such as a shape, pads or split sizes: at most two elements per possible axis, or
    /// one per output of the node.
    ///
    /// Fails for a longer input, because callers copy the list and quote it in errors without
    /// counting the memory.
    pub(crate) fn short_list(&self, at: usize) -> Result<&Tensor> {
        let list = self.input(at)?;
        self.check_short(list.len(), format_args!("input {at}"))?;
        Ok(list)
    }

    /// As [`Call::short_list`], for an attribute that lists integers.
    pub(crate) fn short_int_list(&self, name: &str) -> Result<Option<&[i64]>> {
        let list = self.int_list(name);
        self.check_short(list.map_or(0, <[i64]>::len), name)?;
        Ok(list)
    }

    fn check_short(&self, length: usize, list: impl Display) -> Result<()> {
        let max = self.node.outputs.len().max(2 * RANK_MAX);
        if length > max {
            let why = format!("{list} has {length} elements, at most {max} allowed");
            return Err(ModelError::new(ErrorKind::LimitExceeded, why));
        }
        Ok(())
    }

    /// A short list of integers that is an attribute in older operator sets and an optional input in newer ones.
    pub(crate) fn ints_of(&self, name: &str, at: usize) -> Result<Option<Vec<i64>>> {
        if let Some(list) = self.short_int_list(name)? {
            return Ok(Some(list.to_vec()));
        }
        if self.optional(at).is_none() {
            return Ok(None);
        }
        self.short_list(at)?;
        self.ints(at).map(Some)
    }

    /// The only element of an input such as an axis or a count.
    pub(crate) fn scalar<T: Element + Copy>(&self, at: usize) -> Result<T> {
        match self.elements::<T>(at)? {
            [value] => Ok(*value),
            several => {
                Err(trap(format!("input {at} must have one element, not {}", several.len())))
            }
        }
    }

    /// Whether the node names the output at this position, so that other nodes can read it.
    pub(crate) fn is_output_used(&self, output: usize) -> bool {
        self.node.outputs.get(output).is_some_and(Option::is_some)
    }

    /// Charges fuel and reserves memory for an output before it is allocated, and returns its number of elements.
    ///
    /// Call it for every tensor that the operator returns, even one that reuses an input's memory:
    /// the count must follow from the graph alone, not from the implementation.
    pub(crate) fn reserve_output(&self, dims: &[usize], dtype: Dtype) -> Result<usize> {
        let elements = volume(dims)?;
        self.reserve_scratch(elements, dtype)?;
        self.charge(elements, self.node.operator.millifuel_per_write)?;
        Ok(elements)
    }

    /// As [`Call::reserve_output`], for an output whose elements are copied from `source`.
    pub(crate) fn reserve_copies(&self, dims: &[usize], source: &Tensor) -> Result<usize> {
        let elements = self.reserve_output(dims, source.dtype())?;
        self.reserve_texts(elements, source)?;
        Ok(elements)
    }

    /// Charges fuel and reserves memory for `copies` strings, each assumed as long as the longest in `source`. Does
    /// nothing for other types.
    pub(crate) fn reserve_texts(&self, copies: usize, source: &Tensor) -> Result<()> {
        let TensorData::String(texts) = source.data() else {
            return Ok(());
        };
        self.budget().charge_lengths(texts)?;
        let longest = texts.iter().map(String::len).max().unwrap_or(0);
        let bytes = copies.saturating_mul(longest);
        self.reserve_scratch(bytes, Dtype::U8)?;
        self.charge(copies, TEXT_MILLIFUEL)?;
        self.charge(bytes, BYTE_MILLIFUEL)
    }

    /// Counts memory that the operator needs besides its outputs, before it is allocated.
    pub(crate) fn reserve_scratch(&self, elements: usize, dtype: Dtype) -> Result<()> {
        let bytes = (elements as u64).saturating_mul(dtype.width() as u64);
        self.budget().allocate(bytes)
    }

    /// As [`Call::reserve_scratch`], for a `Vec<T>` of any type `T`.
    pub(crate) fn reserve_list<T>(&self, length: usize) -> Result<()> {
        self.reserve_scratch(length.saturating_mul(size_of::<T>()), Dtype::U8)
    }

    /// Charges `count` times `millifuel` for work that the operator's per-element prices for
    /// reading and writing do not cover.
    pub(crate) fn charge(&self, count: usize, millifuel: u64) -> Result<()> {
        self.budget().charge(count as u64, millifuel)
    }

    /// The data that the operator's `prepare` or `pack` derived from the node at load time.
    pub(crate) fn prepared<T: 'static>(&self) -> Result<&T> {
        let prepared = self.node.prepared.as_ref();
        let prepared = prepared.and_then(|prepared| prepared.downcast_ref());
        prepared.ok_or_else(|| bad_model("the node was not prepared"))
    }

    /// Runs a graph that is an attribute of the node.
    pub(crate) fn run_subgraph(
        &self,
        graph: &Subgraph,
        inputs: Vec<Tensor>,
    ) -> Result<Vec<Tensor>> {
        self.frame.enter(graph, inputs)?.run(&graph.graph)
    }
}

fn missing(at: usize) -> ModelError {
    bad_model(format!("input {at} is missing"))
}

/// Defines typed attribute getters on both [`Attributes`] and [`Call`]. A getter returns `None` if
/// the attribute is absent or has another type.
macro_rules! attributes {
    ($($(#[$doc:meta])* $name:ident: $variant:ident -> $type:ty, $value:ident => $get:expr;)+) => {
        impl Attributes {
            $($(#[$doc])*
            pub(crate) fn $name(&self, name: &str) -> Option<$type> {
                match self.get(name) {
                    Some(AttributeValue::$variant($value)) => Some($get),
                    _ => None,
                }
            })+
        }

        impl Call<'_> {
            $($(#[$doc])*
            pub(crate) fn $name(&self, name: &str) -> Option<$type> {
                self.node.attributes.$name(name)
            })+
        }
    };
}

attributes! {
    /// The value of an `INT` attribute.
    int: Int -> i64, value => *value;
    /// The values of an `INTS` attribute.
    int_list: Ints -> &[i64], value => value;
    /// The value of a `FLOAT` attribute.
    float: Float -> f32, value => *value;
    /// The values of a `FLOATS` attribute.
    float_list: Floats -> &[f32], value => value;
    /// The value of a `STRING` attribute.
    text: String -> &str, value => value;
    /// The values of a `STRINGS` attribute.
    text_list: Strings -> &[String], value => value;
    /// The value of a `TENSOR` attribute.
    tensor: Tensor -> &Tensor, value => value;
}

impl Call<'_> {
    /// An integer attribute used as a boolean, or its default.
    pub(crate) fn flag(&self, name: &str, default: bool) -> bool {
        self.int(name).map_or(default, |value| value != 0)
    }

    /// An attribute that is the ONNX code of an element type; `None` if it is absent or zero.
    pub(crate) fn dtype(&self, name: &str) -> Result<Option<Dtype>> {
        let code = self.int(name).filter(|code| *code != 0);
        let known = |code| {
            let unknown = || format!("the element type {code} is not supported");
            Dtype::from_code(code)
                .ok_or_else(|| ModelError::new(ErrorKind::UnsupportedType, unknown()))
        };
        let dtype = code.map(known).transpose()?;
        match dtype.filter(|dtype| !self.allows_type(*dtype)) {
            Some(rejected) => Err(unsupported_type(rejected)),
            None => Ok(dtype),
        }
    }

    /// Whether `dtype` is allowed in any input or attribute of the node. The default domain has
    /// bf16 from operator set 13 on, and only some operators take sequences.
    fn allows_type(&self, dtype: Dtype) -> bool {
        let operator = self.node.operator;
        match dtype {
            Dtype::BF16 => self.opset() >= 13 || operator.domain != Domain::Onnx,
            Dtype::Sequence => operator.takes(dtype),
            _ => true,
        }
    }

    /// Checks the types of the inputs, and charges for starting the node and reading its inputs.
    pub(crate) fn charge_inputs(&self) -> Result<()> {
        let operator = self.node.operator;
        // The operator's list of types applies to its first input only.
        if let Some(Some(first)) = self.inputs.first()
            && !operator.takes(first.dtype())
        {
            return Err(unsupported_type(first.dtype()));
        }
        let mut types = self.inputs.iter().flatten().map(Tensor::dtype);
        if let Some(rejected) = types.find(|dtype| !self.allows_type(*dtype)) {
            return Err(unsupported_type(rejected));
        }
        let input_elements =
            self.inputs.iter().flatten().map(Tensor::len).fold(0, usize::saturating_add);
        self.charge(1, NODE_MILLIFUEL)?;
        self.charge(self.inputs.len(), INPUT_MILLIFUEL)?;
        self.charge(self.node.outputs.len().saturating_sub(1), OUTPUT_MILLIFUEL)?;
        self.charge(input_elements, operator.millifuel_per_read)
    }
}

/// Price of starting a node, whatever it does.
const NODE_MILLIFUEL: u64 = 200 * crate::budget::MILLIFUEL;
/// Price of fetching an input, even one without elements.
const INPUT_MILLIFUEL: u64 = 20 * crate::budget::MILLIFUEL;
/// Price of each output after the first, even one without a name or elements.
const OUTPUT_MILLIFUEL: u64 = 100 * crate::budget::MILLIFUEL;
/// Price of copying an integer of a list, and of the check that every operator makes of it.
const LISTED_MILLIFUEL: u64 = 1_000;

/// Price of allocating a string.
pub(crate) const TEXT_MILLIFUEL: u64 = 30_000;
/// Price of copying one byte of a string.
pub(crate) const BYTE_MILLIFUEL: u64 = 100;

/// Converts an axis, count or size of a model; fails if it is negative.
pub(crate) fn to_usize(value: i64) -> Result<usize> {
    usize::try_from(value).map_err(|_| trap(format!("{value} is not a valid size or index")))
}

/// Converts a size to the type that ONNX uses for sizes in tensors.
pub(crate) fn to_i64(value: usize) -> Result<i64> {
    i64::try_from(value).map_err(|_| {
        let why = format!("the size {value} is too large");
        ModelError::new(ErrorKind::LimitExceeded, why)
    })
}
