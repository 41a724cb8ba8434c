//! A fake node for tests of the SDK and the command line: an HTTP server with the routes that
//! payments and jobs need, on the chain of [`super::recorded`]. It behaves correctly, except for the
//! faults that a test sets in its [`FakeState`].
//!
//! It stores the example models `digits` and `echo`, and knows the two recorded jobs. It includes
//! the transactions of new jobs, but cannot run them.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use api::accounts::{Account, AccountSchema};
use api::jobs::{Job, JobEvents, JobEventsSchema, JobSchema, JobState};
use api::models::{ManifestResult, ManifestResultSchema, ModelDetails, ModelList, ModelListSchema};
use api::receipt::CertifiedHeader;
use api::status::{Readiness, ReadinessSchema, SandboxStatus, Status, StatusSchema, SyncStatus};
use api::txs::{
    Transaction, TransactionId, TransactionIdSchema, TransactionResult, TransactionSchema,
    TransactionStatus,
};
use api::validators::{
    Validator, ValidatorList, ValidatorListSchema, ValidatorState, ValidatorStateDetail,
};
use api::{ErrorCode, Problem};
use palisade_sdk::{Model, VerifiedReceipt};
use protocol::block::{Block, Body, HEADER_VERSION, Header};
use protocol::codec::decode_canonical;
use protocol::digest::{Digest, ValidatorId};
use protocol::genesis::Genesis;
use protocol::keys::{SecretKey, Signature};
use protocol::light_client::{CertifiedSet, TrustedSet};
use protocol::manifest::{InputManifest, ModelManifest};
use protocol::signed::Signed;
use protocol::tx::{Tx, TxBody};
use protocol::units::{Amount, Height, Round, TimeMs};
use protocol::vrf::{VrfProof, VrfSecretKey};
use serde::Serialize;
use serde_json::Value;

use super::recorded::{RESOLVED, RESULT, SETTLED, VALIDATORS, certify, genesis, verified};

/// The encoded transactions of each block, from height 1 on. All come from the same account.
pub(crate) type Blocks = Arc<Mutex<Vec<Vec<Vec<u8>>>>>;

pub(crate) struct FakeNode {
    pub(crate) url: String,
    state: Arc<Mutex<FakeState>>,
}

/// The chain data of a fake node, and the faults to inject.
pub(crate) struct FakeState {
    genesis: Genesis,
    receipts: [VerifiedReceipt; 2],
    blocks: Blocks,
    /// The mempool, by nonce. The next request for the status of a transaction moves the executable
    /// transactions into a new block.
    pending: BTreeMap<u64, Vec<u8>>,
    /// The node closes connections without a response.
    pub(crate) is_down: bool,
    /// The node reports its transactions as pending, and never gets them into a block.
    pub(crate) withholds: bool,
    /// The node accepts the next transaction, and stops before it responds.
    pub(crate) stops_after_send: bool,
    /// Number of readiness checks that will still fail. While it is not zero, the node knows no
    /// blocks.
    pub(crate) unready_checks: u32,
    /// Error code with which the node rejects the next transaction.
    pub(crate) rejection_code: Option<ErrorCode>,
    /// Error code with which the node reports that included transactions had no effect.
    pub(crate) failure_code: Option<ErrorCode>,
    /// Path at which the node creates a directory when it receives the next transaction, so that
    /// the client fails to write a file there.
    pub(crate) blocked_path: Option<PathBuf>,
    /// A transaction that the node includes instead of the next one that it receives.
    pub(crate) conflicting_tx: Option<Vec<u8>>,
    /// The node serves block proofs without signatures.
    pub(crate) forges_proofs: bool,
    /// The node accepts the next transaction, but responds with this status and an HTML page, as a
    /// proxy in front of it might.
    pub(crate) proxy_status: Option<u16>,
    /// The node reports at least this value as its height and as the account's nonce, and serves
    /// empty blocks above its real height.
    pub(crate) claimed_height: u64,
    /// Replacements of responses, each for the requests whose path contains the text.
    lies: Vec<(String, Lie)>,
}

/// Status and body of an HTTP response.
pub(crate) type Response = (u16, Vec<u8>);
/// Makes a false response from the path of a request and the true response.
type Lie = Box<dyn Fn(&str, Response) -> Response + Send>;

impl FakeNode {
    pub(crate) fn start(blocks: &Blocks) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(FakeState {
            genesis: genesis(),
            receipts: [SETTLED, RESOLVED].map(verified),
            blocks: blocks.clone(),
            pending: BTreeMap::new(),
            is_down: false,
            withholds: false,
            stops_after_send: false,
            unready_checks: 0,
            rejection_code: None,
            failure_code: None,
            blocked_path: None,
            conflicting_tx: None,
            forges_proofs: false,
            proxy_status: None,
            claimed_height: 0,
            lies: Vec::new(),
        }));
        let shared = state.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let shared = shared.clone();
                std::thread::spawn(move || serve(stream.unwrap(), &shared));
            }
        });
        Self { url, state }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, FakeState> {
        self.state.lock().unwrap()
    }

    /// Replaces the responses for paths that contain `part`. Earlier lies are applied first.
    pub(crate) fn lie(
        &self,
        part: &str,
        lie: impl Fn(&str, Response) -> Response + Send + 'static,
    ) {
        self.state().lies.push((part.to_owned(), Box::new(lie)));
    }

    /// Responds with these bytes for paths that contain `part`.
    pub(crate) fn replace(&self, part: &str, status: u16, body: &[u8]) {
        let body = body.to_vec();
        self.lie(part, move |_, _| (status, body.clone()));
    }

    /// Changes the JSON documents that have this `schema`.
    pub(crate) fn edit(&self, schema: &'static str, edit: impl Fn(&mut Value) + Send + 'static) {
        self.lie("/", move |_, response| match serde_json::from_slice::<Value>(&response.1) {
            Ok(mut document) if document["schema"] == schema => {
                edit(&mut document);
                json_response(response.0, &document)
            }
            _ => response,
        });
    }

    /// Answers every question about a job with the true receipt, output and description of the
    /// recorded job `SETTLED`, in which only the id is changed to the requested one.
    pub(crate) fn pass_off_another_job(&self) {
        let other = describe(&verified(SETTLED));
        self.lie("/v1/jobs/", move |path, response| {
            match path.split('/').collect::<Vec<_>>()[3..] {
                [id] => json_response(200, &Job { id: id.parse().unwrap(), ..other.clone() }),
                [_, "receipt"] => (200, SETTLED.to_vec()),
                [_, "output"] => (200, RESULT.to_vec()),
                _ => response,
            }
        });
    }

    /// Restarts the node, which loses its mempool.
    pub(crate) fn restart(&self) {
        let mut state = self.state();
        state.pending.clear();
        (state.is_down, state.unready_checks) = (false, 2);
    }
}

/// Reads a request, and answers it unless the node is down.
fn serve(mut stream: TcpStream, state: &Mutex<FakeState>) {
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let mut head = Vec::new();
    let mut line = String::new();
    // The head ends with an empty line, which has only the two bytes CR and LF.
    while reader.read_line(&mut line).is_ok_and(|read| read > 2) {
        head.push(std::mem::take(&mut line).to_ascii_lowercase());
    }
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
    let length = length.map_or(0, |length| length.trim().parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body).unwrap();
    let words: Vec<&str> = head.first().map_or("", String::as_str).split(' ').collect();
    let [method, path, _] = words[..] else {
        return;
    };
    let mut state = state.lock().unwrap();
    let (status, response) = match state.is_down {
        true => return,
        false => state.respond(method, path, body),
    };
    let lies = state.lies.iter().filter(|(part, _)| path.contains(part));
    let (status, response) =
        lies.fold((status, response), |response, (_, lie)| lie(path, response));
    if state.is_down {
        return;
    }
    let head = format!(
        "HTTP/1.1 {status} .\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        response.len()
    );
    // The client may have given up.
    drop(stream.write_all(&[head.as_bytes(), &response].concat()));
}

impl FakeState {
    fn respond(&mut self, method: &str, path: &str, body: Vec<u8>) -> Response {
        let parts: Vec<&str> = path.split(['/', '?']).skip(1).collect();
        let blocks = self.blocks.lock().unwrap().clone();
        let blocks = if self.unready_checks == 0 { blocks } else { Vec::new() };
        let nonce = count_txs(&blocks).max(self.claimed_height);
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
                let height = self.claimed_height.max(blocks.len().try_into().unwrap());
                json_response(200, &self.status(Height(height)))
            }
            ("get", ["v1", "accounts", address]) => {
                let next_nonce = (nonce..).find(|nonce| !self.pending.contains_key(nonce)).unwrap();
                let (schema, address) = (AccountSchema, address.parse().unwrap());
                json_response(
                    200,
                    &Account { schema, address, balance: Amount(7), nonce, next_nonce },
                )
            }
            ("post", ["v1", "tx"]) => {
                let response = self.submit_tx(body);
                let status = self.proxy_status.take();
                status.map_or(response, |status| (status, b"<html>".to_vec()))
            }
            ("get", ["v1", "tx", id]) => self.tx_status(id),
            ("get", ["v1", "blocks", height]) => {
                let block = self.block(height.parse().unwrap(), &blocks);
                (200, block.to_bytes())
            }
            ("get", ["v1", "blocks", height, "proof"]) => {
                let proof = self.prove(height.parse().unwrap(), &blocks);
                json_response(200, &proof)
            }
            ("get", ["v1", "validators"]) => json_response(200, &active_validators()),
            ("post", ["v1", "blobs", "manifests"]) => {
                let model = decode_canonical::<ModelManifest>(&body).map(|model| model.root());
                let input = |_| decode_canonical::<InputManifest>(&body).unwrap().root();
                let (schema, root) = (ManifestResultSchema, model.unwrap_or_else(input));
                json_response(200, &ManifestResult { schema, root, missing: Vec::new() })
            }
            ("get", ["v1", "models", rest] | ["v1", "blobs", rest, _]) => serve_model(rest),
            ("get", ["v1", "jobs", _, "events"]) => {
                json_response(200, &JobEvents { schema: JobEventsSchema, events: Vec::new() })
            }
            ("get", ["v1", "jobs", id, rest @ ..]) => {
                let mut receipts = self.receipts.iter().filter(|_| !blocks.is_empty());
                match (receipts.find(|receipt| receipt.job().to_string().starts_with(id)), rest) {
                    (None, _) => problem(ErrorCode::JobUnknown),
                    (Some(receipt), ["receipt"]) => (200, receipt.as_bytes().to_vec()),
                    (Some(_), ["output"]) => (200, RESULT.to_vec()),
                    (Some(receipt), _) => json_response(200, &describe(receipt)),
                }
            }
            _ => problem(ErrorCode::ApiNotFound),
        }
    }

    fn status(&self, height: Height) -> Status {
        Status {
            schema: StatusSchema,
            height,
            block_id: protocol::digest::BlockId::ZERO,
            state_root: Digest::ZERO,
            chain_id: self.genesis.chain_id,
            chain_name: self.genesis.chain_name.clone(),
            moniker: "fake".to_owned(),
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
            byzantine: None,
            quiet: false,
            plain_off_loopback: false,
            version: String::new(),
        }
    }

    fn submit_tx(&mut self, tx: Vec<u8>) -> Response {
        if let Some(path) = self.blocked_path.take() {
            std::fs::create_dir(path).unwrap();
        }
        if let Some(code) = self.rejection_code.take() {
            return problem(code);
        }
        if let Some(conflicting_tx) = self.conflicting_tx.take() {
            self.blocks.lock().unwrap().push(vec![conflicting_tx]);
            return problem(ErrorCode::TxStaleNonce);
        }
        let signed = Signed::<Tx>::from_bytes(&tx).unwrap();
        if signed.message.nonce >= count_txs(&self.blocks.lock().unwrap()) {
            self.pending.insert(signed.message.nonce, tx);
        }
        self.is_down = std::mem::take(&mut self.stops_after_send);
        let id = signed.tx_id(&self.genesis.chain_id);
        json_response(202, &TransactionId { schema: TransactionIdSchema, id })
    }

    fn tx_status(&mut self, prefix: &str) -> Response {
        let mut blocks = self.blocks.lock().unwrap();
        let nonces = (count_txs(&blocks)..).take_while(|_| !self.withholds);
        let block: Vec<Vec<u8>> = nonces.map_while(|nonce| self.pending.remove(&nonce)).collect();
        if !block.is_empty() {
            blocks.push(block);
        }
        let chain = self.genesis.chain_id;
        let heights = (1..).map(Height).zip(blocks.iter()).filter(|_| self.unready_checks == 0);
        let found = heights
            .flat_map(|(height, block)| {
                block.iter().map(move |tx| (height, Signed::<Tx>::from_bytes(tx).unwrap()))
            })
            .find(|(_, tx)| tx.tx_id(&chain).to_string().starts_with(prefix));
        let (height, tx) = found.unzip();
        let job = tx.as_ref().and_then(|Signed { message: tx, .. }| match &tx.body {
            TxBody::SubmitJob(job) => Some(job.spec.job_id(&chain, &tx.signer.address(), tx.nonce)),
            _ => None,
        });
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
        };
        json_response(200, &tx)
    }

    fn block(&self, height: usize, blocks: &[Vec<Vec<u8>>]) -> Block {
        let body = Body(blocks.get(height - 1).cloned().unwrap_or_default());
        let header = Header {
            version: HEADER_VERSION,
            height: Height(height.try_into().unwrap()),
            time_ms: TimeMs(0),
            parent: Digest::ZERO,
            state_root: Digest::ZERO,
            body_hash: body.hash(),
            next_set: TrustedSet::of_genesis(&self.genesis).set().digest(),
            builder: ValidatorId::ZERO,
            build_round: Round::ZERO,
            proof: VrfProof([0; VrfProof::LEN]),
            signature: Signature([0; Signature::LEN]),
        };
        Block { header, body }
    }

    /// Builds the proof of a block, signed by all validators unless `forges_proofs` is set.
    fn prove(&self, height: usize, blocks: &[Vec<Vec<u8>>]) -> CertifiedHeader {
        let voters: &[&str] = if self.forges_proofs { &[] } else { &VALIDATORS };
        let genesis = &self.genesis;
        let certified = |height| certify(genesis, self.block(height, blocks).header, voters);
        let parent = (1..height).next_back().map(certified);
        let CertifiedSet { header, certificate, .. } = certified(height);
        CertifiedHeader::new(&self.genesis.chain_id, &header, &certificate, parent.as_slice())
    }
}

/// Counts the transactions in `blocks`, which gives the account's next nonce.
fn count_txs(blocks: &[Vec<Vec<u8>>]) -> u64 {
    let count: usize = blocks.iter().map(Vec::len).sum();
    count.try_into().unwrap()
}

/// An example model of the repository, such as `demo/echo`.
pub(crate) fn example_model(name: &str) -> Model {
    Model::read(example_file(&format!("{name}.onnx"))).unwrap()
}

/// The path of a file in the repository's folder `examples`.
pub(crate) fn example_file(name: &str) -> PathBuf {
    let packages = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let mut files = packages.map(|dir| dir.join("examples").join(name));
    files.find(|file| file.exists()).unwrap()
}

/// The model with this root, the file with this hash, or else the list of models.
fn serve_model(hash: &str) -> Response {
    let models = ["digits/digits", "demo/echo"].map(example_model);
    for model in &models {
        if model.root().to_string() == hash {
            return json_response(200, &ModelDetails::from(&model.manifest));
        }
        if model.manifest.file.sha256.to_string() == hash {
            return (200, model.file.clone());
        }
    }
    let models = models.iter().map(|model| (&model.manifest).into()).collect();
    json_response(200, &ModelList { schema: ModelListSchema, models, after: None })
}

/// Four validators that can take a job.
fn active_validators() -> ValidatorList {
    let key = SecretKey::from_bytes(&[1; 32]).unwrap();
    let validator = Validator {
        id: ValidatorId::ZERO,
        moniker: String::new(),
        operator: key.public().address(),
        state: ValidatorState::Active,
        detail: ValidatorStateDetail::Active,
        stake: Amount::ZERO,
        active_stake: Amount::ZERO,
        jailed_until: None,
        jail_cause: None,
        misses: 0,
        active_from: Height(0),
        seat_locked: Amount::ZERO,
        peer_id: String::new(),
        consensus_pk: key.public(),
        session_pk: key.public(),
        vrf_pk: VrfSecretKey::from_bytes(&[1; 32]).public(),
        next_keys_from: None,
    };
    ValidatorList { schema: ValidatorListSchema, validators: vec![validator; 4] }
}

/// The description of an ended job, without its seats.
fn describe(receipt: &VerifiedReceipt) -> Job {
    let (record, spec) = (receipt.record(), receipt.spec());
    Job {
        schema: JobSchema,
        id: receipt.job(),
        height: record.deadline,
        client: record.client,
        payer: record.payer,
        state: JobState::from_name(record.phase.name()).unwrap(),
        reason: None,
        outcome: record.answer.map(|answer| answer.outcome),
        result_root: record.answer.map(|answer| answer.result_root),
        fuel: record.answer.map(|answer| answer.fuel),
        engine: spec.engine,
        model_root: spec.model_root(),
        input: spec.input_root(),
        fuel_limit: spec.fuel_limit,
        k: record.k,
        locked: record.amounts.locked,
        paid: record.amounts.paid,
        paid_from_slashes: Amount::ZERO,
        refunded: record.amounts.refunded,
        fee: record.amounts.fee,
        burned: record.amounts.burned,
        compensated: record.amounts.compensated,
        inclusion_height: record.submitted,
        deadline: record.deadline,
        end_height: Some(record.deadline),
        seats: Vec::new(),
    }
}

pub(crate) fn json_response(status: u16, document: &impl Serialize) -> Response {
    (status, serde_json::to_vec(document).unwrap())
}

/// An error response.
pub(crate) fn problem(code: ErrorCode) -> Response {
    let problem = Problem::new(code, "as the test wants");
    json_response(problem.status, &problem)
}
