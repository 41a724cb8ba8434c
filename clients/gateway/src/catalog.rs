//! [`Catalog`]: the models that may be used, each opened when it is first needed. Their weights stay on disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use palisade_api::{ErrorCode, Problem};
use palisade_models::{Entry, Store};
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::ModelManifest;
use palisade_requests::{Card, Task};
use palisade_sdk::{Model, Transport};

use crate::error::{Code, Refusal, Result};
use crate::lock;

/// An open model.
pub(crate) struct Served {
    pub(crate) model: Model,
    /// `None` for a model that takes only tensors.
    pub(crate) card: Option<Card>,
    /// Whether its fuel is measured on this machine. That is for imported models without a card.
    pub(crate) has_trials: bool,
}

impl Served {
    pub(crate) fn task(&self) -> Task {
        self.card.as_ref().map_or(Task::Tensors, |card| card.task)
    }

    /// The card of a model for one of these tasks. The error for any other model names its route.
    pub(crate) fn card_for(&self, tasks: &[Task]) -> Result<&Card> {
        self.card.as_ref().filter(|card| tasks.contains(&card.task)).ok_or_else(|| {
            let why = match self.task() {
                Task::Tensors => "takes only tensors; use POST /v2/models/NAME/infer",
                Task::Embedding => "embeds texts; use POST /v1/embeddings",
                Task::Generation => "generates text; use POST /v1/chat/completions",
                Task::Classification => "classifies texts; use POST /models/NAME",
                Task::TokenClassification => "finds entities; use POST /models/NAME",
                Task::Table => "takes rows of a table; use POST /v1/models/NAME:predict",
                Task::Reranking => {
                    "ranks documents; use POST /v2/rerank. If it scores single texts, import it \
                     with --task classification"
                }
            };
            Refusal::invalid("model", why)
        })
    }
}

pub(crate) struct Catalog {
    store: Store,
    /// `None` allows whatever is imported, now or later.
    allowed: Option<Vec<Entry>>,
    imported: Mutex<BTreeMap<Digest, Arc<Served>>>,
    /// The models that are used without being imported. Only the gateway's owner adds to them.
    added: Mutex<BTreeMap<Digest, Arc<Served>>>,
}

impl Catalog {
    /// Opens the models of `--model`, whose names keep their roots from now on. Without any, all imported
    /// models are allowed.
    pub(crate) fn open(models: &[String], transport: &Transport) -> Result<Self, Problem> {
        let (imported, added) = Default::default();
        let mut catalog = Self { store: Store::of_user(), allowed: None, imported, added };
        for model in models {
            let (name, source) = match model.split_once('=') {
                Some((name, source)) => Store::check_name(name).map(|()| (name, source))?,
                None => (model.as_str(), model.as_str()),
            };
            let root = catalog.store.root_of(source)?;
            let allowed = catalog.allowed.get_or_insert_default();
            if allowed.iter().any(|other| other.name == name && other.root != root) {
                let text = format!("--model gives the name {name} to two models");
                return Err(Problem::new(ErrorCode::Usage, text).hint("Rename one of them."));
            }
            allowed.push(Entry { name: name.to_owned(), root });
            if !catalog.store.contains(&root) {
                catalog.add(Model::registered(transport, &root)?);
            }
            catalog.load(&root)?;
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
        Ok(self.manifest_of(&self.find(name)?.root)?)
    }

    fn manifest_of(&self, root: &Digest) -> Result<ModelManifest, Problem> {
        self.added(root)
            .map_or_else(|| self.store.manifest(root), |it| Ok(it.model.manifest.clone()))
    }

    pub(crate) fn get(&self, name: &str) -> Result<Arc<Served>> {
        match name.parse().ok().and_then(|root| self.added(&root)) {
            Some(served) => Ok(served),
            None => Ok(self.load(&self.find(name)?.root)?),
        }
    }

    /// Serves a model under its root from now on. It never runs on this machine: the SDK learns its
    /// fuel from its jobs.
    pub(crate) fn add(&self, model: Model) -> Arc<Served> {
        let served = Arc::new(Served { card: model.card(), model, has_trials: false });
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
        let card = |root| Card::from_bytes(&self.manifest_of(&root).ok()?.card);
        let mut entries = self.list();
        entries.retain(|entry| card(entry.root).is_some_and(|card| card.task == task));
        let Some(first) = entries.first() else {
            let text = format!("no model for {task} is served; run palisade model import SOURCE");
            return Err(Refusal::new(Code::ModelNotFound, text).of_param("model"));
        };
        if entries.iter().any(|other| other.root != first.root) {
            let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
            return Err(Refusal::invalid("model", format!("is missing; name one of {names:?}")));
        }
        Ok(self.load(&first.root)?)
    }

    fn load(&self, root: &Digest) -> Result<Arc<Served>, Problem> {
        if let Some(served) = self.added(root).or_else(|| lock(&self.imported).get(root).cloned()) {
            return Ok(served);
        }
        let model = self.store.load(root)?;
        let card = model.card();
        let served = Arc::new(Served { has_trials: card.is_none(), model, card });
        lock(&self.imported).insert(*root, served.clone());
        Ok(served)
    }
}
