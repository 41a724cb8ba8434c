//! Runs one graph for several runs in lockstep, so that a product reads its weights once for all of them.
//!
//! Each run has its own values, budget and samples, and passes the same code as if it were alone. Only an operator
//! with a [`TogetherFn`](crate::operator::TogetherFn) ever sees two of them. So this is sound for every graph.

use crate::Tensor;
use crate::call::Call;
use crate::error::Result;
use crate::graph::{Graph, GraphNode, Subgraph};
use crate::operator::TogetherFn;
use crate::run::Frame;

/// As [`Frame::run`] for each frame. An error stands for a run that has failed already.
pub(crate) fn run_together(
    graph: &Graph,
    mut frames: Vec<Result<Frame<'_>>>,
) -> Vec<Result<Vec<Tensor>>> {
    let has_company = frames.len() > 1;
    let together = |node: &GraphNode| node.operator.together.filter(|_| has_company);
    let mut segments = graph.nodes.split_inclusive(|node| together(node).is_some());
    while frames.iter().any(Result::is_ok)
        && let Some(nodes) = segments.next()
    {
        let last = &nodes[nodes.len() - 1];
        // A run takes all nodes between two products in one go, while its values are in the cache.
        let alone = &nodes[..nodes.len() - usize::from(together(last).is_some())];
        advance(&mut frames, |frame| frame.run_nodes(graph, alone));
        if let Some(together) = together(last) {
            let mut outputs = run_node(graph, last, together, &mut frames).into_iter();
            advance(&mut frames, |frame| {
                frame.store(last, outputs.next().expect("each running frame has a result"))
            });
        }
    }
    frames.into_iter().map(|frame| frame?.finish(graph)).collect()
}

/// Runs a subgraph without inputs of the node at which these frames are.
pub(crate) fn run_subgraphs<'a>(
    subgraph: &Subgraph,
    frames: impl Iterator<Item = &'a Frame<'a>>,
) -> Vec<Result<Vec<Tensor>>> {
    run_together(&subgraph.graph, frames.map(|frame| frame.enter(subgraph, Vec::new())).collect())
}

/// Calls `step` for each run that has not failed.
fn advance<'a>(
    frames: &mut [Result<Frame<'a>>],
    mut step: impl FnMut(&mut Frame<'a>) -> Result<()>,
) {
    for frame in frames {
        if let Ok(running) = frame
            && let Err(error) = step(running)
        {
            *frame = Err(error);
        }
    }
}

/// Returns the node's outputs for each run that has not failed before it.
fn run_node(
    graph: &Graph,
    node: &GraphNode,
    together: TogetherFn,
    frames: &mut [Result<Frame<'_>>],
) -> Vec<Result<Vec<Tensor>>> {
    let mut calls = Vec::with_capacity(frames.len());
    let mut starts = Vec::with_capacity(frames.len());
    for frame in frames.iter_mut().flatten() {
        let inputs = frame.take_inputs(graph, node);
        let call = Call { node, inputs, frame };
        starts.push(call.charge_inputs().map(|()| calls.push(call)));
    }
    let joint = if calls.len() > 1 { together(&calls) } else { None };
    let alone = || calls.into_iter().map(|mut call| (node.operator.run)(&mut call)).collect();
    let mut outputs = joint.unwrap_or_else(alone).into_iter();
    let next =
        |start: Result<()>| start.and_then(|()| outputs.next().expect("each call has a result"));
    starts.into_iter().map(next).collect()
}
