//! [`Catalog`]: the models that may be used, each loaded when it is first needed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use palisade_api::{ErrorCode, Problem};
use palisade_models::{Entry, Store};
use palisade_proof::{Proof, Task, Vocabulary};
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::params::Params;
use palisade_sdk::Model;

use crate::error::{Refusal, Result};
use crate::lock;
use crate::text::TextCodec;
use crate::trial::LocalModel;

/// A loaded model.
pub(crate) struct Served {
    pub(crate) model: Model,
    pub(crate) local: LocalModel,
    /// For a model that was imported with a tokenizer.
    pub(crate) text: Option<TextCodec>,
    /// The length of its vectors, if it is an embedding model.
    pub(crate) dimensions: Option<u64>,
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
    /// The limits of the run that finds the dimensions of an embedding.
    params: Params,
}

impl Catalog {
    /// Loads the models with these names, which keep their roots from now on. No name allows all.
    pub(crate) fn open(names: &[String], params: &Params) -> Result<Self, Problem> {
        let store = Store::of_user();
        let entry = |name: &String| Ok(Entry { name: name.clone(), root: store.root_of(name)? });
        let entries = names.iter().map(entry).collect::<Result<Vec<_>, Problem>>()?;
        let allowed = (!entries.is_empty()).then(|| entries.clone());
        let catalog = Self {
            store,
            allowed,
            loaded: Mutex::default(),
            vocabularies: Mutex::default(),
            params: params.clone(),
        };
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
        let (local, text) = (LocalModel::load(&imported.model)?, TextCodec::of(&imported)?);
        let embedder = text.as_ref().filter(|codec| codec.card.task == Task::Embedding);
        let dimensions = embedder
            .map(|codec| local.output_width(&codec.embedding_input(&[vec![0]])?, &self.params))
            .transpose()?;
        let served = Served { model: imported.model, local, text, dimensions };
        Ok(place.insert(Arc::new(served)).clone())
    }
}
