//! Reads a schema. Every keyword is implemented, is a known annotation, or is refused.

use std::rc::Rc;

use indexmap::IndexMap;
use palisade_requests::Json;

use super::format;
use super::number::{Range, is_exact, safe_minimum};
use super::rules::{JsonKind, Rules, Schema, refusal};
use crate::budget::{ConstraintBudget, at_most};
use crate::error::{ConstraintError, Result};
use crate::pattern::Pattern;
use crate::prices;

const DEPTH_MAX: usize = 40;
/// How often a recursive schema may occur on the way to one value.
const RECURSION_MAX: usize = 3;
/// Pydantic gives its URLs a `maxLength` of 2083, which would take too many states.
const URI_LENGTH_MAX: usize = 128;

/// Keywords that no validator checks. Those that start with `x-` are annotations too.
const ANNOTATIONS: &[&str] = &[
    "$anchor",
    "$comment",
    "$defs",
    "$id",
    "default",
    "definitions",
    "deprecated",
    "description",
    "discriminator",
    "enumNames",
    "example",
    "examples",
    "id",
    "markdownDescription",
    "nullable",
    "readOnly",
    "title",
    "writeOnly",
];
const COMBINATORS: [&str; 7] = ["$ref", "allOf", "anyOf", "oneOf", "not", "enum", "const"];

#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Draft {
    Four,
    Seven,
    Of2019,
    Of2020,
}

impl Draft {
    /// Takes constant time, because it runs on every visit of a definition and is not charged.
    fn of(uri: &Json) -> Option<Self> {
        let uri = uri.as_str()?;
        let address = uri.strip_prefix("https://").or_else(|| uri.strip_prefix("http://"))?;
        let path = address.strip_prefix("json-schema.org/")?;
        match path.strip_suffix('#').unwrap_or(path) {
            "draft-04/schema" => Some(Self::Four),
            "draft-06/schema" | "draft-07/schema" => Some(Self::Seven),
            "draft/2019-09/schema" => Some(Self::Of2019),
            "draft/2020-12/schema" | "schema" => Some(Self::Of2020),
            _ => None,
        }
    }
}

pub(super) fn read<'a>(root: &'a Json, budget: &ConstraintBudget) -> Result<Schema<'a>> {
    let draft = root.get("$schema").and_then(Draft::of).unwrap_or(Draft::Of2020);
    let mut reader = SchemaReader { root, draft, budget, ancestors: Vec::new() };
    reader.schema(root, "#", &Keyword { name: "schema", value: root, parent: root, pointer: "#" })
}

struct SchemaReader<'a, 'b> {
    root: &'a Json,
    draft: Draft,
    budget: &'b ConstraintBudget,
    /// The schemas that are being read, from the root on.
    ancestors: Vec<&'a Json>,
}

struct Keyword<'a, 'p> {
    name: &'a str,
    value: &'a Json,
    /// The schema that has it, and where that is.
    parent: &'a Json,
    pointer: &'p str,
}

impl<'a> SchemaReader<'a, '_> {
    fn schema(&mut self, json: &'a Json, pointer: &str, within: &Keyword) -> Result<Schema<'a>> {
        self.budget
            .allocate(prices::SCHEMA_BYTES + prices::SCHEMA_POINTER_BYTE_MEMORY * pointer.len())?;
        let entries = match json {
            Json::Bool(true) => return Ok(Schema::Any),
            Json::Bool(false) => return Ok(Schema::nothing()),
            Json::Object(entries) => entries,
            _ => return Err(within.refuse("has a schema that is not an object or a boolean")),
        };
        self.budget.work(prices::KEYWORD_STEPS * entries.len())?;
        let mut rules = Rules { pointer: pointer.into(), ..Rules::default() };
        if self.ancestors.iter().filter(|one| std::ptr::eq(**one, json)).count() == RECURSION_MAX {
            return Ok(Schema::of(Rules { is_incomplete: true, ..rules }));
        }
        self.ancestors.push(json);
        at_most(self.ancestors.len(), DEPTH_MAX, "levels of nested schemas")?;
        let (combinators, plain): (Vec<_>, Vec<_>) = entries
            .iter()
            .filter(|(name, _)| !is_annotation(name))
            .map(|(name, value)| Keyword { name, value, parent: json, pointer })
            .partition(|keyword| COMBINATORS.contains(&keyword.name));
        plain.iter().try_for_each(|keyword| self.rule(&mut rules, keyword))?;
        if json.get("format").and_then(Json::as_str) == Some("uri") {
            rules.length.max =
                rules.length.max.map(|max| max.min(rules.length.min.max(URI_LENGTH_MAX)));
        }
        self.budget.allocate(rules.bytes())?;
        let base = if plain.is_empty() { Schema::Any } else { Schema::of(rules) };
        let schema =
            combinators.iter().try_fold(base, |base, keyword| self.combine(&base, keyword));
        self.ancestors.pop();
        schema
    }

    fn rule(&mut self, rules: &mut Rules<'a>, keyword: &Keyword<'a, '_>) -> Result<()> {
        let sibling = |name| keyword.parent.get(name);
        match (keyword.name, keyword.value) {
            ("$schema", uri) if Draft::of(uri) == Some(self.draft) => {}
            ("$schema", _) => return Err(keyword.refuse("must name one draft, from 4 to 2020-12")),
            ("type", _) => rules.kinds = Some(keyword.kinds()?),
            // The form of draft 4, which is read with its bound.
            ("exclusiveMinimum" | "exclusiveMaximum", Json::Bool(_))
                if self.draft == Draft::Four => {}
            ("minimum" | "exclusiveMinimum", _) => {
                rules.range.min = rules.range.min.max(keyword.bound(1.0, "exclusiveMinimum")?);
            }
            ("maximum" | "exclusiveMaximum", _) => {
                rules.range.max = rules.range.max.min(keyword.bound(-1.0, "exclusiveMaximum")?);
            }
            ("minLength", _) => rules.length.min = keyword.count()?,
            ("maxLength", _) => rules.length.max = Some(keyword.count()?),
            ("pattern", _) => match Pattern::anywhere(keyword.text()?, self.budget) {
                Err(ConstraintError::Regex(reason)) => {
                    return Err(keyword.refuse(format!("is not supported: {reason}")));
                }
                pattern => rules.patterns.push(Rc::new(pattern?)),
            },
            ("format", _) => self.format(rules, keyword)?,
            ("prefixItems", _) if self.draft == Draft::Of2020 => {
                rules.prefix_items = self.children(keyword)?
            }
            ("items", Json::Array(_)) if sibling("prefixItems").is_none() => {
                rules.prefix_items = self.children(keyword)?;
            }
            ("additionalItems", _) if sibling("items").and_then(Json::as_array).is_none() => {}
            ("items" | "additionalItems", _) => rules.items = self.child(keyword)?,
            ("minItems", _) => rules.item_count.min = keyword.count()?,
            ("maxItems", _) => rules.item_count.max = Some(keyword.count()?),
            ("uniqueItems", Json::Bool(false)) => {}
            ("properties", _) => {
                let all = self.properties(keyword)?;
                let is_map = all.is_empty() && sibling("additionalProperties").is_some();
                rules.properties = (!is_map).then_some(all);
            }
            ("required", _) => {
                self.budget.work(prices::JSON_BYTE_STEPS * keyword.value.to_string().len())?;
                let names: Option<_> = keyword.list()?.iter().map(Json::as_str).collect();
                rules.required = names.ok_or_else(|| keyword.refuse("must list strings"))?;
            }
            ("additionalProperties", _) => rules.additional = self.child(keyword)?,
            ("propertyNames", _) => rules.names = self.child(keyword)?,
            ("minProperties", _) => rules.property_count.min = keyword.count()?,
            ("maxProperties", _) => rules.property_count.max = Some(keyword.count()?),
            _ => return Err(keyword.unsupported()),
        }
        Ok(())
    }

    fn format(&self, rules: &mut Rules, keyword: &Keyword) -> Result<()> {
        match keyword.text()? {
            "int32" => {
                rules.range = rules.range.and(Range { min: i32::MIN.into(), max: i32::MAX.into() })
            }
            "int64" => rules.range = rules.range.and(Range { min: -9.2e18, max: 9.2e18 }),
            name => {
                let unknown =
                    || keyword.refuse(format!("cannot be `{name:.100}`; use a `pattern`"));
                for source in format::expressions(name).ok_or_else(unknown)? {
                    rules.patterns.push(Rc::new(Pattern::whole(&source, self.budget)?));
                }
            }
        }
        Ok(())
    }

    /// The values of `base` that also satisfy one of the [`COMBINATORS`].
    fn combine(&mut self, base: &Schema<'a>, keyword: &Keyword<'a, '_>) -> Result<Schema<'a>> {
        let budget = self.budget;
        self.check_draft(keyword)?;
        let other = match keyword.name {
            "$ref" => self.reference(keyword)?,
            "allOf" => self
                .children(keyword)?
                .iter()
                .try_fold(Schema::Any, |all, one| all.and(one, budget))?,
            "anyOf" => Schema::union(&self.children(keyword)?, budget)?,
            "oneOf" => return self.one_of(base, keyword),
            "enum" => keyword.values(keyword.list()?, budget)?,
            "const" => keyword.values(std::slice::from_ref(keyword.value), budget)?,
            // zod writes `undefined` like this.
            "not" if keyword.value.as_object().is_some_and(IndexMap::is_empty) => Schema::nothing(),
            _ => return Err(keyword.unsupported()),
        };
        base.and(&other, budget)
    }

    /// Enforcing a rule that an old draft ignores is harmless, unless `oneOf` relies on it.
    fn check_draft(&self, keyword: &Keyword) -> Result<()> {
        let mut siblings = keyword.parent.as_object().into_iter().flat_map(IndexMap::keys);
        let differs = match keyword.name {
            "const" => self.draft == Draft::Four,
            "$ref" => {
                self.draft <= Draft::Seven
                    && siblings.any(|name| !name.starts_with('$') && !is_annotation(name))
            }
            _ => false,
        };
        if differs && self.ancestors.iter().any(|schema| schema.get("oneOf").is_some()) {
            return Err(keyword.refuse("has another meaning in this draft; remove `$schema`"));
        }
        Ok(())
    }

    fn one_of(&mut self, base: &Schema<'a>, keyword: &Keyword<'a, '_>) -> Result<Schema<'a>> {
        // Pydantic needs the tag of a union even if it has a default. Validators do not, so an outer
        // `oneOf` must not rely on it.
        let is_nested = self.ancestors.iter().rev().skip(1).any(|one| one.get("oneOf").is_some());
        let tag = keyword.parent.get("discriminator").and_then(|one| one.get("propertyName"));
        let tag = tag.and_then(Json::as_str).filter(|_| !is_nested);
        // The tag is hashed here, even if no alternative remains that would be charged for it.
        self.budget.work(tag.map_or(0, str::len))?;
        let required = tag.into_iter().collect();
        let base = base.and(&Schema::of(Rules { required, ..Rules::default() }), self.budget)?;
        let mut branches = Vec::new();
        for branch in self.children(keyword)? {
            let branch = base.and(&branch, self.budget)?;
            for earlier in &branches {
                if branch.may_overlap(earlier, self.budget)? {
                    return Err(keyword.refuse(
                        "has alternatives that may overlap; use `anyOf`, or give each a required \
                         property with its own `const`",
                    ));
                }
            }
            branches.push(branch);
        }
        Schema::union(&branches, self.budget)
    }

    fn reference(&mut self, keyword: &Keyword<'a, '_>) -> Result<Schema<'a>> {
        let target = keyword.text()?;
        let has_own_base = |schema: &&Json| {
            let id = schema.get(if self.draft == Draft::Four { "id" } else { "$id" });
            id.and_then(Json::as_str).is_some_and(|id| !id.starts_with('#'))
        };
        if self.path_to(keyword.pointer).iter().flatten().any(has_own_base) {
            return Err(keyword.refuse("is not supported below a nested `$id`; remove the `$id`"));
        }
        let path = self.path_to(target).filter(|_| !target.contains('%')).ok_or_else(|| {
            keyword.refuse("must point into this schema, as `#/$defs/Name` does, without `%`")
        })?;
        self.schema(path.last().unwrap_or(&self.root), target, keyword)
    }

    /// The values below the root through which a JSON pointer leads.
    fn path_to(&self, pointer: &str) -> Option<Vec<&'a Json>> {
        let mut segments = pointer.split('/');
        segments.next().filter(|first| *first == "#")?;
        let mut current = self.root;
        let descend = |segment: &str| {
            current = match current {
                Json::Array(items) => items.get(segment.parse::<usize>().ok()?)?,
                _ => current.get(&segment.replace("~1", "/").replace("~0", "~"))?,
            };
            Some(current)
        };
        segments.map(descend).collect()
    }

    fn child(&mut self, keyword: &Keyword<'a, '_>) -> Result<Schema<'a>> {
        self.schema(keyword.value, &format!("{}/{}", keyword.pointer, keyword.name), keyword)
    }

    fn children(&mut self, keyword: &Keyword<'a, '_>) -> Result<Vec<Schema<'a>>> {
        let Keyword { pointer, name, .. } = keyword;
        let child = |(at, json)| self.schema(json, &format!("{pointer}/{name}/{at}"), keyword);
        keyword.list()?.iter().enumerate().map(child).collect()
    }

    fn properties(&mut self, keyword: &Keyword<'a, '_>) -> Result<IndexMap<&'a str, Schema<'a>>> {
        let mut all = IndexMap::new();
        for (name, json) in
            keyword.value.as_object().ok_or_else(|| keyword.refuse("must be an object"))?
        {
            let segment = name.replace('~', "~0").replace('/', "~1");
            let pointer = format!("{}/properties/{segment}", keyword.pointer);
            all.insert(name.as_str(), self.schema(json, &pointer, keyword)?);
        }
        Ok(all)
    }
}

impl<'a> Keyword<'a, '_> {
    fn refuse(&self, reason: impl Into<String>) -> ConstraintError {
        refusal(self.name, self.pointer, reason)
    }

    fn unsupported(&self) -> ConstraintError {
        self.refuse("is not supported; remove it, and check that rule in your application")
    }

    fn text(&self) -> Result<&'a str> {
        self.value.as_str().ok_or_else(|| self.refuse("must be a string"))
    }

    fn list(&self) -> Result<&'a [Json]> {
        self.value.as_array().ok_or_else(|| self.refuse("must be an array"))
    }

    fn count(&self) -> Result<usize> {
        let count = self.value.as_f64().and_then(|count| count.to_string().parse::<u16>().ok());
        count.map(usize::from).ok_or_else(|| self.refuse("must be an integer from 0 to 65535"))
    }

    /// An inclusive bound. `sign` is 1 for a lower and -1 for an upper one.
    fn bound(&self, sign: f64, exclusive: &str) -> Result<f64> {
        let written = self.value.as_f64().ok_or_else(|| self.refuse("must be a number"))?;
        let minimum = safe_minimum(sign * written);
        let is_exclusive =
            self.name == exclusive || self.parent.get(exclusive) == Some(&Json::Bool(true));
        Ok(sign * if is_exclusive { minimum.next_up() } else { minimum })
    }

    fn kinds(&self) -> Result<Vec<JsonKind>> {
        let names = self.value.as_array().unwrap_or(std::slice::from_ref(self.value));
        if names.len() > JsonKind::ALL.len() {
            return Err(self.refuse("must not repeat a type"));
        }
        let mut kinds = Vec::new();
        for name in names {
            kinds.extend_from_slice(match name.as_str() {
                Some("null") => &[JsonKind::Null],
                Some("boolean") => &[JsonKind::Boolean],
                Some("integer") => &[JsonKind::Integer],
                Some("number") => &[JsonKind::Integer, JsonKind::Fraction],
                Some("string") => &[JsonKind::String],
                Some("array") => &[JsonKind::Array],
                Some("object") => &[JsonKind::Object],
                _ => {
                    return Err(self.refuse(
                        "must be null, boolean, integer, number, string, array or object",
                    ));
                }
            });
        }
        Ok(kinds)
    }

    fn values(&self, values: &[Json], budget: &ConstraintBudget) -> Result<Schema<'a>> {
        budget.allocate(
            prices::SCHEMA_BYTES
                + self.pointer.len()
                + prices::VALUE_BYTE_MEMORY * self.value.to_string().len(),
        )?;
        let values: Option<_> = values.iter().map(normalized).collect();
        if values.is_none() {
            return Err(self.refuse("has a number that parsers may round; make it a string"));
        }
        Ok(Schema::of(Rules { pointer: self.pointer.into(), values, ..Rules::default() }))
    }
}

fn is_annotation(name: &str) -> bool {
    name.starts_with("x-") || ANNOTATIONS.contains(&name)
}

/// The value with `1` for `1.0`. `None` if a number in it may have been rounded.
fn normalized(value: &Json) -> Option<Json> {
    Some(match value {
        Json::Number(number) if number.is_f64() => {
            let float = number.as_f64().filter(|float| is_exact(*float))?;
            Json::Number(float.to_string().parse::<i64>().map_or(number.clone(), Into::into))
        }
        Json::Array(items) => Json::Array(items.iter().map(normalized).collect::<Option<_>>()?),
        Json::Object(entries) => {
            let entries =
                entries.iter().map(|(key, value)| Some((key.clone(), normalized(value)?)));
            Json::Object(entries.collect::<Option<_>>()?)
        }
        _ => value.clone(),
    })
}
