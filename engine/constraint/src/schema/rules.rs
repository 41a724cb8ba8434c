//! [`Schema`]: a schema without references and combinators, as alternatives of plain [`Rules`].

use std::rc::Rc;

use indexmap::{IndexMap, IndexSet};
use palisade_requests::Json;

use super::number::Range;
use crate::budget::ConstraintBudget;
use crate::error::{ConstraintError, Result};
use crate::nfa::Count;
use crate::pattern::Pattern;
use crate::prices;

/// Every JSON value is of exactly one kind. The type `number` is `Integer` and `Fraction`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonKind {
    Null,
    Boolean,
    Integer,
    Fraction,
    String,
    Array,
    Object,
}

impl JsonKind {
    pub(super) const ALL: [Self; 7] = [
        Self::Null,
        Self::Boolean,
        Self::Integer,
        Self::Fraction,
        Self::String,
        Self::Array,
        Self::Object,
    ];

    pub(super) fn of(value: &Json) -> Self {
        match value {
            Json::Null => Self::Null,
            Json::Bool(_) => Self::Boolean,
            Json::Number(number) if number.is_f64() => Self::Fraction,
            Json::Number(_) => Self::Integer,
            Json::String(_) => Self::String,
            Json::Array(_) => Self::Array,
            Json::Object(_) => Self::Object,
        }
    }
}

#[derive(Clone, Default)]
pub(super) enum Schema<'a> {
    #[default]
    Any,
    AnyOf(Rc<[Rules<'a>]>),
}

/// Rules that a value must all satisfy. The default allows every value.
#[derive(Clone, Default)]
pub(super) struct Rules<'a> {
    /// Where they were written, for errors.
    pub(super) pointer: Rc<str>,
    /// A recursive reference was not followed further, so there are unknown rules besides these.
    pub(super) is_incomplete: bool,
    pub(super) kinds: Option<Vec<JsonKind>>,
    /// Those of `enum` or `const`. Whole numbers are integers here, so that `==` is JSON's equality.
    pub(super) values: Option<Rc<[Json]>>,
    pub(super) range: Range,
    pub(super) length: Count,
    pub(super) patterns: Vec<Rc<Pattern>>,
    pub(super) prefix_items: Vec<Schema<'a>>,
    pub(super) items: Schema<'a>,
    pub(super) item_count: Count,
    /// If there are some, or `required` ones, the object is a record. Otherwise it is a map.
    pub(super) properties: Option<IndexMap<&'a str, Schema<'a>>>,
    pub(super) required: IndexSet<&'a str>,
    pub(super) additional: Schema<'a>,
    pub(super) names: Schema<'a>,
    pub(super) property_count: Count,
}

pub(super) fn refusal(keyword: &str, pointer: &str, reason: impl Into<String>) -> ConstraintError {
    ConstraintError::Keyword {
        keyword: keyword.to_owned(),
        pointer: pointer.to_owned(),
        reason: reason.into(),
    }
}

impl<'a> Schema<'a> {
    pub(super) fn of(rules: Rules<'a>) -> Self {
        Self::AnyOf(Rc::new([rules]))
    }

    pub(super) fn nothing() -> Self {
        Self::AnyOf(Rc::new([]))
    }

    pub(super) fn is_any(&self) -> bool {
        matches!(self, Self::Any)
    }

    pub(super) fn alternatives(&self) -> Rc<[Rules<'a>]> {
        match self {
            Self::Any => Rc::new([Rules::default()]),
            Self::AnyOf(all) => Rc::clone(all),
        }
    }

    pub(super) fn union(schemas: &[Self], budget: &ConstraintBudget) -> Result<Self> {
        let mut all = Vec::new();
        for schema in schemas {
            for rules in schema.alternatives().iter() {
                budget.allocate(rules.bytes())?;
                all.push(rules.clone());
            }
        }
        Ok(Self::AnyOf(all.into()))
    }

    pub(super) fn and(&self, other: &Self, budget: &ConstraintBudget) -> Result<Self> {
        match (self, other) {
            (Self::Any, only) | (only, Self::Any) => Ok(only.clone()),
            (Self::AnyOf(left), Self::AnyOf(right)) => {
                budget.work(left.len())?;
                let pairs =
                    left.iter().flat_map(|one| right.iter().map(|two| one.and(two, budget)));
                pairs.collect::<Result<_>>().map(Self::AnyOf)
            }
        }
    }

    /// `false` only if no value can satisfy both.
    pub(super) fn may_overlap(&self, other: &Self, budget: &ConstraintBudget) -> Result<bool> {
        budget.work(prices::OVERLAP_STEPS)?;
        self.and(other, budget)?.may_have_value(budget)
    }

    fn may_have_value(&self, budget: &ConstraintBudget) -> Result<bool> {
        for rules in self.alternatives().iter() {
            budget.work(
                rules.bytes()
                    + rules.values.as_ref().map_or(0, |all| prices::LISTED_VALUE_STEPS * all.len()),
            )?;
            let mut has_object = true;
            for name in &rules.required {
                has_object &= rules.property(name).may_have_value(budget)?;
            }
            let is_possible = |kind| rules.allows(kind) && (kind != JsonKind::Object || has_object);
            let has_value = match &rules.values {
                Some(values) => values.iter().map(JsonKind::of).any(is_possible),
                None => JsonKind::ALL.into_iter().any(is_possible),
            };
            if has_value {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl<'a> Rules<'a> {
    pub(super) fn allows(&self, kind: JsonKind) -> bool {
        self.kinds.as_ref().is_none_or(|kinds| kinds.contains(&kind))
    }

    /// Whether there is a rule that applies only to this kind of value.
    pub(super) fn describes(&self, kind: JsonKind) -> bool {
        match kind {
            JsonKind::Null | JsonKind::Boolean => false,
            JsonKind::Integer | JsonKind::Fraction => self.range != Range::default(),
            JsonKind::String => self.length != Count::ANY || !self.patterns.is_empty(),
            JsonKind::Array => {
                self.item_count != Count::ANY
                    || !self.prefix_items.is_empty()
                    || !self.items.is_any()
            }
            JsonKind::Object => {
                self.is_record()
                    || self.property_count != Count::ANY
                    || !(self.additional.is_any() && self.names.is_any())
            }
        }
    }

    pub(super) fn is_record(&self) -> bool {
        self.properties.is_some() || !self.required.is_empty()
    }

    pub(super) fn item(&self, index: usize) -> &Schema<'a> {
        self.prefix_items.get(index).unwrap_or(&self.items)
    }

    pub(super) fn property(&self, name: &str) -> &Schema<'a> {
        self.properties.as_ref().and_then(|all| all.get(name)).unwrap_or(&self.additional)
    }

    pub(super) fn declared(&self) -> impl Iterator<Item = &'a str> {
        self.properties.iter().flat_map(|all| all.keys().copied())
    }

    /// The memory of a copy. Names count too, because they are hashed.
    pub(super) fn bytes(&self) -> usize {
        let names = self.declared().chain(self.required.iter().copied());
        prices::RULES_BYTES
            + prices::RULES_ITEM_BYTES * (self.patterns.len() + self.prefix_items.len())
            + names.map(|name| prices::RULES_NAME_BYTES + name.len()).sum::<usize>()
    }

    fn and(&self, other: &Self, budget: &ConstraintBudget) -> Result<Self> {
        budget.allocate(self.bytes() + other.bytes())?;
        let names: IndexSet<_> = self.declared().chain(other.declared()).collect();
        let property = |name| Ok((name, self.property(name).and(other.property(name), budget)?));
        let properties = names.into_iter().map(property).collect::<Result<_>>()?;
        let prefix = 0..self.prefix_items.len().max(other.prefix_items.len());
        let kinds =
            JsonKind::ALL.into_iter().filter(|kind| self.allows(*kind) && other.allows(*kind));
        Ok(Self {
            pointer: Rc::clone(if other.pointer.is_empty() {
                &self.pointer
            } else {
                &other.pointer
            }),
            is_incomplete: self.is_incomplete || other.is_incomplete,
            kinds: (self.kinds.is_some() || other.kinds.is_some()).then(|| kinds.collect()),
            values: match (&self.values, &other.values) {
                (Some(left), Some(right)) => Some(common_values(left, right, budget)?),
                (left, right) => left.clone().or(right.clone()),
            },
            range: self.range.and(other.range),
            length: self.length.and(other.length),
            patterns: [&self.patterns[..], &other.patterns].concat(),
            prefix_items: prefix
                .map(|at| self.item(at).and(other.item(at), budget))
                .collect::<Result<_>>()?,
            items: self.items.and(&other.items, budget)?,
            item_count: self.item_count.and(other.item_count),
            properties: (self.properties.is_some() || other.properties.is_some())
                .then_some(properties),
            required: &self.required | &other.required,
            additional: self.additional.and(&other.additional, budget)?,
            names: self.names.and(&other.names, budget)?,
            property_count: self.property_count.and(other.property_count),
        })
    }
}

fn common_values(left: &[Json], right: &[Json], budget: &ConstraintBudget) -> Result<Rc<[Json]>> {
    let mut common = Vec::new();
    for value in left {
        let length = value.to_string().len();
        let comparisons = prices::VALUE_WRITING_COMPARISONS + right.len();
        budget.work((prices::VALUE_COMPARISON_STEPS + length).saturating_mul(comparisons))?;
        // Comparing objects hashes the keys of the left operand, which must be the one that was charged.
        let is_equal = |other: &Json| value == other;
        if right.iter().any(is_equal) {
            budget.allocate(prices::COMMON_VALUE_BYTES + prices::VALUE_BYTE_MEMORY * length)?;
            common.push(value.clone());
        }
    }
    Ok(common.into())
}
