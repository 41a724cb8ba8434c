//! [`Catalog`]: the models that may be used, each opened when it is first needed. Their weights stay on disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_api::{ErrorCode, Exit, Problem};
use palisade_inputs::{Options, Reader, References};
use palisade_models::{ModelStore, WatchedName};
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::names::ListingName;
use palisade_records::Filter;
use palisade_requests::{Card, Task};
use palisade_sdk::{ModelHandle, Transport};
use parking_lot::Mutex;

use crate::shared::blocking::on_nodes;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};

/// How many listed models are kept open and shown, besides those that `--model` names.
const LISTINGS_MAX: usize = 256;

/// An open model.
pub(crate) struct ServedModel {
    pub(crate) model: ModelHandle,
    /// The root of `model`, which would otherwise be hashed for each call.
    pub(crate) root: Digest,
    /// What the requests of one job must have in common: the model, and the listing by which they name it.
    pub(crate) key: Digest,
    /// `None` for a model that takes only tensors.
    pub(crate) card: Option<Card>,
    /// It has read nothing, and each call takes a clone. `None` without a card.
    pub(crate) reader: Option<Reader>,
    /// Whether its fuel is measured on this machine. That is for imported models without a card.
    pub(crate) has_trials: bool,
}

impl ServedModel {
    fn new(model: ModelHandle) -> Self {
        let root = model.root();
        let with_listing =
            |name: &ListingName| sha256(&[&root.0, name.as_str().as_bytes()].concat());
        let key = model.listing.as_ref().map_or(root, with_listing);
        let card = model.card();
        let options = Options { references: References::Optional, ..Options::default() };
        let reader = card.as_ref().map(|card| Reader::new(card, options));
        let has_trials = card.is_none() && !model.file.is_empty();
        Self { model, root, key, card, reader, has_trials }
    }

    fn entry(&self, name: &str) -> ModelAlias {
        ModelAlias { name: name.to_owned(), root: self.root, listing: self.model.listing.clone() }
    }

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
            HttpRefusal::invalid("model", why)
        })
    }
}

/// A name by which callers choose a model.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ModelAlias {
    pub(crate) name: String,
    pub(crate) root: Digest,
    /// The listing that its jobs name.
    pub(crate) listing: Option<ListingName>,
}

/// A model that only a node can describe.
#[derive(PartialEq, Eq)]
enum RemoteModel {
    Listed(ListingName),
    Registered(Digest),
}

impl RemoteModel {
    fn parse(source: &str) -> Option<Self> {
        source.parse().map(Self::Listed).ok().or_else(|| source.parse().map(Self::Registered).ok())
    }
}

pub(crate) struct Catalog {
    store: ModelStore,
    transport: Transport,
    /// `None` allows whatever is imported or listed, now or later.
    allowed: Option<Vec<ModelAlias>>,
    /// The allowed models that could not be opened at the start, by their names here: no node answered, or
    /// their listings were withdrawn or suspended. They are opened when a caller asks for them.
    awaited: BTreeMap<String, RemoteModel>,
    /// What each name of `--model` stands for.
    sources: BTreeMap<String, String>,
    /// The imported name that was last asked for.
    last_name: Mutex<Option<(String, WatchedName)>>,
    imported: Mutex<BTreeMap<Digest, Arc<ServedModel>>>,
    /// The models that are used without being imported. Only the gateway's owner adds to them.
    added: Mutex<BTreeMap<Digest, Arc<ServedModel>>>,
    listed: Mutex<BTreeMap<ListingName, Arc<ServedModel>>>,
}

impl Catalog {
    /// Opens the models of `--model`, whose names keep their roots from now on. Without any, all imported
    /// and listed models are allowed.
    pub(crate) fn open(models: &[String], transport: &Transport) -> Result<Self, Problem> {
        let mut catalog = Self {
            store: ModelStore::of_user(),
            transport: transport.clone(),
            allowed: (!models.is_empty()).then(Vec::new),
            awaited: BTreeMap::new(),
            sources: BTreeMap::new(),
            last_name: Mutex::default(),
            imported: Mutex::default(),
            added: Mutex::default(),
            listed: Mutex::default(),
        };
        for model in models {
            let (name, source) = match model.split_once('=') {
                Some((name, source)) => ModelStore::check_name(name).map(|()| (name, source))?,
                None => (model.as_str(), model.as_str()),
            };
            let earlier = catalog.sources.insert(name.to_owned(), source.to_owned());
            if earlier.is_some_and(|other| other != source) {
                let text = format!("--model gives the name {name} to two models");
                return Err(Problem::new(ErrorCode::Usage, text).hint("Rename one of them."));
            }
            match (catalog.open_source(source), RemoteModel::parse(source)) {
                (Ok(served), _) => catalog.allowed.get_or_insert_default().push(served.entry(name)),
                // Another member can cause this, and must not keep the other models from being served.
                (Err(problem), Some(remote)) if is_out_of_force(&problem) => {
                    tracing::warn!("{name} is not served until it is published again: {problem}");
                    catalog.awaited.insert(name.to_owned(), remote);
                }
                (Err(problem), Some(remote)) if problem.exit_code == Exit::Unavailable.code() => {
                    tracing::warn!("{name} is not served until a node answers: {problem}");
                    catalog.awaited.insert(name.to_owned(), remote);
                }
                (Err(problem), _) => return Err(problem),
            }
        }
        Ok(catalog)
    }

    fn open_source(&self, source: &str) -> Result<Arc<ServedModel>, Problem> {
        if let Ok(listing) = source.parse() {
            return Ok(
                self.keep_listed(&listing, self.store.load_listed(&self.transport, &listing)?)
            );
        }
        let root = self.store.root_of(source)?;
        if !self.store.contains(&root) {
            self.add(ModelHandle::registered(&self.transport, &root)?);
        }
        self.load(&root)
    }

    /// The names that the gateway's owner has chosen, with `--model` or by importing.
    pub(crate) fn list(&self) -> Vec<ModelAlias> {
        let entry =
            |palisade_models::NamedRoot { name, root }| ModelAlias { name, root, listing: None };
        self.allowed.clone().unwrap_or_else(|| self.store.list().into_iter().map(entry).collect())
    }

    /// The names of [`Self::list`], and those that are not served yet.
    pub(crate) fn names(&self) -> Vec<String> {
        let open = self.list().into_iter().map(|entry| entry.name);
        open.chain(self.awaited.keys().cloned()).collect()
    }

    /// Chooses the records of a model. They know roots, listings and the names in manifests, so a name that
    /// only this machine uses comes with each root that has had it.
    pub(crate) fn records_of(&self, name: String) -> Filter {
        let mut model_roots = self.store.roots_ever_named(&name);
        if let Some(source) = self.sources.get(&name).filter(|source| **source != name) {
            model_roots.extend(self.store.roots_ever_named(source));
        }
        let listing = match self.awaited.get(&name) {
            Some(RemoteModel::Listed(listing)) => Some(listing.clone()),
            Some(RemoteModel::Registered(root)) => {
                model_roots.push(*root);
                None
            }
            None => self.list().into_iter().find(|entry| entry.name == name).and_then(|entry| {
                model_roots.extend(entry.listing.is_none().then_some(entry.root));
                entry.listing
            }),
        };
        let model = Some(listing.map_or(name, |listing| listing.to_string()));
        Filter { model, model_roots, ..Filter::default() }
    }

    /// As [`ModelStore::nameless_roots`].
    pub(crate) fn nameless_roots(&self) -> Vec<Digest> {
        self.store.nameless_roots()
    }

    /// The models that are served besides [`Self::list`]. There are none while no node answers.
    pub(crate) async fn listings(&self) -> Result<Vec<ModelAlias>> {
        if self.allowed.is_some() {
            return Ok(self.opened_late().await);
        }
        let transport = self.transport.clone();
        let mut all = on_nodes(move || transport.listings()).await?.unwrap_or_default();
        all.retain(|listing| !listing.suspended && !listing.withdrawn);
        all.truncate(LISTINGS_MAX);
        let mut entries = Vec::new();
        for listing in all {
            if let Ok(served) = self.load_listed(&listing.name).await {
                entries.push(served.entry(listing.name.as_str()));
            }
        }
        Ok(entries)
    }

    /// Those of the awaited models that can be opened now.
    async fn opened_late(&self) -> Vec<ModelAlias> {
        let mut entries = Vec::new();
        for (name, remote) in &self.awaited {
            if let Ok(served) = self.load_remote(remote).await {
                entries.push(served.entry(name));
            }
        }
        entries
    }

    /// The allowed model with this name, listing or root.
    pub(crate) async fn find(&self, name: &str) -> Result<ModelAlias> {
        let remote = RemoteModel::parse(name);
        if let (None, Some(RemoteModel::Listed(listing))) = (&self.allowed, &remote) {
            return Ok(self.load_listed(listing).await.map_err(not_served)?.entry(name));
        }
        let is_asked = |(own, awaited): &(&String, &RemoteModel)| {
            *own == name || Some(*awaited) == remote.as_ref()
        };
        let asked = self.awaited.iter().find(is_asked);
        if let Some((own, awaited)) = asked {
            return Ok(self.load_remote(awaited).await.map_err(not_served)?.entry(own));
        }
        // The usual case needs one small file, and not the whole folder of names.
        if self.allowed.is_none()
            && remote.is_none()
            && let Some(root) = self.imported_root(name)
        {
            return Ok(ModelAlias { name: name.to_owned(), root, listing: None });
        }
        self.find_in_list(name)
    }

    /// It asks the file system for each call, because an import may have given the name to another model.
    fn imported_root(&self, name: &str) -> Option<Digest> {
        let mut last = self.last_name.lock();
        if !last.as_ref().is_some_and(|(known, watched)| known == name && watched.is_current()) {
            *last = self.store.watch(name).map(|watched| (name.to_owned(), watched));
        }
        last.as_ref().map(|(_, watched)| watched.root)
    }

    fn find_in_list(&self, name: &str) -> Result<ModelAlias> {
        let listing = name.parse::<ListingName>().ok();
        let entries = self.list();
        let root = name.parse::<Digest>().ok();
        let matching = entries.iter().filter(|entry| {
            entry.name == name
                || Some(entry.root) == root
                || (listing.is_some() && entry.listing == listing)
        });
        // A root stands for a listing only if the model is served under no other name.
        matching.min_by_key(|entry| entry.listing.is_some()).cloned().ok_or_else(|| {
            let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
            let remedy = match (&listing, &self.allowed) {
                (Some(_), _) => "--model allows a listing",
                (None, Some(_)) => {
                    "palisade model import SOURCE imports one, and --model allows it"
                }
                (None, None) => "palisade model import SOURCE imports one",
            };
            let text = format!("no model \"{name:.200}\" among {names:?}; {remedy}");
            HttpRefusal::new(RefusalCode::ModelNotFound, text).of_param("model")
        })
    }

    pub(crate) async fn manifest(&self, name: &str) -> Result<ModelManifest> {
        let entry = self.find(name).await?;
        self.manifest_of(&entry).await
    }

    pub(crate) async fn manifest_of(&self, entry: &ModelAlias) -> Result<ModelManifest> {
        let open = match &entry.listing {
            Some(name) => Some(self.load_listed(name).await?),
            None => self.added(&entry.root),
        };
        match open {
            Some(served) => Ok(served.model.manifest.clone()),
            None => Ok(self.store.manifest(&entry.root)?),
        }
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Arc<ServedModel>> {
        if let Some(served) = name.parse().ok().and_then(|root| self.added(&root)) {
            return Ok(served);
        }
        let entry = self.find(name).await?;
        self.load_entry(&entry).await
    }

    /// Serves a model under its root from now on. It never runs on this machine: the SDK learns its
    /// fuel from its jobs.
    pub(crate) fn add(&self, model: ModelHandle) -> Arc<ServedModel> {
        let served = Arc::new(ServedModel { has_trials: false, ..ServedModel::new(model) });
        self.added.lock().insert(served.root, served.clone());
        served
    }

    pub(crate) fn added(&self, root: &Digest) -> Option<Arc<ServedModel>> {
        self.added.lock().get(root).cloned()
    }

    /// The named model, or else the only one for the task.
    pub(crate) async fn get_or_only(
        &self,
        name: Option<&str>,
        task: Task,
    ) -> Result<Arc<ServedModel>> {
        if let Some(name) = name {
            return self.get(name).await;
        }
        let mut candidates = self.list();
        candidates.extend(self.opened_late().await);
        let mut entries = Vec::new();
        for entry in candidates {
            let manifest = self.manifest_of(&entry).await.ok();
            let card = manifest.and_then(|manifest| Card::from_bytes(&manifest.card));
            if card.is_some_and(|card| card.task == task) {
                entries.push(entry);
            }
        }
        let Some(first) = entries.first() else {
            let text = format!("no model for {task} is served; run palisade model import SOURCE");
            return Err(HttpRefusal::new(RefusalCode::ModelNotFound, text).of_param("model"));
        };
        if entries.iter().any(|other| (other.root, &other.listing) != (first.root, &first.listing))
        {
            let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
            return Err(HttpRefusal::invalid(
                "model",
                format!("is missing; name one of {names:?}"),
            ));
        }
        self.load_entry(first).await
    }

    async fn load_entry(&self, entry: &ModelAlias) -> Result<Arc<ServedModel>> {
        match &entry.listing {
            Some(name) => Ok(self.load_listed(name).await?),
            None => Ok(self.load(&entry.root)?),
        }
    }

    async fn load_remote(&self, remote: &RemoteModel) -> Result<Arc<ServedModel>, Problem> {
        let root = match remote {
            RemoteModel::Listed(name) => return self.load_listed(name).await,
            RemoteModel::Registered(root) => *root,
        };
        if let Some(served) = self.added(&root) {
            return Ok(served);
        }
        let transport = self.transport.clone();
        Ok(self.add(ask_node(move || ModelHandle::registered(&transport, &root)).await?))
    }

    /// A listing never changes, so a node is asked again only if its model has been imported since.
    async fn load_listed(&self, name: &ListingName) -> Result<Arc<ServedModel>, Problem> {
        let is_current = |served: &Arc<ServedModel>| {
            !served.model.file.is_empty() || !self.store.contains(&served.root)
        };
        let known = self.listed.lock().get(name).cloned();
        if let Some(served) = known.filter(is_current) {
            return Ok(served);
        }
        let store = self.store.clone();
        let transport = self.transport.clone();
        let asked = name.clone();
        let model = ask_node(move || store.load_listed(&transport, &asked)).await?;
        Ok(self.keep_listed(name, model))
    }

    fn keep_listed(&self, name: &ListingName, model: ModelHandle) -> Arc<ServedModel> {
        let served = Arc::new(ServedModel::new(model));
        let mut listed = self.listed.lock();
        if self.allowed.is_none() && listed.len() >= LISTINGS_MAX {
            listed.pop_last();
        }
        listed.insert(name.clone(), served.clone());
        served
    }

    fn load(&self, root: &Digest) -> Result<Arc<ServedModel>, Problem> {
        if let Some(served) = self.added(root).or_else(|| self.imported.lock().get(root).cloned()) {
            return Ok(served);
        }
        let served = Arc::new(ServedModel::new(self.store.load(root)?));
        self.imported.lock().insert(*root, served.clone());
        Ok(served)
    }
}

async fn ask_node(
    question: impl FnOnce() -> Result<ModelHandle, Problem> + Send + 'static,
) -> Result<ModelHandle, Problem> {
    on_nodes(question)
        .await
        .map_err(|refusal| Problem::new(ErrorCode::Internal, refusal.message))?
}

/// Whether a listing exists, and its member has to publish it again.
fn is_out_of_force(problem: &Problem) -> bool {
    matches!(problem.code, ErrorCode::ListingSuspended | ErrorCode::ListingWithdrawn)
}

/// The refusal for a listing that could not be opened.
fn not_served(problem: Problem) -> HttpRefusal {
    match problem.code {
        ErrorCode::ListingUnknown
        | ErrorCode::ListingSuspended
        | ErrorCode::ListingWithdrawn
        | ErrorCode::ModelUnknown => {
            let refusal = HttpRefusal::new(RefusalCode::ModelNotFound, &problem).of_param("model");
            HttpRefusal { hint: Some(problem.hint), ..refusal }
        }
        _ => problem.into(),
    }
}
