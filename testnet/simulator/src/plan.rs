//! The plan of a run: link quality, partitions, crashes and the role of each node.
//!
//! The plan is drawn from the seed before the run starts, and the `World` carries it out. A
//! *member* is a validator of the genesis set. Each member runs on one node, or on two if it has
//! `SimulatedRole::Twin`.

mod collusion;
mod draw;
mod profile;
mod sets;

use palisade_protocol::units::Height;
use palisade_protocol::validators::ValidatorSet;

pub(crate) use collusion::Cheat;
pub use collusion::Collusion;
pub use profile::FaultProfile;
pub(crate) use sets::id_of;

use super::keys::{Keyring, Signatures};
use super::time::Micros;

/// The parameters of a run. Together with the seed they determine all its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SimulationSetup {
    /// Number of validators at genesis. [`FaultProfile::Collusion`] needs [`Collusion::VALIDATORS`].
    pub nodes: usize,
    /// The height that every honest node must reach at least.
    pub heights: u64,
    pub profile: FaultProfile,
    pub signatures: Signatures,
}

/// How a node behaves. All but the first two are byzantine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SimulatedRole {
    Honest,
    /// Honest, with a disk that corrupts data or does not sync it. It may refuse to start.
    BadDisk,
    /// Is not started with the other nodes. It runs only if the plan crashes and restarts it.
    Silent,
    /// Sends different votes to different peers.
    DoubleVote,
    /// Sends different proposals to different peers.
    DoubleProposal,
    /// Sends each consensus message to some peers only, and does not answer block requests.
    Withhold,
    /// Floods peers with messages that are unsigned, forged, unrequested or for future heights.
    Flood,
    /// Answers sync requests with forged blocks, and claims a false tip.
    ForgedSync,
    /// Proposes invalid blocks and votes for them.
    InvalidBody,
    /// Sends votes that conflict with its own votes of past rounds and heights.
    StaleRound,
    /// Reports evidence with forged signatures.
    ForgedEvidence,
    /// Proposes large invalid blocks for rounds that have not begun.
    HeavyProposals,
    /// Answers sync requests late and with a single block.
    SlowSync,
    /// Sends false tips and early commit certificates, so that other nodes start heights early.
    HurriedPace,
    /// One of two unmodified machines that share a key.
    Twin,
}

impl SimulatedRole {
    pub(crate) const fn is_byzantine(self) -> bool {
        !matches!(self, Self::Honest | Self::BadDisk)
    }
}

/// Two groups of nodes that cannot reach each other for a while.
#[derive(Debug, Clone)]
pub(crate) struct Partition {
    pub(crate) from: Micros,
    pub(crate) until: Micros,
    /// The group (`true` or `false`) of each node, by node index.
    pub(crate) side: Vec<bool>,
    /// Whether messages still get through from group `true` to group `false`.
    pub(crate) one_way: bool,
}

/// A process that ends and is started again.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Crash {
    pub(crate) at: Micros,
    pub(crate) node: usize,
    pub(crate) downtime: Micros,
    pub(crate) kind: CrashKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CrashKind {
    /// The process ends; what it has written survives.
    Process,
    /// Power loss: writes that were not synced are cut off at any byte.
    Power,
    /// Power loss that also flips one bit of a file.
    Corrupt(DiskFile),
    /// Power loss, after which the disk reports syncs of a file without performing them.
    IgnoreSync(DiskFile),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskFile {
    Wal,
    SignState,
    BlockLog,
    /// One of the app's own files.
    App,
}

/// Delay, loss and duplication of messages, the same for all links between nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LinkFaults {
    pub(crate) delay_min: Micros,
    pub(crate) delay_max: Micros,
    pub(crate) loss_permille: u64,
    pub(crate) duplicate_permille: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct SimulationPlan {
    pub(crate) seed: u64,
    pub(crate) setup: SimulationSetup,
    /// The fault profile of this run; drawn from the seed if `setup` has `FaultProfile::Mixed`.
    pub(crate) profile: FaultProfile,
    /// Size of the first validator set. Each node with this index or a higher one is a `SimulatedRole::Twin` that shares
    /// the keys of a member.
    pub(crate) members: usize,
    /// The role of each node.
    pub(crate) roles: Vec<SimulatedRole>,
    /// The member whose keys each node holds.
    pub(crate) key_of: Vec<usize>,
    /// Voting power of each member.
    pub(crate) power: Vec<u64>,
    /// Global stabilisation time: from here on the network is good, and no crash or partition begins.
    pub(crate) gst: Micros,
    /// Quality of all links before `gst`.
    pub(crate) before: LinkFaults,
    /// Quality of all links from `gst` on.
    pub(crate) after: LinkFaults,
    /// Partitions, ordered by their start.
    pub(crate) partitions: Vec<Partition>,
    /// Crashes, ordered by time.
    pub(crate) crashes: Vec<Crash>,
    /// Clock error of each node, in milliseconds.
    pub(crate) skew_ms: Vec<i64>,
    /// Longest duration of a disk sync.
    pub(crate) sync_max: Micros,
    /// Whether the validator set changes at every height. With a ledger, operators bond and unbond
    /// to change it, and stop shortly after `gst`.
    pub(crate) sets_change: bool,
    /// Share of blocks that are too large to be sent with their proposal (without a ledger only).
    pub(crate) large_block_permille: u64,
    /// Whether the run is a year of a consortium, whose story adds the crashes while it runs.
    pub(crate) is_consortium: bool,
    /// Set exactly under `FaultProfile::Collusion`.
    pub(crate) collusion: Option<Collusion>,
}

impl SimulationPlan {
    pub(crate) fn draw(seed: u64, setup: SimulationSetup) -> Self {
        draw::plan(seed, setup)
    }

    /// Number of nodes: one for each member, and a second one for each member with `SimulatedRole::Twin`.
    pub(crate) const fn nodes(&self) -> usize {
        self.roles.len()
    }

    pub(crate) fn role(&self, node: usize) -> SimulatedRole {
        self.roles.get(node).copied().unwrap_or(SimulatedRole::Honest)
    }

    /// Whether the node has a remote signer, as about half of the honest ones do in a run with faults.
    pub(crate) fn has_remote_signer(&self, node: usize) -> bool {
        let is_drawn = super::rng::mix(self.seed) >> (node % 64) & 1 == 1;
        is_drawn && self.profile != FaultProfile::Calm && !self.role(node).is_byzantine()
    }

    pub(crate) fn member_of(&self, node: usize) -> usize {
        self.key_of.get(node).copied().unwrap_or(node)
    }

    /// The nodes with `SimulatedRole::Honest`, which must reach every height.
    pub(crate) fn honest(&self) -> impl Iterator<Item = usize> + '_ {
        let roles = self.roles.iter().enumerate();
        roles.filter(|(_, role)| **role == SimulatedRole::Honest).map(|(node, _)| node)
    }

    /// The validator set of a height in runs that simulate consensus without a ledger.
    pub(crate) fn set_at(&self, keys: &Keyring, height: Height) -> ValidatorSet {
        sets::set_at(self, keys, height)
    }

    /// Whether a partition blocks messages from node `from` to node `to` at this time.
    pub(crate) fn is_cut(&self, now: Micros, from: usize, to: usize) -> bool {
        let side =
            |partition: &Partition, node: usize| partition.side.get(node).copied().unwrap_or(false);
        self.partitions.iter().any(|partition| {
            let from_side = side(partition, from);
            let to_side = side(partition, to);
            let is_now = partition.from <= now && now < partition.until;
            is_now && from_side != to_side && !(partition.one_way && from_side)
        })
    }
}
