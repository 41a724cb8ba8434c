//! The models that workers should fetch, ranked by their recent use.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, sha256};

use crate::messages::{Catalog, CatalogEntry, MODELS_MAX};

/// Time between two rankings, each of which may send the catalog to every worker.
const RANKING_MS: u64 = 10_000;
/// The weight of a seat. Each ranking removes a 64th, which halves it in about seven minutes.
const USE_WEIGHT: u64 = 1 << 10;
const DECAY_DIVISOR: u64 = 64;

#[derive(Debug, Default)]
pub(super) struct Models {
    /// The length of each model's file.
    stored: BTreeMap<Digest, u64>,
    uses: BTreeMap<Digest, u64>,
    catalog: Option<Catalog>,
    ranked_at: u64,
}

impl Models {
    pub(super) fn set_stored(&mut self, stored: BTreeMap<Digest, u64>) {
        if self.stored != stored {
            self.stored = stored;
            self.rank();
        }
    }

    pub(super) fn is_stored(&self, root: &Digest) -> bool {
        self.stored.contains_key(root)
    }

    pub(super) fn note_use(&mut self, root: Digest) {
        let uses = self.uses.entry(root).or_default();
        *uses = uses.saturating_add(USE_WEIGHT);
    }

    /// The weight of the recent seats of these models.
    pub(super) fn use_of<'a>(&self, roots: impl IntoIterator<Item = &'a Digest>) -> u64 {
        roots
            .into_iter()
            .filter_map(|root| self.uses.get(root).copied())
            .fold(0, u64::saturating_add)
    }

    /// The catalog, unless it has this version.
    pub(super) fn catalog_after(&self, version: Digest) -> Option<Catalog> {
        self.catalog.as_ref().filter(|catalog| catalog.version != version).cloned()
    }

    pub(super) fn tick(&mut self, now: u64) {
        if now.saturating_sub(self.ranked_at) >= RANKING_MS {
            self.ranked_at = now;
            self.rank();
            self.uses.retain(|_, uses| {
                *uses = uses.saturating_sub(uses.div_ceil(DECAY_DIVISOR));
                *uses > 0
            });
        }
    }

    /// Among equally used models the shorter goes first, so that one long download delays no others.
    fn rank(&mut self) {
        let entries =
            self.stored.iter().map(|(&root, &file_bytes)| CatalogEntry { root, file_bytes });
        let mut models = Vec::from_iter(entries);
        models.sort_by_key(|model| (Reverse(self.uses.get(&model.root)), model.file_bytes));
        models.truncate(MODELS_MAX);
        self.catalog = Some(Catalog { version: sha256(&encode(&models)), models });
    }
}
