//! A year of a consortium: one firm founds a members' chain, and the members then live through what firms
//! do. They join, leave, are away, are slashed and run dry; they list models, forget them and withdraw them.
//!
//! ```text
//!   founding    the shortened terms, the genesis, and the faults of the network
//!   story       the steps of the year, and who takes each; drawn from the seed
//!   steps       performs a step
//!   routine     what goes on beside the steps: jobs, grants, crashes
//!   checks      whether the year went well (V1 to V4), and what has happened in it
//! ```
//! The nodes are those of layer 2, and all its invariants hold here too. This module only takes the place of
//! its scenario and its clients.
//!
//! Members are known by their index. The first [`FIRMS`] have a node with that index, and [`CLIENT`] has none.

mod checks;
mod founding;
mod routine;
mod steps;
mod story;

use std::collections::{BTreeSet, VecDeque};

use palisade_ledger::AppliedBlock;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::names::ListingName;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::Amount;

pub use checks::Milestone;
pub(super) use checks::check_end;
pub(super) use founding::cluster;
pub(crate) use founding::plan;

use super::cluster_state::ClusterState;
use super::invariants::{CheckResult, LedgerChecks};
use super::membership::{listing_name, operator_name};
use super::wallet::SimulatedWallet;
use super::wire;
use crate::app::AppContext;
use crate::keys::{KeyPurpose, Keyring};
use crate::plan::CrashKind;
use crate::rng::Rng;
use checks::YearChecks;
use story::StoryStep;

/// The number of members that validate at some time of the year.
const FIRMS: usize = 6;
const FOUNDER: usize = 0;
/// The member that only asks. It earns nothing, so it runs dry.
const CLIENT: usize = FIRMS;

/// The virtual time that stands for a day: up to four blocks.
const DAY_MS: u64 = 2_000;
const YEAR_MS: u64 = 365 * DAY_MS;
/// How often members look at the chain and act.
const TICK_MS: u64 = 500;

/// Why a member has a model.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum ModelPurpose {
    /// It is listed, and all members run it.
    Daily,
    /// It is listed, and nobody runs it for most of the year.
    Yearly,
    /// It is not listed, and its owner does not run it for most of the year.
    Private,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct MemberModel {
    owner: usize,
    usage: ModelPurpose,
}

impl MemberModel {
    const fn daily(owner: usize) -> Self {
        Self { owner, usage: ModelPurpose::Daily }
    }

    fn manifest(self) -> ManifestRef {
        ManifestRef::new(1, sha256(format!("{self:?}").as_bytes()))
    }

    fn root(self) -> Digest {
        self.manifest().model_root()
    }

    fn listing_name(self) -> ListingName {
        listing_name(&operator_name(self.owner), self.usage as usize)
    }

    /// The listing through which jobs name it.
    fn listing(self) -> Option<ListingName> {
        (self.usage != ModelPurpose::Private).then(|| self.listing_name())
    }
}

/// The state of a firm's node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum NodePresence {
    /// The node is off, and the firm's people do nothing either.
    Away,
    /// The node is off until this virtual time.
    Restarting {
        until_ms: u64,
    },
    CatchingUp,
    Running,
}

#[derive(Debug)]
pub(super) struct Consortium {
    /// The steps that are not done, beginning with the current one.
    steps: VecDeque<StoryStep>,
    /// The virtual time at which the current step began.
    step_began_ms: u64,
    /// The main account of each member.
    accounts: Vec<SimulatedWallet>,
    presence: [NodePresence; FIRMS],
    /// The members that submit jobs.
    askers: BTreeSet<usize>,
    /// The listed models that they run each day.
    daily_models: BTreeSet<MemberModel>,
    /// Whether [`CLIENT`] waits for a grant.
    is_client_out_of_money: bool,
    checks: YearChecks,
}

impl Consortium {
    fn new(keys: &Keyring, checks: YearChecks, rng: &mut Rng) -> Self {
        let account = |member| SimulatedWallet::new(keys.secret(KeyPurpose::Operator, member));
        Self {
            steps: story::draw(rng),
            step_began_ms: 0,
            accounts: (0..=CLIENT).map(account).collect(),
            presence: [NodePresence::Running; FIRMS],
            askers: BTreeSet::from([FOUNDER]),
            daily_models: BTreeSet::new(),
            is_client_out_of_money: false,
            checks,
        }
    }

    fn tick(&mut self, shared: &mut ClusterState, cx: &mut AppContext<'_>) -> CheckResult {
        self.follow_nodes(shared, cx);
        self.follow_transactions(shared, cx)?;
        // An account has one transaction under way at a time, and the story gets it first.
        self.follow_story(shared, cx)?;
        if cx.now.ms() < YEAR_MS {
            self.refill_client(shared, cx);
            self.submit_routine_jobs(shared, cx);
            self.crash_now_and_then(shared, cx);
        }
        shared.is_done =
            self.steps.is_empty() && !self.checks.has_open_jobs() && !shared.newest.has_work();
        Ok(())
    }

    /// Whether a member is there, and has no transaction under way.
    fn can_act(&mut self, shared: &ClusterState, member: usize) -> bool {
        self.presence.get(member) != Some(&NodePresence::Away)
            && self.accounts[member].waiting(&shared.newest).is_empty()
    }

    /// Signs a transaction and submits it, if the member [can act](Self::can_act) and pay. Returns its nonce.
    fn send(
        &mut self,
        shared: &ClusterState,
        cx: &mut AppContext<'_>,
        member: usize,
        body: TxBody,
    ) -> Option<u64> {
        if !self.can_act(shared, member) {
            return None;
        }
        let account = &mut self.accounts[member];
        let nonce = account.next_nonce(&shared.newest);
        let bytes = account.sign(&shared.newest, Amount::ZERO, body)?;
        self.submit(cx, &bytes);
        Some(nonce)
    }

    /// Submits a transaction to one of the nodes that run.
    fn submit(&self, cx: &mut AppContext<'_>, tx: &[u8]) {
        let running = (0..FIRMS).filter(|firm| self.presence[*firm] == NodePresence::Running);
        let running: Vec<usize> = running.collect();
        if let Some(node) = running.get(cx.rng.index(running.len())) {
            cx.submit(*node, wire::tx(tx));
        }
    }

    /// Ends the process of a firm's node. `presence` says when it starts again.
    fn stop_node(&mut self, cx: &mut AppContext<'_>, firm: usize, presence: NodePresence) {
        let kind = if cx.rng.chance_permille(500) { CrashKind::Power } else { CrashKind::Process };
        cx.crash(firm, kind);
        self.presence[firm] = presence;
        self.checks.note_unable(firm, cx.now.ms());
    }

    /// Checks a block that no node had committed before.
    pub(super) fn check_block(
        &mut self,
        tally: &mut LedgerChecks,
        applied: &AppliedBlock,
    ) -> CheckResult {
        self.checks.check_block(tally, applied)
    }

    pub(super) fn describe_unfinished(&self) -> String {
        format!("the step {:?}, and {}", self.steps.front(), self.checks.describe_open_jobs())
    }
}

/// Lets the members act, and sets the timer for the next time.
pub(super) fn timer(shared: &mut ClusterState, cx: &mut AppContext<'_>, token: u64) {
    // The timer that starts the clients comes before the nodes have started.
    if token > 0
        && let Some(mut consortium) = shared.consortium.take()
    {
        let acted = consortium.tick(shared, cx);
        shared.consortium = Some(consortium);
        if let Err(violation) = acted {
            cx.fail(violation);
        }
    }
    cx.client_timer_after(TICK_MS, token + 1);
}
