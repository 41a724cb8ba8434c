//! The chain behind the fake nodes: the real ledger, with the keys of all its validators. No model is
//! run; the validators attest [`output`] for every job.

use std::collections::BTreeMap;

use palisade_api::events::{Event, EventSchema};
use palisade_api::history::{StateProof, StateProofSchema};
use palisade_keystore::dev;
use palisade_ledger::jobs::JobHead;
use palisade_ledger::{BuilderKeys, State, verify_body};
use palisade_proof::Proof;
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::block::{Block, Body};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::history::{Checkpoint, StatementPath, block_leaf};
use palisade_protocol::job::{JobSpec, Outcome};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::light_client::{CheckpointBlock, LightBlock};
use palisade_protocol::merkle::Tree;
use palisade_protocol::result::{Dtype, OutputTensor, encode_blob, root_of_blob};
use palisade_protocol::signed::{Message as _, Signed};
use palisade_protocol::tx::{
    KeyKind, Registrant, Report, ReportEntry, RotateKey, Statement, TX_VERSION, Tx, TxBody,
};
use palisade_protocol::units::{Amount, Fuel, Height, Round, TimeMs};
use palisade_protocol::validators::ValidatorSet;
use palisade_protocol::vote::{CertificateSignature, CommitCertificate};
use palisade_protocol::vrf::VrfSecretKey;

use super::example::{VALIDATORS, validator_key};
use crate::SignedTx;

/// A clone is a fork, for which the same keys sign.
#[derive(Clone)]
pub struct Chain {
    genesis: Genesis,
    pub state: State,
    /// The state whose root the newest header has.
    previous: State,
    /// The builders' clock. A block's time follows it by at most a minute.
    pub clock: TimeMs,
    /// From height 1 on.
    pub blocks: Vec<Block>,
    /// For each block: its place in the history, and its signers.
    commits: Vec<(CheckpointBlock, ValidatorSet)>,
    rotations: u32,
    /// The fuel that every job needs.
    pub fuel: Fuel,
    /// The events that clients wait for.
    pub events: Vec<Event>,
    pub jobs: BTreeMap<JobId, DecidedJob>,
}

/// A job after the block that decided it.
#[derive(Clone)]
pub struct DecidedJob {
    pub proof: Proof,
    pub record: JobHead,
    pub spec: JobSpec,
}

fn consensus_key(name: &str, serial: u32) -> SecretKey {
    match serial {
        0 => validator_key(name, "consensus"),
        _ => validator_key(name, &format!("consensus {serial}")),
    }
}

/// The output of a job. Its id takes the place of the salt.
pub fn output(job: &JobId) -> Vec<u8> {
    let (name, elements) = ("label".to_owned(), 1_i64.to_le_bytes().to_vec());
    let label = OutputTensor { name, dtype: Dtype::I64, dims: vec![1], elements };
    encode_blob(&job.0, &[label]).unwrap()
}

impl Chain {
    /// A chain with one empty block.
    pub fn new(genesis: Genesis) -> Self {
        let state = State::genesis(&genesis).unwrap();
        let mut chain = Self {
            clock: genesis.time_ms,
            genesis,
            previous: state.clone(),
            state,
            blocks: Vec::new(),
            events: Vec::new(),
            commits: Vec::new(),
            rotations: 0,
            fuel: Fuel(100_000),
            jobs: BTreeMap::new(),
        };
        chain.append(Vec::new());
        chain
    }

    /// The transactions of accounts in all blocks, with their heights.
    pub fn payments(&self) -> impl Iterator<Item = (Height, Signed<Tx>)> {
        let txs = self.blocks.iter().flat_map(|block| {
            block.body.0.iter().map(|tx| (block.header.height, Signed::from_bytes(tx).unwrap()))
        });
        txs.filter(|(_, tx): &(_, Signed<Tx>)| tx.message.key_kind == KeyKind::Wallet)
    }

    fn validators(&self) -> impl Iterator<Item = (ValidatorId, &str)> {
        let chain = &self.genesis.chain_id;
        self.genesis.validators.iter().map(|row| (row.id(chain), row.moniker.as_str()))
    }

    /// Commits a block.
    pub fn append(&mut self, txs: Vec<Vec<u8>>) {
        let (body, height) = (Body(txs), self.state.height().next());
        let id = self.state.roster(height).unwrap().proposer(Round::ZERO).unwrap().id;
        let (_, name) = self.validators().find(|(other, _)| *other == id).unwrap();
        let vrf = VrfSecretKey::from_bytes(&validator_key(name, "vrf").expose());
        let builder = BuilderKeys { id, session: &validator_key(name, "session"), vrf: &vrf };
        let header = self.state.header_for(&body, (builder, Round::ZERO), self.clock);
        let applied = self.state.apply(&header, &verify_body(&self.state, &body).unwrap()).unwrap();
        assert!(applied.outcomes.iter().all(|tx| tx.refused.is_none()), "{:?}", applied.outcomes);
        for (index, event) in
            (0..).zip(&applied.events).filter(|(_, event)| event.client().is_some())
        {
            self.events.push(Event { schema: EventSchema, height, index, fields: event.into() });
        }
        let results = Tree::new(applied.statements.iter().map(|one| one.leaf_hash()).collect());
        let (state, before) = (applied.state, applied.before.history().clone());
        for (position, statement) in (0..).zip(applied.statements.iter()) {
            let path = StatementPath::new(&results, position, header.id(), &before).unwrap();
            let job = DecidedJob {
                proof: Proof::new(statement.clone(), path).unwrap(),
                record: state.jobs.get(&statement.job).unwrap().clone(),
                spec: state.requests.get(&statement.job).unwrap().spec.clone(),
            };
            self.jobs.insert(statement.job, job);
        }
        let [signers, next_set] =
            [height, height.next()].map(|at| self.state.set_at(at).unwrap().clone());
        let results_root = results.root();
        self.commits.push((CheckpointBlock { header, results_root, before, next_set }, signers));
        self.previous = std::mem::replace(&mut self.state, state);
        self.blocks.push(Block { header, body });
    }

    /// Commits empty blocks, a second apart.
    pub fn idle(&mut self, blocks: u64) {
        for _ in 0..blocks {
            self.clock.0 += 1_000;
            self.append(Vec::new());
        }
    }

    /// Replaces the consensus keys of all validators, and waits until they may do so again.
    pub fn rotate_keys(&mut self) {
        self.begin_rotation();
        self.idle(self.genesis.params.unbonding_blocks / 3);
    }

    /// Commits the block in which all validators announce new consensus keys.
    pub fn begin_rotation(&mut self) {
        self.rotations += 1;
        let (chain, serial) = (self.genesis.chain_id, self.rotations);
        let txs = self.genesis.validators.iter().map(|row| {
            let (operator, nonce) = (row.operator, self.state.account(&row.operator).nonce);
            let key =
                Registrant { chain, operator, nonce }.prove(&consensus_key(&row.moniker, serial));
            let body = RotateKey { serial, consensus: Some(key), session: None, vrf: None };
            let (key, height) = (dev::operator(&operator).unwrap(), self.state.height());
            SignedTx::sign(&chain, &key, nonce, height, TxBody::RotateKey(body)).bytes
        });
        self.append(txs.collect());
    }

    /// Commits blocks until every model is held and every job is settled. With `has_liar`, the first
    /// seat of each job attests another answer.
    pub fn run_jobs(&mut self, has_liar: bool) {
        while self.state.live_jobs().next().is_some() || !self.new_models().is_empty() {
            let reports =
                self.validators().filter_map(|(id, name)| self.report(id, name, has_liar));
            self.append(reports.collect());
        }
    }

    fn new_models(&self) -> Vec<Digest> {
        let leases = self.state.leases.iter().filter(|(_, lease)| lease.holders.is_empty());
        leases.map(|(_, lease)| lease.model.model_root()).collect()
    }

    fn report(&self, validator: ValidatorId, name: &str, has_liar: bool) -> Option<Vec<u8>> {
        let entries = self.state.pending_seats(&validator).filter_map(|(job, head, seat)| {
            let (trace, blob) = (Trace(job.0), output(&job));
            let lies = has_liar && head.seats[0].validator == validator;
            let mut answer = Answer {
                outcome: Outcome::Ok,
                result_root: if lies { Digest::ZERO } else { root_of_blob(&blob).unwrap() },
                output_bytes: blob.len().try_into().unwrap(),
                fuel: self.fuel,
                trace_hash: trace.hash(),
            };
            let limit = self.state.requests.get(&job).map(|request| request.spec.fuel_limit);
            if let Some(fuel) = limit.filter(|limit| *limit < self.fuel) {
                let (outcome, result_root) = (Outcome::FuelExhausted, Digest::ZERO);
                answer = Answer { outcome, result_root, output_bytes: 0, fuel, ..answer };
            }
            let statement = if seat.is_open() {
                Statement::Attest { answer, seal: trace.seal(&validator) }
            } else if head.attesters().next()?.validator == validator {
                Statement::RevealTrace(trace)
            } else {
                return None;
            };
            Some(ReportEntry { job, statement })
        });
        let (entries, models_held) = (entries.collect::<Vec<_>>(), self.new_models());
        if entries.is_empty() && models_held.is_empty() {
            return None;
        }
        let (seen, key) = (self.state.height(), validator_key(name, "session"));
        let tx = Tx {
            version: TX_VERSION,
            key_kind: KeyKind::Session,
            signer: key.public(),
            nonce: 0,
            fee: Amount::ZERO,
            valid_until: seen.next(),
            anchor: None,
            body: TxBody::Report(Report {
                seen,
                number: 0,
                availability: None,
                entries,
                models_held,
                model_lost: None,
                model_bytes_max: None,
                hosts: None,
            }),
        };
        Some(Signed::sign(tx, &key, &self.genesis.chain_id).to_bytes())
    }

    pub fn proof(&self, job: &JobId) -> Proof {
        self.jobs[job].proof.clone()
    }

    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint::of(self.state.history())
    }

    pub fn history(&self) -> Tree {
        let leaves =
            self.commits.iter().map(|(it, _)| block_leaf(&it.header.id(), &it.results_root));
        Tree::new(leaves.collect())
    }

    fn commit(&self, height: Height) -> Option<&(CheckpointBlock, ValidatorSet)> {
        self.commits.get(usize::try_from(height.0).ok()?.checked_sub(1)?)
    }

    pub fn checkpoint_block(&self, height: Height) -> Option<CheckpointBlock> {
        self.commit(height).map(|(block, _)| block.clone())
    }

    /// A header with the signatures of all validators of its height.
    pub fn light_block(&self, height: Height) -> Option<LightBlock> {
        let (CheckpointBlock { header, next_set, .. }, signers) = self.commit(height)?.clone();
        let mut certificate = CommitCertificate {
            height,
            round: Round::ZERO,
            block: header.id(),
            signatures: Vec::new(),
        };
        let keys = (0..=self.rotations)
            .flat_map(|serial| VALIDATORS.map(|name| consensus_key(name, serial)));
        for key in keys.filter(|key| signers.get_by_key(&key.public()).is_some()) {
            let vote = certificate.vote(key.public());
            let signature = key.sign(&vote.signing_digest(&self.genesis.chain_id));
            certificate.signatures.push(CertificateSignature { signer: vote.signer, signature });
        }
        certificate.signatures.sort_by_key(|part| part.signer);
        Some(LightBlock { header, certificate, next_set })
    }

    pub fn account_proof(&self, address: &Address) -> StateProof {
        let proven = self.previous.prove_account(address);
        StateProof {
            schema: StateProofSchema,
            record: proven.record,
            path: encode(&proven.proof),
            light_block: self.light_block(self.state.height()).unwrap(),
        }
    }
}
