//! [`AuditModels`]: the models of the command line, and what the auditor says about each.

use std::collections::BTreeMap;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable};
use palisade_clock::timestamp::parse_date;
use palisade_protocol::digest::Digest;
use palisade_records::Filter;
use palisade_sdk::proof::audit::{ApprovedPeriod, ModelName, ModelTerms};
use palisade_sdk::proof::report::Warning;

use super::AuditArgs;
use crate::context::Context;
use crate::models::own_model::OwnModel;

const DAYS_HINT: &str = "Write MODEL@FIRST..LAST, such as credit@2027-03-01..2027-03-15. Both days \
                         are included, and either may be left out.";

pub(super) struct AuditModels {
    /// Each once, however many periods it has.
    pub(super) approved: Vec<NamedModel>,
    pub(super) ignored: Vec<NamedModel>,
    pub(super) terms: BTreeMap<ModelName, ModelTerms>,
}

/// A model of the command line.
pub(super) struct NamedModel {
    /// What the auditor has called it.
    pub(super) name: String,
    pub(super) model: OwnModel,
}

impl AuditModels {
    pub(super) fn find(context: &Context, args: &AuditArgs) -> Result<Self> {
        let mut models = Self { approved: Vec::new(), ignored: Vec::new(), terms: BTreeMap::new() };
        for text in &args.model {
            let (name, period) = split_days(text)?;
            models.approve(NamedModel::find(context, name)?, period);
        }
        for name in &args.ignore_model {
            models.ignore(NamedModel::find(context, name)?)?;
        }
        for text in &args.question {
            let (question, name) = split_question(text)?;
            models.terms_of(context, name, "--question")?.questions.insert(question);
        }
        for text in &args.accept {
            let (name, warnings) = split_warnings(text)?;
            models.terms_of(context, name, "--accept")?.accepted_warnings.extend(warnings);
        }
        Ok(models)
    }

    fn approve(&mut self, model: NamedModel, period: Option<ApprovedPeriod>) {
        let name = model.in_scope();
        if !self.terms.contains_key(&name) {
            self.approved.push(model);
        }
        self.terms.entry(name).or_default().periods.extend(period);
    }

    fn ignore(&mut self, model: NamedModel) -> Result<(), Problem> {
        if self.terms.contains_key(&model.in_scope()) {
            let detail = format!("the model {} is both approved and ignored", model.name);
            return Err(Problem::new(ErrorCode::Usage, detail).hint(
                "Approve it to have its decisions checked, or ignore it if it decides nothing.",
            ));
        }
        self.ignored.push(model);
        Ok(())
    }

    fn terms_of(&mut self, context: &Context, name: &str, option: &str) -> Result<&mut ModelTerms> {
        let shown = printable(name);
        // Finding a file again would read all of it.
        let model = match self.approved.iter().find(|model| model.name == shown) {
            Some(model) => model.in_scope(),
            None => NamedModel::find(context, name)?.in_scope(),
        };
        self.terms.get_mut(&model).ok_or_else(|| {
            let detail = format!("{option} names the model {shown}, which no --model approves");
            Problem::new(ErrorCode::Usage, detail).hint("Name it as you do in --model.").into()
        })
    }

    /// What the auditor calls its own copies of models.
    pub(super) fn own_names(&self) -> BTreeMap<Digest, String> {
        let all = self.approved.iter().chain(&self.ignored);
        all.filter_map(|model| Some((model.root_of_copy()?, model.name.clone()))).collect()
    }
}

impl NamedModel {
    fn find(context: &Context, name: &str) -> Result<Self> {
        Ok(Self { name: printable(name), model: OwnModel::find(context, name)? })
    }

    /// Unlike `verify`, an audit accepts no copy under another name, because that has another root.
    pub(super) fn in_scope(&self) -> ModelName {
        match &self.model {
            OwnModel::Listing(listing) => ModelName::Listing(listing.clone()),
            OwnModel::Root(root) => ModelName::Root(*root),
            OwnModel::Imported(manifest) => ModelName::Root(manifest.root()),
            OwnModel::File(model) => ModelName::Root(model.root()),
        }
    }

    /// The root, if the auditor has a copy of the model.
    pub(super) fn root_of_copy(&self) -> Option<Digest> {
        match &self.model {
            OwnModel::Listing(_) | OwnModel::Root(_) => None,
            OwnModel::Imported(manifest) => Some(manifest.root()),
            OwnModel::File(model) => Some(model.root()),
        }
    }
}

/// `MODEL` or `MODEL@FIRST..LAST`. A path may have an `@` of its own.
fn split_days(text: &str) -> Result<(&str, Option<ApprovedPeriod>), Problem> {
    let is_days =
        |days: &str| !days.contains('/') && (days.contains("..") || parse_date(days).is_some());
    let Some((name, days)) = text.rsplit_once('@').filter(|(_, days)| is_days(days)) else {
        return Ok((text, None));
    };
    let Some((first, last)) = days.split_once("..").filter(|_| days != "..") else {
        return Err(malformed("--model", text, "has no first or last day").hint(DAYS_HINT));
    };
    let [first, last] = [first, last].map(|day| Some(day).filter(|day| !day.is_empty()));
    let days = Filter::default().with_days(first, last).map_err(|it| it.hint(DAYS_HINT))?;
    let [start_ms, end_ms] = [days.from, days.until].map(|time| time.map(|time| time.0));
    Ok((name, Some(ApprovedPeriod { start_ms, end_ms })))
}

/// `NAME=MODEL`. A capital or a space must not make another question, whose answers nobody would compare.
fn split_question(text: &str) -> Result<(String, &str), Problem> {
    let parts =
        text.split_once('=').filter(|(name, model)| !(name.trim().is_empty() || model.is_empty()));
    let (name, model) = parts.ok_or_else(|| {
        malformed("--question", text, "is not NAME=MODEL").hint(
            "Choose a name for each question, and repeat the option for each of its models: \
             --question credit=bank.example/v1 --question credit=bank.example/v2",
        )
    })?;
    Ok((printable(&Vec::from_iter(name.split_whitespace()).join(" ").to_lowercase()), model))
}

/// `MODEL=WARNING,WARNING`.
fn split_warnings(text: &str) -> Result<(&str, Vec<Warning>), Problem> {
    let refused = |reason| {
        let codes = Warning::OF_SETTINGS.map(Warning::code).join(", ");
        malformed("--accept", text, reason)
            .hint(format!("Write MODEL=WARNING, with any of {codes}."))
    };
    let parts = text.rsplit_once('=').filter(|(model, _)| !model.is_empty());
    let (model, codes) = parts.ok_or_else(|| refused("is not MODEL=WARNING"))?;
    let find = |code: &str| Warning::OF_SETTINGS.into_iter().find(|it| it.code() == code.trim());
    let warnings: Option<Vec<Warning>> = codes.split(',').map(find).collect();
    Ok((model, warnings.ok_or_else(|| refused("names no warning about the sender's settings"))?))
}

fn malformed(option: &str, text: &str, reason: &str) -> Problem {
    Problem::new(ErrorCode::Usage, format!("{option} \"{}\" {reason}", printable(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_days_of_an_approval_are_included() {
        const DAY_MS: u64 = 86_400_000;
        for (text, name, start_ms, end_ms) in [
            ("a.example/b", "a.example/b", None, None),
            ("b@1970-01-02..", "b", Some(DAY_MS), None),
            ("b@..1970-01-02", "b", None, Some(2 * DAY_MS)),
            ("./a@b.onnx@1970-01-02..1970-01-02", "./a@b.onnx", Some(DAY_MS), Some(2 * DAY_MS)),
            ("./credit@2.onnx", "./credit@2.onnx", None, None),
            ("./a@b/../credit", "./a@b/../credit", None, None),
        ] {
            let period = (text != name).then_some(ApprovedPeriod { start_ms, end_ms });
            assert_eq!(split_days(text).unwrap(), (name, period));
        }
    }

    #[test]
    fn a_question_is_the_same_in_any_case_and_spacing() {
        assert_eq!(split_question(" Is  Spam=./a=b").unwrap(), ("is spam".to_owned(), "./a=b"));
    }
}
