//! [`Model`], the entry point of the crate: loads an ONNX file within [`Limits`], describes its
//! inputs and outputs, and runs it within a [`Budget`].

use std::cell::RefCell;
use std::collections::HashMap;
use std::io::{self, Read, Seek};

use palisade_onnx_format::{
    Dim, decode_stream, decode_structure, dims_of, element_type_of, graph_of, inputs_of,
};

use crate::budget::Budget;
use crate::error::{ErrorKind, ModelError, Result, unsupported};
use crate::function::Functions;
use crate::graph::{Builder, Graph, domain_of};
use crate::lockstep::run_together;
use crate::names::NAMES_PER_NODE;
use crate::nan::canonicalize_nans;
use crate::operator::{Domain, MICROSOFT_OPSETS, ML_OPSETS, OPSETS};
use crate::ops::stacked;
use crate::run::{Frame, RANK_MAX};
use crate::samples::SampleSink;
use crate::weights::Weights;
use crate::{Dtype, Tensor, proto};

/// Price of looking for a NaN in an element of an output.
const NAN_MILLIFUEL: u64 = 250;

/// Limits for loading a model. Exceeding a size limit fails with [`ErrorKind::LimitExceeded`].
///
/// Validators use the defaults of `nodes` and `nesting`, so changing a default can change job results.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Nodes, including those of nested graphs and inlined functions.
    pub nodes: usize,
    /// Depth of graphs within graphs, such as the body of a `Loop`.
    pub nesting: usize,
    /// Memory limit in bytes. It applies separately to the decoded file and to the constants and attributes.
    pub memory: u64,
    /// Fuel (see [`Budget`]) for constant folding. Folded nodes are computed at load time, so runs
    /// are not charged for them. When it is used up, the remaining nodes stay in the graph. The
    /// default, 0, disables folding and suits a model that runs once.
    pub folding_fuel: u64,
    /// No node is folded if constants and attributes would then take more bytes than this.
    pub folding_memory: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            nodes: 16_384,
            nesting: 8,
            memory: 2 << 30,
            folding_fuel: 0,
            folding_memory: 1 << 30,
        }
    }
}

/// An input or output as the file declares it. [`Model::run`] enforces only the element types of
/// inputs: an input of another shape fails only if a node cannot process it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ValueInfo {
    pub name: String,
    /// The type of its elements; `None` if it is undeclared or unsupported, or the value is not a tensor.
    pub dtype: Option<Dtype>,
    /// Its shape, if the file declares one.
    pub dims: Option<Vec<Dim>>,
}

/// One of the runs of [`Model::run_together`].
pub struct Run<'a> {
    pub inputs: Vec<Tensor>,
    pub budget: &'a mut Budget,
    /// Gets its samples, as in [`Model::run_sampled`].
    pub sink: &'a mut dyn FnMut(&[u8]),
    /// Whether it is one step of a loop that the caller runs, such as a token of a language model. All outputs but
    /// the first are then the loop's state, which may only become inputs of the next step: their NaNs differ between
    /// processors, because searching a large state at every step would be slow.
    pub is_step: bool,
}

impl std::fmt::Debug for Run<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Run").field("budget", &self.budget).finish_non_exhaustive()
    }
}

/// A model that was checked and can run.
#[derive(Debug)]
pub struct Model {
    pub(crate) graph: Graph,
    pub(crate) bytes: u64,
    pub(crate) inputs: Vec<ValueInfo>,
    pub(crate) outputs: Vec<ValueInfo>,
}

impl Model {
    /// Reads the bytes of an `.onnx` file.
    ///
    /// # Errors
    /// If the file is malformed, exceeds a limit, or uses an unsupported feature.
    pub fn load(file: impl AsRef<[u8]>, limits: &Limits) -> Result<Self> {
        let mut file = file.as_ref();
        let file_bytes = file.len() as u64;
        Self::read(&mut file, file_bytes, limits).expect("reading a slice cannot fail")
    }

    /// As [`Model::load`], in one pass over a stream of `file_bytes` bytes. It takes little more memory than the
    /// loaded model.
    ///
    /// # Errors
    /// The outer error if the stream fails or ends early. The inner one depends only on the file and the limits.
    pub fn read(file: &mut dyn Read, file_bytes: u64, limits: &Limits) -> io::Result<Result<Self>> {
        let file = decode_stream(file, file_bytes, limits.memory)?;
        Ok(file.map_err(ModelError::from).and_then(|file| {
            let (mut built, mut builder) = build(&file.model, Weights::read(file.weights), limits)?;
            builder.pack_constants(&mut built);
            let graph = graph_of(&file.model)?;
            Ok(Self {
                graph: built,
                bytes: builder.bytes,
                inputs: inputs_of(graph).map(value_info_of).collect(),
                outputs: graph.output.iter().map(value_info_of).collect(),
            })
        }))
    }

    /// Makes the checks of [`Model::read`] without reading the weights, and so without constant folding.
    ///
    /// # Errors
    /// As [`Model::read`].
    pub fn check(file: impl Read + Seek, limits: &Limits) -> io::Result<Result<()>> {
        let limits = Limits { folding_fuel: 0, ..limits.clone() };
        let file = decode_structure(file, limits.memory)?.map_err(ModelError::from);
        Ok(file.and_then(|file| {
            build(&file.model, Weights::skipped(&file.weights), &limits).map(drop)
        }))
    }

    /// Bytes of the constants, packed weights and attributes. Runs share them, so no [`Budget`] counts them.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Declared inputs, in the order in which [`Model::run`] takes them. An input that has an
    /// initializer is a constant: it is not listed and cannot be overridden.
    #[must_use]
    pub fn inputs(&self) -> &[ValueInfo] {
        &self.inputs
    }

    /// Declared outputs, in the order in which [`Model::run`] returns them.
    #[must_use]
    pub fn outputs(&self) -> &[ValueInfo] {
        &self.outputs
    }

    /// Runs the model: inputs and outputs are in the order of [`Model::inputs`] and [`Model::outputs`].
    ///
    /// The same model and inputs give the same bits, fuel and error on every processor and with any
    /// number of threads. A NaN in an output is always the positive quiet one without payload.
    ///
    /// An output that is a sequence is stacked into one tensor along a new first axis. If it is empty, or its tensors
    /// differ in shape, it stays [`TensorData::Sequence`](crate::TensorData::Sequence).
    ///
    /// # Errors
    /// If the inputs do not match the model, a node fails, or the budget is exhausted.
    pub fn run(&self, inputs: Vec<Tensor>, budget: &mut Budget) -> Result<Vec<Tensor>> {
        let outputs = self.start(inputs, budget, None)?.run(&self.graph)?;
        outputs.into_iter().map(|output| finish(output, budget)).collect()
    }

    /// As [`Model::run`], and passes the samples of the run to `sink`: up to 64 elements of each
    /// output of each node, as the README defines them. They arrive in pieces, whose concatenation
    /// is the same on every processor and with any number of threads, also if the run fails.
    ///
    /// # Errors
    /// As [`Model::run`].
    pub fn run_sampled(
        &self,
        inputs: Vec<Tensor>,
        budget: &mut Budget,
        sink: &mut dyn FnMut(&[u8]),
    ) -> Result<Vec<Tensor>> {
        let sink = RefCell::new(sink);
        let sink = |bytes: &[u8]| (sink.borrow_mut())(bytes);
        let outputs = self.start(inputs, budget, Some(&sink))?.run(&self.graph)?;
        outputs.into_iter().map(|output| finish(output, budget)).collect()
    }

    /// Does several runs at once, so that products read their weights only once. Each has the outputs or the error,
    /// the samples and the fuel that it would have alone. They take the memory of all their budgets together, and the
    /// threads of the first.
    #[must_use]
    pub fn run_together(&self, runs: Vec<Run<'_>>) -> Vec<Result<Vec<Tensor>>> {
        let mut all_inputs = Vec::with_capacity(runs.len());
        let mut parts = Vec::with_capacity(runs.len());
        for Run { inputs, budget, sink, is_step } in runs {
            let sink = RefCell::new(sink);
            all_inputs.push(inputs);
            parts.push((&*budget, move |bytes: &[u8]| (sink.borrow_mut())(bytes), is_step));
        }
        let starts = all_inputs.into_iter().zip(&parts);
        let frames =
            starts.map(|(inputs, (budget, sink, _))| self.start(inputs, budget, Some(sink)));
        let results = run_together(&self.graph, frames.collect()).into_iter().zip(&parts);
        let results = results.map(|(outputs, (budget, _, is_step))| {
            let finish = |(at, output)| match *is_step && at > 0 {
                true => Ok(output),
                false => finish(output, budget),
            };
            outputs?.into_iter().enumerate().map(finish).collect()
        });
        results.collect()
    }

    fn start<'a>(
        &self,
        inputs: Vec<Tensor>,
        budget: &'a Budget,
        samples: SampleSink<'a>,
    ) -> Result<Frame<'a>> {
        let bad_input = |why| ModelError::new(ErrorKind::BadInput, why);
        if inputs.len() != self.inputs.len() {
            let expected = self.inputs.len();
            return Err(bad_input(format!(
                "the model takes {expected} inputs, not {}",
                inputs.len()
            )));
        }
        for (declared, input) in self.inputs.iter().zip(&inputs) {
            let found = input.dtype();
            if let Some(expected) = declared.dtype.filter(|expected| *expected != found) {
                return Err(bad_input(format!(
                    "input {:?} has type {found}, but the model expects {expected}",
                    declared.name
                )));
            }
            if input.rank() > RANK_MAX {
                let rank = input.rank();
                return Err(bad_input(format!(
                    "input {:?} has {rank} axes, at most {RANK_MAX} allowed",
                    declared.name
                )));
            }
        }
        let live_bytes = inputs.iter().map(Tensor::bytes).fold(0, u64::saturating_add);
        budget.claim(live_bytes)?;
        let inputs = inputs.into_iter().map(Some).collect();
        Frame::new(&self.graph, inputs, budget, samples)
    }
}

/// Gives an output the form in which it is the same on every processor.
fn finish(output: Tensor, budget: &Budget) -> Result<Tensor> {
    let output = stacked(output, budget)?;
    budget.charge(output.len() as u64, NAN_MILLIFUEL)?;
    canonicalize_nans(output)
}

/// Builds the main graph, which then has the only references to its weights.
fn build<'m>(
    model: &'m proto::ModelProto,
    weights: Weights,
    limits: &'m Limits,
) -> Result<(Graph, Builder<'m>)> {
    let graph = graph_of(model)?;
    let mut builder = Builder {
        limits,
        functions: Functions::new(&model.functions)?,
        weights,
        opsets: opsets_of(&model.opset_import)?,
        nodes: 0,
        name_visits_left: limits.nodes.saturating_mul(NAMES_PER_NODE),
        bytes: 0,
        folding_fuel_left: limits.folding_fuel,
    };
    let built = builder.build_graph(graph, Vec::new(), 0)?;
    builder.weights = Weights::default();
    Ok((built, builder))
}

/// Reads the declaration of an input or output.
pub(crate) fn value_info_of(value: &proto::ValueInfoProto) -> ValueInfo {
    ValueInfo {
        name: value.name.clone(),
        dtype: element_type_of(value).and_then(|code| Dtype::from_code(code.into())),
        dims: dims_of(value),
    }
}

/// The operator sets that a model or function imports, by domain; unknown domains are left out.
pub(crate) fn opsets_of(imports: &[proto::OperatorSetIdProto]) -> Result<HashMap<Domain, i64>> {
    let mut opsets = HashMap::new();
    for import in imports {
        let Some(domain) = domain_of(&import.domain) else {
            continue;
        };
        let (first, last) = match domain {
            Domain::Onnx => OPSETS,
            Domain::Ml => ML_OPSETS,
            Domain::Microsoft => MICROSOFT_OPSETS,
        };
        let version = import.version;
        if !(first..=last).contains(&version) {
            let why = format!(
                "operator set {version} of {domain:?} (not in the range {first} to {last})"
            );
            return Err(unsupported(why));
        }
        opsets.insert(domain, version);
    }
    Ok(opsets)
}
