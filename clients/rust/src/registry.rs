//! Registers models, renews their leases, and waits until validators hold them.
//!
//! A node's answers about a lease are not proven, so a false one must not cost the client much. The
//! end of a lease is computed from a verified header, the ledger charges only for added time, and
//! the transaction limits the rent. If a node stalls, the client moves on to the next one.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Mutex;
use std::time::Duration;

use palisade_api::amount::format_pal;
use palisade_api::registry::{Lease, LeaseState};
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_clock::{Deadline, Stopwatch};
use palisade_keystore::file::private_dir;
use palisade_protocol::digest::Digest;
use palisade_protocol::limits::LEASE_MS_MAX;
use palisade_protocol::params::{Params, counted_bytes};
use palisade_protocol::tx::{RegisterModel, TxBody};
use palisade_protocol::units::{Amount, TimeMs};
use palisade_terminal::Task;

use crate::jobs::Record;
use crate::members::ask_to_register;
use crate::payments::{Payment, Slot};
use crate::transport::POLL_INTERVAL;
use crate::{Charge, Client, Model, Result, SignedTx, Transport, Wallet, lock};

/// Without a limit, a client pays at most this multiple of the rent in an empty registry.
const RENT_FACTOR_MAX: u64 = 16;
/// The default limit is never lower, so that filling the registry does not lock out small models, whose rent
/// is still little.
const RENT_LIMIT_MIN: Amount = Amount::pal(5);
/// Time after which a renewal that has failed is tried again.
const RENEWAL_PAUSE: Duration = Duration::from_secs(60);
/// Number of turns that nodes get to make a model ready. A turn lasts this part of the transport's
/// `retry` time, and another second for each MiB of the model.
const TURNS: u32 = 18;
/// Nodes take this much at once without a lease, and then 2 MiB a second. A larger model is therefore
/// registered before it is uploaded.
const UNPAID_UPLOAD_BYTES_MAX: u64 = 8 << 20;
/// Name of the folder in the state directory that has the lock files of registrations.
const LOCKS_DIR: &str = "registering";

/// The models that are ready, and when their leases need another look.
pub(crate) type ReadyModels = Mutex<BTreeMap<Digest, Deadline>>;

/// The terms of [`Client::push_model`].
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaseOrder {
    /// How long from now the model stays registered. By default the chain's shortest lease is taken,
    /// unless half of that time is still left.
    pub duration: Option<Duration>,
    /// The most to pay; by default 5 PAL, or 16 times the rent in an empty registry if higher.
    pub max_rent: Option<Amount>,
}

/// The result of [`Client::push_model`].
#[derive(Clone, Debug)]
pub struct Registration {
    /// The rent, computed from what a node reported just before. It is not proven.
    pub rent: Amount,
    /// `None` if the lease was long enough already.
    pub tx: Option<SignedTx>,
    /// As a node reports it afterwards.
    pub lease: Lease,
}

/// The rent that a node's figures lead to, and the most that the transaction allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rent {
    pub(crate) expected: Amount,
    pub(crate) max: Amount,
}

/// A model that a wallet wants registered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaseRequest<'a> {
    pub(crate) wallet: &'a Wallet,
    pub(crate) model: &'a Model,
    pub(crate) order: LeaseOrder,
    /// What the account needs besides the rent. Without it, the rent would be paid in vain.
    pub(crate) job_price: Amount,
}

impl LeaseOrder {
    fn span(&self, params: &Params) -> TimeMs {
        let in_ms = |time: Duration| TimeMs(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        self.duration.map_or(params.lease_ms_min, in_ms).max(params.lease_ms_min)
    }

    /// The rent for a model of this length; `None` if its lease is long enough.
    fn rent(&self, lease: &Lease, bytes: u64, params: &Params) -> Result<Option<Rent>> {
        let (span, left) = (self.span(params), ms_left(lease));
        if left >= self.duration.map_or(span.0.div_ceil(2), |_| span.0) {
            return Ok(None);
        }
        let own = lease.size.map_or(0, |_| counted_bytes(bytes));
        let others = lease.registry_bytes.saturating_sub(own);
        let rents = [(others, TimeMs(span.0 - left)), (others, span), (0, span)];
        let [Some(expected), Some(whole), Some(if_empty)] =
            rents.map(|(others, span)| params.rent(others, bytes, span))
        else {
            refuse!(
                ErrorCode::ModelRegistryFull,
                "a model of {bytes} bytes does not fit: {others} of {} bytes are leased",
                params.registry_bytes_max
            );
        };
        let default = Amount(if_empty.0.saturating_mul(RENT_FACTOR_MAX)).max(RENT_LIMIT_MIN);
        let limit = self.max_rent.unwrap_or(default);
        if expected > limit {
            let (rent, limit) = (format_pal(expected.0), format_pal(limit.0));
            let text = format!("the model's rent is {rent}, but the limit leaves {limit} for it");
            return Err(Problem::new(ErrorCode::ModelRentTooHigh, text).hint(
                "No rent was paid. To accept it: palisade model push MODEL --max-rent AMOUNT",
            ));
        }
        // Others may register their models first, which raises the price.
        Ok(Some(Rent { expected, max: whole.saturating_add(whole).min(limit) }))
    }
}

const fn is_large(model: &Model) -> bool {
    model.manifest.file.size > UNPAID_UPLOAD_BYTES_MAX
}

fn ms_left(lease: &Lease) -> u64 {
    lease.until_ms.map_or(0, |until| until.0.saturating_sub(lease.time_ms.0))
}

impl Client {
    /// Uploads a model, which publishes it on an open chain, and pays for its lease. Jobs do this by
    /// themselves, so it is needed only to prepare ahead of time, for a longer lease, or to pay the rent
    /// for others. It is safe to repeat, because only added time is charged, and an interrupted upload
    /// resumes. Before it adds days to a pending lease, it waits until the model is ready.
    ///
    /// # Errors
    /// `model.rent_too_high`, `model.registry_full`, `model.lease_too_long`, or as [`Self::transact`].
    pub fn push_model(
        &self,
        wallet: &Wallet,
        model: &Model,
        order: LeaseOrder,
    ) -> Result<Registration> {
        if let Some(name) = self.unproven_listing(model) {
            let text = format!("only a node says that {name} is the model {}", model.root());
            return Err(Problem::new(ErrorCode::Usage, text)
                .hint("To pay its rent, import the model, or name it by its root."));
        }
        self.check_access(wallet.address())?;
        let params = self.params()?;
        model.check_size(&params)?;
        let (span, max) = (order.span(&params).0, LEASE_MS_MAX);
        if span > max {
            let (max, days) = (max / 86_400_000, span.div_ceil(86_400_000));
            let text = format!("a lease can last at most {max} days, not {days}");
            return Err(Problem::new(ErrorCode::ModelLeaseTooLong, text).hint(format!(
                "Take the longest, and renew it later: palisade model push MODEL --days {max}"
            )));
        }
        // Somebody else may have taken a pending lease long ago. It can then be dropped at any moment, with all
        // the time that was added to it.
        let lease = self.lease(model)?;
        if lease.state == LeaseState::Pending
            && span.saturating_sub(ms_left(&lease)) > params.lease_ms_min.0
        {
            self.offer_model(wallet, model);
            if let Err(problem) = self.wait_until_ready(wallet, model)
                && self.lease(model)?.state == LeaseState::Pending
            {
                return Err(problem);
            }
        }
        let request = LeaseRequest { wallet, model, order, job_price: Amount::ZERO };
        let (rent, tx) = self.register(request, &mut |_| Ok(()))?.unzip();
        Ok(Registration { rent: rent.unwrap_or_default().expected, tx, lease: self.lease(model)? })
    }

    /// Waits until a node reports that jobs can name a registered model. This pays nothing: `wallet`
    /// signs the upload to another node, in case the first does not pass the file on.
    ///
    /// # Errors
    /// `model.not_ready` if that takes the transport's `retry` time and 18 seconds for each MiB.
    pub fn wait_until_ready(&self, wallet: &Wallet, model: &Model) -> Result<Lease> {
        self.await_holders(model, || {
            self.offer_model(wallet, model);
            Ok(())
        })
    }

    /// The rent that a job for this model would pay now.
    pub(crate) fn rent_due(&self, model: &Model, order: LeaseOrder) -> Result<Rent> {
        if self.is_known_ready(model) {
            return Ok(Rent::default());
        }
        let params = self.params()?;
        self.transport.on_any_ready_node(|node| {
            let lease = node.lease(&model.root())?;
            self.note_lease(&lease, &params);
            match self.rent(model, order, &lease, &params) {
                Err(_) if lease.state == LeaseState::Ready => Ok(Rent::default()),
                rent => rent.map(Option::unwrap_or_default),
            }
        })
    }

    /// As [`LeaseOrder::rent`]. None is paid for a model that a node may have chosen.
    fn rent(
        &self,
        model: &Model,
        order: LeaseOrder,
        lease: &Lease,
        params: &Params,
    ) -> Result<Option<Rent>> {
        match self.unproven_listing(model) {
            None => order.rent(lease, model.manifest.file.size, params),
            Some(name) if lease.state == LeaseState::Unregistered => {
                let text = format!("model {} has no lease", lease.root);
                Err(Problem::new(ErrorCode::ModelNotRegistered, text).hint(ask_to_register(name)))
            }
            Some(_) => Ok(None),
        }
    }

    /// Does all that a model needs before a job can name it. The rent is paid at most once.
    pub(crate) fn make_ready(&self, request: LeaseRequest<'_>, record: Record<'_>) -> Result<Rent> {
        let LeaseRequest { wallet, model, .. } = request;
        if self.is_known_ready(model) {
            return Ok(Rent::default());
        }
        let mut paid = match self.register(request, record) {
            Ok(paid) => paid,
            Err(problem) => return self.postpone_renewal(model, problem).map(|()| Rent::default()),
        };
        let lease = self.await_holders(model, || {
            match paid {
                Some(_) => self.offer_model(wallet, model),
                // The last node may have invented the lease.
                None => paid = self.register(request, record)?,
            }
            Ok(())
        })?;
        let params = self.params()?;
        match paid {
            // Otherwise a node that understates the lease would cause a renewal for every job.
            Some(_) => {
                self.note_ready(lease.root, Duration::from_millis(params.lease_ms_min.0 / 2))
            }
            None => self.note_lease(&lease, &params),
        }
        Ok(paid.map(|(rent, _)| rent).unwrap_or_default())
    }

    pub(crate) fn forget_lease(&self, model: &Model) {
        lock(&self.ready_models).remove(&model.root());
    }

    fn is_known_ready(&self, model: &Model) -> bool {
        lock(&self.ready_models).get(&model.root()).is_some_and(|until| !until.passed())
    }

    fn note_lease(&self, lease: &Lease, params: &Params) {
        if lease.state == LeaseState::Ready {
            let half = params.lease_ms_min.0 / 2;
            let until_renewal = ms_left(lease).saturating_sub(half).min(half);
            self.note_ready(lease.root, Duration::from_millis(until_renewal));
        }
    }

    fn note_ready(&self, root: Digest, time: Duration) {
        let mut ready = lock(&self.ready_models);
        ready.retain(|_, until| !until.passed());
        ready.insert(root, Deadline::after(time));
    }

    fn lease(&self, model: &Model) -> Result<Lease> {
        self.transport.on_any_ready_node(|node| node.lease(&model.root()))
    }

    /// Lets jobs use the rest of a lease that cannot be renewed. Otherwise whoever fills the registry
    /// could stop jobs during time that is paid for.
    fn postpone_renewal(&self, model: &Model, problem: Problem) -> Result<()> {
        let lease = (problem.code != ErrorCode::TxInDoubt).then(|| self.lease(model).ok());
        let Some(lease) = lease.flatten().filter(|lease| lease.state == LeaseState::Ready) else {
            return Err(problem);
        };
        self.transport.progress(&format!("warning: the lease was not renewed: {}", problem.detail));
        self.note_ready(lease.root, RENEWAL_PAUSE.min(Duration::from_millis(ms_left(&lease))));
        Ok(())
    }

    /// Uploads the model unless it is ready, and pays the rent if any is due.
    fn register(
        &self,
        request: LeaseRequest<'_>,
        record: Record<'_>,
    ) -> Result<Option<(Rent, SignedTx)>> {
        let (params, _turn) = (self.params()?, self.take_turn(request.model));
        let mut nodes_left = self.transport.node_count();
        let paid = loop {
            // The node that takes the upload becomes the current one, and so gets the transaction.
            let due =
                self.transport.on_any_ready_node(|node| self.stage(node, request, &params))?;
            let Some(rent) = due else {
                break None;
            };
            match self.pay_rent(request, request.order.span(&params), rent, record) {
                // The node's figures were outdated or false.
                Err(problem) if problem.code == ErrorCode::ModelRentTooHigh && nodes_left > 0 => {
                    nodes_left -= 1;
                    self.transport.leave();
                }
                tx => break Some((rent, tx?)),
            }
        };
        if is_large(request.model) {
            self.upload_leased(request)?;
        }
        Ok(paid)
    }

    fn upload_leased(&self, LeaseRequest { wallet, model, .. }: LeaseRequest<'_>) -> Result<()> {
        let (root, upload) = (model.root(), model.upload().under_lease());
        let sent = self.transport.on_any_ready_node(|node| {
            node.check_ready()?;
            match node.lease(&root)?.state {
                LeaseState::Ready => Ok(()),
                _ => upload.send(&node.signed_by(wallet, self.genesis.chain_id)),
            }
        });
        sent.map_err(|problem| {
            let hint = format!(
                "{} Repeating the command resumes the upload, without a second rent while the lease lasts.",
                problem.hint
            );
            problem.hint(hint)
        })
    }

    /// Makes this user's threads and processes register a model one after the other, so that only
    /// the first uploads and pays. It only saves work, so a lock that cannot be taken is ignored.
    fn take_turn(&self, model: &Model) -> Option<File> {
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

    /// Does all that is free at one node, and returns the rent that is due.
    fn stage(
        &self,
        node: &Transport,
        request: LeaseRequest<'_>,
        params: &Params,
    ) -> Result<Option<Rent>> {
        let LeaseRequest { wallet, model, order, job_price } = request;
        self.height_in(&node.check_ready()?)?;
        let lease = node.lease(&model.root())?;
        check_loadable(&lease, model)?;
        let rent = self.rent(model, order, &lease, params)?;
        if let Some(rent) = rent {
            let account = wallet.address();
            let needed = rent.expected.saturating_add(job_price);
            let balance = node.account(&account)?.balance;
            if balance <= needed {
                let purpose = match job_price {
                    Amount::ZERO => "the model's lease",
                    _ => "the job with the model's rent",
                };
                return Err(self.lacks_funds(&account, balance, purpose, needed));
            }
        }
        if lease.state != LeaseState::Ready {
            let (node, upload) = (node.signed_by(wallet, self.genesis.chain_id), model.upload());
            if is_large(model) {
                upload.offer(&node)?;
            } else {
                upload.send(&node)?;
            }
        }
        Ok(rent)
    }

    fn pay_rent(
        &self,
        LeaseRequest { wallet, model, .. }: LeaseRequest<'_>,
        span: TimeMs,
        rent: Rent,
        record: Record<'_>,
    ) -> Result<SignedTx> {
        let until = TimeMs(self.catch_up()?.time_ms().0.saturating_add(span.0));
        let model = model.manifest.reference();
        let body = TxBody::RegisterModel(RegisterModel { model, until, max_rent: rent.max });
        let expected = format_pal(rent.expected.0);
        self.transport.progress(&format!("registering the model for a rent of {expected}"));
        let (payment, _) = self.pay(wallet, |Slot { nonce, height, .. }| {
            let tx =
                SignedTx::sign(&self.genesis.chain_id, &wallet.key, nonce, height, body.clone());
            record(Charge::Rent { tx: &tx, cost_max: rent.max.saturating_add(tx.fee) })?;
            Ok(Payment::of(tx))
        })?;
        Ok(payment.tx)
    }

    /// Uploads a registered model to the current node. Validators may be fetching it from another, so
    /// only the wait for them can fail.
    fn offer_model(&self, wallet: &Wallet, model: &Model) {
        let upload = if is_large(model) { model.upload().under_lease() } else { model.upload() };
        drop(upload.send(&self.transport.pinned().signed_by(wallet, self.genesis.chain_id)));
    }

    /// Polls the nodes in turn until the model is ready. `begin_turn` runs after each change of node.
    fn await_holders(
        &self,
        model: &Model,
        mut begin_turn: impl FnMut() -> Result<()>,
    ) -> Result<Lease> {
        let (root, transport) = (model.root(), &self.transport);
        let short_turn = transport.timeouts().retry / TURNS;
        let turn = short_turn + Duration::from_secs(model.manifest.file.size >> 20);
        let (mut turns, mut turn_start) = (1, Stopwatch::start());
        let task = Task::bytes("validators are fetching the model", model.manifest.file.size);
        loop {
            let mut patience = turn;
            let state = match transport.on_any_node(|node| node.lease(&root)) {
                Ok(lease) if lease.state == LeaseState::Ready => return Ok(lease),
                // The lease was dropped, or this node is behind. There is no download to wait for.
                Ok(lease) if lease.state == LeaseState::Unregistered => {
                    patience = short_turn;
                    "it has no lease".to_owned()
                }
                Ok(lease) => {
                    task.set(lease.fetched_bytes.unwrap_or(0));
                    check_loadable(&lease, model)
                        .map_or_else(|problem| problem.detail, |()| describe_holders(&lease))
                }
                Err(problem) => problem.detail,
            };
            task.detail(&state);
            if turn_start.elapsed() < patience {
                std::thread::sleep(POLL_INTERVAL);
            } else if turns < TURNS {
                transport.leave();
                begin_turn()?;
                (turns, turn_start) = (turns + 1, Stopwatch::start());
            } else {
                let text = format!("model {root}: {state}; nothing but its lease was paid for");
                return Err(Problem::new(ErrorCode::ModelNotReady, text).hint(format!(
                    "Try again later, which costs no second rent while the lease lasts: \
                     palisade model show {root}"
                )));
            }
        }
    }
}

/// Saves the upload of a model that could not become ready.
fn check_loadable(lease: &Lease, model: &Model) -> Result<()> {
    let (bytes, max) = (model.manifest.file.size, lease.loadable_bytes_max);
    if bytes > max {
        let error = palisade_ledger::TxError::ModelTooLargeForHosts { bytes, max };
        refuse!(ErrorCode::ModelTooLargeForHosts, "{error}");
    }
    Ok(())
}

fn describe_holders(lease: &Lease) -> String {
    let percent = lease.held_power.share(100, lease.total_power.0.max(1)).0;
    format!("{percent} % of the voting power has all of it")
}
