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

/// The state of a graph's run while one of its nodes runs.
pub(crate) struct Frame<'a> {
    values: &'a [Option<Tensor>],
    pub(crate) budget: &'a Budget,
    samples: SampleSink<'a>,
}

impl Frame<'_> {
    /// Runs a subgraph of the current node.
    pub(crate) fn run_subgraph(
        &self,
        subgraph: &Subgraph,
        inputs: Vec<Tensor>,
    ) -> Result<Vec<Tensor>> {
        let captured = subgraph.captures.iter().map(|slot| self.values[*slot].clone());
        let mut values: Vec<_> = inputs.into_iter().map(Some).collect();
        values.extend(captured);
        run(&subgraph.graph, values, self.budget, self.samples)
    }
}

/// Runs a graph. `values` fills the first slots: the graph's inputs, then the values that a
/// subgraph captures from the enclosing graph.
///
/// On return, the budget counts the outputs as live, in addition to the memory that was live
/// before the call.
pub(crate) fn run(
    graph: &Graph,
    mut values: Vec<Option<Tensor>>,
    budget: &Budget,
    samples: SampleSink<'_>,
) -> Result<Vec<Tensor>> {
    if values.len() != graph.inputs {
        let why = format!("the graph takes {} inputs, not {}", graph.inputs, values.len());
        return Err(bad_model(why));
    }
    budget.charge(graph.slots as u64, SLOT_MILLIFUEL)?;
    budget.charge(graph.outputs.len() as u64, OUTPUT_MILLIFUEL)?;
    let live_at_start = budget.live_bytes();
    // The caller has counted the values it passes; only outputs of nodes are counted here.
    let mut slot_bytes = vec![0; graph.slots];
    values.resize(graph.slots, None);
    for node in &graph.nodes {
        let live = budget.live_bytes();
        let inputs = node
            .inputs
            .iter()
            .map(|source| source.and_then(|source| read_input(graph, source, &mut values)))
            .collect();
        let frame = Frame { values: &values, budget, samples };
        let outputs = run_node(node, inputs, &frame);
        let describe = || format!("{} {:?}", node.operator.name, node.name);
        let outputs = outputs.map_err(|error| error.at(describe))?;
        let mut live_after = live;
        for (slot, output) in node.outputs.iter().zip(outputs) {
            if let Some(slot) = slot {
                sample(&output, budget, samples)?;
                slot_bytes[*slot] = budget.bytes_of(&output)?;
                live_after += slot_bytes[*slot];
                values[*slot] = Some(output);
            }
        }
        for slot in &node.dead_slots {
            values[*slot] = None;
            live_after -= std::mem::take(&mut slot_bytes[*slot]);
        }
        budget.set_live_bytes(live_after);
    }
    let outputs = outputs_of(graph, &values)?;
    let mut output_bytes = 0_u64;
    for output in &outputs {
        output_bytes = output_bytes.saturating_add(budget.bytes_of(output)?);
    }
    budget.set_live_bytes(live_at_start);
    budget.claim(output_bytes)?;
    Ok(outputs)
}

/// Runs a single node outside of a graph, for constant folding and for a stack.
pub(crate) fn run_alone(
    node: &GraphNode,
    inputs: Vec<Option<Tensor>>,
    budget: &Budget,
) -> Result<Vec<Tensor>> {
    let frame = Frame { values: &[], budget, samples: None };
    run_node(node, inputs, &frame)
}

fn run_node(
    node: &GraphNode,
    inputs: Vec<Option<Tensor>>,
    frame: &Frame<'_>,
) -> Result<Vec<Tensor>> {
    let live = frame.budget.live_bytes();
    let mut call = Call { node, inputs, frame };
    call.charge_inputs()?;
    let outputs = (node.operator.run)(&mut call)?;
    check_outputs(outputs, frame.budget.live_bytes() - live)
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
