//! [`Dfa`]: the minimal deterministic automaton over bytes.

use indexmap::IndexSet;

use crate::budget::{ConstraintBudget, at_most};
use crate::error::Result;
use crate::nfa::{Edge, Nfa, NfaNode, NodeId};
use crate::prices;

const STATES_MAX: usize = 1 << 15;

/// States are numbered breadth-first from the start, by ascending bytes, and each can reach an accepting
/// one. Two automata of the same texts are therefore equal.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Dfa {
    pub(crate) states: Vec<DfaState>,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct DfaState {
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
        // One member of each block, and the position of each block in that list.
        let mut members = vec![&states[0]];
        let mut numbers = vec![None; states.len() + 2];
        numbers[start] = Some(0);
        let mut minimal = Vec::new();
        while let Some(&member) = members.get(minimal.len()) {
            let mut edges: Vec<Edge> = Vec::new();
            for edge in &member.edges {
                let Some(target) = blocks[edge.next] else { continue };
                let next = *numbers[target].get_or_insert_with(|| {
                    members.push(&states[edge.next]);
                    members.len() - 1
                });
                match edges.last_mut() {
                    Some(before) if before.next == next && before.last + 1 == edge.first => {
                        before.last = edge.last;
                    }
                    _ => edges.push(Edge { next, ..*edge }),
                }
            }
            minimal.push(DfaState { edges, is_accepting: member.is_accepting });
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
fn determinize(nfa: &Nfa, starts: &[NodeId]) -> Result<Vec<DfaState>> {
    nfa.budget.work(nfa.nodes.len())?;
    let mut visited_by = vec![usize::MAX; nfa.nodes.len()];
    let mut subsets = IndexSet::from([starts.to_vec()]);
    let mut states = Vec::new();
    let mut subset = Vec::new();
    while let Some(mut pending) = subsets.get_index(states.len()).cloned() {
        let mut leaving = Vec::new();
        let mut accepts = 0;
        while let Some(node) = pending.pop() {
            nfa.budget.work(prices::CLOSURE_NODE_STEPS)?;
            if std::mem::replace(&mut visited_by[node], states.len()) == states.len() {
                continue;
            }
            match &nfa.nodes[node] {
                NfaNode::Edge(edge) => leaving.push(*edge),
                NfaNode::Fork(targets) => pending.extend(targets),
                NfaNode::Accept => accepts += 1,
                // One rejecting path overrules all others, so this state accepts nothing and leads nowhere.
                NfaNode::Reject => {
                    pending.clear();
                    leaving.clear();
                    accepts = 0;
                }
            }
        }
        nfa.budget.work(prices::STATE_STEPS + prices::STATE_EDGE_STEPS * leaving.len())?;
        leaving.sort_unstable_by_key(|edge| edge.next);
        let mut edges = Vec::new();
        for (first, last) in byte_ranges(&leaving) {
            nfa.budget.work(prices::RANGE_STEPS + prices::RANGE_EDGE_STEPS * leaving.len())?;
            subset.clear();
            for edge in &leaving {
                if edge.first <= first && first <= edge.last && subset.last() != Some(&edge.next) {
                    subset.push(edge.next);
                }
            }
            // Each start needs a node of its own to stay alive, so a smaller subset can never
            // accept.
            if subset.len() >= starts.len() {
                nfa.budget.work(prices::SUBSET_STEPS + prices::SUBSET_NODE_STEPS * subset.len())?;
                let known = subsets.get_index_of(&subset);
                nfa.budget.allocate(match known {
                    Some(_) => prices::DFA_EDGE_BYTES,
                    None => prices::NEW_SUBSET_BYTES + prices::SUBSET_NODE_BYTES * subset.len(),
                })?;
                let next = known.unwrap_or_else(|| subsets.insert_full(subset.clone()).0);
                edges.push(Edge { first, last, next });
            }
        }
        at_most(subsets.len(), STATES_MAX, "states")?;
        states.push(DfaState { edges, is_accepting: accepts == starts.len() });
    }
    Ok(states)
}

/// Splits all bytes into ascending ranges, within which no edge starts or ends.
fn byte_ranges(edges: &[Edge]) -> Vec<(u8, u8)> {
    let mut lasts = vec![u8::MAX];
    let mut is_last = [false; 256];
    is_last[255] = true;
    for edge in edges {
        for last in [edge.first.wrapping_sub(1), edge.last] {
            if !std::mem::replace(&mut is_last[usize::from(last)], true) {
                lasts.push(last);
            }
        }
    }
    lasts.sort_unstable();
    let mut first = 0;
    lasts.iter().map(|last| (std::mem::replace(&mut first, last.wrapping_add(1)), *last)).collect()
}

/// A bit for each byte.
type ByteSet = (u128, u128);

fn add_bytes(set: &mut ByteSet, edge: &Edge) {
    let from = |bit: u32| u128::MAX.checked_shl(bit).unwrap_or(0);
    let start = u32::from(edge.first);
    let end = u32::from(edge.last) + 1;
    set.0 |= from(start) & !from(end);
    set.1 |= from(start.saturating_sub(128)) & !from(end.saturating_sub(128));
}

/// Disjoint blocks of states.
struct Partition {
    blocks: Vec<Vec<usize>>,
    block_of: Vec<Option<usize>>,
    /// The index of each state in its block.
    index_of: Vec<usize>,
}

impl Partition {
    fn assign(&mut self, state: usize, block: usize) {
        if let Some(old) = self.block_of[state].replace(block) {
            let index = self.index_of[state];
            self.blocks[old].swap_remove(index);
            if let Some(moved) = self.blocks[old].get(index) {
                self.index_of[*moved] = index;
            }
        }
        self.index_of[state] = self.blocks[block].len();
        self.blocks[block].push(state);
    }
}

/// Hopcroft's algorithm: states get the same block if they accept the same texts, and `None` if they
/// accept nothing.
fn equivalent_states(states: &[DfaState], budget: &ConstraintBudget) -> Result<Vec<Option<usize>>> {
    let mut incoming = vec![Vec::new(); states.len()];
    for (source, state) in states.iter().enumerate() {
        state.edges.iter().for_each(|edge| incoming[edge.next].push((source, edge)));
    }
    let block_of = vec![None; states.len()];
    let index_of = vec![0; states.len()];
    let mut partition = Partition { blocks: vec![Vec::new(); 2], block_of, index_of };
    let mut live: Vec<_> = (0..states.len()).filter(|state| states[*state].is_accepting).collect();
    while let Some(state) = live.pop() {
        if partition.block_of[state].is_none() {
            partition.assign(state, states[state].is_accepting.into());
            live.extend(incoming[state].iter().map(|(source, _)| *source));
        }
    }
    let mut splitters = vec![0, 1];
    let mut is_splitter = vec![true; 2];
    let mut bytes_into = vec![ByteSet::default(); states.len()];
    while let Some(splitter) = splitters.pop() {
        is_splitter[splitter] = false;
        let mut sources = Vec::new();
        for state in &partition.blocks[splitter] {
            budget.work(
                prices::SPLITTER_STATE_STEPS + prices::INCOMING_EDGE_STEPS * incoming[*state].len(),
            )?;
            for (source, edge) in &incoming[*state] {
                if bytes_into[*source] == (0, 0) {
                    sources.push(*source);
                }
                add_bytes(&mut bytes_into[*source], edge);
            }
        }
        budget.work(prices::SPLIT_STEPS + prices::SPLIT_SOURCE_STEPS * sources.len())?;
        let key =
            |source: usize| (partition.block_of[source], std::mem::take(&mut bytes_into[source]));
        let mut sources: Vec<_> = sources.iter().copied().map(key).zip(&sources).collect();
        // A stable sort, because the order of states influences the fuel.
        sources.sort_by_key(|(key, _)| *key);
        for group in sources.chunk_by(|left, right| left.0 == right.0) {
            let ((old, _), _) = group[0];
            let new = partition.blocks.len();
            let Some(old) = old.filter(|old| group.len() < partition.blocks[*old].len()) else {
                continue;
            };
            partition.blocks.push(Vec::new());
            is_splitter.push(false);
            group.iter().for_each(|(_, state)| partition.assign(**state, new));
            let needs_new = is_splitter[old] || group.len() <= partition.blocks[old].len();
            let next = if needs_new { new } else { old };
            is_splitter[next] = true;
            splitters.push(next);
        }
    }
    Ok(partition.block_of)
}
