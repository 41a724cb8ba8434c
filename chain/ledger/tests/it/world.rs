//! [`LedgerWorld`], the fixture of the ledger tests: a small chain that builds and applies its own
//! blocks. `founders` and `seats` add more methods to it.
//!
//! Accounts and keys are derived from names: validator `alice` has the account `alice/operator` and
//! the keys `alice/consensus` and `alice/session`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use palisade_ledger::money::MoveReason;
use palisade_ledger::{AppliedBlock, BlockInvalid, BuilderKeys, State, TxError};
use palisade_protocol::block::{Body, Header};
use palisade_protocol::digest::{Address, ChainId, ValidatorId, sha256};
use palisade_protocol::earnings::Earning;
use palisade_protocol::events::Event;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::params::Params;
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{Bond, KeyKind, TX_VERSION, Transfer, Tx, TxBody, Unbond};
use palisade_protocol::units::{Amount, Height, Round, TimeMs};

use crate::founders::genesis_of;
use crate::registry::with_common_model;
use crate::rotation::key_name;
use crate::seats::SeatBehaviour;
use crate::staking::activate;

thread_local! {
    /// Cache of keys by name, because deriving a public key is slow.
    static KEYS: RefCell<BTreeMap<String, Rc<SecretKey>>> = const { RefCell::new(BTreeMap::new()) };
}

pub(crate) fn key(name: &str) -> Rc<SecretKey> {
    KEYS.with_borrow_mut(|keys| {
        if let Some(key) = keys.get(name) {
            return Rc::clone(key);
        }
        let key = Rc::new(SecretKey::from_bytes(sha256(name.as_bytes()).as_bytes()).unwrap());
        keys.insert(name.to_owned(), Rc::clone(&key));
        key
    })
}

pub(crate) fn address(name: &str) -> Address {
    key(name).public().address()
}

pub(crate) fn transfer_to(name: &str, amount: Amount) -> TxBody {
    let to = address(name);
    TxBody::Transfer(Transfer { to, amount })
}

pub(crate) struct LedgerWorld {
    pub(crate) genesis: Genesis,
    pub(crate) state: State,
    /// Behaviour by validator name. Validators without an entry are honest.
    pub(crate) conduct: BTreeMap<String, SeatBehaviour>,
    /// Names of the validators. A test that registers a validator adds its name.
    pub(crate) names: Vec<String>,
    /// Time from one block to the next.
    pub(crate) block_ms: u64,
    pub(crate) events: Vec<Event>,
    pub(crate) earnings: Vec<Earning>,
    /// The result of the latest block.
    pub(crate) last: Option<AppliedBlock>,
}

impl LedgerWorld {
    /// A chain with four validators of 1,000 PAL each and the local parameters.
    pub(crate) fn new() -> Self {
        Self::with_params(Params::local())
    }

    /// An independent copy of the chain, without its past events.
    pub(crate) fn fork(&self) -> Self {
        Self {
            genesis: self.genesis.clone(),
            state: self.state.clone(),
            conduct: self.conduct.clone(),
            names: self.names.clone(),
            block_ms: self.block_ms,
            events: Vec::new(),
            earnings: Vec::new(),
            last: None,
        }
    }

    /// A chain with these genesis validators, each given as `(name, stake in PAL)`.
    pub(crate) fn with(params: Params, stakes: &[(&str, u64)]) -> Self {
        let genesis = genesis_of(params, stakes);
        let state = with_common_model(&genesis);
        let names = stakes.iter().map(|(name, _)| (*name).to_owned()).collect();
        let conduct = BTreeMap::new();
        let events = Vec::new();
        let last = None;
        Self { genesis, state, conduct, names, block_ms: 500, events, earnings: Vec::new(), last }
    }

    /// This chain, before its first block, with another genesis.
    pub(crate) fn founded(mut self, change: impl FnOnce(&mut Genesis)) -> Self {
        change(&mut self.genesis);
        Self { state: with_common_model(&self.genesis), ..self }
    }

    pub(crate) fn chain(&self) -> ChainId {
        self.genesis.chain_id
    }

    pub(crate) fn height(&self) -> Height {
        self.state.height()
    }

    pub(crate) fn validator(&self, name: &str) -> ValidatorId {
        let found = self.state.validators.iter().find(|(_, row)| row.moniker == name);
        *found.unwrap_or_else(|| panic!("no validator is called {name}")).0
    }

    /// The record of a validator in the state.
    pub(crate) fn row(&self, name: &str) -> palisade_ledger::staking::Validator {
        self.state.validators.get(&self.validator(name)).unwrap().clone()
    }

    pub(crate) fn name_of(&self, id: &ValidatorId) -> String {
        self.state.validators.get(id).unwrap().moniker.clone()
    }

    pub(crate) fn balance(&self, name: &str) -> Amount {
        self.state.balance(&address(name))
    }

    pub(crate) fn sign(&self, name: &str, tx: Tx) -> Verified<Tx> {
        Signed::sign(tx, &key(name), &self.chain()).verify(&self.chain()).unwrap()
    }

    /// A transaction signed by an account, with its next nonce and the minimum fee.
    pub(crate) fn wallet(&self, name: &str, body: TxBody) -> Verified<Tx> {
        self.wallet_at(name, self.state.account(&address(name)).nonce, body)
    }

    pub(crate) fn wallet_at(&self, name: &str, nonce: u64, body: TxBody) -> Verified<Tx> {
        let mut tx = self.draft(name, KeyKind::Wallet, nonce, body);
        tx.fee = tx.fee_min();
        self.sign(name, tx)
    }

    /// An unsigned transaction without a fee.
    pub(crate) fn draft(&self, name: &str, key_kind: KeyKind, nonce: u64, body: TxBody) -> Tx {
        Tx {
            version: TX_VERSION,
            key_kind,
            signer: key(name).public(),
            nonce,
            fee: Amount::ZERO,
            valid_until: self.height().plus(100),
            anchor: None,
            body,
        }
    }

    /// A transaction signed with a validator's current session key.
    pub(crate) fn session(&self, validator: &str, body: TxBody) -> Verified<Tx> {
        let name = key_name(validator, "session", self.row(validator).session_pk);
        let tx = self.draft(&name, KeyKind::Session, 0, body);
        self.sign(&name, tx)
    }

    pub(crate) fn transfer(&self, from: &str, to: &str, amount: Amount) -> Verified<Tx> {
        self.wallet(from, transfer_to(to, amount))
    }

    pub(crate) fn header(&self, txs: &[Verified<Tx>]) -> Header {
        self.header_of_round(Round::ZERO, txs)
    }

    /// The header that the proposer of `round` builds for the next block.
    pub(crate) fn header_of_round(&self, round: Round, txs: &[Verified<Tx>]) -> Header {
        let body = Body(txs.iter().map(|tx| tx.to_bytes()).collect());
        let next = self.height().next();
        let roster = self.state.roster(next).unwrap();
        let id = roster.proposer(round).unwrap().id;
        let name = self.name_of(&id);
        let builder = BuilderKeys {
            id,
            session: &key(&key_name(&name, "session", self.row(&name).session_pk)),
        };
        let clock = TimeMs(self.state.head().time_ms.0 + self.block_ms);
        self.state.header_for(&body, txs, (builder, round), clock)
    }

    /// Signs a modified header again with the builder's first session key.
    pub(crate) fn signed(&self, header: Header) -> Header {
        let session = key(&format!("{}/session", self.name_of(&header.builder)));
        header.signed(&session, &self.chain())
    }

    pub(crate) fn try_block(&mut self, txs: &[Verified<Tx>]) -> Result<(), BlockInvalid> {
        let applied = self.state.apply(&self.header(txs), txs)?;
        assert!(applied.state.is_job_index_consistent());
        self.state = applied.state.clone();
        self.events.extend(applied.events.iter().cloned());
        self.earnings.extend(applied.earnings());
        self.last = Some(applied);
        Ok(())
    }

    /// Applies a block, and asserts that all its transactions succeed.
    pub(crate) fn block(&mut self, txs: &[Verified<Tx>]) {
        self.try_block(txs).unwrap();
        for outcome in &self.last.as_ref().unwrap().outcomes {
            assert_eq!(outcome.refused, None);
        }
    }

    /// Returns the error of a transaction, and asserts that mempool admission and block execution
    /// agree on it. If the transaction may fail inside a valid block, that block is applied.
    pub(crate) fn refused(&mut self, tx: Verified<Tx>) -> TxError {
        let admission_error = self.state.admit(&tx).map(|_| ()).unwrap_err();
        match self.try_block(&[tx]) {
            Ok(()) => {
                let outcome = self.last.as_ref().unwrap().outcomes[0].clone();
                assert_eq!(
                    outcome.refused.as_ref(),
                    Some(&admission_error),
                    "mempool and block disagree"
                );
                admission_error
            }
            Err(BlockInvalid::Tx { error, .. }) => {
                assert_eq!(error, admission_error, "mempool and block disagree");
                error
            }
            Err(other) => panic!("{other}"),
        }
    }

    /// Applies `count` empty blocks.
    pub(crate) fn blocks(&mut self, count: u64) {
        for _ in 0..count {
            self.block(&[]);
        }
    }

    /// Whether a validator is in the set of this height.
    pub(crate) fn is_member(&self, name: &str, height: Height) -> bool {
        let set = self.state.validator_set(height).unwrap();
        set.get(&self.validator(name)).is_some()
    }

    /// The amounts that a validator has unbonded and not received yet.
    pub(crate) fn unbonding(&self, name: &str) -> Vec<Amount> {
        let id = self.validator(name);
        let entries = self.state.unbonding_of(&id);
        entries.map(|(_, entry)| entry.amount).collect()
    }

    /// A validator's bond and unbonding stake together.
    pub(crate) fn slashable(&self, name: &str) -> Amount {
        self.state.slashable_stake(&self.validator(name))
    }

    pub(crate) fn bond_own(&self, operator: &str, amount: Amount) -> Verified<Tx> {
        self.wallet(operator, TxBody::Bond(Bond { amount }))
    }

    pub(crate) fn unbond_own(&self, operator: &str, amount: Amount) -> Verified<Tx> {
        self.wallet(operator, TxBody::Unbond(Unbond { amount }))
    }

    /// Adds to a validator's bond, and applies blocks until the new stake has power.
    pub(crate) fn raise_bond(&mut self, name: &str, pal: u64) {
        self.block(&[self.bond_own(&format!("{name}/operator"), Amount::pal(pal))]);
        self.block(&[activate(self, name)]);
        self.blocks(2);
    }

    /// What the last block has moved for this reason, in upal.
    pub(crate) fn moved(&self, reason: MoveReason) -> u64 {
        let moves = self.last.iter().flat_map(|block| &block.moves);
        moves.filter(|it| it.reason == reason).fold(0, |sum, it| sum + it.amount.0)
    }

    /// The state that a node has after a restart.
    pub(crate) fn reloaded(&self) -> State {
        State::from_leaves(&self.genesis, self.state.leaves()).unwrap()
    }

    /// Steps until all held slashes are executed.
    pub(crate) fn end_holds(&mut self) {
        self.step_until(|world| world.state.held_slashes.is_empty());
    }
}
