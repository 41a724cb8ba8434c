//! Pushes models to the registry, removes them, and waits until jobs can name them.
//!
//! Pushing costs a fee and locks a deposit. On an open chain, a job needs only a model that is ready,
//! whoever has pushed it. Where only members have access, it also needs a deposit of the own member, unless
//! it names a listing. A job that names a listing never pushes: the lister keeps the model stored.
//!
//! A node's answers about the registry are not proven, so a false one must not cost the client much. The
//! ledger charges nothing to a sender that has a deposit already, and the transaction limits the price. If a
//! node stalls, the client moves on to the next one.

use std::fs::File;
use std::time::Duration;

use palisade_api::amount::format_pal;
use palisade_api::delivery::OnShortage;
use palisade_api::registry::{DepositState, ModelState, RegistryEntry};
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_clock::{Deadline, Stopwatch};
use palisade_keystore::file::private_dir;
use palisade_protocol::deposit::NameHash;
use palisade_protocol::digest::{Address, Digest};
use palisade_protocol::params::{Access, ModelPrice, Params, counted_bytes};
use palisade_protocol::tx::{RegisterModel, RemoveModel, TxBody};
use palisade_protocol::units::Amount;
use palisade_terminal::Task;

use crate::client::Client;
use crate::error::Result;
use crate::models::ModelHandle;
use crate::outcome::PushCost;
use crate::payments::{Inclusion, NonceSlot, Payment};
use crate::signed_tx::SignedTx;
use crate::transport::{POLL_INTERVAL, Transport};
use crate::wallet::Wallet;

/// Without a limit, a client pays at most this multiple of the price in an empty registry. A small model
/// reaches it when the registry is three quarters full.
const PRICE_FACTOR_MAX: u64 = 16;
/// The transaction allows this percentage of the expected price, because others may push their models first,
/// or a validator may join.
const PRICE_ALLOWED_PERCENT: u64 = 125;
/// How long a client relies on a node's word that a model is ready. If that ends earlier, nodes refuse the
/// next job, and the client looks again.
const READY_AGE_MAX: Duration = Duration::from_secs(600);
/// Number of turns that nodes get to make a model ready. A turn lasts this part of the transport's
/// `retry` time, and another second for each MiB of the model.
const TURNS: u32 = 18;
/// Nodes take this much at once for a model that is not registered, and then 2 MiB a second. A larger model
/// is therefore registered before it is uploaded.
const UNPAID_UPLOAD_BYTES_MAX: u64 = 8 << 20;
/// Name of the folder in the state directory that has the lock files of registrations.
const LOCKS_DIR: &str = "registering";
/// The speed at which validators are expected to fetch a model, which lengthens a turn.
const FETCH_BYTES_PER_SECOND: u64 = 1 << 20;

/// The terms of [`Client::push_model`].
#[derive(Clone, Copy, Debug, Default)]
pub struct PushOrder {
    /// The most that fee and deposit may be together. By default it is 16 times their sum in an empty
    /// registry, or the chain's `deposit_per_gib` if that is more.
    pub max_price: Option<Amount>,
}

/// The result of [`Client::push_model`]. Its amounts are computed from what a node reported just before, and
/// are not proven.
#[derive(Clone, Debug)]
pub struct Registration {
    /// What was paid for sending the model to the validators.
    pub fee: Amount,
    /// What was locked until the model is removed or dropped.
    pub deposit: Amount,
    /// `None` if the wallet or its member had a deposit already, so that nothing was paid.
    pub tx: Option<SignedTx>,
    /// As a node reports it afterwards.
    pub entry: RegistryEntry,
}

/// Why a model is pushed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PushPurpose {
    /// To have a deposit on it, even if others have one.
    Deposit(PushOrder),
    /// To run a job, and only if that needs it.
    Job {
        /// What the account needs besides. Without it, the fee would be paid in vain.
        price: Amount,
        /// What the limit of the order leaves for the model's fee. The deposit is returned, so only the
        /// default of [`PushOrder::max_price`] limits it.
        fee_max: Option<Amount>,
        on_shortage: OnShortage,
    },
}

/// A model that a wallet wants registered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PushRequest<'a> {
    pub(crate) wallet: &'a Wallet,
    pub(crate) model: &'a ModelHandle,
    pub(crate) purpose: PushPurpose,
}

impl PushPurpose {
    /// The cost of a deposit on a model with this many `bytes`, while other models take `others`.
    fn cost(self, others: u64, bytes: u64, validators: usize, params: &Params) -> Result<PushCost> {
        let expected = params.model_price(others, bytes, validators);
        // `others` is a node's word, so the default limit follows from a price that does not depend on it.
        let if_empty = params.model_price(0, bytes, validators);
        let (Some(expected), Some(if_empty)) = (expected, if_empty) else {
            refuse!(
                ErrorCode::ModelRegistryFull,
                "a model of {bytes} bytes does not fit: other models take {others} of {} bytes",
                params.registry_bytes_max
            );
        };
        let (max_price, fee_max) = match self {
            Self::Deposit(order) => (order.max_price, None),
            Self::Job { fee_max, .. } => (None, fee_max),
        };
        // The floor keeps a crowded registry from locking out small models, whose price is still little.
        let default = if_empty.total().share(PRICE_FACTOR_MAX, 1).max(params.deposit_per_gib);

        // The transaction limits only the sum. That limits the fee too, because both rise by the same factor.
        let mut max = scaled(expected, PRICE_ALLOWED_PERCENT, 100);
        for (subject, amount, limit) in [
            ("fee and deposit are", expected.total(), Some(max_price.unwrap_or(default))),
            ("fee is", expected.fee, fee_max),
        ] {
            let Some(limit) = limit.filter(|_| amount > Amount::ZERO) else { continue };
            if amount > limit {
                return Err(price_too_high(subject, amount, limit));
            }
            max = std::cmp::min_by_key(max, scaled(expected, limit.0, amount.0), |it| it.total());
        }
        Ok(PushCost { expected, max })
    }
}

fn scaled(price: ModelPrice, numerator: u64, denominator: u64) -> ModelPrice {
    ModelPrice {
        fee: price.fee.share(numerator, denominator),
        deposit: price.deposit.share(numerator, denominator),
    }
}

fn price_too_high(subject: &str, amount: Amount, limit: Amount) -> Problem {
    let amount = format_pal(amount.0);
    let limit = format_pal(limit.0);
    let text = format!("the model's {subject} {amount}, but the limit leaves {limit} for that");
    Problem::new(ErrorCode::ModelPriceTooHigh, text)
        .hint("Nothing was paid. To accept the price: palisade model push MODEL --max-price AMOUNT")
}

const fn is_large(model: &ModelHandle) -> bool {
    model.manifest.file.size > UNPAID_UPLOAD_BYTES_MAX
}

/// Whether somebody keeps a deposit on the model.
fn is_stored(entry: &RegistryEntry) -> bool {
    matches!(entry.state, ModelState::Pending | ModelState::Ready)
}

fn own_deposit(entry: &RegistryEntry) -> Option<DepositState> {
    entry.own_deposit.as_ref().map(|deposit| deposit.state)
}

/// Whether the account has a deposit that counts, or will once it is confirmed.
fn has_deposit(entry: &RegistryEntry) -> bool {
    is_stored(entry) && own_deposit(entry).is_some_and(|state| state != DepositState::Removed)
}

impl Client {
    /// Uploads a model, which publishes it on an open chain, pays its fee and locks a deposit on it. Jobs do
    /// this by themselves if they need it. Call it to prepare ahead of time, to keep a model stored that
    /// others have pushed, or before you list a model.
    ///
    /// It is safe to repeat: a wallet or member that has a deposit pays nothing, and an interrupted upload
    /// resumes. [`Self::wait_until_ready`] waits until the deposit counts.
    ///
    /// # Errors
    /// `model.price_too_high`, `model.registry_full`, `model.no_deposit` if only members have access and
    /// `model` lacks its file, `model.needs_upgrade`, or as [`Self::transact`].
    pub fn push_model(
        &self,
        wallet: &Wallet,
        model: &ModelHandle,
        order: PushOrder,
    ) -> Result<Registration> {
        // A node could name any root for the listing, and have this wallet pay for storing that model.
        if let Some(name) = model.listing.as_ref().filter(|_| model.file.is_empty()) {
            let text = format!("only a node says that {name} is the model {}", model.root());
            return Err(Problem::new(ErrorCode::Usage, text).hint(
                "Jobs that name a listing need no deposit. To make one, import the model first.",
            ));
        }
        self.check_access(wallet.address())?;
        model.check_size(&self.params()?)?;
        self.check_protocol(&model.manifest)?;
        let request = PushRequest { wallet, model, purpose: PushPurpose::Deposit(order) };
        let (cost, tx) = self.register(request)?.unzip();
        let ModelPrice { fee, deposit } = cost.unwrap_or_default().expected;
        let entry = self
            .transport
            .on_any_ready_node(|node| node.registry_entry_for(&model.root(), wallet.address()))?;
        Ok(Registration { fee, deposit, tx, entry })
    }

    /// Ends the wallet's own deposit on a model, or else that of its member, whose listings of it are withdrawn.
    /// The deposit is returned once no open job depends on it. The fee is not.
    ///
    /// # Errors
    /// `model.no_deposit`, `member.not_account` if the model is listed and `wallet` is not the member's
    /// account, or as [`Self::transact`].
    pub fn remove_model(&self, wallet: &Wallet, root: Digest) -> Result<Inclusion> {
        let removed = self.include(wallet, &TxBody::RemoveModel(RemoveModel { model: root }));
        // Also after an error, because the removal may have been included.
        self.forget_readiness(root);
        removed
    }

    /// Waits until a node reports that the wallet's jobs can name a registered model, and that its deposit is
    /// confirmed, if it has one. This pays nothing: `wallet` signs the upload to another node, in case the
    /// first does not pass the file on.
    ///
    /// # Errors
    /// `model.not_ready` if that takes the transport's `retry` time and 18 seconds for each MiB.
    pub fn wait_until_ready(&self, wallet: &Wallet, model: &ModelHandle) -> Result<RegistryEntry> {
        let is_done = |entry: &RegistryEntry| {
            self.can_run(model, entry) && own_deposit(entry) != Some(DepositState::Unconfirmed)
        };
        self.await_entry(wallet, model, is_done, || {
            self.offer_model(wallet, model);
            Ok(())
        })
    }

    /// What a job would pay for its model now. Without an account, any deposit is taken for its own.
    pub(crate) fn model_cost(
        &self,
        account: Option<Address>,
        model: &ModelHandle,
        purpose: PushPurpose,
    ) -> Result<PushCost> {
        if self.is_known_ready(account, model) {
            return Ok(PushCost::default());
        }
        let params = self.params()?;
        let root = model.root();
        self.transport.on_any_ready_node(|node| {
            let entry = match account {
                Some(account) => self.entry_for_jobs(node, &root, account)?,
                None => node.registry_entry(&root)?,
            };
            if self.can_run(model, &entry) && entry.missing_validators.is_none() {
                self.note_ready(account, model);
            }
            if account.is_none() && is_stored(&entry) {
                return Ok(PushCost::default());
            }
            Ok(self.cost_due(node, model, purpose, &entry, &params)?.unwrap_or_default())
        })
    }

    /// Does all that a model needs before a job can name it. Returns what was paid and by which
    /// transaction, which happens at most once.
    pub(crate) fn make_ready(
        &self,
        request: PushRequest<'_>,
    ) -> Result<Option<(PushCost, SignedTx)>> {
        let PushRequest { wallet, model, .. } = request;
        let account = Some(wallet.address());
        if self.is_known_ready(account, model) {
            return Ok(None);
        }
        let mut paid = self.register(request)?;
        let is_done = |entry: &RegistryEntry| self.can_run(model, entry);
        self.await_entry(wallet, model, is_done, || {
            match paid {
                Some(_) => self.offer_model(wallet, model),
                // The last node may have invented the deposit.
                None => paid = self.register(request)?,
            }
            Ok(())
        })?;
        self.note_ready(account, model);
        Ok(paid)
    }

    pub(crate) fn forget_readiness(&self, root: Digest) {
        self.ready_models.lock().retain(|(other, _), _| *other != root);
    }

    /// Whether jobs that name this model need a deposit of their own member.
    fn needs_own_deposit(&self, model: &ModelHandle) -> bool {
        self.genesis.params.access == Access::Members && model.listing.is_none()
    }

    /// A node's entry of a model. Where jobs need a deposit, `own_deposit` is that of the account's member.
    fn entry_for_jobs(
        &self,
        node: &Transport,
        root: &Digest,
        account: Address,
    ) -> Result<RegistryEntry> {
        match self.genesis.params.access {
            Access::Open => node.registry_entry_for(root, account),
            Access::Members => node.registry_entry_as_member(root, account),
        }
    }

    fn can_run(&self, model: &ModelHandle, entry: &RegistryEntry) -> bool {
        entry.state == ModelState::Ready
            && (!self.needs_own_deposit(model) || own_deposit(entry) == Some(DepositState::Active))
    }

    /// The key in [`ReadyModels`].
    fn readiness_key(
        &self,
        account: Option<Address>,
        model: &ModelHandle,
    ) -> (Digest, Option<Address>) {
        (model.root(), account.filter(|_| self.needs_own_deposit(model)))
    }

    fn is_known_ready(&self, account: Option<Address>, model: &ModelHandle) -> bool {
        let key = self.readiness_key(account, model);
        self.ready_models.lock().get(&key).is_some_and(|until| !until.passed())
    }

    fn note_ready(&self, account: Option<Address>, model: &ModelHandle) {
        let key = self.readiness_key(account, model);
        let mut ready = self.ready_models.lock();
        ready.retain(|_, until| !until.passed());
        ready.insert(key, Deadline::after(READY_AGE_MAX));
    }

    /// The cost of the deposit that `purpose` needs according to a node's entry; `None` if it needs none.
    fn cost_due(
        &self,
        node: &Transport,
        model: &ModelHandle,
        purpose: PushPurpose,
        entry: &RegistryEntry,
        params: &Params,
    ) -> Result<Option<PushCost>> {
        let root = model.root();
        let is_for_job = matches!(purpose, PushPurpose::Job { .. });
        let uses_any_deposit = is_for_job && !self.needs_own_deposit(model);
        if has_deposit(entry) || (uses_any_deposit && is_stored(entry)) {
            return Ok(None);
        }
        if let Some(name) = model.listing.as_ref().filter(|_| is_for_job) {
            // A listing in force keeps its model stored, so this names the cause unless the node lies.
            ModelHandle::listed_root_at(node, name)?;
            refuse!(ErrorCode::ModelNotRegistered, "the model {root} of {name} is not registered");
        }
        // On an open chain, a deposit needs no file if a node has it.
        if model.file.is_empty() && (is_for_job || params.access == Access::Members) {
            return Err(lacks_file(entry, params.access));
        }
        // The number of validators decides which part of the price is the fee, so it is not a node's word.
        let validators = self.catch_up()?.set().len();
        let bytes = model.manifest.file.size;
        // A model that is stored already is part of the registry's bytes, and must not raise its own price.
        let own = entry.size.map_or(0, |_| counted_bytes(bytes));
        purpose.cost(entry.registry_bytes.saturating_sub(own), bytes, validators, params).map(Some)
    }

    /// Uploads the model unless it is ready, and pays for a deposit if one is due.
    fn register(&self, request: PushRequest<'_>) -> Result<Option<(PushCost, SignedTx)>> {
        let mut params = self.params()?;
        let _turn = self.lock_registration(request.model);
        let mut nodes_left = self.transport.node_count();
        let paid = loop {
            // The node that takes the upload becomes the current one, and so gets the transaction.
            let due =
                self.transport.on_any_ready_node(|node| self.stage(node, request, &params))?;
            let Some(cost) = due else {
                break None;
            };
            match self.pay_for_model(request, cost) {
                // The node's figures were outdated or false, or the cached parameters were outdated.
                Err(problem) if problem.code == ErrorCode::ModelPriceTooHigh && nodes_left > 0 => {
                    nodes_left -= 1;
                    self.transport.fail_over();
                    self.forget_prices();
                    params = self.params()?;
                }
                tx => break Some((cost, tx?)),
            }
        };
        if is_large(request.model) && !request.model.file.is_empty() {
            self.upload_registered(request)?;
        }
        Ok(paid)
    }

    fn upload_registered(&self, PushRequest { wallet, model, .. }: PushRequest<'_>) -> Result<()> {
        let upload = model.upload().registered();
        let sent = self.transport.on_any_ready_node(|node| {
            node.check_ready()?;
            match node.registry_entry(&model.root())?.state {
                ModelState::Ready => Ok(()),
                _ => upload.send(&node.signed_by(wallet, self.genesis.chain_id)),
            }
        });
        sent.map_err(|problem| {
            let hint = format!(
                "{} Repeating the command resumes the upload. It costs no second fee while the model is \
                 registered.",
                problem.hint
            );
            problem.hint(hint)
        })
    }

    /// Makes this user's threads and processes register a model one after the other, so that only
    /// the first uploads and pays. It only saves work, so a lock that cannot be taken is ignored.
    fn lock_registration(&self, model: &ModelHandle) -> Option<File> {
        let dir = self.trust.state_dir.join(LOCKS_DIR);
        private_dir(&dir).ok()?;
        // A prefix of the root bounds the number of files.
        let file = File::create(dir.join(format!("{:.3}.lock", model.root().to_string()))).ok()?;
        if file.try_lock().is_err() {
            let _task = Task::new("waiting for another registration by this user");
            file.lock().ok()?;
        }
        Some(file)
    }

    /// Does all that is free at one node, and returns the cost that is due.
    fn stage(
        &self,
        node: &Transport,
        PushRequest { wallet, model, purpose }: PushRequest<'_>,
        params: &Params,
    ) -> Result<Option<PushCost>> {
        let account = wallet.address();
        self.height_in(&node.check_ready()?)?;
        let entry = match purpose {
            PushPurpose::Deposit(_) => node.registry_entry_as_member(&model.root(), account)?,
            PushPurpose::Job { .. } => self.entry_for_jobs(node, &model.root(), account)?,
        };
        check_loadable(&entry, model)?;
        // The job would be refused only after its model has been paid for.
        if let PushPurpose::Job { on_shortage: OnShortage::Refuse, .. } = purpose
            && let Some(missing) = &entry.missing_validators
        {
            return Err(Problem::new(ErrorCode::JobNoValidators, printable(missing)));
        }
        let cost = self.cost_due(node, model, purpose, &entry, params)?;
        if let Some(cost) = cost {
            let (subject, job_price) = match purpose {
                PushPurpose::Deposit(_) => ("the model with its fee and deposit", Amount::ZERO),
                PushPurpose::Job { price, .. } => {
                    ("the job with the model's fee and deposit", price)
                }
            };
            let needed = cost.expected.total().saturating_add(job_price);
            let balance = node.account(&account)?.balance;
            // The transaction has a fee of its own, so an equal balance is too little.
            if balance <= needed {
                return Err(self.lacks_funds(&account, balance, subject, needed));
            }
        }
        // Without the file, a client can only wait for whoever has pushed the model.
        let only_waits = cost.is_none() && model.file.is_empty();
        if entry.state != ModelState::Ready && !only_waits {
            let node = node.signed_by(wallet, self.genesis.chain_id);
            // The node gets a chance to refuse the model before the fee is paid. A large one is uploaded
            // afterwards.
            if is_large(model) {
                model.upload().offer(&node)?;
            } else {
                model.upload().send(&node)?;
            }
        }
        Ok(cost)
    }

    fn pay_for_model(
        &self,
        PushRequest { wallet, model, .. }: PushRequest<'_>,
        cost: PushCost,
    ) -> Result<SignedTx> {
        let file_proof = match self.genesis.params.access {
            Access::Open => Digest::ZERO,
            Access::Members => {
                // A false name costs the fee. It gives the node nothing that an upload would not.
                let member = NameHash::of(&self.member_of(wallet.address())?);
                model.upload().file_proof(&member)?
            }
        };
        let body = TxBody::RegisterModel(RegisterModel {
            model: model.manifest.reference(),
            file_proof,
            max_price: cost.max.total(),
        });
        self.transport.progress(&format!(
            "registering the model for a fee of {} and a deposit of {}",
            format_pal(cost.expected.fee.0),
            format_pal(cost.expected.deposit.0)
        ));
        let (payment, _) = self.pay(wallet, |NonceSlot { nonce, height, .. }| {
            let tx = SignedTx::sign(
                &self.genesis.chain_id,
                &wallet.key,
                nonce,
                height,
                SignedTx::valid_blocks(&self.genesis.params),
                body.clone(),
            );
            Ok(Payment { model_price_max: cost.max, ..Payment::of(tx) })
        })?;
        Ok(payment.tx)
    }

    /// Uploads a registered model to the current node. Validators may be fetching it from another, so
    /// only the wait for them can fail.
    fn offer_model(&self, wallet: &Wallet, model: &ModelHandle) {
        let upload = if is_large(model) { model.upload().registered() } else { model.upload() };
        drop(upload.send(&self.transport.pinned().signed_by(wallet, self.genesis.chain_id)));
    }

    /// Polls the nodes in turn until the model's entry `is_done`. `begin_turn` runs after each change of node.
    fn await_entry(
        &self,
        wallet: &Wallet,
        model: &ModelHandle,
        is_done: impl Fn(&RegistryEntry) -> bool,
        mut begin_turn: impl FnMut() -> Result<()>,
    ) -> Result<RegistryEntry> {
        let root = model.root();
        let transport = &self.transport;
        let short_turn = transport.timeouts().retry / TURNS;
        let fetch_time = Duration::from_secs(model.manifest.file.size / FETCH_BYTES_PER_SECOND);
        let turn = short_turn + fetch_time;
        let mut turns = 1;
        let mut turn_start = Stopwatch::start();
        let task = Task::bytes("validators are fetching the model", model.manifest.file.size);
        loop {
            let answer =
                transport.on_any_node(|node| self.entry_for_jobs(node, &root, wallet.address()));
            // Without a deposit, it has ended or this node is behind. There is no download to wait for.
            let (state, patience) = match answer {
                Ok(entry) if is_done(&entry) => return Ok(entry),
                Ok(entry) if !is_stored(&entry) => ("it is not registered".to_owned(), short_turn),
                Ok(entry) if self.needs_own_deposit(model) && !has_deposit(&entry) => {
                    ("this member has no deposit on it".to_owned(), short_turn)
                }
                Ok(entry) if entry.state == ModelState::Ready => {
                    task.set(model.manifest.file.size);
                    ("validators are checking that the depositor has the file".to_owned(), turn)
                }
                Ok(entry) => {
                    task.set(entry.fetched_bytes.unwrap_or(0));
                    let obstacle = check_loadable(&entry, model).err();
                    (obstacle.map_or_else(|| describe_holders(&entry), |it| it.detail), turn)
                }
                Err(problem) => (problem.detail, turn),
            };
            task.detail(&state);
            if turn_start.elapsed() < patience {
                std::thread::sleep(POLL_INTERVAL);
            } else if turns < TURNS {
                transport.fail_over();
                begin_turn()?;
                turns += 1;
                turn_start = Stopwatch::start();
            } else {
                let text = format!("model {root}: {state}; no job was paid for");
                return Err(Problem::new(ErrorCode::ModelNotReady, text).hint(format!(
                    "Try again later, which costs no second fee while the model is registered: \
                     palisade model show {root}"
                )));
            }
        }
    }
}

/// The error for a model that needs a deposit, which the client cannot make without the file.
fn lacks_file(entry: &RegistryEntry, access: Access) -> Problem {
    let root = entry.root;
    if access == Access::Members && is_stored(entry) {
        let text = format!("this member has no deposit on model {root}, and lacks its file");
        return Problem::new(ErrorCode::ModelNoDeposit, text);
    }
    let text = format!("model {root} is not registered, and this client lacks its file");
    Problem::new(ErrorCode::ModelNotRegistered, text).hint(
        "It was never pushed, was removed, or was dropped for lack of use. Whoever has its file can \
         run palisade model push FILE.",
    )
}

/// Saves the upload of a model that could not become ready.
fn check_loadable(entry: &RegistryEntry, model: &ModelHandle) -> Result<()> {
    let bytes = model.manifest.file.size;
    let max = entry.loadable_bytes_max;
    if bytes > max {
        let error = palisade_ledger::TxError::ModelTooLargeForHosts { bytes, max };
        refuse!(ErrorCode::ModelTooLargeForHosts, "{error}");
    }
    Ok(())
}

fn describe_holders(entry: &RegistryEntry) -> String {
    let percent = entry.held_power.share(100, entry.total_power.0.max(1)).0;
    format!("{percent} % of the voting power has all of it")
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST_USE: PushPurpose =
        PushPurpose::Job { price: Amount::ZERO, fee_max: None, on_shortage: OnShortage::Refuse };
    /// The sizes of a small classifier and a small language model.
    const MODEL_BYTES: [u64; 2] = [268_000_000, 540_000_000];

    #[test]
    fn the_default_limit_covers_real_models_in_a_half_full_registry() {
        for params in [Params::local(), Params::network()] {
            for bytes in MODEL_BYTES {
                let half = params.registry_bytes_max / 2;
                let cost = FIRST_USE.cost(half, bytes, 4, &params).unwrap();
                assert_eq!(Some(cost.expected), params.model_price(half, bytes, 4));
                let after_a_newcomer = params.model_price(half, bytes, 5).unwrap();
                assert!(after_a_newcomer.total() <= cost.max.total());
                let crowded = FIRST_USE.cost(half / 10 * 17, bytes, 4, &params);
                assert_eq!(crowded.unwrap_err().code, ErrorCode::ModelPriceTooHigh);
            }
        }
    }

    #[test]
    fn the_limit_of_a_job_bounds_the_fee_and_not_the_deposit() {
        let params = Params::network();
        let bytes = MODEL_BYTES[1];
        let price = params.model_price(0, bytes, 4).unwrap();
        let within = |fee_max| {
            let purpose = PushPurpose::Job {
                price: Amount::ZERO,
                fee_max: Some(fee_max),
                on_shortage: OnShortage::Refuse,
            };
            purpose.cost(0, bytes, 4, &params).map(|cost| cost.max).map_err(|it| it.code)
        };
        assert!(price.deposit > price.fee);
        assert_eq!(within(price.fee), Ok(price));
        assert_eq!(within(price.fee.saturating_sub(Amount(1))), Err(ErrorCode::ModelPriceTooHigh));
        // However full the registry really is, no price that the transaction allows has a higher fee.
        let limit = price.fee.share(11, 10);
        let max = within(limit).unwrap();
        let prices = (0..100).map(|step| params.model_price(step << 26, bytes, 4).unwrap());
        let allowed: Vec<_> = prices.filter(|real| real.total() <= max.total()).collect();
        assert!((2..100).contains(&allowed.len()) && allowed.iter().all(|real| real.fee <= limit));
    }
}
