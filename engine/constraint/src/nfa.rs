//! [`Nfa`]: a nondeterministic automaton over bytes.
//!
//! It is built backwards: each method takes the node `next` that follows a piece of text, and returns
//! the node at which the piece starts. So alternatives share all that follows them.

use std::collections::HashMap;

use indexmap::IndexSet;

use crate::budget::ConstraintBudget;
use crate::dfa::Dfa;
use crate::error::Result;
use crate::prices;

pub(crate) type NodeId = usize;

/// The bytes from `first` to `last` lead to `next`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Edge {
    pub(crate) first: u8,
    pub(crate) last: u8,
    pub(crate) next: usize,
}

pub(crate) enum NfaNode {
    Edge(Edge),
    /// Continues at any of these without reading a byte.
    Fork(Vec<NodeId>),
    Accept,
    /// Text that gets here is not allowed, whatever follows it and whichever other paths it has.
    Reject,
}

/// How often something may occur.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Count {
    pub(crate) min: usize,
    pub(crate) max: Option<usize>,
}

impl Count {
    pub(crate) const ANY: Self = Self::at_least(0);

    pub(crate) const fn at_least(min: usize) -> Self {
        Self { min, max: None }
    }

    pub(crate) const fn between(min: usize, max: usize) -> Self {
        Self { min, max: Some(max) }
    }

    pub(crate) fn contains(self, count: usize) -> bool {
        self.min <= count && self.max.is_none_or(|max| count <= max)
    }

    pub(crate) fn and(self, other: Self) -> Self {
        Self { min: self.min.max(other.min), max: self.max.into_iter().chain(other.max).min() }
    }
}

pub(crate) struct Nfa<'a> {
    pub(crate) budget: &'a ConstraintBudget,
    pub(crate) nodes: Vec<NfaNode>,
    /// The texts among which the model decides.
    pub(crate) options: IndexSet<String>,
    edges: HashMap<Edge, NodeId>,
}

impl<'a> Nfa<'a> {
    /// The node from which no text is accepted.
    pub(crate) const DEAD: NodeId = 0;

    pub(crate) fn new(budget: &'a ConstraintBudget) -> Self {
        let nodes = vec![NfaNode::Fork(Vec::new())];
        Self { budget, nodes, options: IndexSet::new(), edges: HashMap::new() }
    }

    pub(crate) fn accept(&mut self) -> Result<NodeId> {
        self.add(NfaNode::Accept)
    }

    pub(crate) fn reject(&mut self) -> Result<NodeId> {
        self.add(NfaNode::Reject)
    }

    pub(crate) fn fork(&mut self, targets: Vec<NodeId>) -> Result<NodeId> {
        self.budget.allocate(prices::FORK_TARGET_BYTES * targets.len())?;
        self.add(NfaNode::Fork(targets))
    }

    pub(crate) fn range(&mut self, first: u8, last: u8, next: NodeId) -> Result<NodeId> {
        self.budget.work(prices::EDGE_LOOKUP_STEPS)?;
        let edge = Edge { first, last, next };
        if let Some(known) = self.edges.get(&edge) {
            return Ok(*known);
        }
        let node = self.add(NfaNode::Edge(edge))?;
        self.edges.insert(edge, node);
        Ok(node)
    }

    pub(crate) fn literal(&mut self, bytes: impl AsRef<[u8]>, next: NodeId) -> Result<NodeId> {
        bytes.as_ref().iter().try_rfold(next, |next, byte| self.range(*byte, *byte, next))
    }

    /// A literal that is listed in [`Self::options`].
    pub(crate) fn option(&mut self, text: &str, next: NodeId) -> Result<NodeId> {
        self.budget.allocate(prices::OPTION_BYTES + text.len())?;
        self.options.insert(text.to_owned());
        self.literal(text, next)
    }

    pub(crate) fn optional(&mut self, text: &str, next: NodeId) -> Result<NodeId> {
        self.any_of(["", text], |nfa, text| nfa.literal(text, next))
    }

    pub(crate) fn any_of<T>(
        &mut self,
        parts: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<NodeId>,
    ) -> Result<NodeId> {
        let starts = parts.into_iter().map(|part| write(self, part)).collect::<Result<_>>()?;
        self.fork(starts)
    }

    /// The texts of [`Dfa::intersection`].
    pub(crate) fn all_of(&mut self, starts: &[NodeId], next: NodeId) -> Result<NodeId> {
        let Some(dfa) = Dfa::intersection(self, starts)? else { return Ok(Self::DEAD) };
        let nodes = dfa.states.iter().map(|_| self.fork(Vec::new())).collect::<Result<Vec<_>>>()?;
        for (state, node) in dfa.states.iter().zip(&nodes) {
            let more = self.any_of(&state.edges, |nfa, edge| {
                nfa.range(edge.first, edge.last, nodes[edge.next])
            })?;
            let end = if state.is_accepting { next } else { Self::DEAD };
            self.nodes[*node] = NfaNode::Fork(vec![more, end]);
        }
        Ok(nodes[0])
    }

    /// One item or more, with a single copy of the item's nodes.
    pub(crate) fn list(
        &mut self,
        next: NodeId,
        item: impl FnOnce(&mut Self, NodeId) -> Result<NodeId>,
        separator: impl FnOnce(&mut Self, NodeId) -> Result<NodeId>,
    ) -> Result<NodeId> {
        let after = self.fork(Vec::new())?;
        let start = item(self, after)?;
        self.nodes[after] = NfaNode::Fork(vec![separator(self, start)?, next]);
        Ok(start)
    }

    pub(crate) fn repeat(
        &mut self,
        count: Count,
        next: NodeId,
        mut item: impl FnMut(&mut Self, NodeId) -> Result<NodeId>,
    ) -> Result<NodeId> {
        let (copies, mut more) = match count.max {
            Some(max) => (max, Self::DEAD),
            None => (count.min.saturating_sub(1), self.list(next, &mut item, |_, next| Ok(next))?),
        };
        let end_after = |done| if count.contains(done) { next } else { Self::DEAD };
        for done in (1..=copies).rev() {
            let after = self.fork(vec![more, end_after(done)])?;
            more = item(self, after)?;
        }
        self.fork(vec![more, end_after(0)])
    }

    fn add(&mut self, node: NfaNode) -> Result<NodeId> {
        self.budget.allocate(prices::NODE_BYTES)?;
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }
}
