//! [`Dfa`]: the minimal deterministic automaton over bytes.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexSet;

use crate::budget::{Budget, at_most};
use crate::error::Result;
use crate::nfa::{Edge, Nfa, Node, NodeId};

const STATES_MAX: usize = 1 << 15;

/// States are numbered breadth-first from the start, by ascending bytes, and each can reach an accepting
/// one. Two automata of the same texts are therefore equal.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Dfa {
    pub(crate) states: Vec<State>,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct State {
    /// Disjoint and ascending.
    pub(crate) edges: Vec<Edge>,
    pub(crate) is_accepting: bool,
}

impl Dfa {
    /// The texts that are accepted from all of `starts`, or `None` if there are none. Each start must
    /// lead to an accepting node of its own.
    pub(crate) fn intersection(nfa: &Nfa, starts: &[NodeId]) -> Result<Option<Self>> {
        let states = determinize(nfa, starts)?;
        let blocks = equivalent_states(&states, nfa.budget)?;
        let Some(start) = blocks[0] else { return Ok(None) };
        let members: BTreeMap<_, _> = blocks.iter().zip(&states).collect();
        let mut order = IndexSet::from([start]);
        let mut minimal = Vec::new();
        while let Some(&block) = order.get_index(minimal.len()) {
            let member = members[&Some(block)];
            let mut edges: Vec<Edge> = Vec::new();
            for edge in &member.edges {
                let Some(target) = blocks[edge.next] else { continue };
                let next = order.insert_full(target).0;
                match edges.last_mut() {
                    Some(before) if before.next == next && before.last + 1 == edge.first => {
                        before.last = edge.last;
                    }
                    _ => edges.push(Edge { next, ..*edge }),
                }
            }
            minimal.push(State { edges, is_accepting: member.is_accepting });
        }
        Ok(Some(Self { states: minimal }))
    }

    pub(crate) fn accepts(&self, text: &[u8]) -> bool {
        let end = text.iter().try_fold(0, |state, byte| self.step(state, *byte));
        end.is_some_and(|state| self.states[state].is_accepting)
    }

    #[inline]
    pub(crate) fn step(&self, state: usize, byte: u8) -> Option<usize> {
        let edges = &self.states[state].edges;
        let edge = edges.get(edges.partition_point(|edge| edge.last < byte))?;
        (edge.first <= byte).then_some(edge.next)
    }
}

/// The subset construction.
fn determinize(nfa: &Nfa, starts: &[NodeId]) -> Result<Vec<State>> {
    nfa.budget.work(nfa.nodes.len())?;
    let mut visited_by = vec![usize::MAX; nfa.nodes.len()];
    let mut subsets = IndexSet::from([starts.to_vec()]);
    let mut states = Vec::new();
    while let Some(mut pending) = subsets.get_index(states.len()).cloned() {
        let (mut leaving, mut accepts) = (Vec::new(), 0);
        while let Some(node) = pending.pop() {
            nfa.budget.work(8)?;
            if std::mem::replace(&mut visited_by[node], states.len()) == states.len() {
                continue;
            }
            match &nfa.nodes[node] {
                Node::Edge(edge) => leaving.push(*edge),
                Node::Fork(targets) => pending.extend(targets),
                Node::Accept => accepts += 1,
                Node::Reject => (pending, leaving, accepts) = Default::default(),
            }
        }
        leaving.sort_unstable_by_key(|edge| edge.next);
        let mut edges = Vec::new();
        for (first, last) in byte_ranges(&leaving) {
            nfa.budget.work(16 + 2 * leaving.len())?;
            let taken = leaving.iter().filter(|edge| (edge.first..=edge.last).contains(&first));
            let mut subset: Vec<_> = taken.map(|edge| edge.next).collect();
            subset.dedup();
            subset.shrink_to_fit();
            let size = subset.len();
            if size >= starts.len() {
                let (next, is_new) = subsets.insert_full(subset);
                nfa.budget.allocate(if is_new { 256 + 8 * size } else { 64 })?;
                edges.push(Edge { first, last, next });
            }
        }
        at_most(subsets.len(), STATES_MAX, "states")?;
        states.push(State { edges, is_accepting: accepts == starts.len() });
    }
    Ok(states)
}

/// Splits all bytes into ascending ranges, within which no edge starts or ends.
fn byte_ranges<'a>(edges: impl IntoIterator<Item = &'a Edge>) -> Vec<(u8, u8)> {
    let mut firsts = BTreeSet::from([0_u8]);
    firsts.extend(edges.into_iter().flat_map(|edge| [edge.first, edge.last.wrapping_add(1)]));
    let lasts = firsts.iter().skip(1).map(|first| first - 1).chain([u8::MAX]);
    firsts.iter().copied().zip(lasts).collect()
}

/// Hopcroft's algorithm: states get the same block if they accept the same texts, and `None` if they
/// accept nothing.
fn equivalent_states(states: &[State], budget: &Budget) -> Result<Vec<Option<usize>>> {
    let mut incoming = vec![Vec::new(); states.len()];
    for (source, state) in states.iter().enumerate() {
        state.edges.iter().for_each(|edge| incoming[edge.next].push((source, edge)));
    }
    let accepting = (0..states.len()).filter(|state| states[*state].is_accepting);
    let mut block_of = vec![None; states.len()];
    let mut blocks = vec![BTreeSet::new(); 2];
    for state in reachable(accepting, |state| incoming[state].iter().map(|(source, _)| *source)) {
        let block = usize::from(states[state].is_accepting);
        block_of[state] = Some(block);
        blocks[block].insert(state);
    }
    let mut splitters = BTreeSet::from([0, 1]);
    while let Some(splitter) = splitters.pop_last() {
        let mut bytes_into = BTreeMap::<usize, [u64; 4]>::new();
        for (source, edge) in blocks[splitter].iter().flat_map(|state| &incoming[*state]) {
            budget.work(64)?;
            let bytes = bytes_into.entry(*source).or_default();
            (edge.first..=edge.last)
                .for_each(|byte| bytes[usize::from(byte / 64)] |= 1 << (byte % 64));
        }
        let mut groups = BTreeMap::<_, BTreeSet<_>>::new();
        for (source, bytes) in bytes_into {
            groups.entry((block_of[source], bytes)).or_default().insert(source);
        }
        for ((old, _), group) in groups {
            let Some(old) = old.filter(|old| group.len() < blocks[*old].len()) else { continue };
            let new = blocks.len();
            for state in &group {
                blocks[old].remove(state);
                block_of[*state] = Some(new);
            }
            let needs_new = splitters.contains(&old) || group.len() <= blocks[old].len();
            splitters.insert(if needs_new { new } else { old });
            blocks.push(group);
        }
    }
    Ok(block_of)
}

/// `starts`, and all that can be reached from them.
fn reachable<I: IntoIterator<Item = usize>>(
    starts: impl IntoIterator<Item = usize>,
    neighbours: impl Fn(usize) -> I,
) -> BTreeSet<usize> {
    let mut pending = Vec::from_iter(starts);
    let mut found: BTreeSet<_> = pending.iter().copied().collect();
    while let Some(state) = pending.pop() {
        pending.extend(neighbours(state).into_iter().filter(|next| found.insert(*next)));
    }
    found
}
