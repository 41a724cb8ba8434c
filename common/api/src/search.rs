//! Results of a search for blocks, transactions, jobs, accounts, validators, evidence, models and
//! listings.

use palisade_protocol::digest::Digest;
use palisade_protocol::names::ListingName;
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
    /// A height, an address, an id or the name of a listing, depending on the kind.
    pub id: String,
    /// Where this API describes it. For a listing, that is the path of its model.
    pub path: String,
}

impl SearchResult {
    /// The match of this kind and id. A listing has [`Self::listing`].
    #[must_use]
    pub fn new(kind: SearchKind, id: impl ToString) -> Self {
        let id = id.to_string();
        Self { kind, path: format!("/v1/{}/{id}", kind.collection()), id }
    }

    /// The match of a listing, which leads to the model with the root `model`.
    #[must_use]
    pub fn listing(name: &ListingName, model: Digest) -> Self {
        Self { id: name.to_string(), ..Self::new(SearchKind::Listing, model) }
    }
}

names! {
    /// What a search has found.
    pub enum SearchKind {
        Account = "account",
        Block = "block",
        Evidence = "evidence",
        Job = "job",
        Listing = "listing",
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
            Self::Listing | Self::Model => "models",
            Self::Transaction => "tx",
            Self::Validator => "validators",
        }
    }
}
