//! Checks of the consensus invariants. `World` calls them while it processes the events of a run.
//! docs/simulator.md lists the invariants by the short names used here, such as O1 or W.

mod pace;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use palisade_consensus::{BroadcastKind, Machine, OutgoingMessage, ReceivedMessage, WalSeq};
use palisade_protocol::block::Block;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{BlockId, ChainId, Digest, sha256};
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signed::Message;
use palisade_protocol::signing::{LastSigned, SignPoint};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::validators::ValidatorSet;
use palisade_protocol::vote::{CommitCertificate, Proposal, Vote};

use super::app::{App, Violation};
use super::keys::{KeyPurpose, Keyring};
use super::plan::{FaultProfile, SimulatedRole, SimulationPlan};
use super::world::World;
use pace::PaceChecks;

/// State of the consensus checks, over all nodes of a run.
#[derive(Debug)]
pub(crate) struct AgreementChecks {
    chain: ChainId,
    /// The genesis consensus key of each validator, in the order of `roles`. Any other key counts
    /// as honest, because only nodes with `SimulatedRole::Honest` rotate their keys.
    keys: Vec<PublicKey>,
    roles: Vec<SimulatedRole>,
    /// Whether the run has no faults (`FaultProfile::Calm`).
    is_calm: bool,
    /// The block that the first honest node decided at each height.
    decided: BTreeMap<Height, BlockId>,
    /// The first state root reported for each height.
    pub(crate) roots: BTreeMap<Height, Digest>,
    /// The digest that each honest node has signed at each sign point (height, round and step),
    /// across restarts and key changes.
    signed: BTreeMap<(usize, SignPoint), Digest>,
    /// Height and hash of each certificate verified so far. One height can have several.
    verified: BTreeSet<(Height, Digest)>,
    pub(crate) progress: PaceChecks,
}

/// The sign point (height, round and step), signer and value of a message. Two values with the
/// same point and signer are an equivocation.
pub(crate) type SignedValue = (SignPoint, PublicKey, Option<BlockId>);

fn vote_value(vote: &Vote) -> SignedValue {
    (vote.point(), vote.signer, vote.block)
}

fn proposal_value(proposal: &Proposal) -> SignedValue {
    (proposal.point(), proposal.signer, Some(proposal.block))
}

pub(crate) fn signed_value(received: &ReceivedMessage) -> Option<SignedValue> {
    match received {
        ReceivedMessage::Vote(vote) => Some(vote_value(vote.message())),
        ReceivedMessage::Proposal(proposal) => Some(proposal_value(proposal.message())),
        ReceivedMessage::Certificate(_) => None,
    }
}

impl AgreementChecks {
    pub(crate) fn new(plan: &SimulationPlan, keys: &Keyring, chain: ChainId) -> Self {
        Self {
            chain,
            keys: (0..plan.members).map(|m| keys.public(KeyPurpose::Consensus, m)).collect(),
            roles: plan.roles.clone(),
            is_calm: plan.profile == FaultProfile::Calm,
            decided: BTreeMap::new(),
            roots: BTreeMap::new(),
            signed: BTreeMap::new(),
            verified: BTreeSet::new(),
            progress: PaceChecks::default(),
        }
    }

    pub(crate) const fn is_calm(&self) -> bool {
        self.is_calm
    }

    pub(crate) fn is_byzantine(&self, key: &PublicKey) -> bool {
        let member = self.keys.iter().position(|known| known == key);
        member.is_some_and(|m| self.roles.get(m).is_some_and(|role| role.is_byzantine()))
    }

    pub(crate) fn byzantine_keys(&self) -> impl Iterator<Item = &PublicKey> {
        self.keys.iter().filter(|key| self.is_byzantine(key))
    }

    /// Checks O3 (no honest node signs twice) and W (durable before sent) for a message that a node
    /// is about to send. The WAL must be durable up to `required`, and is durable up to `durable`.
    /// `last_signed` is the last signature that the node has durably recorded, to avoid signing
    /// twice after a crash.
    pub(crate) fn check_broadcast(
        &mut self,
        node: usize,
        (required, durable): (WalSeq, WalSeq),
        last_signed: Option<LastSigned>,
        message: &OutgoingMessage,
        delivery: BroadcastKind,
    ) -> Result<(), Violation> {
        if durable < required {
            let text = format!("n{node} sends {message:?} before its WAL is durable");
            return Err(Violation::new("W", text));
        }
        let ((point, signer, _), digest) = match message {
            OutgoingMessage::Vote(vote) => {
                (vote_value(&vote.message), vote.message.signing_digest(&self.chain))
            }
            OutgoingMessage::Proposal(proposal, _) => {
                (proposal_value(&proposal.message), proposal.message.signing_digest(&self.chain))
            }
            OutgoingMessage::Certificate(_) => return Ok(()),
        };
        if self.is_byzantine(&signer) {
            return Ok(());
        }
        let first = *self.signed.entry((node, point)).or_insert(digest);
        if first != digest {
            let text = format!("n{node} signed two values at {point:?}");
            return Err(Violation::new("O3", text));
        }
        // A repeated message was compared with `last_signed` when it was first sent.
        if delivery == BroadcastKind::First && last_signed.is_none_or(|last| last.point < point) {
            let text = format!(
                "n{node} sends its message at {point:?}, above the durable watermark {:?}",
                last_signed.map(|last| last.point)
            );
            return Err(Violation::new("W", text));
        }
        Ok(())
    }

    /// Checks a decision, unless the node is byzantine: O1 (agreement), O2 (valid certificate) and
    /// P (decided in round 0 if the run has no faults).
    pub(crate) fn check_commit(
        &mut self,
        node: usize,
        is_honest: bool,
        set: Option<&ValidatorSet>,
        certificate: &CommitCertificate,
        block: &Arc<[u8]>,
    ) -> Result<(), Violation> {
        if !is_honest {
            return Ok(());
        }
        let height = certificate.height;
        let id = certificate.block;
        let round = certificate.round;
        let first = *self.decided.entry(height).or_insert(id);
        if first != id {
            return Err(Violation::new(
                "O1",
                format!("n{node} commits block {id} at height {height}, others {first}"),
            ));
        }
        let certificate_hash = sha256(&encode(certificate));
        if self.verified.insert((height, certificate_hash)) {
            if Block::from_bytes(block).map(|block| block.id()) != Ok(id) {
                return Err(Violation::new(
                    "O2",
                    format!("n{node}: block {height} does not match its certificate"),
                ));
            }
            let unknown = || format!("n{node} does not know the validators of height {height}");
            let set = set.ok_or_else(|| Violation::new("O2", unknown()))?;
            certificate.verify(set, &self.chain).map_err(|error| {
                Violation::new("O2", format!("n{node}: certificate of {height}: {error}"))
            })?;
        }
        if self.is_calm && round > Round::ZERO {
            let text =
                format!("n{node}: height {height} is decided in round {round} without any fault");
            return Err(Violation::new("P", text));
        }
        Ok(())
    }

    /// Checks A1 for evidence that a node has found: it is valid and accuses a byzantine validator.
    pub(crate) fn check_evidence(&self, node: usize, pair: &Equivocation) -> Result<(), Violation> {
        if let Err(error) = pair.verify(&self.chain) {
            return Err(Violation::new("A1", format!("n{node}: invalid evidence: {error}")));
        }
        let key = pair.signer();
        if self.is_byzantine(&key) {
            return Ok(());
        }
        Err(Violation::new("A1", format!("n{node} accuses honest validator {key}")))
    }
}

impl<A: App> World<A> {
    /// Records that node `to` receives a value signed by a byzantine validator, for invariant A2:
    /// a node that has two conflicting messages accuses their signer. Messages above the node's
    /// `height` are ignored, because its consensus machine keeps only a few of them.
    pub(crate) fn record_signed_value(
        &mut self,
        to: usize,
        height: Height,
        received: &ReceivedMessage,
    ) {
        let Some((point, signer, value)) = signed_value(received) else {
            return;
        };
        if point.height > height || !self.checks.is_byzantine(&signer) {
            return;
        }
        let Some(node) = self.nodes.get_mut(to) else {
            return;
        };
        let first = *node.observed.entry((signer, point)).or_insert(value);
        if first != value && node.key != signer {
            node.equivocators.insert(signer);
        }
    }

    /// Checks the first half of A2: an honest node that has received two conflicting messages
    /// accuses their signer at once.
    pub(crate) fn check_accusations(&mut self, to: usize) {
        let Some(node) = self.nodes.get(to) else {
            return;
        };
        let Some(app) = node.app.as_ref() else { return };
        let missed = node.equivocators.iter().find(|key| !app.accuses(key));
        if let (Some(key), false) = (missed, self.plan.role(to).is_byzantine()) {
            let text = format!("n{to} has conflicting messages of {key} and does not accuse it");
            self.fail(Violation::new("A2", text));
        }
    }

    /// Checks the second half of A2: at the end all honest nodes accuse the same keys.
    pub(crate) fn differing_accusation(&self) -> Option<Violation> {
        let accuses = |node: usize, key: &PublicKey| {
            let app = self.nodes.get(node).and_then(|node| node.app.as_ref());
            app.is_some_and(|app| app.accuses(key))
        };
        self.checks.byzantine_keys().find_map(|key| {
            let accuser = self.plan.honest().find(|node| accuses(*node, key))?;
            let non_accuser = self.plan.honest().find(|node| !accuses(*node, key))?;
            let text = format!("n{accuser} accuses {key}, n{non_accuser} does not");
            Some(Violation::new("A2", text))
        })
    }
}

/// Checks B: the collections of a machine are within their size limits.
pub(crate) fn check_sizes(machine: &Machine) -> Result<(), String> {
    let sizes = machine.sizes();
    match sizes.first_over() {
        None => Ok(()),
        Some((collection, size, limit)) => {
            Err(format!("{collection}: {size}, at most {limit} allowed"))
        }
    }
}
