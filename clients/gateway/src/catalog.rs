//! [`Catalog`]: the models that may be used, each opened when it is first needed. Their weights stay on disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use palisade_api::{ErrorCode, Problem};
use palisade_models::Store;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::names::ListingName;
use palisade_requests::{Card, Task};
use palisade_sdk::{Model, Transport};

use crate::error::{Code, Refusal, Result};
use crate::lock;

/// How many listed models are kept open and shown, besides those that `--model` names.
const LISTINGS_MAX: usize = 256;

/// An open model.
pub(crate) struct Served {
    pub(crate) model: Model,
    /// `None` for a model that takes only tensors.
    pub(crate) card: Option<Card>,
    /// Whether its fuel is measured on this machine. That is for imported models without a card.
    pub(crate) has_trials: bool,
}

impl Served {
    fn new(model: Model) -> Arc<Self> {
        let card = model.card();
        Arc::new(Self { has_trials: card.is_none() && !model.file.is_empty(), model, card })
    }

    fn entry(&self, name: &str) -> Entry {
        Entry {
            name: name.to_owned(),
            root: self.model.root(),
            listing: self.model.listing.clone(),
        }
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
            Refusal::invalid("model", why)
        })
    }
}

/// A name by which callers choose a model.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) root: Digest,
    /// The listing that its jobs name.
    pub(crate) listing: Option<ListingName>,
}

/// What the requests of one job must have in common: the model, and the listing by which they name it.
pub(crate) fn model_key(model: &Model) -> Digest {
    let root = model.root();
    model
        .listing
        .as_ref()
        .map_or(root, |name| sha256(&[&root.0, name.as_str().as_bytes()].concat()))
}

pub(crate) struct Catalog {
    store: Store,
    transport: Transport,
    /// `None` allows whatever is imported or listed, now or later.
    allowed: Option<Vec<Entry>>,
    /// The allowed listings that were withdrawn or suspended at the start, by their names here. Their
    /// models may be gone from the nodes, so they are opened when they are published again.
    awaited: BTreeMap<String, ListingName>,
    imported: Mutex<BTreeMap<Digest, Arc<Served>>>,
    /// The models that are used without being imported. Only the gateway's owner adds to them.
    added: Mutex<BTreeMap<Digest, Arc<Served>>>,
    listed: Mutex<BTreeMap<ListingName, Arc<Served>>>,
}

impl Catalog {
    /// Opens the models of `--model`, whose names keep their roots from now on. Without any, all imported
    /// and listed models are allowed.
    pub(crate) fn open(models: &[String], transport: &Transport) -> Result<Self, Problem> {
        let mut catalog = Self {
            store: Store::of_user(),
            transport: transport.clone(),
            allowed: (!models.is_empty()).then(Vec::new),
            awaited: BTreeMap::new(),
            imported: Mutex::default(),
            added: Mutex::default(),
            listed: Mutex::default(),
        };
        let mut sources = BTreeMap::new();
        for model in models {
            let (name, source) = match model.split_once('=') {
                Some((name, source)) => Store::check_name(name).map(|()| (name, source))?,
                None => (model.as_str(), model.as_str()),
            };
            if sources.insert(name, source).is_some_and(|other| other != source) {
                let text = format!("--model gives the name {name} to two models");
                return Err(Problem::new(ErrorCode::Usage, text).hint("Rename one of them."));
            }
            match (catalog.open_source(source), source.parse()) {
                (Ok(served), _) => catalog.allowed.get_or_insert_default().push(served.entry(name)),
                // Another member can cause this, and must not keep the other models from being served.
                (Err(problem), Ok(listing)) if is_out_of_force(&problem) => {
                    tracing::warn!("{name} is not served until it is published again: {problem}");
                    catalog.awaited.insert(name.to_owned(), listing);
                }
                (Err(problem), _) => return Err(problem),
            }
        }
        Ok(catalog)
    }

    fn open_source(&self, source: &str) -> Result<Arc<Served>, Problem> {
        if let Ok(listing) = source.parse() {
            return self.load_listed(&listing);
        }
        let root = self.store.root_of(source)?;
        if !self.store.contains(&root) {
            self.add(Model::registered(&self.transport, &root)?);
        }
        self.load(&root)
    }

    /// The names that the gateway's owner has chosen, with `--model` or by importing.
    pub(crate) fn list(&self) -> Vec<Entry> {
        let entry = |palisade_models::Entry { name, root }| Entry { name, root, listing: None };
        self.allowed.clone().unwrap_or_else(|| self.store.list().into_iter().map(entry).collect())
    }

    /// The listings that are served besides [`Self::list`]. There are none while no node answers.
    pub(crate) fn listings(&self) -> Vec<Entry> {
        let all = self.allowed.is_none().then(|| self.transport.listings().ok()).flatten();
        let usable =
            all.into_iter().flatten().filter(|listing| !listing.suspended && !listing.withdrawn);
        let entry = |name: ListingName| Some(self.load_listed(&name).ok()?.entry(name.as_str()));
        let listed = usable.take(LISTINGS_MAX).filter_map(|listing| entry(listing.name));
        listed.chain(self.published_again()).collect()
    }

    fn published_again(&self) -> impl Iterator<Item = Entry> {
        self.awaited
            .iter()
            .filter_map(|(name, listing)| Some(self.load_listed(listing).ok()?.entry(name)))
    }

    /// The allowed model with this name, listing or root.
    pub(crate) fn find(&self, name: &str) -> Result<Entry> {
        let listing = name.parse::<ListingName>().ok();
        if let (None, Some(listing)) = (&self.allowed, &listing) {
            return Ok(self.load_listed(listing).map_err(not_served)?.entry(name));
        }
        let is_asked = |(own, awaited): &(&String, &ListingName)| {
            *own == name || Some(*awaited) == listing.as_ref()
        };
        if let Some((own, awaited)) = self.awaited.iter().find(is_asked) {
            return Ok(self.load_listed(awaited).map_err(not_served)?.entry(own));
        }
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
            Refusal::new(Code::ModelNotFound, text).of_param("model")
        })
    }

    pub(crate) fn manifest(&self, name: &str) -> Result<ModelManifest> {
        Ok(self.manifest_of(&self.find(name)?)?)
    }

    fn manifest_of(&self, entry: &Entry) -> Result<ModelManifest, Problem> {
        let listed = entry.listing.as_ref().map(|name| self.load_listed(name)).transpose()?;
        let open = listed.or_else(|| self.added(&entry.root));
        open.map_or_else(|| self.store.manifest(&entry.root), |it| Ok(it.model.manifest.clone()))
    }

    pub(crate) fn get(&self, name: &str) -> Result<Arc<Served>> {
        match name.parse().ok().and_then(|root| self.added(&root)) {
            Some(served) => Ok(served),
            None => Ok(self.load_entry(&self.find(name)?)?),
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
        let card = |entry: &Entry| Card::from_bytes(&self.manifest_of(entry).ok()?.card);
        let mut entries = self.list();
        entries.extend(self.published_again());
        entries.retain(|entry| card(entry).is_some_and(|card| card.task == task));
        let Some(first) = entries.first() else {
            let text = format!("no model for {task} is served; run palisade model import SOURCE");
            return Err(Refusal::new(Code::ModelNotFound, text).of_param("model"));
        };
        if entries.iter().any(|other| (other.root, &other.listing) != (first.root, &first.listing))
        {
            let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
            return Err(Refusal::invalid("model", format!("is missing; name one of {names:?}")));
        }
        Ok(self.load_entry(first)?)
    }

    fn load_entry(&self, entry: &Entry) -> Result<Arc<Served>, Problem> {
        entry.listing.as_ref().map_or_else(|| self.load(&entry.root), |name| self.load_listed(name))
    }

    /// A listing never changes, so a node is asked again only if its model has been imported since.
    fn load_listed(&self, name: &ListingName) -> Result<Arc<Served>, Problem> {
        let is_current = |served: &Arc<Served>| {
            !served.model.file.is_empty() || !self.store.contains(&served.model.root())
        };
        let known = lock(&self.listed).get(name).cloned();
        if let Some(served) = known.filter(is_current) {
            return Ok(served);
        }
        let served = Served::new(self.store.load_listed(&self.transport, name)?);
        let mut listed = lock(&self.listed);
        if self.allowed.is_none() && listed.len() >= LISTINGS_MAX {
            listed.pop_last();
        }
        listed.insert(name.clone(), served.clone());
        Ok(served)
    }

    fn load(&self, root: &Digest) -> Result<Arc<Served>, Problem> {
        if let Some(served) = self.added(root).or_else(|| lock(&self.imported).get(root).cloned()) {
            return Ok(served);
        }
        let served = Served::new(self.store.load(root)?);
        lock(&self.imported).insert(*root, served.clone());
        Ok(served)
    }
}

/// Whether a listing exists, and its member has to publish it again.
fn is_out_of_force(problem: &Problem) -> bool {
    matches!(problem.code, ErrorCode::ListingSuspended | ErrorCode::ListingWithdrawn)
}

/// The refusal for a listing that could not be opened.
fn not_served(problem: Problem) -> Refusal {
    match problem.code {
        ErrorCode::ListingUnknown
        | ErrorCode::ListingSuspended
        | ErrorCode::ListingWithdrawn
        | ErrorCode::ModelUnknown => {
            let refusal = Refusal::new(Code::ModelNotFound, &problem).of_param("model");
            Refusal { hint: Some(problem.hint), ..refusal }
        }
        _ => problem.into(),
    }
}
