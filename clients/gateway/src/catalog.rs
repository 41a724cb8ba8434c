//! [`Catalog`]: the models that may be used, each opened when it is first needed. Their weights stay on disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use palisade_api::{ErrorCode, Problem};
use palisade_models::{Entry, Store, TextCodec};
use palisade_proof::{Card, Proof, Task, Vocabulary};
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::ModelManifest;
use palisade_sdk::Model;

use crate::error::{Code, Refusal, Result};
use crate::lock;
use crate::trial::LocalModel;

/// An open model.
pub(crate) struct Served {
    pub(crate) model: Model,
    /// `None` for a text model, whose card has a formula for its fuel, and for one that is not imported.
    pub(crate) local: Option<LocalModel>,
    /// For a model that was imported with a tokenizer.
    pub(crate) text: Option<TextCodec>,
}

impl Served {
    /// `None` for a model that takes only tensors.
    pub(crate) fn task(&self) -> Option<Task> {
        self.text.as_ref().map(|codec| codec.card.task)
    }

    /// The codec of a model for one of these tasks. The error for any other model names its route.
    pub(crate) fn codec(&self, tasks: &[Task]) -> Result<&TextCodec> {
        self.text.as_ref().filter(|codec| tasks.contains(&codec.card.task)).ok_or_else(|| {
            let why = match self.task() {
                None => "takes only tensors; use POST /v2/models/NAME/infer",
                Some(Task::Embedding) => "embeds texts; use POST /v1/embeddings",
                Some(Task::Generation) => "generates text; use POST /v1/chat/completions",
                Some(Task::Classification) => "classifies texts; use POST /models/NAME",
                Some(Task::TokenClassification) => "finds entities; use POST /models/NAME",
                Some(Task::Reranking) => {
                    "ranks documents; use POST /v2/rerank. If it scores single texts, import it \
                     with --task classification"
                }
            };
            Refusal::invalid("model", why)
        })
    }
}

/// A value for each model, made once. Only requests for the same model wait for that.
struct PerModel<T>(Mutex<BTreeMap<Digest, Place<T>>>);
type Place<T> = Arc<Mutex<Option<Arc<T>>>>;

impl<T> PerModel<T> {
    fn new() -> Self {
        Self(Mutex::default())
    }

    fn get(
        &self,
        root: &Digest,
        make: impl FnOnce() -> Result<T, Problem>,
    ) -> Result<Arc<T>, Problem> {
        let place = lock(&self.0).entry(*root).or_default().clone();
        let mut place = lock(&place);
        if let Some(value) = &*place {
            return Ok(value.clone());
        }
        Ok(place.insert(Arc::new(make()?)).clone())
    }
}

pub(crate) struct Catalog {
    store: Store,
    /// `None` allows whatever is imported, now or later.
    allowed: Option<Vec<Entry>>,
    loaded: PerModel<Served>,
    /// The models that the caller of a private gateway uses without importing them.
    added: Mutex<BTreeMap<Digest, Arc<Served>>>,
    vocabularies: PerModel<Vocabulary>,
}

impl Catalog {
    /// Loads the models with these names, which keep their roots from now on. No name allows all.
    pub(crate) fn open(names: &[String]) -> Result<Self, Problem> {
        let store = Store::of_user();
        let entry = |name: &String| Ok(Entry { name: name.clone(), root: store.root_of(name)? });
        let entries = names.iter().map(entry).collect::<Result<Vec<_>, Problem>>()?;
        let allowed = (!entries.is_empty()).then(|| entries.clone());
        let catalog = Self {
            store,
            allowed,
            loaded: PerModel::new(),
            added: Mutex::default(),
            vocabularies: PerModel::new(),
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
            Refusal::new(Code::ModelNotFound, text).of_param("model")
        })
    }

    pub(crate) fn manifest(&self, name: &str) -> Result<ModelManifest> {
        Ok(self.store.manifest(&self.find(name)?.root)?)
    }

    pub(crate) fn get(&self, name: &str) -> Result<Arc<Served>> {
        match name.parse().ok().and_then(|root| self.added(&root)) {
            Some(served) => Ok(served),
            None => Ok(self.load(&self.find(name)?)?),
        }
    }

    /// Serves a model under its root from now on. It never runs on this machine: the SDK learns its
    /// fuel from its jobs.
    pub(crate) fn add(&self, model: Model) -> Arc<Served> {
        let served = Arc::new(Served { model, local: None, text: None });
        lock(&self.added).insert(served.model.root(), served.clone());
        served
    }

    pub(crate) fn added(&self, root: &Digest) -> Option<Arc<Served>> {
        lock(&self.added).get(root).cloned()
    }

    /// The named model, or else the only one for the task.
    pub(crate) fn get_or_only(&self, name: Option<&str>, task: Task) -> Result<Arc<Served>> {
        if let Some(name) = name {
            return self.get(name);
        }
        let card = |root| Card::from_bytes(&self.store.manifest(&root).ok()?.card);
        let mut entries = self.list();
        entries.retain(|entry| card(entry.root).is_some_and(|card| card.task == task));
        let Some(first) = entries.first() else {
            let text =
                format!("no model for {} is served; run palisade model import SOURCE", task.name());
            return Err(Refusal::new(Code::ModelNotFound, text).of_param("model"));
        };
        if entries.iter().any(|other| other.root != first.root) {
            let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
            return Err(Refusal::invalid("model", format!("is missing; name one of {names:?}")));
        }
        Ok(self.load(first)?)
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

    pub(crate) fn vocabulary(&self, root: &Digest) -> Result<Arc<Vocabulary>, Problem> {
        self.vocabularies.get(root, || {
            let vocabulary = self.store.load(root)?.vocabulary()?;
            vocabulary.ok_or_else(|| Problem::new(ErrorCode::ModelRefused, "it has no tokenizer"))
        })
    }

    fn load(&self, entry: &Entry) -> Result<Arc<Served>, Problem> {
        self.loaded.get(&entry.root, || {
            tracing::info!(model = entry.name, root = %entry.root, "loading");
            let imported = self.store.load(&entry.root)?;
            let text = TextCodec::of(&imported)?;
            let local = text.is_none().then(LocalModel::default);
            Ok(Served { model: imported.model, local, text })
        })
    }
}
