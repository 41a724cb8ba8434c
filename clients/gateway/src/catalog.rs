//! [`Catalog`]: the models that may be used, each opened when it is first needed. Their weights stay on disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use palisade_api::{ErrorCode, Problem};
use palisade_models::{Entry, Store, TextCodec};
use palisade_proof::{Proof, Vocabulary};
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::ModelManifest;
use palisade_sdk::Model;

use crate::error::{Refusal, Result};
use crate::lock;
use crate::trial::LocalModel;

/// An open model.
pub(crate) struct Served {
    pub(crate) model: Model,
    /// `None` for a text model, whose card has a formula for its fuel.
    pub(crate) local: Option<LocalModel>,
    /// For a model that was imported with a tokenizer.
    pub(crate) text: Option<TextCodec>,
}

/// Locked while the model is loaded, so that this happens once.
type Place = Arc<Mutex<Option<Arc<Served>>>>;

pub(crate) struct Catalog {
    store: Store,
    /// `None` allows whatever is imported, now or later.
    allowed: Option<Vec<Entry>>,
    loaded: Mutex<BTreeMap<Digest, Place>>,
    /// Of the models whose proofs were requested. Answers never wait for this lock.
    vocabularies: Mutex<BTreeMap<Digest, Arc<Vocabulary>>>,
}

impl Catalog {
    /// Loads the models with these names, which keep their roots from now on. No name allows all.
    pub(crate) fn open(names: &[String]) -> Result<Self, Problem> {
        let store = Store::of_user();
        let entry = |name: &String| Ok(Entry { name: name.clone(), root: store.root_of(name)? });
        let entries = names.iter().map(entry).collect::<Result<Vec<_>, Problem>>()?;
        let allowed = (!entries.is_empty()).then(|| entries.clone());
        let catalog =
            Self { store, allowed, loaded: Mutex::default(), vocabularies: Mutex::default() };
        for entry in &entries {
            catalog.load(entry)?;
        }
        Ok(catalog)
    }

    pub(crate) fn list(&self) -> Vec<Entry> {
        self.allowed.clone().unwrap_or_else(|| self.store.list())
    }

    /// The allowed model with this name or root.
    pub(crate) fn find(&self, name: &str) -> Result<Entry> {
        let (entries, root) = (self.list(), name.parse::<Digest>().ok());
        let found = entries.iter().find(|entry| entry.name == name || Some(entry.root) == root);
        found.cloned().ok_or_else(|| {
            let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
            let remedy = if self.allowed.is_some() { ", and --model allows it" } else { "" };
            let text = format!(
                "no model \"{name:.200}\" among {names:?}; palisade model import SOURCE imports \
                 one{remedy}"
            );
            Refusal {
                param: Some("model".to_owned()),
                ..Refusal::new(404, "model_not_found", text)
            }
        })
    }

    pub(crate) fn manifest(&self, name: &str) -> Result<ModelManifest> {
        Ok(self.store.manifest(&self.find(name)?.root)?)
    }

    pub(crate) fn get(&self, name: &str) -> Result<Arc<Served>> {
        Ok(self.load(&self.find(name)?)?)
    }

    /// Adds the tokens that a proof uses, so that verifiers show text. This hashes the whole vocabulary,
    /// so it is done when a proof is requested, and not for every answer.
    pub(crate) fn add_vocabulary(&self, proof: Proof) -> Proof {
        if proof.card().is_none() {
            return proof;
        }
        let root = proof.statement().model_root;
        let readable = self.vocabulary(&root).and_then(|vocabulary| {
            proof.clone().with_vocabulary(&vocabulary).map_err(palisade_sdk::not_proven)
        });
        // A proof is still true after its model was removed from this machine.
        readable.unwrap_or_else(|problem| {
            tracing::warn!(%root, "a proof shows token ids until its model is imported again: {problem}");
            proof
        })
    }

    fn vocabulary(&self, root: &Digest) -> Result<Arc<Vocabulary>, Problem> {
        let mut known = lock(&self.vocabularies);
        if let Some(vocabulary) = known.get(root) {
            return Ok(vocabulary.clone());
        }
        let Some(vocabulary) = self.store.load(root)?.vocabulary()? else {
            return Err(Problem::new(ErrorCode::ModelRefused, "it has no tokenizer"));
        };
        Ok(known.entry(*root).or_insert(Arc::new(vocabulary)).clone())
    }

    fn load(&self, entry: &Entry) -> Result<Arc<Served>, Problem> {
        let place = lock(&self.loaded).entry(entry.root).or_default().clone();
        let mut place = lock(&place);
        if let Some(served) = &*place {
            return Ok(served.clone());
        }
        tracing::info!(model = entry.name, root = %entry.root, "loading");
        let imported = self.store.load(&entry.root)?;
        let text = TextCodec::of(&imported)?;
        let local = text.is_none().then(LocalModel::default);
        let served = Served { model: imported.model, local, text };
        Ok(place.insert(Arc::new(served)).clone())
    }
}
