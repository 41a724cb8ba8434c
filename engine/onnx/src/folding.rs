//! Constant folding: when a model is loaded, the graph builder runs each node whose inputs are all
//! constants, and replaces it by its outputs. It pays off only for a model that is loaded once and
//! run many times, so it is off by default.

use crate::graph::{Builder, GraphNode, ValueSource};
use crate::kernels::Instructions;
use crate::run::run_alone;
use crate::{Budget, Tensor};

/// Operators whose output shares the elements of their input, so that folding them takes no memory.
const VIEWS: [&str; 5] = ["Flatten", "Identity", "Reshape", "Squeeze", "Unsqueeze"];

impl Builder<'_> {
    /// Computes the outputs of a node whose inputs are all constants, while [`Limits::folding_fuel`] lasts.
    ///
    /// Returns `None` if the node has other inputs or subgraphs, is random or fails, if fuel or
    /// memory run out, or if the processor lacks the required vector instructions. The node then
    /// stays in the graph, and any error is reported at run time.
    ///
    /// [`Limits::folding_fuel`]: crate::Limits::folding_fuel
    pub(crate) fn fold_node(
        &mut self,
        node: &GraphNode,
        constants: &[Tensor],
    ) -> Option<Vec<Tensor>> {
        let has_subgraphs = node.attributes.subgraphs().next().is_some();
        // Random operators must return different numbers in each iteration of a loop.
        let is_random = node.operator.name.starts_with("Random");
        let can_fold = !has_subgraphs && !is_random && Instructions::available().next().is_some();
        if self.folding_fuel_left == 0 || !can_fold {
            return None;
        }
        // An omitted input gives `Some(None)`. A non-constant input gives `None`, which prevents
        // folding.
        let constant = |source: &Option<ValueSource>| match source {
            Some(ValueSource::Constant(at)) => Some(Some(constants[*at].clone())),
            Some(_) => None,
            None => Some(None),
        };
        let inputs = node.inputs.iter().map(constant).collect::<Option<Vec<_>>>()?;
        let memory = self.limits.folding_memory.min(self.limits.memory).saturating_sub(self.bytes);
        let viewed = inputs.iter().flatten().next().filter(|_| VIEWS.contains(&node.operator.name));
        let viewed = viewed.map(|input| input.data().address());
        let memory = if viewed.is_some() { self.limits.memory } else { memory };
        let budget = Budget::new(self.folding_fuel_left, memory);
        let outputs = run_alone(node, inputs, &budget);
        self.folding_fuel_left = self.folding_fuel_left.saturating_sub(budget.fuel_used());
        let outputs = outputs.ok()?;
        // Folding must define every output that the node names.
        if outputs.len() < node.outputs.len() {
            return None;
        }
        let new = outputs.iter().filter(|output| Some(output.data().address()) != viewed);
        self.claim(new.map(Tensor::bytes).sum()).ok()?;
        Some(outputs)
    }
}
