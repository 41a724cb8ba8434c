//! [`CaseComparison`]: whether the answers to one case agree.

use std::collections::{BTreeMap, BTreeSet};

use palisade_primitives::digest::Digest;

use super::answer::{CommonAnswer, FreeAnswer, FreeKind};
use super::terms::Questions;

/// From the most harmless to the gravest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Agreement {
    /// No question was answered twice.
    Single,
    Alike,
    /// Only free parts differ, which a person has to compare.
    Free(FreeKind),
    /// Two models differ, which may or may not answer the same question.
    BetweenModels,
    Differing,
}

/// The gravest disagreement in a case, and the models that have a part in it.
pub(super) struct CaseComparison {
    pub(super) agreement: Agreement,
    pub(super) models: BTreeSet<Digest>,
}

/// Everything that one model has answered to a case.
#[derive(Default)]
pub(super) struct ModelAnswers<'a> {
    count: usize,
    /// The first value at each step and place.
    choices: BTreeMap<(Option<&'a Digest>, &'a str), &'a str>,
    has_differing_choices: bool,
    free: BTreeSet<&'a FreeAnswer>,
}

impl CaseComparison {
    pub(super) fn of(
        answers: &BTreeMap<Digest, ModelAnswers<'_>>,
        questions_of: impl Fn(&Digest, &Digest) -> Questions,
    ) -> Self {
        let mut comparison = Self { agreement: Agreement::Single, models: BTreeSet::new() };
        for (root, own) in answers {
            comparison.note(own.agreement(), &[*root]);
            for (other_root, other) in answers.range(..*root) {
                let agreement = own.agreement_with(other, questions_of(root, other_root));
                comparison.note(agreement, &[*root, *other_root]);
            }
        }
        comparison
    }

    fn note(&mut self, agreement: Agreement, models: &[Digest]) {
        if agreement > self.agreement {
            self.agreement = agreement;
            self.models.clear();
        }
        if agreement == self.agreement {
            self.models.extend(models);
        }
    }
}

impl<'a> ModelAnswers<'a> {
    pub(super) fn add(&mut self, common: &'a CommonAnswer, free: Option<&'a FreeAnswer>) {
        self.count = self.count.saturating_add(1);
        for (place, value) in &common.choices {
            let key = (common.step.as_ref(), place.as_str());
            let first = *self.choices.entry(key).or_insert(value.as_str());
            self.has_differing_choices |= first != value.as_str();
        }
        self.free.extend(free);
    }

    /// Choices are compared only at the same place, because one language model answers many questions.
    fn agreement(&self) -> Agreement {
        let estimates = self.free.iter().filter(|free| free.kind == FreeKind::Estimate).count();
        match self.free_kind() {
            _ if self.has_differing_choices || estimates > 1 => Agreement::Differing,
            Some(kind) if self.free.len() > 1 => Agreement::Free(kind),
            _ if self.count > 1 => Agreement::Alike,
            _ => Agreement::Single,
        }
    }

    fn agreement_with(&self, other: &Self, questions: Questions) -> Agreement {
        let both_choose = !self.choices.is_empty() && !other.choices.is_empty();
        let is_same_kind = self.free_kind() == other.free_kind();
        let differing_free =
            self.free_kind().max(other.free_kind()).filter(|_| self.free != other.free);
        match (questions, differing_free) {
            (Questions::Different, _) => Agreement::Single,
            (Questions::Same, _) if both_choose && self.contradicts(other) => Agreement::Differing,
            (Questions::Unknown, _) if both_choose && self.contradicts(other) => {
                Agreement::BetweenModels
            }
            (_, None) => Agreement::Alike,
            (_, Some(_)) if both_choose && !is_same_kind => Agreement::Alike,
            (Questions::Same, Some(FreeKind::Estimate)) if is_same_kind => Agreement::Differing,
            (Questions::Same, Some(kind)) => Agreement::Free(kind),
            (Questions::Unknown, Some(kind)) if both_choose => Agreement::Free(kind),
            (Questions::Unknown, Some(FreeKind::Estimate)) => Agreement::BetweenModels,
            (Questions::Unknown, Some(_)) if is_same_kind => Agreement::BetweenModels,
            // Such as a decision, and the letter that explains it.
            (Questions::Unknown, Some(_)) => Agreement::Single,
        }
    }

    /// Models of different kinds give their choices at different places. Then only the values count.
    fn contradicts(&self, other: &Self) -> bool {
        let pairs = self.choices.iter().map(|(place, own)| Some((own, other.choices.get(place)?)));
        let mut shared = pairs.flatten().peekable();
        if shared.peek().is_some() {
            return shared.any(|(own, theirs)| own != theirs);
        }
        BTreeSet::from_iter(self.choices.values()) != BTreeSet::from_iter(other.choices.values())
    }

    fn free_kind(&self) -> Option<FreeKind> {
        self.free.last().map(|free| free.kind)
    }
}
