//! A fake node for the client's tests: an HTTP server with the routes that a payment needs. It
//! behaves correctly, except for the faults that a test sets in its [`FakeState`].

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use api::ErrorCode;
use node::home::Chain;
use protocol::block::{Block, Body, HEADER_VERSION, Header};
use protocol::digest::{Digest, ValidatorId};
use protocol::keys::Signature;
use protocol::light_client::{CertifiedSet, TrustedSet};
use protocol::signed::Signed;
use protocol::tx::Tx;
use protocol::units::{Height, Round, TimeMs};
use protocol::vrf::VrfProof;
use serde_json::{Value, json};

use crate::receipt::CertifiedHeader;
use crate::receipt::tests::{VALIDATORS, certify};

/// The encoded transactions of each block, from height 1 on. All come from the same account.
pub(super) type Blocks = Arc<Mutex<Vec<Vec<Vec<u8>>>>>;

pub(super) struct FakeNode {
    pub(super) url: String,
    state: Arc<Mutex<FakeState>>,
}

/// The chain data of a fake node, and the faults to inject.
pub(super) struct FakeState {
    chain: Chain,
    blocks: Blocks,
    /// The mempool, by nonce. The next request for the status of a transaction moves the executable
    /// transactions into a new block.
    pending: BTreeMap<u64, Vec<u8>>,
    /// The node closes connections without a response.
    pub(super) is_down: bool,
    /// The node accepts the next transaction, and stops before it responds.
    pub(super) stops_after_send: bool,
    /// Number of readiness checks that will still fail. While it is not zero, the node knows no
    /// blocks.
    pub(super) unready_checks: u32,
    /// Error code with which the node rejects the next transaction.
    pub(super) rejection_code: Option<ErrorCode>,
    /// Error code with which the node reports that included transactions had no effect.
    pub(super) failure_code: Option<ErrorCode>,
    /// Path at which the node creates a directory when it receives the next transaction, so that
    /// the client fails to write a file there.
    pub(super) blocked_path: Option<PathBuf>,
    /// A transaction that the node includes instead of the next one that it receives.
    pub(super) conflicting_tx: Option<Vec<u8>>,
    /// The node serves block proofs without signatures.
    pub(super) forges_proofs: bool,
    /// The node accepts the next transaction, but responds with this status and an HTML page, as a
    /// proxy in front of it might.
    pub(super) proxy_status: Option<u16>,
    /// The node reports at least this value as its height and as the account's nonce, and serves
    /// empty blocks above its real height.
    pub(super) claimed_height: u64,
}

/// Status and body of an HTTP response.
type Response = (u16, Vec<u8>);

impl FakeNode {
    pub(super) fn start(chain: &Chain, blocks: &Blocks) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(FakeState {
            chain: chain.clone(),
            blocks: blocks.clone(),
            pending: BTreeMap::new(),
            is_down: false,
            stops_after_send: false,
            unready_checks: 0,
            rejection_code: None,
            failure_code: None,
            blocked_path: None,
            conflicting_tx: None,
            forges_proofs: false,
            proxy_status: None,
            claimed_height: 0,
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

    pub(super) fn state(&self) -> MutexGuard<'_, FakeState> {
        self.state.lock().unwrap()
    }

    /// Restarts the node, which loses its mempool.
    pub(super) fn restart(&self) {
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
        let parts: Vec<&str> = path.split('/').skip(1).collect();
        let blocks = self.blocks.lock().unwrap().clone();
        let blocks = if self.unready_checks == 0 { blocks } else { Vec::new() };
        let nonce = count_txs(&blocks).max(self.claimed_height);
        match (method, &parts[..]) {
            ("get", ["readyz"]) if self.unready_checks > 0 => {
                self.unready_checks -= 1;
                json_response(503, &json!({"failing": ["sync"]}))
            }
            ("get", ["readyz"]) => json_response(200, &json!({"failing": []})),
            ("get", ["v1", "status"]) => {
                let chain = self.chain.id.to_string();
                let height = self.claimed_height.max(blocks.len().try_into().unwrap());
                json_response(200, &json!({"height": height, "chain_id": chain}))
            }
            ("get", ["v1", "accounts", _]) => {
                let next = (nonce..).find(|nonce| !self.pending.contains_key(nonce));
                json_response(200, &json!({"nonce": nonce, "next_nonce": next}))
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
                json_response(200, &json!(proof))
            }
            // Any other request is treated as a query for a job.
            _ if blocks.is_empty() => json_response(404, &problem(ErrorCode::JobUnknown)),
            _ => json_response(200, &json!({"state": "settled"})),
        }
    }

    fn submit_tx(&mut self, tx: Vec<u8>) -> Response {
        if let Some(path) = self.blocked_path.take() {
            std::fs::create_dir(path).unwrap();
        }
        if let Some(code) = self.rejection_code.take() {
            return json_response(422, &problem(code));
        }
        if let Some(conflicting_tx) = self.conflicting_tx.take() {
            self.blocks.lock().unwrap().push(vec![conflicting_tx]);
            return json_response(422, &problem(ErrorCode::TxStaleNonce));
        }
        let signed = Signed::<Tx>::from_bytes(&tx).unwrap();
        if signed.message.nonce >= count_txs(&self.blocks.lock().unwrap()) {
            self.pending.insert(signed.message.nonce, tx);
        }
        self.is_down = std::mem::take(&mut self.stops_after_send);
        json_response(202, &json!({"id": signed.tx_id(&self.chain.id).to_string()}))
    }

    fn tx_status(&mut self, prefix: &str) -> Response {
        let mut blocks = self.blocks.lock().unwrap();
        let nonces = count_txs(&blocks)..;
        let block: Vec<Vec<u8>> = nonces.map_while(|nonce| self.pending.remove(&nonce)).collect();
        if !block.is_empty() {
            blocks.push(block);
        }
        let id_of = |tx: &Vec<u8>| {
            let signed = Signed::<Tx>::from_bytes(tx).unwrap();
            signed.tx_id(&self.chain.id).to_string()
        };
        let mut ids = blocks.iter().flatten().map(id_of);
        let id = ids.find(|id| id.starts_with(prefix));
        let id = id.unwrap_or_else(|| prefix.to_owned());
        let has_id = |tx: &Vec<u8>| id_of(tx) == id;
        let found = blocks.iter().position(|block| block.iter().any(has_id));
        let (status, height) = match found {
            Some(index) if self.unready_checks == 0 => ("included", Some(index + 1)),
            _ => ("unknown", None),
        };
        let result = self.failure_code.map(|code| json!({"applied": false, "code": code}));
        let tx = json!({"id": id, "status": status, "height": height, "result": result});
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
            next_set: TrustedSet::of_genesis(&self.chain.genesis).set().digest(),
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
        let genesis = &self.chain.genesis;
        let certified = |height| certify(genesis, self.block(height, blocks).header, voters);
        let parent = (1..height).next_back().map(certified);
        let CertifiedSet { header, certificate, .. } = certified(height);
        CertifiedHeader::new(&self.chain.id, &header, &certificate, parent.as_slice())
    }
}

/// Counts the transactions in `blocks`, which gives the account's next nonce.
fn count_txs(blocks: &[Vec<Vec<u8>>]) -> u64 {
    let count: usize = blocks.iter().map(Vec::len).sum();
    count.try_into().unwrap()
}

fn json_response(status: u16, value: &Value) -> Response {
    (status, value.to_string().into_bytes())
}

/// The JSON body of an error response.
fn problem(code: ErrorCode) -> Value {
    json!(api::Problem::new(code, "as the test wants"))
}
