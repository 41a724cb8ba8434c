//! A fake node for tests of the SDK and the command line: an HTTP server with the routes that
//! payments and jobs need, on the chain of [`super::example`]. It behaves correctly, except for the
//! faults that a test sets in its [`FakeState`].
//!
//! It stores the example models `digits` and `echo`. A new job is settled
//! as soon as a block includes it.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use palisade_api::accounts::{Account, AccountSchema};
use palisade_api::chain::{ChainParams, ChainParamsSchema};
use palisade_api::delivery::JobSubmission;
use palisade_api::events::{Event, EventFields, EventSchema, JobEvent};
use palisade_api::history::{
    CertifiedStatement, CertifiedStatementSchema, CheckpointBlockResponse, CheckpointBlockSchema,
    HistoryPathResponse, LightBlockResponse, LightBlockSchema,
};
use palisade_api::jobs::{
    Job, JobEvents, JobEventsSchema, JobPrice, JobPriceSchema, JobSchema, JobState, PriceRequest,
    Seat, SeatState,
};
use palisade_api::models::{
    ManifestResult, ManifestResultSchema, ModelDetails, ModelList, ModelListSchema,
};
use palisade_api::registry::{Lease, LeaseSchema, LeaseState};
use palisade_api::status::{
    Readiness, ReadinessSchema, SandboxStatus, Status, StatusSchema, SyncStatus,
};
use palisade_api::txs::{
    Transaction, TransactionId, TransactionIdSchema, TransactionResult, TransactionSchema,
    TransactionStatus,
};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::block::{Block, Body, Header};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Address, Digest, JobId};
use palisade_protocol::engine::load_work;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::history::HistoryPath;
use palisade_protocol::manifest::{InputManifest, ModelManifest};
use palisade_protocol::merkle::Subtree;
use palisade_protocol::params::{Lane, price_with_fee};
use palisade_protocol::signed::Signed;
use palisade_protocol::tiles::{TILE_HEIGHT, Tile};
use palisade_protocol::tx::{Tx, TxBody};
use palisade_protocol::units::{Amount, Height};
use serde::Serialize;
use serde_json::Value;

use super::chain::{Chain, DecidedJob, output};
use super::example::{self, agreed, genesis};
use crate::Model;

/// The chain of several nodes.
#[derive(Clone)]
pub struct SharedChain(Arc<Mutex<Chain>>);

impl Default for SharedChain {
    fn default() -> Self {
        Self::new(example::chain())
    }
}

impl SharedChain {
    pub fn new(chain: Chain) -> Self {
        Self(Arc::new(Mutex::new(chain)))
    }

    pub fn lock(&self) -> MutexGuard<'_, Chain> {
        self.0.lock().unwrap()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StreamFault {
    Refused,
    Silent,
    /// The stream says that the jobs in the node's mempool have ended.
    AnnouncesPending,
}

pub struct FakeNode {
    pub url: String,
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<FakeState>,
    /// Signalled after each request.
    changed: Condvar,
}

/// The chain data of a fake node, and the faults to inject.
pub struct FakeState {
    genesis: Genesis,
    pub chain: SharedChain,
    /// The mempool of one account, by nonce. A new job, or a request for the status of a transaction, moves the
    /// executable transactions into a new block.
    pending: BTreeMap<u64, Vec<u8>>,
    /// The node closes connections without a response.
    pub is_down: bool,
    /// The node reports its transactions as pending, and never gets them into a block.
    pub withholds: bool,
    /// The node accepts the next transaction, and stops before it responds.
    pub stops_after_send: bool,
    /// Number of readiness checks that will still fail. While it is not zero, the node knows no
    /// blocks.
    pub unready_checks: u32,
    /// Error code with which the node rejects the next transaction.
    pub rejection_code: Option<ErrorCode>,
    /// Error code with which the node reports that included transactions had no effect.
    pub failure_code: Option<ErrorCode>,
    /// Path at which the node creates a directory when it receives the next transaction, so that
    /// the client fails to write a file there.
    pub blocked_path: Option<PathBuf>,
    /// A transaction that the node includes instead of the next one that it receives.
    pub conflicting_tx: Option<Vec<u8>>,
    /// The transactions that the node has rejected, and could still have included.
    pub rejected: Vec<Vec<u8>>,
    /// The node has no light blocks below this height.
    pub pruned_below: u64,
    /// The node serves light blocks without signatures.
    pub forges_proofs: bool,
    /// The node accepts the next transaction, but responds with this status and an HTML page, as a
    /// proxy in front of it might.
    pub proxy_status: Option<u16>,
    /// The node reports at least this value as its height and as the account's nonce, and serves
    /// empty blocks above its real height.
    pub claimed_height: u64,
    /// Number of jobs that the node will still accept and then drop.
    pub jobs_to_drop: usize,
    /// Error code with which the node rejects all jobs after those.
    pub refusal_of_jobs: Option<ErrorCode>,
    pub stream_fault: Option<StreamFault>,
    /// Method and path of all requests so far, in lower case.
    pub requests: Vec<String>,
    /// Number of connections so far.
    pub connections: usize,
    /// Replacements of responses, each for the requests whose path contains the text.
    lies: Vec<(String, Lie)>,
}

/// Status and body of an HTTP response.
pub type Response = (u16, Vec<u8>);
/// Makes a false response from the path of a request and the true response.
type Lie = Box<dyn Fn(&str, Response) -> Response + Send>;

impl FakeNode {
    pub fn start(chain: &SharedChain) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Mutex::new(FakeState {
            genesis: genesis(),
            chain: chain.clone(),
            pending: BTreeMap::new(),
            is_down: false,
            withholds: false,
            stops_after_send: false,
            unready_checks: 0,
            rejection_code: None,
            failure_code: None,
            blocked_path: None,
            conflicting_tx: None,
            rejected: Vec::new(),
            pruned_below: 0,
            forges_proofs: false,
            proxy_status: None,
            claimed_height: 0,
            jobs_to_drop: 0,
            refusal_of_jobs: None,
            stream_fault: None,
            requests: Vec::new(),
            connections: 0,
            lies: Vec::new(),
        });
        let node = Self { url, shared: Arc::new(Shared { state, changed: Condvar::new() }) };
        let shared = node.shared.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().map(Result::unwrap) {
                let shared = shared.clone();
                shared.state.lock().unwrap().connections += 1;
                std::thread::spawn(move || while serve(&stream, &shared).is_some() {});
            }
        });
        node
    }

    pub fn state(&self) -> MutexGuard<'_, FakeState> {
        self.shared.state.lock().unwrap()
    }

    pub fn wait_until(&self, holds: impl Fn(&FakeState) -> bool) {
        let limit = Duration::from_secs(60);
        let waited =
            self.shared.changed.wait_timeout_while(self.state(), limit, |state| !holds(state));
        assert!(!waited.unwrap().1.timed_out());
    }

    /// Replaces the responses for paths that contain `part`. Earlier lies are applied first.
    pub fn lie(&self, part: &str, lie: impl Fn(&str, Response) -> Response + Send + 'static) {
        self.state().lies.push((part.to_owned(), Box::new(lie)));
    }

    /// Responds with these bytes for paths that contain `part`.
    pub fn replace(&self, part: &str, status: u16, body: &[u8]) {
        let body = body.to_vec();
        self.lie(part, move |_, _| (status, body.clone()));
    }

    /// Changes the JSON documents that have this `schema`.
    pub fn edit(&self, schema: &'static str, edit: impl Fn(&mut Value) + Send + 'static) {
        self.lie("/", move |_, response| match serde_json::from_slice::<Value>(&response.1) {
            Ok(mut document) if document["schema"] == schema => {
                edit(&mut document);
                json_response(response.0, &document)
            }
            _ => response,
        });
    }

    /// Answers every question about a job with the true statement, output and description of the
    /// job [`agreed`], in which only the id is changed to the requested one.
    pub fn pass_off_another_job(&self) {
        let (chain, job) = (example::chain(), agreed().job());
        let (other, statement) = (describe(&chain.jobs[&job]), statement_of(&chain, &job));
        self.lie("/v1/jobs/", move |path, response| {
            match path.split('/').collect::<Vec<_>>()[3..] {
                ["estimate"] => response,
                [id] => json_response(200, &Job { id: id.parse().unwrap(), ..other.clone() }),
                [_, "statement"] => statement.clone(),
                [_, "output"] => (200, output(&job)),
                _ => response,
            }
        });
    }

    /// Restarts the node, which loses its mempool.
    pub fn restart(&self) {
        let mut state = self.state();
        state.pending.clear();
        (state.is_down, state.unready_checks) = (false, 2);
    }
}

/// Reads a request, and answers it unless the node is down. `None` closes the connection.
fn serve(mut stream: &TcpStream, shared: &Shared) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let mut head = Vec::new();
    let mut line = String::new();
    // The head ends with an empty line, which has only the two bytes CR and LF.
    while reader.read_line(&mut line).is_ok_and(|read| read > 2) {
        head.push(std::mem::take(&mut line).to_ascii_lowercase());
    }
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
    let length = length.map_or(0, |length| length.trim().parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    let words: Vec<&str> = head.first()?.split(' ').collect();
    let [method, path, _] = words[..] else {
        return None;
    };
    let mut state = Some(shared.state.lock().unwrap()).filter(|state| !state.is_down)?;
    state.requests.push(format!("{method} {path}"));
    shared.changed.notify_all();
    if path.starts_with("/v1/events") && state.stream_fault != Some(StreamFault::Refused) {
        drop(state);
        let last_id = head.iter().find_map(|line| line.strip_prefix("last-event-id: "))?;
        return stream_events(stream, shared, Height(last_id.split_once('-')?.0.parse().unwrap()));
    }
    let (status, response) = state.respond(method, path, body);
    let lies = state.lies.iter().filter(|(part, _)| path.contains(part));
    let (status, response) =
        lies.fold((status, response), |response, (_, lie)| lie(path, response));
    if state.is_down {
        return None;
    }
    drop(state);
    let head = format!("HTTP/1.1 {status} .\r\nContent-Length: {}\r\n\r\n", response.len());
    stream.write_all(&[head.as_bytes(), &response].concat()).ok()
}

/// Sends the events after a height, until the node is down or the client has gone.
fn stream_events(mut stream: &TcpStream, shared: &Shared, mut after: Height) -> Option<()> {
    stream.write_all(b"HTTP/1.1 200 .\r\nConnection: close\r\n\r\n").ok()?;
    let mut state = shared.state.lock().unwrap();
    while !state.is_down {
        for event in state.events_after(&mut after) {
            let data = serde_json::to_string(&event).unwrap();
            stream.write_all(format!("event: jobs\ndata: {data}\n\n").as_bytes()).ok()?;
        }
        // Blocks of the other node are not signalled.
        state = shared.changed.wait_timeout(state, Duration::from_millis(100)).unwrap().0;
    }
    None
}

impl FakeState {
    fn events_after(&self, after: &mut Height) -> Vec<Event> {
        let chain = self.chain.lock();
        let from = std::mem::replace(after, chain.state.height());
        let invent = |tx: &Vec<u8>| {
            let tx = Signed::<Tx>::from_bytes(tx).unwrap().message;
            let (job, client) = (self.job_of(&tx)?, tx.signer.address());
            let fields = EventFields::Jobs(JobEvent::Settled { job, client });
            Some(Event { schema: EventSchema, height: Height(u64::MAX), index: 0, fields })
        };
        match self.stream_fault {
            None => chain.events.iter().filter(|event| event.height > from).cloned().collect(),
            Some(StreamFault::AnnouncesPending) => {
                self.pending.values().filter_map(invent).collect()
            }
            Some(_) => Vec::new(),
        }
    }

    fn job_of(&self, tx: &Tx) -> Option<JobId> {
        let TxBody::SubmitJob(job) = &tx.body else {
            return None;
        };
        Some(job.spec.job_id(&self.genesis.chain_id, &tx.signer.address(), tx.nonce))
    }

    fn respond(&mut self, method: &str, path: &str, body: Vec<u8>) -> Response {
        let parts: Vec<&str> = path.split(['/', '?']).skip(1).collect();
        let has_blocks = self.unready_checks == 0;
        match (method, &parts[..]) {
            ("get", ["readyz"]) if self.unready_checks > 0 => {
                self.unready_checks -= 1;
                let failing = vec!["sync".to_owned()];
                json_response(503, &Readiness { schema: ReadinessSchema, ok: false, failing })
            }
            ("get", ["readyz"]) => json_response(
                200,
                &Readiness { schema: ReadinessSchema, ok: true, failing: Vec::new() },
            ),
            ("get", ["v1", "status"]) => {
                let height = if has_blocks { self.chain.lock().state.height().0 } else { 0 };
                let height = self.claimed_height.max(height);
                json_response(200, &self.status(Height(height)))
            }
            ("get", ["v1", "chain", "params"]) => {
                let entries = self.genesis.params.entries().into_iter();
                let params = entries.map(|(name, value)| (name.to_owned(), value)).collect();
                json_response(200, &ChainParams { schema: ChainParamsSchema, params, proof: None })
            }
            ("get", ["v1", "light-blocks" | "history", ..] | [.., "proof"]) if !has_blocks => {
                problem(ErrorCode::ApiNotReady)
            }
            ("get", ["v1", "light-blocks", height]) => self.light_block(height),
            ("get", ["v1", "history", rest @ ..]) => {
                self.history(rest).unwrap_or_else(|| problem(ErrorCode::HistoryUnknown))
            }
            ("get", ["v1", "accounts", address, "proof"]) => {
                json_response(200, &self.chain.lock().account_proof(&address.parse().unwrap()))
            }
            ("get", ["v1", "accounts", address]) => {
                let nonce = self.chain.lock().state.account(&address.parse().unwrap()).nonce;
                let nonce = self.claimed_height.max(if has_blocks { nonce } else { 0 });
                let next_nonce = (nonce..).find(|nonce| !self.pending.contains_key(nonce)).unwrap();
                let (schema, address) = (AccountSchema, address.parse().unwrap());
                json_response(
                    200,
                    &Account {
                        schema,
                        address,
                        balance: self.chain.lock().state.balance(&address),
                        nonce,
                        next_nonce,
                    },
                )
            }
            ("post", ["v1", "tx"]) => {
                let response = self.submit_tx(body);
                let status = self.proxy_status.take();
                status.map_or(response, |status| (status, b"<html>".to_vec()))
            }
            ("post", ["v1", "jobs"]) => {
                let job: JobSubmission = serde_json::from_slice(&body).unwrap();
                let response = self.submit_tx(job.tx);
                self.include_pending();
                response
            }
            ("post", ["v1", "jobs", "estimate"]) => {
                json_response(200, &self.price(&serde_json::from_slice(&body).unwrap()))
            }
            ("get", ["v1", "tx", id]) => self.tx_status(id),
            ("get", ["v1", "blocks", height]) => {
                let block = self.block(height.parse().unwrap());
                (200, block.to_bytes())
            }
            ("post", ["v1", "blobs", "manifests", ..]) => {
                let model = decode_canonical::<ModelManifest>(&body).map(|model| model.root());
                let input = |_| decode_canonical::<InputManifest>(&body).unwrap().root();
                let (schema, root) = (ManifestResultSchema, model.unwrap_or_else(input));
                json_response(200, &ManifestResult { schema, root, missing: Vec::new() })
            }
            ("put", ["v1", "blobs", ..]) => (201, Vec::new()),
            ("get", ["v1", "models", root, "lease"]) => {
                json_response(200, &self.lease(root.parse().unwrap()))
            }
            ("get", ["v1", "models", rest] | ["v1", "blobs", rest, _]) => serve_model(rest),
            ("get", ["v1", "jobs", _, "events"]) => {
                json_response(200, &JobEvents { schema: JobEventsSchema, events: Vec::new() })
            }
            ("get", ["v1", "jobs", id, rest @ ..]) => {
                let chain = self.chain.lock();
                let found = chain.jobs.iter().find(|(job, _)| job.to_string().starts_with(id));
                match (found.filter(|_| has_blocks), rest) {
                    (None, _) => problem(ErrorCode::JobUnknown),
                    (Some((id, _)), ["statement"]) => statement_of(&chain, id),
                    (Some((id, _)), ["output"]) => (200, output(id)),
                    (Some((_, job)), _) => json_response(200, &describe(job)),
                }
            }
            _ => problem(ErrorCode::ApiNotFound),
        }
    }

    fn price(&self, request: &PriceRequest) -> JobPrice {
        let (params, fuel_limit) = (&self.genesis.params, request.fuel_limit);
        let work = params
            .work(fuel_limit, request.input_bytes)
            .saturating_add(load_work(request.model_bytes));
        let seat_price =
            params.seat_price(work, request.input_bytes + request.output_bytes.unwrap());
        let max_price = price_with_fee(seat_price, self.chain.lock().state.first_call_max());
        let schema = JobPriceSchema;
        JobPrice {
            schema,
            fuel_limit,
            seat_price,
            max_price,
            deadline_blocks: 0,
            queue_blocks: 0,
            lane: Lane::Short,
            queued_jobs: 0,
            priority_fee: Amount::ZERO,
        }
    }

    fn lease(&self, root: Digest) -> Lease {
        let state = &self.chain.lock().state;
        let lease = state.leases.get(&root);
        Lease {
            schema: LeaseSchema,
            root,
            height: state.height(),
            time_ms: state.head().time_ms,
            state: if state.is_ready(&root) { LeaseState::Ready } else { LeaseState::Unregistered },
            size: lease.map(|lease| lease.model.file_bytes),
            until_ms: lease.map(|lease| lease.until),
            holders: Vec::new(),
            loadable_bytes_max: state.loadable_bytes_max(),
            held_power: Amount(lease.is_some().into()),
            total_power: Amount(1),
            registry_bytes: state.registry_bytes(),
        }
    }

    /// Why the node does not admit a job.
    fn refusal_of(&self, tx: &Tx) -> Option<ErrorCode> {
        let (TxBody::SubmitJob(job), state) = (&tx.body, &self.chain.lock().state) else {
            return None;
        };
        if tx.valid_until <= state.height() {
            return Some(ErrorCode::TxExpired);
        }
        let is_ready = state.is_ready(&job.spec.model_root());
        if is_ready { self.refusal_of_jobs } else { Some(ErrorCode::ModelNotRegistered) }
    }

    fn status(&self, height: Height) -> Status {
        Status {
            schema: StatusSchema,
            height,
            block_id: palisade_protocol::digest::BlockId::ZERO,
            state_root: Digest::ZERO,
            checkpoint: self.chain.lock().checkpoint(),
            missing_tiles: 0,
            chain_id: self.genesis.chain_id,
            chain_name: self.genesis.chain_name.clone(),
            moniker: "fake".to_owned(),
            role: "full".to_owned(),
            validator: None,
            standing: None,
            peer_id: String::new(),
            signing: false,
            sync: SyncStatus::Synced { height, lag: 0 },
            can_earn: false,
            votes: false,
            seats: false,
            reason: None,
            checks: Vec::new(),
            sandbox: SandboxStatus { tier: String::new(), open: false },
            pool: None,
            byzantine: None,
            quiet: false,
            drained: false,
            output_retention_seconds: 0,
            governance: palisade_api::status::GovernanceStatus::default(),
            plain_off_loopback: false,
            version: String::new(),
        }
    }

    fn submit_tx(&mut self, tx: Vec<u8>) -> Response {
        if let Some(path) = self.blocked_path.take() {
            std::fs::create_dir(path).unwrap();
        }
        if let Some(code) = self.rejection_code.take() {
            self.rejected.push(tx);
            return problem(code);
        }
        if let Some(conflicting_tx) = self.conflicting_tx.take() {
            self.chain.lock().append(vec![conflicting_tx]);
            self.chain.lock().run_jobs(false);
            self.chain.lock().idle(1);
            return problem(ErrorCode::TxStaleNonce);
        }
        let signed = Signed::<Tx>::from_bytes(&tx).unwrap();
        if self.jobs_to_drop > 0 {
            self.jobs_to_drop -= 1;
        } else if let Some(code) = self.refusal_of(&signed.message) {
            self.rejected.push(tx);
            return problem(code);
        } else if signed.message.nonce >= self.chain.lock().state.account(&signer(&tx)).nonce {
            self.pending.insert(signed.message.nonce, tx);
        }
        self.is_down = std::mem::take(&mut self.stops_after_send);
        let id = signed.tx_id(&self.genesis.chain_id);
        json_response(202, &TransactionId { schema: TransactionIdSchema, id })
    }

    fn include_pending(&mut self) {
        if self.withholds || self.is_down {
            return;
        }
        // The lock is held, so that the other node cannot include the same nonce meanwhile.
        let mut chain = self.chain.lock();
        let account = self.pending.values().next().map(|tx| chain.state.account(&signer(tx)));
        let nonces = account.map_or(0, |account| account.nonce)..;
        let block: Vec<Vec<u8>> = nonces.map_while(|nonce| self.pending.remove(&nonce)).collect();
        if !block.is_empty() {
            chain.append(block);
            chain.run_jobs(false);
            chain.idle(1);
        }
    }

    fn tx_status(&mut self, prefix: &str) -> Response {
        self.include_pending();
        let chain = self.genesis.chain_id;
        let is_wanted = |tx: &Signed<Tx>| tx.tx_id(&chain).to_string().starts_with(prefix);
        let found = self.chain.lock().payments().find(|(_, tx)| is_wanted(tx));
        let (height, tx) = found.filter(|_| self.unready_checks == 0).unzip();
        let job = tx.as_ref().and_then(|tx| self.job_of(&tx.message));
        let failed = |code| TransactionResult::Failed { code, detail: String::new() };
        let waiting =
            if self.withholds { TransactionStatus::Pending } else { TransactionStatus::Unknown };
        let tx = Transaction {
            schema: TransactionSchema,
            id: tx.map_or_else(|| prefix.parse().unwrap(), |tx| tx.tx_id(&chain)),
            status: height.map_or(waiting, |_| TransactionStatus::Included),
            height,
            index: None,
            result: self.failure_code.map(failed),
            job,
            covers: None,
        };
        json_response(200, &tx)
    }

    /// The block of a height, or an empty one above the chain's end.
    fn block(&self, height: usize) -> Block {
        let blocks = &self.chain.lock().blocks;
        blocks.get(height - 1).cloned().unwrap_or_else(|| {
            let (height, body) = (Height(height.try_into().unwrap()), Body(Vec::new()));
            Block { header: Header { height, ..blocks[0].header }, body }
        })
    }

    fn light_block(&self, height: &str) -> Response {
        let chain = self.chain.lock();
        let height = height.parse().map_or(chain.state.height(), Height);
        let Some(mut light_block) = chain.light_block(height) else {
            return problem(ErrorCode::BlockUnknown);
        };
        if height.0 < self.pruned_below {
            return problem(ErrorCode::BlockPruned);
        }
        if self.forges_proofs {
            light_block.certificate.signatures.clear();
        }
        json_response(200, &LightBlockResponse { schema: LightBlockSchema, light_block })
    }

    /// The routes under `/v1/history`; `None` beyond the end of the history.
    fn history(&self, parts: &[&str]) -> Option<Response> {
        let chain = self.chain.lock();
        let tree = chain.history();
        let numbers: Vec<u64> = parts.last()?.split(['=', '&']).flat_map(str::parse).collect();
        Some(match (parts[0], &numbers[..]) {
            ("checkpoint", []) => (200, format!("{}\n", chain.checkpoint()).into_bytes()),
            ("path", &[index, size]) => {
                let path = HistoryPath::read(index, size, |subtree| tree.get(subtree).ok_or(()));
                json_response(200, &HistoryPathResponse::from(path.ok()?))
            }
            ("block", &[size]) if size < self.pruned_below => problem(ErrorCode::BlockPruned),
            ("block", &[size]) => {
                let block = chain.checkpoint_block(Height(size))?;
                json_response(
                    200,
                    &CheckpointBlockResponse { schema: CheckpointBlockSchema, block },
                )
            }
            _ => {
                let tile: Tile = parts.join("/").parse().ok()?;
                let level = u32::from(tile.level) * TILE_HEIGHT;
                let indexes = (tile.index << TILE_HEIGHT..).take(tile.width.into());
                let hashes = indexes.map(|index| Some(tree.get(Subtree { level, index })?.0));
                (200, hashes.collect::<Option<Vec<_>>>()?.concat())
            }
        })
    }
}

fn signer(tx: &[u8]) -> Address {
    Signed::<Tx>::from_bytes(tx).unwrap().message.signer.address()
}

/// The response with the statement of a decided job.
pub fn statement_of(chain: &Chain, job: &JobId) -> Response {
    let (schema, proof) = (CertifiedStatementSchema, chain.proof(job));
    let (statement, path) = (proof.statement().clone(), proof.path().clone());
    let light_block = chain.light_block(statement.height.next()).unwrap();
    json_response(200, &CertifiedStatement { schema, statement, path, light_block })
}

/// An example model of the repository, such as `demo/echo`.
pub fn example_model(name: &str) -> Model {
    Model::read(example_file(&format!("{name}.onnx"))).unwrap()
}

/// The path of a file in the repository's folder `examples`.
pub fn example_file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../examples").join(name)
}

/// The model with this root, the file with this hash, or else the list of models.
fn serve_model(hash: &str) -> Response {
    let models = ["digits/digits", "demo/echo"].map(example_model);
    for model in &models {
        if model.root().to_string() == hash {
            return json_response(200, &ModelDetails::from(&model.manifest));
        }
        if model.manifest.file.sha256.to_string() == hash {
            return (200, model.file.to_vec().unwrap());
        }
    }
    let models = models.iter().map(|model| (&model.manifest).into()).collect();
    json_response(200, &ModelList { schema: ModelListSchema, models, after: None })
}

/// The description of a final job, in which every seat has attested.
fn describe(DecidedJob { proof, record, spec }: &DecidedJob) -> Job {
    let genesis = genesis();
    let seats = record.seats.iter().map(|seat| {
        let holder =
            genesis.validators.iter().find(|row| row.id(&genesis.chain_id) == seat.validator);
        Seat {
            validator: seat.validator,
            moniker: holder.map(|holder| holder.moniker.clone()),
            stake: seat.stake,
            first_call: Some(seat.called) == record.started(),
            called_height: seat.called,
            deadline: seat.deadline,
            state: SeatState::Attested,
            attested_height: record.decided,
            answer: seat.answer().map(Into::into),
            wrong: seat.answer() != record.answer,
            declined: None,
            paid: seat.paid,
        }
    });
    Job {
        schema: JobSchema,
        id: proof.statement().job,
        height: record.decided.unwrap(),
        client: record.client,
        payer: record.payer,
        state: JobState::Final,
        reason: None,
        answer: record.answer.map(Into::into),
        contested: record.is_contested(),
        attested_stake: Amount(proof.statement().attested_power()),
        total_stake: record.total_stake,
        engine: spec.engine,
        model_root: spec.model_root(),
        input: spec.input_root(),
        fuel_limit: spec.fuel_limit,
        lane: record.lane,
        load_fuel: record.load,
        priority_fee: spec.priority_fee,
        cost: Some(record.cost()),
        locked: record.amounts.locked,
        paid: record.amounts.paid,
        refunded: record.amounts.refunded,
        fee: record.amounts.fee,
        burned: record.amounts.burned,
        inclusion_height: record.submitted,
        expiry: spec.expiry,
        end_height: record.decided,
        seats: seats.collect(),
    }
}

pub fn json_response(status: u16, document: &impl Serialize) -> Response {
    (status, serde_json::to_vec(document).unwrap())
}

/// An error response.
pub fn problem(code: ErrorCode) -> Response {
    let problem = Problem::new(code, "as the test wants");
    json_response(problem.status, &problem)
}
