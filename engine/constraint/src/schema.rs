//! JSON Schema: [`read`] turns a schema into [`rules`], and [`write`](mod@write) turns those into text.

mod format;
mod number;
mod read;
mod rules;
#[cfg(test)]
mod tests;
mod write;

use palisade_requests::Json;

use self::rules::{JsonKind, Rules, Schema};
use self::write::Level;
use crate::error::Result;
use crate::nfa::{Nfa, NodeId};

pub(crate) fn write(nfa: &mut Nfa, root: &Json, next: NodeId) -> Result<NodeId> {
    let schema = read::read(root, nfa.budget)?;
    Level::IN_SCHEMA.value(nfa, &schema, next)
}

pub(crate) fn write_any_object(nfa: &mut Nfa, next: NodeId) -> Result<NodeId> {
    let rules = Rules { kinds: Some(vec![JsonKind::Object]), ..Rules::default() };
    Level::WITHOUT_SCHEMA.value(nfa, &Schema::of(rules), next)
}
