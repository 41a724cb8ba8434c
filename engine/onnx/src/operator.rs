//! [`Operator`], one row of the table of supported ONNX operators: name, domain, operator sets,
//! types, attributes, fuel prices and implementation. The modules of `ops` define the rows with the
//! builder methods here. Types are checked when a node runs; the rest of a row, when the model is
//! loaded. Fuel is the measure of work that a [`Budget`](crate::Budget) limits.

use std::any::Any;
use std::io;
use std::sync::Arc;

use crate::attributes::Attributes;
use crate::call::Call;
use crate::dtype::{FLOATS, Types};
use crate::error::{Result, bad_model};
use crate::graph::GraphNode;
use crate::image::{ImageReader, ImageWriter, Stored};
use crate::{Dtype, Tensor, proto};

/// The first and last supported operator set of the default domain.
pub(crate) const OPSETS: (i64, i64) = (7, 29);
/// The first and last supported operator set of `ai.onnx.ml`.
pub(crate) const ML_OPSETS: (i64, i64) = (1, 5);
/// The supported operator set of `com.microsoft`.
pub(crate) const MICROSOFT_OPSETS: (i64, i64) = (1, 1);
/// The maximum number of inputs or outputs of an operator that has no limit.
pub(crate) const VARIADIC: usize = usize::MAX;

/// The namespace in which an operator is defined.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Domain {
    /// The default domain, `""` or `ai.onnx`.
    Onnx,
    /// `ai.onnx.ml`: trees, linear models and encoders.
    Ml,
    /// `com.microsoft`: onnxruntime's own operators; the engine has those that converters emit.
    Microsoft,
}

/// The type of an attribute's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Int,
    Ints,
    Float,
    Floats,
    String,
    Strings,
    Tensor,
    Graph,
}

/// The definition of an operator's attribute, with the operator sets that have it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AttributeSpec {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// The first and last operator set that have the attribute.
    pub(crate) opsets: (i64, i64),
    /// The only supported value; see [`only_default`].
    pub(crate) only: Option<i64>,
}

/// Defines an attribute that exists in all operator sets.
pub(crate) const fn attribute(name: &'static str, kind: Kind) -> AttributeSpec {
    let opsets = (1, i64::MAX);
    AttributeSpec { name, kind, opsets, only: None }
}

/// Defines an integer attribute that turns on a feature which the engine lacks. Exporters write
/// such attributes out at their `default`, so that value is accepted, and any other is rejected.
pub(crate) const fn only_default(name: &'static str, default: i64) -> AttributeSpec {
    AttributeSpec { only: Some(default), ..attribute(name, Kind::Int) }
}

impl AttributeSpec {
    /// The attribute exists from this operator set on.
    pub(crate) const fn since(mut self, opset: i64) -> Self {
        self.opsets.0 = opset;
        self
    }

    /// The attribute exists up to this operator set.
    pub(crate) const fn until(mut self, opset: i64) -> Self {
        self.opsets.1 = opset;
        self
    }
}

/// The implementation of an operator: reads its inputs from the [`Call`], returns its outputs in order.
pub(crate) type OperatorFn = fn(&mut Call<'_>) -> Result<Vec<Tensor>>;

/// Runs one node for several runs at once, with the result that each call would have alone. It returns `None`, and
/// has charged nothing, if they should run alone.
pub(crate) type TogetherFn = fn(&[Call<'_>]) -> Option<Vec<Result<Vec<Tensor>>>>;

/// Data that a node derives once for all runs, such as packed weights or decision trees.
pub(crate) type Prepared = Option<Arc<dyn Any + Send + Sync>>;

/// Checks a node when the model is loaded and derives the data for its runs ([`Call::prepared`]).
/// It runs again whenever an image is opened, unless the row names it with [`Operator::build`], so its
/// time must be linear in the size of the attributes.
pub(crate) type PrepareFn = fn(node: &GraphNode) -> Result<Prepared>;

/// Checks a node when the model is loaded.
pub(crate) type CheckFn = fn(node: &GraphNode) -> Result<()>;

/// Converts a node's weights to the memory layout of the kernels, at load time. `constants` has one
/// entry for each input, which is `Some` for a constant. An input whose entry the function takes is
/// `None` when the node runs. A weight stays unpacked if `claim` fails. The result replaces that of
/// [`PrepareFn`], so a row must not have both.
pub(crate) type PackFn =
    fn(node: &GraphNode, constants: &mut [Option<Tensor>], claim: ReserveFn<'_>) -> Prepared;

/// How an image stores the data that a node has derived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Codec {
    pub(crate) write: fn(&Prepared, &mut ImageWriter<'_>) -> io::Result<()>,
    pub(crate) read: fn(&mut ImageReader) -> Result<Prepared>,
}

impl Codec {
    const fn of<T: Stored + Send + Sync + 'static>() -> Self {
        Self { write: write_prepared::<T>, read: read_prepared::<T> }
    }
}

fn write_prepared<T: Stored + 'static>(
    prepared: &Prepared,
    image: &mut ImageWriter<'_>,
) -> io::Result<()> {
    image.write(&prepared.is_some())?;
    prepared.iter().try_for_each(|prepared| {
        let wrong_type = || io::Error::other("the row names another type of prepared data");
        image.write_shared::<T>(prepared.downcast_ref().ok_or_else(wrong_type)?)
    })
}

fn read_prepared<T: Stored + Send + Sync + 'static>(image: &mut ImageReader) -> Result<Prepared> {
    image.read::<bool>()?.then(|| image.read_shared::<T>()).transpose()
}

/// Reserves memory for packed elements (count, type) before they are allocated; fails beyond the memory limit.
pub(crate) type ReserveFn<'a> = &'a mut dyn FnMut(usize, Dtype) -> Result<()>;

/// Expands a node into other operators, returned as the body of a function with the node's inputs and outputs.
pub(crate) type ExpandFn =
    fn(node: &proto::NodeProto, attributes: &Attributes) -> Result<proto::FunctionProto>;

/// The definition of an operator: one row of the operator table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Operator {
    pub(crate) name: &'static str,
    pub(crate) domain: Domain,
    /// The operator sets that this row covers; an operator whose definition changed has several rows.
    pub(crate) opsets: (i64, i64),
    /// The minimum and maximum number of inputs.
    pub(crate) inputs: (usize, usize),
    /// The maximum number of outputs.
    pub(crate) outputs: usize,
    /// Allowed element types of the first input; `run` checks the other inputs. No input can be a
    /// sequence unless [`Dtype::Sequence`] is among them.
    pub(crate) types: Types,
    pub(crate) attributes: &'static [AttributeSpec],
    /// Thousandths of fuel for each element of all inputs, charged before `run` is called.
    pub(crate) millifuel_per_read: u64,
    /// Thousandths of fuel for each element of an output, charged when it is allocated.
    pub(crate) millifuel_per_write: u64,
    pub(crate) prepare: Option<PrepareFn>,
    pub(crate) check: Option<CheckFn>,
    pub(crate) pack: Option<PackFn>,
    /// Set if an image holds the result of `prepare` or `pack`.
    pub(crate) codec: Option<Codec>,
    /// Replaces the node by other nodes when the model is loaded, so `run` is never called.
    pub(crate) expand: Option<ExpandFn>,
    pub(crate) run: OperatorFn,
    pub(crate) together: Option<TogetherFn>,
}

/// A row with the defaults: an operator of the default domain with one floating-point input, one output and
/// no attributes. The methods of [`Operator`] change them.
pub(crate) const fn operator(name: &'static str, run: OperatorFn) -> Operator {
    Operator {
        name,
        domain: Domain::Onnx,
        opsets: OPSETS,
        inputs: (1, 1),
        outputs: 1,
        types: FLOATS,
        attributes: &[],
        millifuel_per_read: 0,
        millifuel_per_write: 250,
        prepare: None,
        check: None,
        pack: None,
        codec: None,
        expand: None,
        run,
        together: None,
    }
}

/// A row for an operator of `com.microsoft` that is expanded into other operators at load time.
pub(crate) const fn expanded(name: &'static str, expand: ExpandFn) -> Operator {
    let mut row = operator(name, unexpanded).microsoft();
    row.expand = Some(expand);
    row
}

/// The `run` function of expanded operators, which a loaded graph never contains.
fn unexpanded(_: &mut Call<'_>) -> Result<Vec<Tensor>> {
    Err(bad_model("the operator was not expanded at load time"))
}

impl Operator {
    /// An operator of `ai.onnx.ml`.
    pub(crate) const fn ml(mut self) -> Self {
        self.domain = Domain::Ml;
        self.opsets = ML_OPSETS;
        self
    }

    /// An operator of `com.microsoft`.
    pub(crate) const fn microsoft(mut self) -> Self {
        self.domain = Domain::Microsoft;
        self.opsets = MICROSOFT_OPSETS;
        self
    }

    /// The row applies from this operator set on.
    pub(crate) const fn since(mut self, opset: i64) -> Self {
        self.opsets.0 = opset;
        self
    }

    /// The row applies up to and including this operator set.
    pub(crate) const fn until(mut self, opset: i64) -> Self {
        self.opsets.1 = opset;
        self
    }

    pub(crate) const fn inputs(mut self, min: usize, max: usize) -> Self {
        self.inputs = (min, max);
        self
    }

    pub(crate) const fn outputs(mut self, max: usize) -> Self {
        self.outputs = max;
        self
    }

    pub(crate) const fn types(mut self, types: Types) -> Self {
        self.types = types;
        self
    }

    pub(crate) const fn attributes(mut self, attributes: &'static [AttributeSpec]) -> Self {
        self.attributes = attributes;
        self
    }

    pub(crate) const fn millifuel_per_read(mut self, millifuel: u64) -> Self {
        self.millifuel_per_read = millifuel;
        self
    }

    pub(crate) const fn millifuel_per_write(mut self, millifuel: u64) -> Self {
        self.millifuel_per_write = millifuel;
        self
    }

    pub(crate) const fn prepare(mut self, prepare: PrepareFn) -> Self {
        self.prepare = Some(prepare);
        self
    }

    /// Like [`Operator::prepare`], but `build` runs only when the model is loaded. Its result, a `T`,
    /// replaces the node's attributes, in memory and in the image, so a run cannot read them.
    pub(crate) const fn build<T: Stored + Send + Sync + 'static>(
        mut self,
        build: PrepareFn,
    ) -> Self {
        self.prepare = Some(build);
        self.codec = Some(Codec::of::<T>());
        self
    }

    pub(crate) const fn check(mut self, check: CheckFn) -> Self {
        self.check = Some(check);
        self
    }

    /// `T` is the type that `pack` returns.
    pub(crate) const fn pack<T: Stored + Send + Sync + 'static>(mut self, pack: PackFn) -> Self {
        self.pack = Some(pack);
        self.codec = Some(Codec::of::<T>());
        self
    }

    pub(crate) const fn together(mut self, together: TogetherFn) -> Self {
        self.together = Some(together);
        self
    }

    pub(crate) fn takes(&self, dtype: Dtype) -> bool {
        self.types.contains(dtype)
    }
}
