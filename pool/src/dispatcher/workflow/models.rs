//! The models that workers should fetch, ranked by their recent use.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use palisade_executor::{ModelUse, RunOrder};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, sha256};

use crate::messages::{CatalogEntry, MODELS_MAX, ModelCatalog};

/// Time between two rankings, each of which may send the catalog to every worker.
const RANKING_MS: u64 = 10_000;
/// The weight of a seat. Each ranking removes a 64th, which halves it in about seven minutes.
const USE_WEIGHT: u64 = 1 << 10;
const DECAY_DIVISOR: u64 = 64;
/// The most models that workers are asked to load ahead of their jobs.
const IN_USE_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct CatalogModels {
    /// The length of each model's file.
    stored: BTreeMap<Digest, u64>,
    /// The weight of each model's recent seats, and how the first of them has used it.
    uses: BTreeMap<Digest, (u64, ModelUse)>,
    catalog: Option<ModelCatalog>,
    ranked_at: u64,
}

impl CatalogModels {
    pub(super) fn set_stored(&mut self, stored: BTreeMap<Digest, u64>) {
        if self.stored != stored || self.catalog.is_none() {
            self.stored = stored;
            self.rank();
        }
    }

    pub(super) fn is_stored(&self, root: &Digest) -> bool {
        self.stored.contains_key(root)
    }

    pub(super) fn note_use(&mut self, order: &RunOrder) {
        let usage = ModelUse::of(order);
        let (weight, _) = self.uses.entry(usage.model.root).or_insert((0, usage));
        if std::mem::replace(weight, weight.saturating_add(USE_WEIGHT)) == 0
            && self.uses.len() <= IN_USE_MAX
        {
            self.rank();
        }
    }

    /// The catalog, unless it has this version.
    pub(super) fn catalog_after(&self, version: Digest) -> Option<ModelCatalog> {
        self.catalog.as_ref().filter(|catalog| catalog.version != version).cloned()
    }

    pub(super) fn tick(&mut self, now: u64) {
        if now.saturating_sub(self.ranked_at) >= RANKING_MS {
            self.ranked_at = now;
            self.rank();
            self.uses.retain(|_, (uses, _)| {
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
        let usage = |model: &CatalogEntry| self.uses.get(&model.root);
        models.sort_by_key(|model| (Reverse(usage(model).map(|it| it.0)), model.file_bytes));
        models.truncate(MODELS_MAX);
        let in_use =
            Vec::from_iter(models.iter().take(IN_USE_MAX).filter_map(usage).map(|it| it.1));
        let version = sha256(&encode(&(&models, &in_use)));
        self.catalog = Some(ModelCatalog { version, models, in_use });
    }
}
