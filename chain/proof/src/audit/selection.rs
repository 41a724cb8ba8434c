//! [`JobSelection`]: the jobs that an audit is about.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use palisade_primitives::digest::{Address, ChainId, Digest, JobId};
use palisade_primitives::names::{ListingName, MemberName};
use palisade_primitives::statement::Statement;
use palisade_primitives::units::TimeMs;

use super::findings::{ChainName, ScopedModel};
use super::terms::ModelTerms;

/// How an auditor names a model.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ModelName {
    Root(Digest),
    /// Stands for its root, so it also covers jobs that named the model in another way.
    Listing(ListingName),
}

impl fmt::Display for ModelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root(root) => root.fmt(f),
            Self::Listing(name) => name.fmt(f),
        }
    }
}

/// Whose jobs are audited, and with which models they may run. Nothing in it may come from the export.
#[derive(Clone, Debug, Default)]
pub struct AuditScope {
    /// Covers each account or wallet that was this member's when it submitted a job.
    pub member: Option<MemberName>,
    /// Accounts that are covered whoever they belong to.
    pub accounts: BTreeSet<Address>,
    pub approved: Vec<ModelName>,
    /// For approved models, under the same names.
    pub terms: BTreeMap<ModelName, ModelTerms>,
    /// Models whose jobs are only counted. One that is also approved is not ignored.
    pub ignored: Vec<ModelName>,
    /// The roots of listings that the caller has proven. Others are learnt from the period's statements,
    /// because a listing is bound to its root for ever.
    pub listings: BTreeMap<ListingName, Digest>,
}

impl AuditScope {
    pub(super) fn has_sender(&self, client: &Address, name: Option<&MemberName>) -> bool {
        self.accounts.contains(client)
            || name.is_some_and(|name| self.member.as_ref() == Some(name))
    }

    /// A listing whose root is unknown matches no job.
    pub(super) fn resolve(&self, names: &[ModelName]) -> Vec<ScopedModel> {
        let resolve = |name: &ModelName| ScopedModel {
            name: name.to_string(),
            root: match name {
                ModelName::Root(root) => Some(*root),
                ModelName::Listing(listing) => self.listings.get(listing).copied(),
            },
            terms: self.terms.get(name).cloned().unwrap_or_default(),
        };
        names.iter().map(resolve).collect()
    }
}

/// What an audit keeps of a statement.
#[derive(Debug)]
pub(super) struct SelectedJob {
    pub(super) id: JobId,
    pub(super) time: TimeMs,
    /// The statement's leaf hash, with which that of a proof is compared.
    pub(super) statement: Digest,
    pub(super) kind: Arc<SharedJobFields>,
}

/// What most jobs have in common with many others, and is therefore stored once.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SharedJobFields {
    pub(super) client: Address,
    pub(super) model: Digest,
    pub(super) listing: Option<ListingName>,
    pub(super) outcome: String,
    pub(super) has_output: bool,
}

/// Collects the jobs of the scope's senders, with whatever model.
#[derive(Debug)]
pub struct JobSelection {
    pub(super) scope: AuditScope,
    /// In the order of the history.
    pub(super) jobs: Vec<SelectedJob>,
    pub(super) chains: Vec<ChainName>,
    kinds: BTreeSet<Arc<SharedJobFields>>,
}

impl JobSelection {
    #[must_use]
    pub const fn new(scope: AuditScope) -> Self {
        Self { scope, jobs: Vec::new(), chains: Vec::new(), kinds: BTreeSet::new() }
    }

    /// Takes each statement that [`super::PeriodCheck::add_page`] has returned, once and in order.
    pub fn add(&mut self, statement: &Statement) {
        self.note_chain(statement);
        if let Some(listing) = &statement.listing {
            self.scope.listings.insert(listing.name.clone(), statement.model_root);
        }
        if !self.scope.has_sender(&statement.client, statement.client_name.as_ref()) {
            return;
        }
        let kind = SharedJobFields {
            client: statement.client,
            model: statement.model_root,
            listing: statement.listing.as_ref().map(|listing| listing.name.clone()),
            outcome: statement.outcome.clone(),
            has_output: statement.output_root().is_some(),
        };
        self.jobs.push(SelectedJob {
            id: statement.job,
            time: statement.time_ms,
            statement: statement.leaf_hash(),
            kind: shared(&mut self.kinds, kind),
        });
    }

    fn note_chain(&mut self, statement: &Statement) {
        let previous: Option<ChainId> = self.chains.last().map(|chain| chain.id);
        if previous != Some(statement.chain) {
            self.chains.push(ChainName {
                id: statement.chain,
                name: statement.chain_name.clone(),
                local: statement.is_local,
            });
        }
    }
}

/// The one copy of `value` in `pool`.
pub(super) fn shared<T: Ord>(pool: &mut BTreeSet<Arc<T>>, value: T) -> Arc<T> {
    if let Some(known) = pool.get(&value) {
        return Arc::clone(known);
    }
    let value = Arc::new(value);
    pool.insert(Arc::clone(&value));
    value
}
