//! The production ledger without consensus, and the keys of all clients and validators. Every action is
//! a signed transaction in a block that the ledger's own selection has filled.

use std::collections::BTreeMap;

use palisade_ledger::{BuilderKeys, State, TxError, select};
use palisade_protocol::block::{BODY_BYTES_MAX, Body};
use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId, sha256};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::events::Event;
use palisade_protocol::genesis::{Genesis, GenesisMember};
use palisade_protocol::job::{JobParams, JobSpec};
use palisade_protocol::limits::{JOB_EXPIRY_BLOCKS_MAX, VALIDATORS_MAX};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{Heartbeat, KeyKind, RegisterModel, SubmitJob, Tx, TxBody};
use palisade_protocol::units::{Amount, Fuel, Round, TimeMs};

use crate::genesis::genesis;
use crate::keys::{KeyPurpose, Keyring, Signatures};

const CLIENT_BALANCE: Amount = Amount::pal(10_000_000);

/// Who signs a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TxSigner {
    /// An honest client.
    Ordinary,
    /// An honest client that pays the suggested priority fee.
    Urgent,
    /// One of the attacker's accounts.
    Attacker(usize),
    /// The operator of the validator with this index.
    Operator(usize),
    /// The node of the validator with this index.
    Session(usize),
}

impl TxSigner {
    const fn key(self) -> (KeyPurpose, usize) {
        match self {
            Self::Ordinary => (KeyPurpose::Client, 0),
            Self::Urgent => (KeyPurpose::Client, 1),
            Self::Attacker(index) => (KeyPurpose::Client, 2 + index),
            Self::Operator(index) => (KeyPurpose::Operator, index),
            Self::Session(index) => (KeyPurpose::Session, index),
        }
    }
}

/// What differs between the chains of the measurements.
pub(super) struct ChainSetup {
    pub(super) seed: u64,
    pub(super) bonds: Vec<Amount>,
    pub(super) params: Params,
    pub(super) reward_pool: Amount,
    pub(super) attacker_accounts: usize,
}

impl ChainSetup {
    /// The network preset, with a set of any size. The reward pool is empty, so that rewards do not
    /// hide the cost of an attack.
    pub(super) fn new(seed: u64, bonds: Vec<Amount>) -> Self {
        Self {
            seed,
            bonds,
            params: Params { validators_max: VALIDATORS_MAX as u64, ..Params::network() },
            reward_pool: Amount::ZERO,
            attacker_accounts: 1,
        }
    }
}

/// A model of this length. No file exists behind it.
pub(super) fn model(file_bytes: u64, number: u64) -> ManifestRef {
    ManifestRef::new(file_bytes, sha256(&number.to_be_bytes()))
}

/// The members of a chain for members: one for each validator, and one whose wallets are all clients.
fn members(genesis: &Genesis, clients: usize) -> Result<Vec<GenesisMember>, String> {
    let member = |name: &str, account, may_validate, wallets| {
        let name = format!("{name}.example").parse().map_err(|_| format!("{name} is no name"))?;
        Ok(GenesisMember { name, account, may_validate, wallets })
    };
    let wallets = genesis.accounts[1..clients].iter().map(|row| row.address).collect();
    let of_clients = member("clients", genesis.accounts[0].address, false, wallets);
    let validators = genesis.validators.iter();
    validators
        .map(|row| member(&row.moniker, row.operator, true, Vec::new()))
        .chain([of_clients])
        .collect()
}

pub(super) struct LedgerChain {
    pub(super) state: State,
    pub(super) keys: Keyring,
    /// In the order of their keys.
    pub(super) validators: Vec<ValidatorId>,
    /// The validators whose rounds fail.
    pub(super) absent: Vec<ValidatorId>,
    pub(super) attackers: Vec<Address>,
    /// The transactions that wait for a block. They get their nonces when one is built.
    pub(super) pending: Vec<(TxSigner, TxBody)>,
    /// The most bytes of transactions in one block so far.
    pub(super) block_bytes_max: usize,
}

impl LedgerChain {
    pub(super) fn new(setup: ChainSetup) -> Result<Self, String> {
        let ChainSetup { seed, bonds, params, reward_pool, attacker_accounts } = setup;
        let keys = Keyring::new(seed, Signatures::Simulated);
        let balances = vec![CLIENT_BALANCE; 2 + attacker_accounts];
        let mut genesis =
            Genesis { reward_pool, ..genesis(seed, &keys, params, &bonds, &balances) };
        if genesis.params.access == Access::Members {
            genesis.members = members(&genesis, balances.len())?;
        }
        let validators = genesis.validators.iter().map(|row| row.id(&genesis.chain_id)).collect();
        let attackers = genesis.accounts[2..balances.len()].iter().map(|row| row.address).collect();
        let state = State::genesis(&genesis).map_err(|error| error.to_string())?;
        Ok(Self {
            state,
            keys,
            validators,
            absent: Vec::new(),
            attackers,
            pending: Vec::new(),
            block_bytes_max: 0,
        })
    }

    pub(super) fn address(&self, signer: TxSigner) -> Address {
        let (purpose, index) = signer.key();
        self.keys.public(purpose, index).address()
    }

    /// A job with a small input, the least price and the latest expiry.
    pub(super) fn spec(&self, model: ManifestRef, fuel_limit: Fuel) -> JobSpec {
        let spec = JobSpec {
            model,
            engine: ENGINE_ONNX,
            input: ManifestRef::new(288, Digest::ZERO),
            input_proof: Digest::ZERO,
            params: JobParams::default(),
            fuel_limit,
            max_price: Amount::ZERO,
            priority_fee: Amount::ZERO,
            expiry: self.state.height().plus(JOB_EXPIRY_BLOCKS_MAX),
            listing: None,
        };
        JobSpec { max_price: self.state.price_min(&spec), ..spec }
    }

    /// The id that this job gets as the client's next transaction.
    pub(super) fn job_id(&self, client: TxSigner, spec: &JobSpec) -> JobId {
        let address = self.address(client);
        let pending = self.pending.iter().filter(|(signer, _)| *signer == client).count();
        let nonce = self.state.account(&address).nonce + pending as u64;
        spec.job_id(&self.state.chain_id(), &address, nonce)
    }

    pub(super) fn send(&mut self, signer: TxSigner, body: TxBody) {
        self.pending.push((signer, body));
    }

    pub(super) fn submit(&mut self, client: TxSigner, spec: JobSpec) {
        let spec = JobSpec { max_price: self.state.price_min(&spec), ..spec };
        self.send(client, TxBody::SubmitJob(SubmitJob { spec }));
    }

    /// Pushes a model at any price. There is no file to prove, so hosts confirm every claim.
    pub(super) fn register(&mut self, payer: TxSigner, model: ManifestRef) {
        let body = RegisterModel { model, file_proof: Digest::ZERO, max_price: CLIENT_BALANCE };
        self.send(payer, TxBody::RegisterModel(body));
    }

    /// Signs transactions with the least fees, and with consecutive nonces for each account.
    fn sign(&self, offered: &[(TxSigner, TxBody)]) -> Vec<Verified<Tx>> {
        let chain = self.state.chain_id();
        let mut nonces = BTreeMap::new();
        let sign = |(signer, body): &(TxSigner, TxBody)| {
            let (purpose, index) = signer.key();
            let key = self.keys.secret(purpose, index);
            let mut tx = Tx::of_account(key.public(), 0, self.state.height().next(), body.clone());
            if purpose == KeyPurpose::Session {
                tx.key_kind = KeyKind::Session;
                tx.fee = Amount::ZERO;
            } else {
                let first = || self.state.account(&key.public().address()).nonce;
                tx.nonce =
                    *nonces.entry(*signer).and_modify(|last| *last += 1).or_insert_with(first);
            }
            let verified = Signed::sign(tx, &key, &chain).verify(&chain);
            verified.unwrap_or_else(|_| unreachable!("the signature was just created"))
        };
        offered.iter().map(sign).collect()
    }

    /// The heartbeat of the validator with this index over the last block.
    pub(super) fn heartbeat(&self, index: usize) -> Heartbeat {
        let keys = &self.keys;
        let head = self.state.head();
        let consensus = keys.consensus(index, 0);
        let session = keys.secret(KeyPurpose::Session, index);
        let id = self.validators[index];
        let block = (head.height, head.block);
        Heartbeat::sign(&self.state.chain_id(), &id, block, &consensus, &session)
    }

    /// The index of the validator that builds the next block.
    pub(super) fn builder(&self) -> Result<usize, String> {
        self.builder_and_round().map(|(index, _)| index)
    }

    /// As [`Self::builder`], with the round in which it builds.
    pub(super) fn builder_and_round(&self) -> Result<(usize, Round), String> {
        let roster = self.state.roster(self.state.height().next()).ok_or("no validator set")?;
        let proposer = |round| roster.proposer(round).map(|member| member.id);
        let succeeds =
            |round: &Round| proposer(*round).is_some_and(|id| !self.absent.contains(&id));
        let mut rounds = (0..).map(Round).take(roster.set().len());
        let round = rounds.find(succeeds).ok_or("no round has a proposer that is present")?;
        let index = self.validators.iter().position(|id| Some(*id) == proposer(round));
        Ok((index.ok_or("unknown proposer")?, round))
    }

    /// Builds a block from `offered`, `after` the last one, and applies it. Honest clients retry what did not
    /// fit the block or the queue. Any other refusal, except of a stale report, is an error.
    pub(super) fn add_block(
        &mut self,
        after: TimeMs,
        offered: Vec<(TxSigner, TxBody)>,
    ) -> Result<Vec<Event>, String> {
        let state = &self.state;
        let (index, round) = self.builder_and_round()?;
        let pool = self.sign(&offered);
        let id = self.validators[index];
        let time = state.head().time_ms.saturating_add(after);
        let selection = select(state, id, time, &Vec::from_iter(&pool), BODY_BYTES_MAX)
            .map_err(|error| error.to_string())?;
        for (index, error) in &selection.dropped {
            let is_expected = matches!(
                error,
                TxError::StaleReport | TxError::QueueFull { .. } | TxError::NonceGap { .. }
            );
            if !is_expected {
                return Err(format!(
                    "a transaction of {:?} is refused: {error}",
                    offered[*index].0
                ));
            }
        }
        for (index, (signer, body)) in offered.into_iter().enumerate() {
            if matches!(signer, TxSigner::Ordinary | TxSigner::Urgent)
                && !selection.taken.contains(&index)
            {
                self.pending.push((signer, body));
            }
        }
        let txs: Vec<_> = selection.taken.iter().map(|index| pool[*index].clone()).collect();
        self.block_bytes_max = self.block_bytes_max.max(txs.iter().map(|tx| tx.byte_len()).sum());
        let session = self.keys.secret(KeyPurpose::Session, index);
        let builder = BuilderKeys { id, session: &session };
        let body = Body(txs.iter().map(|tx| tx.to_bytes()).collect());
        let header = state.header_for(&body, &txs, (builder, round), time);
        let applied = state.apply(&header, &txs).map_err(|error| error.to_string())?;
        self.state = applied.state;
        Ok(applied.events)
    }
}
