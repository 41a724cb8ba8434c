//! Finds the value names that nodes and subgraphs read, and sorts nodes topologically.

use std::collections::{BTreeSet, HashMap};

use crate::error::{ErrorKind, ModelError, Result};
use crate::proto;

/// Loading a model may visit at most `limits.nodes * NAMES_PER_NODE` value names in total.
///
/// The names in a subgraph are visited again for every enclosing graph, and those in a function for every call.
/// Without a limit, a file of a megabyte could take many seconds to load.
pub(crate) const NAMES_PER_NODE: usize = 64;

/// Subtracts `names` from `left`, the remaining budget of name visits; fails if it is exceeded.
pub(crate) fn count_names(left: &mut usize, names: usize) -> Result<()> {
    let rest = left.checked_sub(names);
    *left = rest.ok_or_else(|| {
        let why = "graphs within graphs and functions repeat too many names";
        ModelError::new(ErrorKind::LimitExceeded, why)
    })?;
    Ok(())
}

/// Adds to `free` the names that a graph uses but does not define. `nesting` is the number of graph levels still
/// allowed, and `left` the number of names that may still be visited.
pub(crate) fn free_names<'m>(
    graph: &'m proto::Graph,
    nesting: usize,
    left: &mut usize,
    free: &mut BTreeSet<&'m str>,
) -> Result<()> {
    let nesting = nesting
        .checked_sub(1)
        .ok_or_else(|| ModelError::new(ErrorKind::LimitExceeded, "graphs are nested too deep"))?;
    let inputs = graph.input.iter().map(|input| input.name.as_str());
    let constants = graph
        .initializer
        .iter()
        .map(|constant| constant.name.as_str());
    let written = graph.node.iter().flat_map(|node| &node.output);
    let own = inputs.chain(constants).chain(written.map(String::as_str));
    let own: BTreeSet<&str> = own.collect();
    let mut read: BTreeSet<&str> = BTreeSet::new();
    for node in &graph.node {
        read.extend(names_read(node, nesting, left)?);
    }
    read.extend(graph.output.iter().map(|output| output.name.as_str()));
    count_names(left, own.len() + read.len())?;
    free.extend(read.difference(&own));
    Ok(())
}

/// The names that a node and the graphs within it read.
fn names_read<'m>(
    node: &'m proto::Node,
    nesting: usize,
    left: &mut usize,
) -> Result<BTreeSet<&'m str>> {
    count_names(left, node.input.len())?;
    let inputs = node.input.iter().map(String::as_str);
    let mut read: BTreeSet<&str> = inputs.filter(|name| !name.is_empty()).collect();
    let graphs = node.attribute.iter().filter_map(|it| it.g.as_ref());
    for graph in graphs {
        free_names(graph, nesting, left, &mut read)?;
    }
    Ok(read)
}

/// Sorts the nodes topologically: each comes after those whose outputs it reads.
///
/// The standard requires this order, but some converters violate it. Nodes that are already sorted keep their order. A
/// cycle is not reported here: building the graph fails later on an undefined name.
pub(crate) fn in_order<'m>(
    nodes: &'m [proto::Node],
    nesting: usize,
    left: &mut usize,
) -> Result<Vec<&'m proto::Node>> {
    let outputs = nodes.iter().enumerate();
    let outputs = outputs.flat_map(|(at, node)| node.output.iter().map(move |name| (name, at)));
    let writers: HashMap<&str, usize> = outputs.map(|(name, at)| (name.as_str(), at)).collect();
    let mut ordered = Vec::with_capacity(nodes.len());
    let (mut begun, mut done) = (vec![false; nodes.len()], vec![false; nodes.len()]);
    let mut waiting = Vec::new();
    for first in 0..nodes.len() {
        waiting.push(first);
        while let Some(at) = waiting.pop() {
            if done[at] {
                continue;
            }
            if begun[at] {
                done[at] = true;
                ordered.push(&nodes[at]);
                continue;
            }
            begun[at] = true;
            waiting.push(at);
            let read = names_read(&nodes[at], nesting, left)?;
            let before = read.iter().filter_map(|name| writers.get(name).copied());
            waiting.extend(before.filter(|at| !begun[*at]));
        }
    }
    Ok(ordered)
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{graph, model, node, tensor};
    use crate::{Budget, proto};

    fn run(nodes: Vec<proto::Node>) -> Result<Vec<f32>, ErrorKind> {
        let run = |model: crate::Model| {
            let inputs = vec![tensor(&[1], [1.0_f32])];
            model.run(inputs, &mut Budget::new(1 << 30, 1 << 30))
        };
        let outputs = model(graph("x", nodes, "y"), Vec::new()).and_then(run);
        let outputs = outputs.map_err(|error| error.kind)?;
        Ok(outputs[0].elements().unwrap().to_vec())
    }

    #[test]
    fn nodes_can_come_before_what_they_read() {
        let mut branch = graph("", vec![node("Neg").wired("b", "c")], "c");
        branch.input.clear();
        let choice = node("If").graph("then_branch", branch.clone());
        let later = vec![
            choice.graph("else_branch", branch).wired("taken", "y"),
            node("Cast").int("to", 9).wired("x", "taken"),
            node("Add").wired("a x", "b"),
            node("Add").wired("x x", "a"),
        ];
        assert_eq!(run(later), Ok(vec![-3.0]));
    }

    #[test]
    fn names_that_many_graphs_repeat_are_refused() {
        let branch = |node: proto::Node| {
            let mut branch = graph("", vec![node], "y");
            branch.input.clear();
            branch
        };
        let mut nested = node("Sum").wired(&"x ".repeat(100_000), "y");
        for _ in 0..6 {
            let other = branch(node("Neg").wired("x", "y"));
            let choice = node("If").graph("then_branch", branch(nested));
            nested = choice.graph("else_branch", other).wired("going", "y");
        }
        let refused = model(graph("going x", vec![nested], "y"), Vec::new());
        assert_eq!(refused.unwrap_err().kind, ErrorKind::LimitExceeded);
    }

    #[test]
    fn nodes_that_read_each_other_are_refused() {
        let circle = vec![node("Add").wired("x b", "y"), node("Neg").wired("y", "b")];
        assert_eq!(run(circle), Err(ErrorKind::BadModel));
    }
}
