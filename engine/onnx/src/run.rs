//! The interpreter: runs the nodes of a graph in order, within the [`Budget`].
//!
//! Inputs and node outputs are stored in numbered slots, which `graph` assigns at load time. A slot
//! is freed after its last reader has run. The budget's live bytes are recomputed after each node,
//! which releases the node's scratch memory.

use crate::Tensor;
use crate::budget::{Budget, MILLIFUEL};
use crate::call::Call;
use crate::error::{ErrorKind, ModelError, Result, bad_model};
use crate::graph::{Graph, GraphNode, Subgraph, ValueSource};
use crate::samples::{SampleSink, sample};

/// Maximum number of axes of a tensor.
pub(crate) const RANK_MAX: usize = 8;

/// Price per value slot, charged each time a graph runs: a large subgraph in a loop sets up its slots every time.
const SLOT_MILLIFUEL: u64 = 20 * MILLIFUEL;

/// Price per output of a graph, for copying its shape and freeing it. A graph can return one value many times.
const OUTPUT_MILLIFUEL: u64 = 40 * MILLIFUEL;

/// The state of a graph's run. A node's operator gets it for the budget, and to run subgraphs.
pub(crate) struct Frame<'a> {
    values: Vec<Option<Tensor>>,
    /// What is counted for each slot. The caller has counted the values it passes, so these are outputs of nodes.
    slot_bytes: Vec<u64>,
    live_at_start: u64,
    /// The live bytes between two nodes.
    live_bytes: u64,
    pub(crate) budget: &'a Budget,
    samples: SampleSink<'a>,
}

impl<'a> Frame<'a> {
    /// `values` fills the first slots: the graph's inputs, then the values that a subgraph captures from the
    /// enclosing graph.
    pub(crate) fn new(
        graph: &Graph,
        mut values: Vec<Option<Tensor>>,
        budget: &'a Budget,
        samples: SampleSink<'a>,
    ) -> Result<Self> {
        if values.len() != graph.inputs {
            let why = format!("the graph takes {} inputs, not {}", graph.inputs, values.len());
            return Err(bad_model(why));
        }
        budget.charge(graph.slots as u64, SLOT_MILLIFUEL)?;
        budget.charge(graph.outputs.len() as u64, OUTPUT_MILLIFUEL)?;
        values.resize(graph.slots, None);
        let live_bytes = budget.live_bytes();
        let slot_bytes = vec![0; graph.slots];
        Ok(Self { values, slot_bytes, live_at_start: live_bytes, live_bytes, budget, samples })
    }

    /// The frame for a subgraph of the current node.
    pub(crate) fn enter(&self, subgraph: &Subgraph, inputs: Vec<Tensor>) -> Result<Self> {
        let captured = subgraph.captures.iter().map(|slot| self.values[*slot].clone());
        let values = inputs.into_iter().map(Some).chain(captured).collect();
        Self::new(&subgraph.graph, values, self.budget, self.samples)
    }

    /// Runs all nodes, and returns the outputs.
    pub(crate) fn run(mut self, graph: &Graph) -> Result<Vec<Tensor>> {
        self.run_nodes(graph, &graph.nodes)?;
        self.finish(graph)
    }

    pub(crate) fn run_nodes(&mut self, graph: &Graph, nodes: &[GraphNode]) -> Result<()> {
        nodes.iter().try_for_each(|node| {
            let inputs = self.take_inputs(graph, node);
            let outputs = run_node(node, inputs, self);
            self.store(node, outputs)
        })
    }

    pub(crate) fn take_inputs(&mut self, graph: &Graph, node: &GraphNode) -> Vec<Option<Tensor>> {
        let read = |source: &Option<_>| read_input(graph, (*source)?, &mut self.values);
        node.inputs.iter().map(read).collect()
    }

    /// Ends a node: samples and keeps its outputs, and frees what nothing reads after it.
    pub(crate) fn store(&mut self, node: &GraphNode, outputs: Result<Vec<Tensor>>) -> Result<()> {
        let claimed = self.budget.live_bytes().saturating_sub(self.live_bytes);
        let outputs = outputs.and_then(|outputs| check_outputs(outputs, claimed));
        let describe = || format!("{} {:?}", node.operator.name, node.name);
        let outputs = outputs.map_err(|error| error.at(describe))?;
        for (slot, output) in node.outputs.iter().zip(outputs) {
            if let Some(slot) = slot {
                sample(&output, self.budget, self.samples)?;
                self.slot_bytes[*slot] = self.budget.bytes_of(&output)?;
                self.live_bytes += self.slot_bytes[*slot];
                self.values[*slot] = Some(output);
            }
        }
        for slot in &node.dead_slots {
            self.values[*slot] = None;
            self.live_bytes -= std::mem::take(&mut self.slot_bytes[*slot]);
        }
        self.budget.set_live_bytes(self.live_bytes);
        Ok(())
    }

    /// Returns the outputs. The budget counts them as live, in addition to the memory that was live before the run.
    pub(crate) fn finish(self, graph: &Graph) -> Result<Vec<Tensor>> {
        let outputs = outputs_of(graph, &self.values)?;
        let mut output_bytes = 0_u64;
        for output in &outputs {
            output_bytes = output_bytes.saturating_add(self.budget.bytes_of(output)?);
        }
        self.budget.set_live_bytes(self.live_at_start);
        self.budget.claim(output_bytes)?;
        Ok(outputs)
    }
}

/// Runs a single node outside of a graph, for constant folding and for a stack.
pub(crate) fn run_alone(
    node: &GraphNode,
    inputs: Vec<Option<Tensor>>,
    budget: &Budget,
) -> Result<Vec<Tensor>> {
    let live_bytes = budget.live_bytes();
    let frame = Frame {
        values: Vec::new(),
        slot_bytes: Vec::new(),
        live_at_start: live_bytes,
        live_bytes,
        budget,
        samples: None,
    };
    let outputs = run_node(node, inputs, &frame)?;
    check_outputs(outputs, budget.live_bytes() - live_bytes)
}

fn run_node(
    node: &GraphNode,
    inputs: Vec<Option<Tensor>>,
    frame: &Frame<'_>,
) -> Result<Vec<Tensor>> {
    let mut call = Call { node, inputs, frame };
    call.charge_inputs()?;
    (node.operator.run)(&mut call)
}

fn outputs_of(graph: &Graph, values: &[Option<Tensor>]) -> Result<Vec<Tensor>> {
    let outputs = graph.outputs.iter().map(|source| match source {
        ValueSource::Constant(at) => Ok(graph.constants[*at].clone()),
        ValueSource::Slot(slot) | ValueSource::LastRead(slot) => {
            let value = values[*slot].clone();
            value.ok_or_else(|| bad_model("an output of the graph was not computed"))
        }
    });
    outputs.collect()
}

/// Fetches an input of a node. The last reader moves the tensor out of its slot, so that the
/// operator can overwrite it in place.
pub(crate) fn read_input(
    graph: &Graph,
    source: ValueSource,
    values: &mut [Option<Tensor>],
) -> Option<Tensor> {
    match source {
        ValueSource::Constant(at) => Some(graph.constants[at].clone()),
        ValueSource::Slot(slot) => values[slot].clone(),
        ValueSource::LastRead(slot) => values[slot].take(),
    }
}

/// Fails if an output has more than [`RANK_MAX`] axes. Debug builds also assert that the operator
/// reserved its outputs: they must fit in the `claimed` bytes.
fn check_outputs(outputs: Vec<Tensor>, claimed: u64) -> Result<Vec<Tensor>> {
    let produced = outputs.iter().map(|output| output.len() as u64 * output.dtype().width() as u64);
    debug_assert!(produced.sum::<u64>() <= claimed, "an output was not reserved in the budget");
    match outputs.iter().find(|output| output.rank() > RANK_MAX) {
        Some(output) => {
            let why = format!("an output has {} axes, at most {RANK_MAX} allowed", output.rank());
            Err(ModelError::new(ErrorKind::LimitExceeded, why))
        }
        None => Ok(outputs),
    }
}
