//! Results of a search for blocks, transactions, jobs, accounts, validators, evidence and models.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::txs::Heights;
use crate::wire::{names, schema_tag};

schema_tag!(SearchResultsSchema = "palisade.search/1");

/// Everything that matches a text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SearchResults {
    #[schema(inline)]
    pub schema: SearchResultsSchema,
    pub results: Vec<SearchResult>,
    pub covers: Heights,
}

/// One match of a search.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SearchResult {
    pub kind: SearchKind,
    /// A height, an address or an id, depending on the kind.
    pub id: String,
    /// Where this API describes it.
    pub path: String,
}

impl SearchResult {
    /// The match of this kind and id.
    #[must_use]
    pub fn new(kind: SearchKind, id: impl ToString) -> Self {
        let id = id.to_string();
        Self { kind, path: format!("/v1/{}/{id}", kind.collection()), id }
    }
}

names! {
    /// What a search has found.
    pub enum SearchKind {
        Account = "account",
        Block = "block",
        Evidence = "evidence",
        Job = "job",
        Model = "model",
        Transaction = "transaction",
        Validator = "validator",
    }
}

impl SearchKind {
    /// The segment of a path that precedes an id of this kind.
    #[must_use]
    pub const fn collection(self) -> &'static str {
        match self {
            Self::Account => "accounts",
            Self::Block => "blocks",
            Self::Evidence => "evidence",
            Self::Job => "jobs",
            Self::Model => "models",
            Self::Transaction => "tx",
            Self::Validator => "validators",
        }
    }
}
