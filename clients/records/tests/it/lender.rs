//! A lender who has applications decided: a real client, on a fake node that runs the real ledger.

use std::fmt;
use std::sync::Arc;

use palisade_protocol::digest::{Address, ChainId, JobId, TxId};
use palisade_protocol::job_files::RequestLimits;
use palisade_protocol::manifest::InputManifest;
use palisade_protocol::units::TimeMs;
use palisade_records::{Database, RecordId, Result};
use palisade_sdk::requests::{Activation, Card, InputUsage, Label, RequestBody, RequestError};
use palisade_sdk::{AccountLock, Change, CommitError, JobEnding, Journal, StoredTx};
use palisade_sdk::{
    Client, JobOrder, ModelHandle, OrderResult, PushOrder, Request, Response, Transport,
    TransportOptions, Wallet,
};
use palisade_sdk_fixtures::chain::FakeChain;
use palisade_sdk_fixtures::example::{genesis, register_models};
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain, example_model};
use serde_json::json;
use tempfile::TempDir;

pub(crate) const DAY_MS: u64 = 86_400_000;
/// The model declines a text that contains this, and approves any other.
pub(crate) const RISKY: &str = "overdrawn";
/// The model answers this text with an error.
pub(crate) const TRAP: &str = "trap";
/// What the card says that each request needs.
const REQUEST_FUEL: u64 = 1_000;

pub(crate) struct Lender {
    pub(crate) chain: SharedChain,
    pub(crate) node: FakeNode,
    /// Two registered classifiers with different roots.
    pub(crate) models: [ModelHandle; 2],
    /// It pays for [`Self::decide`].
    pub(crate) wallet: Wallet,
    state: TempDir,
}

impl Lender {
    pub(crate) fn start() -> Self {
        let mut chain = FakeChain::new(genesis());
        register_models(&mut chain, &genesis());
        chain.respond = respond;
        let chain = SharedChain::new(chain);
        let lender = Self {
            node: FakeNode::start(&chain),
            chain,
            models: ["demo/echo", "digits/digits"].map(classifier),
            wallet: Wallet::dev("client-1").unwrap(),
            state: tempfile::tempdir().unwrap(),
        };
        // Another account registers them, so that every nonce of the wallet is the database's.
        let author = Wallet::dev("client-0").unwrap();
        for model in &lender.models {
            lender.plain_client().push_model(&author, model, PushOrder::default()).unwrap();
        }
        lender
    }

    /// A client without a database, as a new process would create it.
    pub(crate) fn plain_client(&self) -> Client {
        let transport = Transport::new(&[&self.node.url], TransportOptions::default()).unwrap();
        Client::new(transport, genesis()).with_state_dir(self.state.path())
    }

    pub(crate) fn client(&self, journal: Arc<dyn Journal>) -> Client {
        self.plain_client()
            .with_journal(Arc::new(InputTap { inner: journal, chain: self.chain.clone() }))
    }

    /// Has the first model answer requests in one job, and returns the ids of their records.
    pub(crate) fn decide(&self, database: &Database, requests: &[Request]) -> Vec<RecordId> {
        ids(&self.run(database, &self.models[0], requests).unwrap())
    }

    pub(crate) fn run(
        &self,
        database: &Database,
        model: &ModelHandle,
        requests: &[Request],
    ) -> Result<OrderResult> {
        self.client(database.journal(&genesis())).run(&self.wallet, &JobOrder::new(model, requests))
    }

    /// The time of the newest block.
    pub(crate) fn time(&self) -> TimeMs {
        self.chain.lock().blocks.last().unwrap().header.time_ms
    }

    /// Commits empty blocks until one has this time.
    pub(crate) fn advance_to(&self, time: TimeMs) {
        self.chain.lock().clock = time;
        while self.time() < time {
            self.chain.lock().append(Vec::new());
        }
    }
}

/// A journal or its lock, which hands each input to the chain. A fake node keeps only the small inputs that
/// come with their transaction, and drops uploads.
struct InputTap<T> {
    inner: T,
    chain: SharedChain,
}

impl Journal for InputTap<Arc<dyn Journal>> {
    fn lock(&self, chain: &ChainId, account: &Address) -> Result<Box<dyn AccountLock + '_>> {
        Ok(Box::new(InputTap {
            inner: self.inner.lock(chain, account)?,
            chain: self.chain.clone(),
        }))
    }

    fn find_tx(&self, chain: &ChainId, id: &TxId) -> Result<Option<Vec<u8>>> {
        self.inner.find_tx(chain, id)
    }

    fn close_job(&self, job: &JobId, ending: JobEnding<'_>) -> Result<()> {
        self.inner.close_job(job, ending)
    }
}

impl AccountLock for InputTap<Box<dyn AccountLock + '_>> {
    fn revision(&self) -> u64 {
        self.inner.revision()
    }

    fn transactions(&mut self) -> Result<Vec<StoredTx>> {
        self.inner.transactions()
    }

    fn commit(&mut self, change: &Change<'_>) -> Result<(), CommitError> {
        if let Some(job) = change.payment.and_then(|payment| payment.job) {
            self.chain
                .lock()
                .inputs
                .insert(InputManifest::of(job.input).root(), job.input.to_vec());
        }
        self.inner.commit(change)
    }
}

impl fmt::Debug for InputTap<Arc<dyn Journal>> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

pub(crate) fn ids(result: &OrderResult) -> Vec<RecordId> {
    result.answers().map(|answer| answer.id().parse().unwrap()).collect()
}

pub(crate) fn application(reference: &str, text: &str) -> Request {
    let body = RequestBody::Classification { text: text.to_owned(), pair: None, truncate: None };
    Request { body, reference: Some(reference.to_owned()) }
}

fn classifier(example: &str) -> ModelHandle {
    let card = json!({
        "task": "classification", "tokens_max": 100_000, "vocabulary_size": 9, "end_tokens": [],
        "fuel": {"setup": REQUEST_FUEL, "terms": []}, "sources": {},
    });
    let card: Card = serde_json::from_value(card).unwrap();
    example_model(example).with_card(card.to_bytes()).unwrap()
}

/// The response repeats the text as its label, so that a test can find it in a file.
fn respond(request: &Request, _: RequestLimits) -> Response {
    let RequestBody::Classification { text, .. } = &request.body else { panic!("{request:?}") };
    if text == TRAP {
        return Response::Error(RequestError::ModelTrap);
    }
    let (band, score) = if text.contains(RISKY) { ("declined", 0.75) } else { ("approved", 0.25) };
    let decision = json!({
        "band": band, "label": "bad", "score": score, "favourable": "low",
        "bands": [{"name": "approved", "from": null}, {"name": "declined", "from": 0.5}],
    });
    Response::Classification {
        decision: serde_json::from_value(decision).unwrap(),
        labels: vec![Label { label: text.clone(), score, logit: 0.0 }],
        activation: Activation::Softmax,
        input: InputUsage::default(),
    }
}
