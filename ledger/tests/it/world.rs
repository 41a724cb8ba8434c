//! [`World`], the fixture of the ledger tests: a small chain that builds and applies its own
//! blocks. `founders` and `committee` add more methods to it.
//!
//! Accounts and keys are derived from names: validator `alice` has the account `alice/operator` and
//! the keys `alice/consensus` and `alice/session`. A *seat* is a validator's place in a job's
//! committee. No model runs: seats reveal an error code as the result of each job.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use ledger::execution::SeatState;
use ledger::jobs::Phase;
use ledger::{AppliedBlock, BlockInvalid, BuilderKeys, State, TxError};
use protocol::block::{Body, Header};
use protocol::digest::{Address, ChainId, Digest, JobId, ValidatorId, sha256};
use protocol::engine::ENGINE_ONNX;
use protocol::events::{Event, Level};
use protocol::genesis::Genesis;
use protocol::job::{CommitPreimage, DeclineReason, JobParams, JobSpec, Outcome, SeatRef};
use protocol::keys::SecretKey;
use protocol::manifest::ManifestRef;
use protocol::params::Params;
use protocol::signed::{Signed, Verified};
use protocol::tx::{
    CommitResult, Decline, InputUnavailable, KeyKind, RevealResult, RevealedOutput, SubmitJob,
    TX_VERSION, Transfer, Tx, TxBody,
};
use protocol::units::{Amount, Fuel, Height, Round, TimeMs};
use protocol::vrf::VrfSecretKey;

use crate::founders::genesis_of;
use crate::rotation::{key_name, vrf_key};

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

pub(crate) fn vrf(name: &str) -> VrfSecretKey {
    VrfSecretKey::from_bytes(sha256(name.as_bytes()).as_bytes())
}

pub(crate) fn address(name: &str) -> Address {
    key(name).public().address()
}

pub(crate) fn transfer_to(name: &str, amount: Amount) -> TxBody {
    let to = address(name);
    TxBody::Transfer(Transfer { to, amount })
}

/// How a validator behaves when it holds a seat.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Conduct {
    Honest,
    /// Reveals this error code instead of [`HONEST_CODE`].
    Bad(u32),
    /// Sends no transaction for its seat.
    Silent,
    /// Commits, but does not reveal.
    Withhold,
    Decline,
    /// Reports that it cannot fetch the model or the input.
    Unavailable,
}

/// The error code that honest seats reveal as the result of each job.
pub(crate) const HONEST_CODE: u32 = 1;
pub(crate) const JOB_FUEL: u64 = 500_000_000;

pub(crate) struct World {
    pub(crate) genesis: Genesis,
    pub(crate) state: State,
    /// Behaviour by validator name. Validators without an entry are honest.
    pub(crate) conduct: BTreeMap<String, Conduct>,
    /// Names of the validators. A test that registers a validator adds its name.
    pub(crate) names: Vec<String>,
    pub(crate) events: Vec<Event>,
    /// The result of the latest block.
    pub(crate) last: Option<AppliedBlock>,
}

impl World {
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
            events: Vec::new(),
            last: None,
        }
    }

    /// A chain with these genesis validators, each given as `(name, stake in PAL)`.
    pub(crate) fn with(params: Params, stakes: &[(&str, u64)]) -> Self {
        let genesis = genesis_of(params, stakes);
        let state = State::genesis(&genesis).unwrap();
        let names = stakes.iter().map(|(name, _)| (*name).to_owned()).collect();
        let (conduct, events, last) = (BTreeMap::new(), Vec::new(), None);
        Self { genesis, state, conduct, names, events, last }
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
    pub(crate) fn row(&self, name: &str) -> ledger::staking::Validator {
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

    /// A transaction signed with a validator's session key. For a seat of this validator, it uses
    /// the key that the seat was assigned to; otherwise the current key.
    pub(crate) fn session(&self, validator: &str, body: TxBody) -> Verified<Tx> {
        let row = self.row(validator);
        let seat = body.seat().and_then(|seat| {
            let seats = &self.state.jobs.get(&seat.job)?.seats;
            seats.get(usize::from(seat.seat)).copied()
        });
        let own_seat = seat.filter(|seat| seat.validator == self.validator(validator));
        let public = own_seat.map_or(row.session_pk, |seat| seat.session_pk);
        let name = key_name(validator, "session", public);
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
            vrf: &vrf_key(&name, self.row(&name).vrf_pk),
        };
        let clock = TimeMs(self.state.head().time_ms.0 + self.state.params().block_interval_ms.0);
        self.state.header_for(&body, (builder, round), clock)
    }

    /// Signs a modified header again with the builder's first session key.
    pub(crate) fn signed(&self, header: Header) -> Header {
        let session = key(&format!("{}/session", self.name_of(&header.builder)));
        header.signed(&session, &self.chain())
    }

    pub(crate) fn try_block(&mut self, txs: &[Verified<Tx>]) -> Result<(), BlockInvalid> {
        let applied = self.state.apply(&self.header(txs), txs)?;
        self.state = applied.state.clone();
        self.events.extend(applied.events.iter().cloned());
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

    /// A job for the model with this name, at the minimum price.
    pub(crate) fn spec(&self, name: &str) -> JobSpec {
        let params = self.state.params();
        JobSpec {
            model: ManifestRef::new(1, sha256(name.as_bytes())),
            engine: ENGINE_ONNX,
            input: ManifestRef::new(1, sha256(b"input")),
            input_proof: Digest::ZERO,
            params: JobParams::of(params),
            fuel_limit: Fuel(JOB_FUEL),
            k: params.k,
            max_price: params.price_min(params.k, Fuel(JOB_FUEL)),
            expiry: self.height().plus(200),
        }
    }

    /// Submits a job of client-0 and returns its id.
    pub(crate) fn submit(&mut self, spec: JobSpec) -> JobId {
        let (job, tx) = self.job_of("client-0", spec);
        self.block(&[tx]);
        job
    }

    pub(crate) fn phase(&self, job: JobId) -> Phase {
        self.head(job).phase
    }

    pub(crate) fn seats(&self, job: JobId) -> Vec<(u16, ledger::execution::Seat)> {
        let head = self.head(job);
        let mut seats = self.state.seats_of(job, head, Level::Committee);
        seats.extend(self.state.seats_of(job, head, Level::WholeSet));
        seats
    }

    /// The id of a job and the transaction that submits it from an account with this nonce.
    pub(crate) fn submission(
        &self,
        name: &str,
        nonce: u64,
        spec: JobSpec,
    ) -> (JobId, Verified<Tx>) {
        let job = spec.job_id(&self.chain(), &address(name), nonce);
        let body = TxBody::SubmitJob(SubmitJob { spec, sponsor: None });
        (job, self.wallet_at(name, nonce, body))
    }

    fn result_of(conduct: Conduct) -> (Outcome, u32) {
        match conduct {
            Conduct::Bad(code) => (Outcome::EngineRefused, code),
            _ => (Outcome::EngineRefused, HONEST_CODE),
        }
    }

    pub(crate) fn reveal_body(
        &self,
        seat_ref: SeatRef,
        validator: ValidatorId,
        conduct: Conduct,
    ) -> RevealResult {
        let (outcome, code) = Self::result_of(conduct);
        RevealResult {
            seat: seat_ref,
            salt: sha256(&[validator.as_ref(), seat_ref.job.as_ref()].concat()),
            outcome,
            result_root: outcome.root(code).unwrap(),
            work_digest: Digest::ZERO,
            fuel: Fuel(JOB_FUEL),
            output: RevealedOutput::Code(code),
        }
    }

    pub(crate) fn commit_to(&self, validator: ValidatorId, reveal: &RevealResult) -> Digest {
        CommitPreimage {
            chain: self.chain(),
            seat: reveal.seat,
            validator,
            salt: reveal.salt,
            outcome: reveal.outcome,
            result_root: reveal.result_root,
            work_digest: reveal.work_digest,
            fuel: reveal.fuel,
        }
        .hash()
    }

    /// The transactions that the seats of a job send now, according to their holders' [`Conduct`].
    pub(crate) fn seat_messages(&self, job: JobId) -> Vec<Verified<Tx>> {
        let head = self.head(job).clone();
        let mut messages = Vec::new();
        for (number, seat) in self.seats(job) {
            let name = self.name_of(&seat.validator);
            let conduct = self.conduct.get(&name).copied().unwrap_or(Conduct::Honest);
            let seat_ref = SeatRef { job, attempt: head.attempt, seat: number };
            let reveal = self.reveal_body(seat_ref, seat.validator, conduct);
            let open = head.phase == Phase::Commit(seat.level) && seat.state == SeatState::Open;
            let committed = head.phase == Phase::Reveal(seat.level)
                && matches!(seat.state, SeatState::Committed(_));
            let body = match conduct {
                Conduct::Silent => continue,
                Conduct::Decline if open => {
                    TxBody::Decline(Decline { seat: seat_ref, reason: DeclineReason::HostTimeout })
                }
                Conduct::Unavailable if open => {
                    TxBody::InputUnavailable(InputUnavailable { seat: seat_ref })
                }
                Conduct::Honest | Conduct::Bad(_) | Conduct::Withhold if open => {
                    let commit = self.commit_to(seat.validator, &reveal);
                    TxBody::CommitResult(CommitResult { seat: seat_ref, commit })
                }
                Conduct::Honest | Conduct::Bad(_) if committed => TxBody::RevealResult(reveal),
                _ => continue,
            };
            messages.push(self.session(&name, body));
        }
        messages
    }

    /// Applies blocks with the seats' transactions until the job ends, and returns its last phase.
    pub(crate) fn run(&mut self, job: JobId) -> Phase {
        for _ in 0..300 {
            if self.phase(job).is_end() {
                return self.phase(job);
            }
            let messages = self.seat_messages(job);
            self.block(&messages);
        }
        panic!("job {job} did not end");
    }

    /// Runs jobs until validator `name` is drawn, and returns that job, in which it has `conduct`.
    pub(crate) fn run_with_seat(&mut self, name: &str, conduct: Conduct) -> JobId {
        for attempt in 0..60 {
            let (job, committee) = self.draw(&format!("model-{attempt}"));
            let has_seat = committee.iter().any(|member| member == name);
            self.tell([name], if has_seat { conduct } else { Conduct::Honest });
            self.run(job);
            if has_seat {
                return job;
            }
        }
        panic!("{name} was never drawn");
    }

    pub(crate) fn names_of_events(&self, job: JobId) -> Vec<&'static str> {
        self.events.iter().filter(|event| event.job() == Some(job)).map(Event::name).collect()
    }
}
