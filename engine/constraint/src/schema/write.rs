//! Writes the JSON texts that satisfy a [`Schema`] into an [`Nfa`].

use indexmap::IndexSet;
use palisade_requests::Json;

use super::rules::{JsonKind, Rules, Schema, refusal};
use crate::dfa::Dfa;
use crate::error::Result;
use crate::nfa::{Count, Nfa, NodeId};
use crate::pattern::{Encoding, any_character};
use crate::prices;

const INDENT_PER_LEVEL: usize = 4;
const INDENT_MAX: usize = 12;

/// Where in an answer a value is.
#[derive(Clone, Copy)]
pub(super) struct Level {
    /// The arrays and objects around it.
    depth: usize,
    /// How deep a value without rules may still be nested. Each level doubles its states.
    free_depth: usize,
}

impl Level {
    pub(super) const IN_SCHEMA: Self = Self { depth: 0, free_depth: 2 };
    pub(super) const WITHOUT_SCHEMA: Self = Self { depth: 0, free_depth: 3 };

    pub(super) fn value(self, nfa: &mut Nfa, schema: &Schema, next: NodeId) -> Result<NodeId> {
        nfa.any_of(schema.alternatives().iter(), |nfa, rules| {
            nfa.budget.work(rules.bytes())?;
            match &rules.values {
                _ if rules.is_incomplete => Ok(Nfa::DEAD),
                Some(values) => self.listed(nfa, rules, values, next),
                None => self.unlisted(nfa, rules, next),
            }
        })
    }

    fn listed(self, nfa: &mut Nfa, rules: &Rules, values: &[Json], next: NodeId) -> Result<NodeId> {
        nfa.budget.work(prices::LISTED_VALUE_STEPS * values.len())?;
        nfa.any_of(JsonKind::ALL.into_iter().filter(|kind| rules.allows(*kind)), |nfa, kind| {
            let values = values.iter().filter(|value| JsonKind::of(value) == kind);
            let texts: Vec<_> = values.map(Json::to_string).collect();
            if rules.describes(kind)
                && let Some(text) =
                    first_rejected(nfa, &texts, |nfa, next| self.of_kind(nfa, rules, kind, next))?
            {
                let reason =
                    format!("has the value {text:.100}, which other keywords exclude; remove them");
                return Err(refusal("enum", &rules.pointer, reason));
            }
            nfa.any_of(&texts, |nfa, text| nfa.option(text, next))
        })
    }

    fn unlisted(mut self, nfa: &mut Nfa, rules: &Rules, next: NodeId) -> Result<NodeId> {
        let mut kinds = JsonKind::ALL.to_vec();
        if rules.kinds.is_some() {
            kinds.retain(|kind| rules.allows(*kind));
        } else if kinds.iter().any(|kind| rules.describes(*kind)) {
            // Whoever lists `properties` and forgets `type` wants an object.
            kinds.retain(|kind| rules.describes(*kind));
        } else if self.free_depth == 0 {
            kinds.retain(|kind| !matches!(kind, JsonKind::Array | JsonKind::Object));
        } else {
            self.free_depth -= 1;
        }
        if kinds.contains(&JsonKind::Fraction) {
            kinds.retain(|kind| *kind != JsonKind::Integer);
        }
        nfa.any_of(kinds, |nfa, kind| self.of_kind(nfa, rules, kind, next))
    }

    fn of_kind(self, nfa: &mut Nfa, rules: &Rules, kind: JsonKind, next: NodeId) -> Result<NodeId> {
        match kind {
            JsonKind::Null => nfa.option("null", next),
            JsonKind::Boolean => nfa.any_of(["true", "false"], |nfa, word| nfa.option(word, next)),
            JsonKind::Integer | JsonKind::Fraction if !rules.range.is_writable() => {
                let reason =
                    "and `maximum` leave no number of 19 digits and 15 decimals; widen them";
                Err(refusal("minimum", &rules.pointer, reason))
            }
            JsonKind::Integer => rules.range.write_integer(nfa, next),
            JsonKind::Fraction => rules.range.write_number(nfa, next),
            JsonKind::String => string(nfa, rules, next),
            JsonKind::Array => self.array(nfa, rules, next),
            JsonKind::Object if rules.is_record() => self.record(nfa, rules, next),
            JsonKind::Object => self.map(nfa, rules, next),
        }
    }

    fn array(self, nfa: &mut Nfa, rules: &Rules, next: NodeId) -> Result<NodeId> {
        let mut count = rules.item_count;
        let prefix = rules.prefix_items.len();
        if prefix > 0 && rules.items.is_any() {
            count = count.and(Count::between(0, prefix.max(count.min)));
        }
        self.bracketed(nfa, ["[", "]"], count, next, |nfa, end| {
            self.members(nfa, count, prefix, end, |nfa, at, next| {
                self.inner().value(nfa, rules.item(at), next)
            })
        })
    }

    /// An object whose keys the model chooses. A key that it repeats is valid with either value.
    fn map(self, nfa: &mut Nfa, rules: &Rules, next: NodeId) -> Result<NodeId> {
        let count = rules.property_count;
        if count.min > 1 {
            let reason = "must be 0 or 1, because keys may repeat; list them in `required`";
            return Err(refusal("minProperties", &rules.pointer, reason));
        }
        self.bracketed(nfa, ["{", "}"], count, next, |nfa, end| {
            self.members(nfa, count, 0, end, |nfa, _, next| {
                let value = self.after_key(nfa, &rules.additional, next)?;
                self.key(nfa, rules, value)
            })
        })
    }

    /// An object with known keys, each at most once and in the schema's order.
    fn record(self, nfa: &mut Nfa, rules: &Rules, next: NodeId) -> Result<NodeId> {
        let names: IndexSet<_> = rules.declared().chain(rules.required.iter().copied()).collect();
        let keys: Vec<_> =
            names.iter().map(|name| Json::String((*name).into()).to_string()).collect();
        let count = rules.property_count.and(Count::at_least(rules.required.len()));
        let conflict = |keyword| {
            Err(refusal(keyword, &rules.pointer, "cannot restrict listed properties; remove it"))
        };
        if count.min > rules.required.len().max(1) {
            return conflict("minProperties");
        }
        if count.max.is_some_and(|max| max < names.len()) {
            return conflict("maxProperties");
        }
        if !rules.names.is_any()
            && first_rejected(nfa, &keys, |nfa, next| self.key(nfa, rules, next))?.is_some()
        {
            return conflict("propertyNames");
        }
        self.bracketed(nfa, ["{", "}"], count, next, |nfa, mut end| {
            let mut later = Nfa::DEAD;
            for (name, key) in names.iter().zip(&keys).rev() {
                let after = self.more_or_end(nfa, later, end)?;
                let value = self.after_key(nfa, rules.property(name), after)?;
                let member = nfa.option(key, value)?;
                if rules.required.contains(name) {
                    later = member;
                    end = Nfa::DEAD;
                } else {
                    later = nfa.fork(vec![member, later])?;
                }
            }
            Ok(later)
        })
    }

    fn key(self, nfa: &mut Nfa, rules: &Rules, next: NodeId) -> Result<NodeId> {
        let string = Schema::of(Rules { kinds: Some(vec![JsonKind::String]), ..Rules::default() });
        self.value(nfa, &string.and(&rules.names, nfa.budget)?, next)
    }

    fn after_key(self, nfa: &mut Nfa, schema: &Schema, next: NodeId) -> Result<NodeId> {
        let value = self.inner().value(nfa, schema, next)?;
        let space = nfa.optional(" ", value)?;
        nfa.literal(":", space)
    }

    /// Brackets around one member or more, or around nothing if `count` allows that.
    fn bracketed(
        self,
        nfa: &mut Nfa,
        [open, close]: [&str; 2],
        count: Count,
        next: NodeId,
        members: impl FnOnce(&mut Nfa, NodeId) -> Result<NodeId>,
    ) -> Result<NodeId> {
        let close = nfa.literal(close, next)?;
        let end = self.whitespace(nfa, close)?;
        let first = members(nfa, end)?;
        let filled = self.inner().whitespace(nfa, first)?;
        let inside = nfa.fork(vec![filled, if count.contains(0) { close } else { Nfa::DEAD }])?;
        nfa.literal(open, inside)
    }

    /// One member or more. They are all alike after the first `prefix`.
    fn members(
        self,
        nfa: &mut Nfa,
        count: Count,
        prefix: usize,
        end: NodeId,
        member: impl Fn(&mut Nfa, usize, NodeId) -> Result<NodeId>,
    ) -> Result<NodeId> {
        let copies = count.max.unwrap_or(prefix.max(count.min.saturating_sub(1)));
        let mut later = Nfa::DEAD;
        if count.max.is_none() {
            later = nfa.list(
                end,
                |nfa, next| member(nfa, copies, next),
                |nfa, next| self.comma(nfa, next),
            )?;
        }
        (0..copies).try_rfold(later, |later, at| {
            let after =
                self.more_or_end(nfa, later, if count.contains(at + 1) { end } else { Nfa::DEAD })?;
            member(nfa, at, after)
        })
    }

    fn more_or_end(self, nfa: &mut Nfa, more: NodeId, end: NodeId) -> Result<NodeId> {
        let more = self.comma(nfa, more)?;
        nfa.fork(vec![more, end])
    }

    fn comma(self, nfa: &mut Nfa, next: NodeId) -> Result<NodeId> {
        let space = self.inner().whitespace(nfa, next)?;
        nfa.literal(",", space)
    }

    /// Nothing, a space, or a new line with indentation. Without a bound, a model that is denied what it
    /// wants to write tends to fill the answer with whitespace.
    fn whitespace(self, nfa: &mut Nfa, next: NodeId) -> Result<NodeId> {
        let spaces = Count::between(0, INDENT_MAX.min(INDENT_PER_LEVEL * self.depth));
        let indent = nfa.repeat(spaces, next, |nfa, next| nfa.literal(" ", next))?;
        nfa.any_of([("", next), (" ", next), ("\n", indent)], |nfa, (text, next)| {
            nfa.literal(text, next)
        })
    }

    fn inner(self) -> Self {
        Self { depth: self.depth + 1, ..self }
    }
}

fn string(nfa: &mut Nfa, rules: &Rules, next: NodeId) -> Result<NodeId> {
    let close = nfa.literal("\"", next)?;
    let length = any_character(rules.length);
    let content = if rules.patterns.is_empty() {
        length.write(nfa, Encoding::JsonString, close)?
    } else {
        let mut starts = Vec::new();
        for pattern in rules.patterns.iter().map(AsRef::as_ref).chain([&length]) {
            let accept = nfa.accept()?;
            starts.push(pattern.write(nfa, Encoding::JsonString, accept)?);
        }
        match nfa.all_of(&starts, close)? {
            Nfa::DEAD => {
                let reason = "leaves no string to generate; check it with `format` and the lengths";
                return Err(refusal("pattern", &rules.pointer, reason));
            }
            content => content,
        }
    };
    nfa.literal("\"", content)
}

/// The first of `texts` that is not among those of `write`.
fn first_rejected<'a>(
    nfa: &Nfa,
    texts: &'a [String],
    write: impl FnOnce(&mut Nfa, NodeId) -> Result<NodeId>,
) -> Result<Option<&'a String>> {
    let mut scratch = Nfa::new(nfa.budget);
    let accept = scratch.accept()?;
    let start = write(&mut scratch, accept)?;
    let dfa = Dfa::intersection(&scratch, &[start])?;
    Ok(texts.iter().find(|text| !dfa.as_ref().is_some_and(|dfa| dfa.accepts(text.as_bytes()))))
}
