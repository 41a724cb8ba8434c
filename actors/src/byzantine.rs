//! Byzantine behaviour for tests: profiles that replace the messages an honest node would send.
//!
//! Local test networks pass a set of [`Profiles`], of which one can be activated at run time. The actors
//! run their normal code, and call the methods of the active [`ByzantineProfile`] at these points:
//!
//! ```text
//!   machine --Broadcast--> broadcast() --> network        sandbox --> result() --> storage
//!   build   --Block------> block()     --> machine        workflow --> report() --> mempool
//!   file request --------> file_delay() --> answer
//!   other requests ------> round_messages(), decided_blocks(), own_block() --> answer
//!   every commit --------> committed(), which may sign and send anything
//! ```

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use palisade_executor::SeatResult;
use palisade_net::{ConsensusEvent, EncodedDecision};
use palisade_protocol::block::Block;
use palisade_protocol::digest::{BlockId, ChainId, Digest, JobId, ValidatorId};
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Report, Tx};
use palisade_protocol::units::Height;
use palisade_protocol::vote::{Proposal, RelayedCertificate, Vote};
use parking_lot::RwLock;

/// A consensus message for the network. Honest nodes use this type as well.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutgoingConsensus {
    Vote(Signed<Vote>),
    Proposal {
        proposal: Signed<Proposal>,
        /// The block (`header ‖ body`); empty if peers have to fetch it separately.
        block: Arc<[u8]>,
    },
    /// A certificate that this node relays, signed with its session key.
    Certificate(Signed<RelayedCertificate>),
}

/// Keys and network access for a profile.
#[derive(Clone)]
pub struct ByzantineContext {
    pub chain: ChainId,
    pub validator: Option<ValidatorId>,
    /// Signs votes and proposals, without the protection against double signing.
    pub consensus_key: Option<Arc<SecretKey>>,
    /// Signs blocks, validator transactions and relayed certificates.
    pub session_key: Option<Arc<SecretKey>>,
    pub sender: Arc<dyn ByzantineSender>,
}

impl ByzantineContext {
    /// Identity and keys to build blocks with; `None` if the node is not a validator.
    #[must_use]
    pub fn builder(&self) -> Option<palisade_ledger::BuilderKeys<'_>> {
        Some(palisade_ledger::BuilderKeys {
            id: self.validator?,
            session: self.session_key.as_deref()?,
        })
    }

    pub(crate) fn is_own(&self, signer: &PublicKey) -> bool {
        self.consensus_key.as_ref().is_some_and(|key| key.public() == *signer)
    }

    /// Signs a changed block again.
    #[must_use]
    pub fn signed(&self, mut block: Block) -> Block {
        if let Some(session) = &self.session_key {
            block.header = block.header.signed(session, &self.chain);
        }
        block
    }
}

impl fmt::Debug for ByzantineContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ByzantineContext({:?})", self.validator)
    }
}

/// Sends the messages of a profile.
pub trait ByzantineSender: Send + Sync {
    /// Publishes up to 64 transactions of wallets in one message to all peers.
    fn publish_txs(&self, txs: &[Signed<Tx>]);
    fn publish(&self, message: OutgoingConsensus);
}

/// The chain after a commit, for profiles that act at certain heights.
#[derive(Clone, Debug)]
pub struct CommitEvent {
    pub height: Height,
    pub block: BlockId,
    /// The validators of the next height, without this node's own.
    pub others: Vec<palisade_protocol::validators::ValidatorEntry>,
    pub state: palisade_ledger::State,
}

/// One kind of byzantine behaviour. The default methods behave like an honest node, except
/// [`Self::ignores_own_evidence`].
pub trait ByzantineProfile: Send + Sync + fmt::Debug {
    /// Name of the profile on the command line and in the API.
    fn name(&self) -> &'static str;

    /// Replaces an outgoing consensus message by any number of messages.
    fn broadcast(
        &self,
        message: OutgoingConsensus,
        context: &ByzantineContext,
    ) -> Vec<OutgoingConsensus> {
        let _ = context;
        vec![message]
    }

    /// Replaces a block that this node has built, before it is proposed.
    fn block(&self, block: Block, context: &ByzantineContext) -> Block {
        let _ = context;
        block
    }

    /// Replaces the result of a run, before it is stored and attested.
    fn result(&self, job: &JobId, result: SeatResult) -> SeatResult {
        let _ = job;
        result
    }

    /// Replaces or drops a report before it is signed. `state` is that of `report.seen`. What the
    /// chain does not show is offered again every other block.
    fn report(
        &self,
        report: Report,
        state: &palisade_ledger::State,
        context: &ByzantineContext,
    ) -> Option<Report> {
        let _ = (state, context);
        Some(report)
    }

    /// Replaces the digest that the engine's conformance check has found.
    fn conformance(&self, found: Digest) -> Digest {
        found
    }

    /// Whether seats get the inputs that are too large to be pushed.
    fn serves_large_inputs(&self) -> bool {
        true
    }

    /// Delay before a peer's request for a file is answered.
    fn file_delay(&self) -> Duration {
        Duration::ZERO
    }

    /// Replaces a chunk of an output that answers a peer's request, and delays it.
    fn output_chunk(&self, chunk: Vec<u8>) -> (Vec<u8>, Duration) {
        (chunk, Duration::ZERO)
    }

    /// Replaces the decided blocks that answer a peer's request. Runs on a thread that may block.
    fn decided_blocks(&self, blocks: Vec<EncodedDecision>) -> Vec<EncodedDecision> {
        blocks
    }

    /// Replaces the messages of a round that answer a peer's request.
    fn round_messages(&self, messages: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        messages
    }

    /// Returns the bytes of a block that the profile itself has proposed.
    fn own_block(&self, id: &BlockId) -> Option<Vec<u8>> {
        let _ = id;
        None
    }

    /// Called for each verified vote that a peer has sent. May send messages.
    fn vote_received(&self, vote: &Signed<Vote>, context: &ByzantineContext) {
        let _ = (vote, context);
    }

    /// Called after each commit. May send messages.
    fn committed(&self, commit: &CommitEvent, context: &ByzantineContext) {
        let _ = (commit, context);
    }

    /// Called once, at the first commit after which the profile is active. May start threads.
    fn switched_on(&self, context: &ByzantineContext) {
        let _ = context;
    }

    /// Called when the profile is replaced or switched off, even if it never became active. Must
    /// end the threads of [`Self::switched_on`].
    fn switched_off(&self) {}

    /// Whether the node continues although there is evidence against its own key. An honest node
    /// stops, because another process must be using the key. The default is to continue, because
    /// the profile itself may have signed twice.
    fn ignores_own_evidence(&self) -> bool {
        true
    }
}

/// The byzantine profiles that a binary contains.
pub trait Profiles: Send + Sync + fmt::Debug {
    fn names(&self) -> Vec<&'static str>;
    /// Creates the profile of this name, if there is one.
    fn make(&self, name: &str) -> Option<Arc<dyn ByzantineProfile>>;
}

/// The empty set of profiles, for operator builds.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoProfiles;

impl Profiles for NoProfiles {
    fn names(&self) -> Vec<&'static str> {
        Vec::new()
    }

    fn make(&self, _: &str) -> Option<Arc<dyn ByzantineProfile>> {
        None
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown byzantine profile {name:?}; known: {}", known.join(", "))]
pub struct UnknownProfile {
    pub name: String,
    pub known: Vec<String>,
}

struct ActiveProfile {
    profile: Arc<dyn ByzantineProfile>,
    /// The first height at which it is used.
    from: Height,
    /// Whether [`ByzantineProfile::switched_on`] has been called.
    is_switched_on: bool,
}

/// Activates byzantine profiles. Clones share their state.
#[derive(Clone)]
pub struct ByzantineSwitch {
    active: Arc<RwLock<Option<ActiveProfile>>>,
    profiles: Arc<dyn Profiles>,
    context: ByzantineContext,
}

impl fmt::Debug for ByzantineSwitch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ByzantineSwitch({:?})", self.name())
    }
}

impl ByzantineSwitch {
    #[must_use]
    pub fn new(profiles: Arc<dyn Profiles>, context: ByzantineContext) -> Self {
        Self { active: Arc::default(), profiles, context }
    }

    /// Passes an inbound vote to the active profile, and returns whether consensus may process the
    /// event. While a profile is active, the node's own proposals are dropped: the consensus
    /// machine would attribute them to another process with the same key, and halt.
    pub(crate) fn accepts(&self, event: &ConsensusEvent, height: Height) -> bool {
        let Some((profile, context)) = self.at(height) else {
            return true;
        };
        match event {
            ConsensusEvent::Vote { vote, .. } => profile.vote_received(vote, context),
            ConsensusEvent::Proposal { proposal, .. } => {
                return !context.is_own(&proposal.message().signer);
            }
            _ => {}
        }
        true
    }

    /// Activates a profile from a height on, or switches byzantine behaviour off.
    ///
    /// # Errors
    /// [`UnknownProfile`] if there is no profile of this name. The current profile stays active then.
    pub fn set(&self, profile: Option<(&str, Height)>) -> Result<(), UnknownProfile> {
        let next = match profile {
            None => None,
            Some((name, from)) => {
                let profile = self.profiles.make(name).ok_or_else(|| UnknownProfile {
                    name: name.to_owned(),
                    known: self.profiles.names().into_iter().map(str::to_owned).collect(),
                })?;
                Some(ActiveProfile { profile, from, is_switched_on: false })
            }
        };
        let previous = std::mem::replace(&mut *self.active.write(), next);
        if let Some(previous) = previous {
            previous.profile.switched_off();
        }
        Ok(())
    }

    /// Name of the selected profile, even if its first height is not reached yet.
    #[must_use]
    pub fn name(&self) -> Option<&'static str> {
        self.active.read().as_ref().map(|active| active.profile.name())
    }

    /// Returns the profile that is active at this height, with its context.
    #[must_use]
    pub fn at(&self, height: Height) -> Option<(Arc<dyn ByzantineProfile>, &ByzantineContext)> {
        let active = self.active.read();
        let active = active.as_ref().filter(|active| active.from <= height)?;
        Some((active.profile.clone(), &self.context))
    }

    /// Notifies the active profile of a commit. The first time, calls its `switched_on` as well.
    pub fn committed(&self, commit: &CommitEvent) {
        let Some((profile, context)) = self.at(commit.height.next()) else {
            return;
        };
        let is_first_commit = match self.active.write().as_mut() {
            Some(active) => !std::mem::replace(&mut active.is_switched_on, true),
            None => return,
        };
        if is_first_commit {
            profile.switched_on(context);
        }
        profile.committed(commit, context);
    }
}
