//! Finds the value names that nodes and subgraphs read, and sorts nodes topologically.
//!
//! The graph builder uses both when it loads a model. Visited names are counted against a limit, so
//! that a hostile file cannot make loading slow.

use std::collections::{BTreeSet, HashMap};

use crate::error::{ErrorKind, ModelError, Result};
use crate::proto;

/// Loading a model may visit at most `limits.nodes * NAMES_PER_NODE` value names in total.
///
/// The names in a subgraph are visited again for every enclosing graph, and those in a function for every call.
/// Without a limit, a file of a megabyte could take many seconds to load.
pub(crate) const NAMES_PER_NODE: usize = 64;

/// Subtracts `names` from `visits_left`, the remaining budget of name visits; fails if it is
/// exceeded.
pub(crate) fn count_names(visits_left: &mut usize, names: usize) -> Result<()> {
    let rest = visits_left.checked_sub(names);
    *visits_left = rest.ok_or_else(|| {
        let why = "subgraphs and function calls reference too many names";
        ModelError::new(ErrorKind::LimitExceeded, why)
    })?;
    Ok(())
}

/// Adds to `free` the names that a graph uses but does not define. `nesting` is the number of graph levels still
/// allowed, and `visits_left` the number of names that may still be visited.
pub(crate) fn free_names<'m>(
    graph: &'m proto::GraphProto,
    nesting: usize,
    visits_left: &mut usize,
    free: &mut BTreeSet<&'m str>,
) -> Result<()> {
    let nesting = nesting
        .checked_sub(1)
        .ok_or_else(|| ModelError::new(ErrorKind::LimitExceeded, "graphs are nested too deep"))?;
    let inputs = graph.input.iter().map(|input| input.name.as_str());
    let constants = graph.initializer.iter().map(|constant| constant.name.as_str());
    let written = graph.node.iter().flat_map(|node| &node.output);
    let defined: BTreeSet<&str> =
        inputs.chain(constants).chain(written.map(String::as_str)).collect();
    let mut read: BTreeSet<&str> = BTreeSet::new();
    for node in &graph.node {
        read.extend(names_read(node, nesting, visits_left)?);
    }
    read.extend(graph.output.iter().map(|output| output.name.as_str()));
    count_names(visits_left, defined.len() + read.len())?;
    free.extend(read.difference(&defined));
    Ok(())
}

/// The names that a node and the graphs within it read.
fn names_read<'m>(
    node: &'m proto::NodeProto,
    nesting: usize,
    visits_left: &mut usize,
) -> Result<BTreeSet<&'m str>> {
    count_names(visits_left, node.input.len())?;
    let inputs = node.input.iter().map(String::as_str);
    let mut read: BTreeSet<&str> = inputs.filter(|name| !name.is_empty()).collect();
    let graphs = node.attribute.iter().filter_map(|it| it.g.as_ref());
    for graph in graphs {
        free_names(graph, nesting, visits_left, &mut read)?;
    }
    Ok(read)
}

/// Sorts the nodes topologically: each comes after those whose outputs it reads.
///
/// The standard requires this order, but some converters violate it. Nodes that are already sorted keep their order. A
/// cycle is not reported here: building the graph fails later on an undefined name.
pub(crate) fn sorted_topologically<'m>(
    nodes: &'m [proto::NodeProto],
    nesting: usize,
    visits_left: &mut usize,
) -> Result<Vec<&'m proto::NodeProto>> {
    let outputs = nodes
        .iter()
        .enumerate()
        .flat_map(|(at, node)| node.output.iter().map(move |name| (name, at)));
    let producers: HashMap<&str, usize> = outputs.map(|(name, at)| (name.as_str(), at)).collect();
    let mut ordered = Vec::with_capacity(nodes.len());
    let mut entered = vec![false; nodes.len()];
    let mut done = vec![false; nodes.len()];
    // Depth-first search without recursion. A node is popped twice: first to push the nodes that it
    // depends on, then to be appended to `ordered`.
    let mut stack = Vec::new();
    for first in 0..nodes.len() {
        stack.push(first);
        while let Some(at) = stack.pop() {
            if done[at] {
                continue;
            }
            if entered[at] {
                done[at] = true;
                ordered.push(&nodes[at]);
                continue;
            }
            entered[at] = true;
            stack.push(at);
            let read = names_read(&nodes[at], nesting, visits_left)?;
            let dependencies = read.iter().filter_map(|name| producers.get(name).copied());
            stack.extend(dependencies.filter(|at| !entered[*at]));
        }
    }
    Ok(ordered)
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{graph, model, node, tensor};
    use crate::{Budget, Dtype, proto};

    fn run(nodes: Vec<proto::NodeProto>) -> Result<Vec<f32>, ErrorKind> {
        let run = |model: crate::Model| {
            let inputs = vec![tensor(&[1], [1.0_f32])];
            model.run(inputs, &mut Budget::new(1 << 30, 1 << 30))
        };
        let outputs =
            model(graph("x", nodes, "y"), Vec::new()).and_then(run).map_err(|error| error.kind)?;
        Ok(outputs[0].elements().unwrap().to_vec())
    }

    #[test]
    fn unsorted_nodes_are_sorted() {
        let mut branch = graph("", vec![node("Neg").wired("b", "c")], "c");
        branch.input.clear();
        let choice = node("If").graph("then_branch", branch.clone());
        let unsorted = vec![
            choice.graph("else_branch", branch).wired("cond", "y"),
            node("Cast").int("to", Dtype::Bool.code()).wired("x", "cond"),
            node("Add").wired("a x", "b"),
            node("Add").wired("x x", "a"),
        ];
        assert_eq!(run(unsorted), Ok(vec![-3.0]));
    }

    #[test]
    fn name_visits_in_nested_graphs_are_limited() {
        let branch = |node: proto::NodeProto| {
            let mut branch = graph("", vec![node], "y");
            branch.input.clear();
            branch
        };
        let mut nested = node("Sum").wired(&"x ".repeat(100_000), "y");
        for _ in 0..6 {
            let other = branch(node("Neg").wired("x", "y"));
            let choice = node("If").graph("then_branch", branch(nested));
            nested = choice.graph("else_branch", other).wired("cond", "y");
        }
        let result = model(graph("cond x", vec![nested], "y"), Vec::new());
        assert_eq!(result.unwrap_err().kind, ErrorKind::LimitExceeded);
    }

    #[test]
    fn cycles_are_rejected() {
        let cycle = vec![node("Add").wired("x b", "y"), node("Neg").wired("y", "b")];
        assert_eq!(run(cycle), Err(ErrorKind::BadModel));
    }
}
