//! [`StorePolicy`]: whether the requests of a call are written to the database.
//!
//! Some libraries send `store: false` without being told to. Honouring it loses a proof for ever, and overruling
//! it keeps what a caller wanted forgotten. So neither is a default: the operator chooses.

use clap::ValueEnum;
use palisade_api::{ErrorCode, Problem};
use palisade_records::{Database, Persistence};

use crate::shared::blocking;
use crate::shared::error::{HttpRefusal, Result};

/// The header that tells a caller that its `store: false` was not followed. Its value is [`OVERRULED`].
pub(crate) const STORE_HEADER: &str = "x-palisade-store";
pub(crate) const OVERRULED: &str = "overruled";

const VARIABLE: &str = "PALISADE_STORE_FALSE";
const UNDECIDED: &str = "false would lose the proof of this request for ever, and the gateway's operator has not \
    decided about that. Nothing was paid. Either send \"store\": true, or have the operator start the gateway with \
    --store-false overrule (record such requests anyway) or --store-false honour (do not record them, which leaves \
    audits incomplete). PALISADE_STORE_FALSE sets the same, also for a testnet";

/// What the operator has decided about `store: false`.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreFalse {
    #[value(alias = "honor")]
    Honour,
    Overrule,
}

impl StoreFalse {
    /// An empty variable counts as unset, as Docker Compose and service files leave it.
    pub(crate) fn from_variable() -> Result<Option<Self>, Problem> {
        let Some(text) = std::env::var_os(VARIABLE).filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        Self::from_str(&text.to_string_lossy(), true).map(Some).map_err(|_| {
            Problem::new(ErrorCode::Usage, format!("{VARIABLE} must be honour or overrule"))
                .hint("palisade gateway --help")
        })
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct StorePolicy {
    /// For requests without the field.
    default: Persistence,
    store_false: Option<StoreFalse>,
}

impl StorePolicy {
    /// Stores what does not say otherwise.
    pub(crate) const fn storing(store_false: Option<StoreFalse>) -> Self {
        Self { default: Persistence::Stored, store_false }
    }

    /// That of `--no-store`.
    pub(crate) fn not_storing(store_false: Option<StoreFalse>) -> Result<Self, Problem> {
        if store_false == Some(StoreFalse::Overrule) {
            let text = "--no-store honours \"store\": false, and --store-false or \
                        PALISADE_STORE_FALSE overrules it";
            return Err(Problem::new(ErrorCode::Usage, text).hint("Remove one of the two."));
        }
        Ok(Self { default: Persistence::Unstored, store_false: Some(StoreFalse::Honour) })
    }

    /// For a call with this `store` field. `None` if that is for the operator to say, who has not.
    pub(super) async fn storage(
        self,
        store: Option<bool>,
        database: &Database,
    ) -> Result<Option<Persistence>> {
        Ok(match (store, self.store_false) {
            (None, _) => Some(self.default),
            (Some(true), _) | (_, Some(StoreFalse::Overrule)) => Some(Persistence::Stored),
            (_, Some(StoreFalse::Honour)) => Some(Persistence::Unstored),
            (_, None) => {
                let database = database.clone();
                let honours = blocking::on_database(move || database.honours_store_false());
                honours.await??.then_some(Persistence::Unstored)
            }
        })
    }
}

/// The error for a call for which [`StorePolicy::storage`] has no answer.
pub(super) fn undecided() -> HttpRefusal {
    HttpRefusal::unsupported("store", UNDECIDED)
}
