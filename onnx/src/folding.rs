//! Constant folding: runs the nodes that depend on constants alone once, when a model is loaded.

use crate::graph::{Builder, Node, ValueSource};
use crate::kernels::Instructions;
use crate::run::run_alone;
use crate::{Budget, Tensor};

impl Builder<'_> {
    /// Computes the outputs of a node whose inputs are all constants, while [`Limits::folding_fuel`] lasts.
    ///
    /// Returns `None` if the node fails, fuel or memory run out, or the processor lacks the required vector
    /// instructions. The node then stays in the graph, and any error is reported at run time.
    ///
    /// [`Limits::folding_fuel`]: crate::Limits::folding_fuel
    pub(crate) fn folded(&mut self, node: &Node, constants: &[Tensor]) -> Option<Vec<Tensor>> {
        let has_subgraphs = node.attributes.subgraphs().next().is_some();
        // Random operators must return different numbers in each iteration of a loop.
        let is_random = node.operator.name.starts_with("Random");
        let runs = !has_subgraphs && !is_random && Instructions::available().next().is_some();
        if self.fuel == 0 || !runs {
            return None;
        }
        let constant = |source: &Option<ValueSource>| match source {
            Some(ValueSource::Constant(at)) => Some(Some(constants[*at].clone())),
            Some(_) => None,
            None => Some(None),
        };
        let inputs = node.inputs.iter().map(constant);
        let inputs = inputs.collect::<Option<Vec<_>>>()?;
        let memory = self.limits.memory.saturating_sub(self.bytes);
        let budget = Budget::new(self.fuel, memory);
        let outputs = run_alone(node, inputs, &budget);
        self.fuel = self.fuel.saturating_sub(budget.fuel_used());
        let outputs = outputs.ok()?;
        if outputs.len() < node.outputs.len() {
            return None;
        }
        self.claim(outputs.iter().map(Tensor::bytes).sum()).ok()?;
        Some(outputs)
    }
}
