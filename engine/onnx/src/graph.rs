//! Builds the executable graph from a decoded file. Value names are resolved to slots (indices into the array of a
//! run's values), and operator names to rows of the operator table.

use std::collections::{BTreeSet, HashMap};

use palisade_onnx_format::inputs_of;

use crate::attributes::{AttributeValue, Attributes, find_spec, read_value};
use crate::constant::is_4_bit;
use crate::error::{ErrorKind, ModelError, Result, bad_model, unsupported};
use crate::function::{Function, Functions};
use crate::model::value_info_of;
use crate::names::{free_names, sorted_topologically};
use crate::operator::{Domain, Kind, Operator, Prepared};
use crate::ops::{constant_of, operator_of};
use crate::weights::Weights;
use crate::{Limits, Tensor, ValueInfo, proto};

/// Operators that may read 4-bit constants (`INT4`, `UINT4`), because their outputs never take that type.
const READERS_OF_4_BIT: [&str; 4] = ["Cast", "DequantizeLinear", "GatherBlockQuantized", "Shape"];

/// Where a node's input or a graph's output is read from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ValueSource {
    /// An index into [`Graph::constants`].
    Constant(usize),
    /// A slot that an input or an earlier node fills.
    Slot(usize),
    /// A slot that nothing reads afterwards, so the value can be overwritten.
    LastRead(usize),
}

/// A node of the executable graph, with its operator, attributes and slots resolved.
#[derive(Debug)]
pub(crate) struct GraphNode {
    pub(crate) operator: &'static Operator,
    pub(crate) name: String,
    /// The node's position in the whole model, in build order. It seeds random operators.
    pub(crate) number: u64,
    /// The operator set that the model uses for the operator's domain.
    pub(crate) opset: i64,
    pub(crate) attributes: Attributes,
    /// The data that the operator's `prepare` or `pack` derived from the node at load time.
    pub(crate) prepared: Prepared,
    pub(crate) inputs: Vec<Option<ValueSource>>,
    /// The slot of each output; `None` if the node leaves the output unnamed.
    pub(crate) outputs: Vec<Option<usize>>,
    /// Slots that are freed after this node, because no later node or graph output reads them.
    pub(crate) dead_slots: Vec<usize>,
}

/// Nodes in the order in which they run.
#[derive(Debug, Default)]
pub(crate) struct Graph {
    pub(crate) nodes: Vec<GraphNode>,
    pub(crate) constants: Vec<Tensor>,
    /// How many slots are filled before the first node runs: inputs in order, then captured values.
    pub(crate) inputs: usize,
    /// The total number of slots that a run needs.
    pub(crate) slots: usize,
    pub(crate) outputs: Vec<ValueSource>,
}

/// A graph that is an attribute of a node, and the slots of the outer graph that it captures.
#[derive(Debug)]
pub(crate) struct Subgraph {
    pub(crate) graph: Graph,
    pub(crate) captures: Vec<usize>,
    /// Inputs and outputs as the file declares them.
    pub(crate) inputs: Vec<ValueInfo>,
    pub(crate) outputs: Vec<ValueInfo>,
}

/// A value of the outer graph that a subgraph reads.
pub(crate) struct Captured<'a> {
    name: &'a str,
    /// The tensor if the value is a constant; `None` if it is computed at run time.
    constant: Option<Tensor>,
    /// Whether the constant has 4-bit elements in the file.
    four_bit: bool,
}

/// Builds graphs from decoded messages and enforces the limits.
pub(crate) struct Builder<'m> {
    pub(crate) limits: &'m Limits,
    pub(crate) functions: Functions<'m>,
    pub(crate) weights: Weights,
    pub(crate) opsets: HashMap<Domain, i64>,
    /// Nodes added so far, including those of subgraphs and inlined functions.
    pub(crate) nodes: usize,
    /// Remaining budget of name visits, which bounds load time, see [`count_names`](crate::names::count_names).
    pub(crate) name_visits_left: usize,
    /// Bytes counted so far: constants (packed or not), attributes and inlined function bodies.
    pub(crate) bytes: u64,
    /// The unused part of [`Limits::folding_fuel`].
    pub(crate) folding_fuel_left: u64,
}

/// A graph under construction and the names defined so far.
pub(crate) struct Scope {
    graph: Graph,
    pub(crate) names: HashMap<String, ValueSource>,
    /// Indices of the constants that have 4 bits in the file. They are stored as i8, so no output may take their type.
    four_bit_constants: BTreeSet<usize>,
}

impl Scope {
    pub(crate) fn define(&mut self, name: &str, source: ValueSource) -> Result<()> {
        match self.names.insert(name.to_owned(), source) {
            Some(_) => Err(bad_model(format!("{name:?} is defined more than once"))),
            None => Ok(()),
        }
    }

    fn add_constant(&mut self, name: &str, tensor: Tensor, four_bit: bool) -> Result<()> {
        if four_bit {
            self.four_bit_constants.insert(self.graph.constants.len());
        }
        self.graph.constants.push(tensor);
        self.define(name, ValueSource::Constant(self.graph.constants.len() - 1))
    }

    fn add_slot(&mut self, name: &str) -> Result<usize> {
        let slot = self.graph.slots;
        self.graph.slots += 1;
        self.define(name, ValueSource::Slot(slot))?;
        Ok(slot)
    }

    fn is_4_bit(&self, source: ValueSource) -> bool {
        matches!(source, ValueSource::Constant(at) if self.four_bit_constants.contains(&at))
    }

    /// Fails if the node reads a 4-bit constant and could pass its type on to an output.
    fn check_4_bit_inputs(&self, node: &GraphNode) -> Result<()> {
        let mut inputs = node.inputs.iter().flatten();
        match inputs.any(|source| self.is_4_bit(*source)) {
            true if !READERS_OF_4_BIT.contains(&node.operator.name) => Err(unsupported_4_bit()),
            _ => Ok(()),
        }
    }

    pub(crate) fn resolve(&self, name: &str) -> Result<ValueSource> {
        let source = self.names.get(name).copied();
        source.ok_or_else(|| bad_model(format!("{name:?} is used before it is defined")))
    }
}

impl Builder<'_> {
    /// Builds a graph; `captured` are the outer values that a subgraph reads.
    pub(crate) fn build_graph(
        &mut self,
        proto: &proto::GraphProto,
        captured: Vec<Captured<'_>>,
        depth: usize,
    ) -> Result<Graph> {
        if depth > self.limits.nesting {
            let why = format!("graphs are nested more than {} deep", self.limits.nesting);
            return Err(ModelError::new(ErrorKind::LimitExceeded, why));
        }
        if !proto.sparse_initializer.is_empty() {
            return Err(unsupported("sparse_initializer"));
        }
        let mut scope = Scope {
            graph: Graph::default(),
            names: HashMap::new(),
            four_bit_constants: BTreeSet::new(),
        };
        for input in inputs_of(proto) {
            scope.add_slot(&input.name)?;
        }
        for value in captured {
            match value.constant {
                Some(tensor) => scope.add_constant(value.name, tensor, value.four_bit)?,
                None => drop(scope.add_slot(value.name)?),
            }
        }
        scope.graph.inputs = scope.graph.slots;
        for constant in &proto.initializer {
            let (tensor, bytes) = self.weights.tensor(constant)?;
            self.claim(bytes)?;
            scope.add_constant(&constant.name, tensor, is_4_bit(constant))?;
        }
        let nesting = self.limits.nesting;
        for node in sorted_topologically(&proto.node, nesting, &mut self.name_visits_left)? {
            let describe = || format!("{} {:?}", node.op_type, node.name);
            self.add_node(&mut scope, node, depth).map_err(|error| error.at(describe))?;
        }
        let outputs = proto
            .output
            .iter()
            .map(|output| scope.resolve(&output.name))
            .collect::<Result<Vec<_>>>()?;
        if outputs.iter().any(|source| scope.is_4_bit(*source)) {
            return Err(unsupported_4_bit());
        }
        scope.graph.outputs = outputs;
        mark_last_reads(&mut scope.graph);
        Ok(scope.graph)
    }

    /// Counts memory that the loaded model keeps; fails if [`Limits::memory`] is exceeded.
    pub(crate) fn claim(&mut self, bytes: u64) -> Result<()> {
        let bytes = self.bytes.saturating_add(bytes);
        if bytes > self.limits.memory {
            let why =
                format!("constants and attributes take more than {} bytes", self.limits.memory);
            return Err(ModelError::new(ErrorKind::LimitExceeded, why));
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Adds a node to the graph: a constant, the body of a function, or an operator.
    pub(crate) fn add_node(
        &mut self,
        scope: &mut Scope,
        proto: &proto::NodeProto,
        depth: usize,
    ) -> Result<()> {
        self.nodes += 1;
        if self.nodes > self.limits.nodes {
            let why = format!("the model has more than {} nodes", self.limits.nodes);
            return Err(ModelError::new(ErrorKind::LimitExceeded, why));
        }
        if let Some(function) = self.functions.find(proto) {
            return self.inline(scope, proto, function, depth);
        }
        let (operator, opset) = self.find_operator(proto)?;
        let attributes = self.read_attributes(scope, proto, operator, opset, depth)?;
        if operator.name == "Constant" {
            let [name] = proto.output.as_slice() else {
                return Err(bad_model("a Constant node must have one output"));
            };
            let mut tensors = proto.attribute.iter().flat_map(|attribute| &attribute.t);
            let four_bit = tensors.any(is_4_bit);
            return scope.add_constant(name, constant_of(&attributes)?, four_bit);
        }
        if let Some(expand) = operator.expand {
            let body = expand(proto, &attributes)?;
            return self.inline(scope, proto, Function::new(&body), depth);
        }
        let inputs =
            inputs_within(proto, operator.inputs.1).iter().map(|name| match name.as_str() {
                "" => Ok(None),
                name => scope.resolve(name).map(Some),
            });
        let inputs = inputs.collect::<Result<_>>()?;
        // Slot 0 is a placeholder; the real slots are assigned below unless the node is folded.
        let outputs = proto.output.iter().map(|name| (!name.is_empty()).then_some(0));
        let mut node = GraphNode {
            operator,
            name: proto.name.clone(),
            number: self.nodes as u64,
            opset,
            attributes,
            prepared: None,
            inputs,
            outputs: outputs.collect(),
            dead_slots: Vec::new(),
        };
        scope.check_4_bit_inputs(&node)?;
        operator.check.map_or(Ok(()), |check| check(&node))?;
        if let Some(prepare) = operator.prepare {
            node.prepared = prepare(&node)?;
            if operator.codec.is_some() {
                // Their bytes stay counted, in place of what was built from them.
                node.attributes = Attributes::default();
            }
        }
        if let Some(outputs) = self.fold_node(&node, &scope.graph.constants) {
            let mut named = proto.output.iter().zip(outputs);
            return named.try_for_each(|(name, output)| match name.as_str() {
                "" => Ok(()),
                name => scope.add_constant(name, output, false),
            });
        }
        for (slot, name) in node.outputs.iter_mut().zip(&proto.output) {
            if let Some(slot) = slot {
                *slot = scope.add_slot(name)?;
            }
        }
        scope.graph.nodes.push(node);
        Ok(())
    }

    /// Finds a node's operator and operator set, and checks the number of its inputs and outputs.
    fn find_operator(&self, proto: &proto::NodeProto) -> Result<(&'static Operator, i64)> {
        let domain = domain_of(&proto.domain).ok_or_else(|| {
            unsupported(format!("the domain {:?} of {}", proto.domain, proto.op_type))
        })?;
        let opset = *self.opsets.get(&domain).ok_or_else(|| {
            bad_model(format!("no operator set is imported for {:?}", proto.domain))
        })?;
        let operator = operator_of(domain, &proto.op_type, opset)
            .ok_or_else(|| unsupported(format!("{} of operator set {opset}", proto.op_type)))?;
        let (min, max) = operator.inputs;
        let inputs = inputs_within(proto, max).len();
        let outputs = proto.output.len();
        if inputs > max || inputs < min || outputs > operator.outputs {
            let why = format!("wrong number of inputs ({inputs}) or outputs ({outputs})");
            return Err(bad_model(why));
        }
        Ok((operator, opset))
    }

    fn read_attributes(
        &mut self,
        scope: &Scope,
        proto: &proto::NodeProto,
        operator: &'static Operator,
        opset: i64,
        depth: usize,
    ) -> Result<Attributes> {
        let mut attributes = Attributes::default();
        for attribute in &proto.attribute {
            let spec = find_spec(operator.attributes, attribute, opset)?;
            if operator.name != "Constant" && attribute.t.as_ref().is_some_and(is_4_bit) {
                return Err(unsupported_4_bit());
            }
            let (value, bytes) = match (&attribute.g, spec.kind) {
                (Some(graph), Kind::Graph) => (self.build_subgraph(scope, graph, depth + 1)?, 0),
                _ => read_value(attribute, spec.kind, &mut self.weights)?,
            };
            self.claim(bytes)?;
            attributes.insert(spec.name, value)?;
        }
        Ok(attributes)
    }

    /// Builds a graph attribute. Every name that it reads but does not define is captured from
    /// `scope`, either as a constant or as a slot that is copied at run time.
    fn build_subgraph(
        &mut self,
        scope: &Scope,
        proto: &proto::GraphProto,
        depth: usize,
    ) -> Result<AttributeValue> {
        let mut free = BTreeSet::new();
        let nesting = self.limits.nesting;
        free_names(proto, nesting, &mut self.name_visits_left, &mut free)?;
        let mut slots = Vec::new();
        let mut captured = Vec::new();
        for name in free {
            let source = scope.resolve(name)?;
            let constant = match source {
                ValueSource::Constant(at) => Some(scope.graph.constants[at].clone()),
                ValueSource::Slot(slot) | ValueSource::LastRead(slot) => {
                    slots.push(slot);
                    None
                }
            };
            captured.push(Captured { name, constant, four_bit: scope.is_4_bit(source) });
        }
        let graph = self.build_graph(proto, captured, depth)?;
        Ok(AttributeValue::Graph(Box::new(Subgraph {
            graph,
            captures: slots,
            inputs: proto.input.iter().map(value_info_of).collect(),
            outputs: proto.output.iter().map(value_info_of).collect(),
        })))
    }
}

fn unsupported_4_bit() -> ModelError {
    unsupported("an output or attribute of type INT4 or UINT4")
}

/// A node's inputs, truncated to `max` if all further names are empty. Exporters write empty names
/// for inputs that only newer versions of an operator have.
pub(crate) fn inputs_within(node: &proto::NodeProto, max: usize) -> &[String] {
    let (within, excess) = node.input.split_at(max.min(node.input.len()));
    match excess.iter().all(String::is_empty) {
        true => within,
        false => &node.input,
    }
}

/// The domain of this name; `None` if the engine supports none of its operators.
pub(crate) fn domain_of(name: &str) -> Option<Domain> {
    match name {
        "" | "ai.onnx" => Some(Domain::Onnx),
        "ai.onnx.ml" => Some(Domain::Ml),
        "com.microsoft" => Some(Domain::Microsoft),
        _ => None,
    }
}

/// Liveness analysis: walks the nodes backwards and marks, for each, the slots that nothing reads
/// after it and the inputs that it may overwrite.
fn mark_last_reads(graph: &mut Graph) {
    let mut is_live = vec![false; graph.slots];
    for output in &graph.outputs {
        if let ValueSource::Slot(slot) = output {
            is_live[*slot] = true;
        }
    }
    // Counts the current node's uses of each slot. A use of a slot that is already live counts
    // double, so a count of 1 means that the node uses the slot once and nothing reads it later.
    let mut touches = vec![0_usize; graph.slots];
    for node in graph.nodes.iter_mut().rev() {
        let inputs = node.inputs.iter().flatten().filter_map(|source| match source {
            ValueSource::Slot(slot) => Some(*slot),
            _ => None,
        });
        let subgraphs = node.attributes.subgraphs();
        let captured = subgraphs.flat_map(|graph| graph.captures.iter().copied());
        let outputs = node.outputs.iter().flatten().copied();
        let touched: Vec<usize> = inputs.chain(captured).chain(outputs).collect();
        for slot in &touched {
            let was_live = std::mem::replace(&mut is_live[*slot], true);
            touches[*slot] += if was_live { 2 } else { 1 };
            if !was_live {
                node.dead_slots.push(*slot);
            }
        }
        for input in node.inputs.iter_mut().flatten() {
            if let ValueSource::Slot(slot) = *input
                && touches[slot] == 1
            {
                *input = ValueSource::LastRead(slot);
            }
        }
        for slot in touched {
            touches[slot] = 0;
        }
    }
}
