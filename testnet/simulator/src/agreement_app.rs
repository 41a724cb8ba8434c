//! The [`App`] of simulation layer 1 (`--layer 1`), which tests consensus without a ledger.
//!
//! Blocks have random bodies, and the app checks only the ledger's header rules: parent, state root
//! and next validator set must be right, and the time must be 1 ms to 60 s after the last block's.
//! The app also stores and gossips equivocations, each a *pair* of conflicting signed messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use palisade_actors::evidence::pairs;
use palisade_consensus::BlockValidity;
use palisade_protocol::block::{Block, Body, Header};
use palisade_protocol::digest::{ChainId, Digest, sha256};
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::BLOCK_TIME_STEP_MS_MAX;
use palisade_protocol::roster::{Priorities, Roster};
use palisade_protocol::units::{Height, Round, TimeMs};

use super::app::{
    App, AppContext, DurableBlock, MessageSender, RecoveredFiles, START_MS, Violation,
};
use super::keys::{KeyPurpose, Keyring};
use super::ledger_app::{conflicting_votes, random_message};
use super::plan::{SimulationPlan, id_of};
use super::rng::Rng;

/// Time of the genesis block, earlier than any node's clock at the start of a run.
const GENESIS_MS: u64 = START_MS - 10_000;
/// Number of the app's evidence file. Each record holds one equivocation.
const PAIRS_FILE: u8 = 1;
/// Interval at which known evidence is gossiped again.
const GOSSIP_MS: u64 = 1_000;
/// Token of the gossip timer, the only timer of this app.
const GOSSIP_TOKEN: u64 = 0;
/// Size of a large body. Its block is not sent with the proposal; peers request it.
const LARGE_BLOCK_BYTES: usize = 60_000;

/// State that all nodes of a run share.
#[derive(Debug)]
pub(crate) struct AgreementShared {
    /// The validator set and proposer order of each height so far.
    rosters: BTreeMap<Height, Roster>,
    priorities: Priorities,
    chain: ChainId,
}

impl AgreementShared {
    fn roster(&mut self, cx: &AppContext<'_>, height: Height) -> &Roster {
        self.schedule_up_to(cx.plan, cx.keys, height);
        &self.rosters[&height]
    }

    fn schedule_up_to(&mut self, plan: &SimulationPlan, keys: &Keyring, last: Height) {
        for height in (self.rosters.len() as u64 + 1..=last.0).map(Height) {
            let set = plan.set_at(keys, height);
            self.rosters.insert(height, Roster::new(height, self.priorities.advance(&set), set));
        }
    }
}

/// The last committed block, with the state root after it.
#[derive(Debug, Clone, Copy)]
struct AgreementTip {
    height: Height,
    id: Digest,
    time_ms: u64,
    root: Digest,
}

#[derive(Debug)]
pub(crate) struct AgreementApp {
    tip: AgreementTip,
    /// Encoded equivocations by sequence number, which is also the token of their write.
    pairs: BTreeMap<u64, Arc<[u8]>>,
    /// Numbers of the pairs whose write is durable.
    durable: BTreeSet<u64>,
    /// Keys against which this node holds a pair. It keeps one pair for each key.
    accused: BTreeSet<PublicKey>,
    last_number: u64,
}

impl AgreementApp {
    fn store_pair(&mut self, cx: &mut AppContext<'_>, pair: &Equivocation) {
        if self.accused.insert(pair.signer()) {
            let bytes = pairs::to_disk(pair);
            self.last_number += 1;
            self.pairs.insert(self.last_number, bytes.as_slice().into());
            cx.write(PAIRS_FILE, bytes, self.last_number);
        }
    }

    fn gossip_pairs(&self, cx: &mut AppContext<'_>) {
        for number in &self.durable {
            if let Some(bytes) = self.pairs.get(number) {
                cx.broadcast(Arc::clone(bytes));
            }
        }
        cx.timer_after(GOSSIP_MS, GOSSIP_TOKEN);
    }
}

fn decode_pair(bytes: &[u8]) -> Option<Equivocation> {
    let (kind, first, second) = pairs::from_disk(bytes)?;
    Equivocation::parse(kind, &first, &second).ok()
}

impl App for AgreementApp {
    type SharedState = AgreementShared;

    fn shared(plan: &SimulationPlan, keys: &Keyring, _: &mut Rng) -> AgreementShared {
        let chain = ChainId::of_genesis(&plan.seed.to_be_bytes());
        let mut shared =
            AgreementShared { rosters: BTreeMap::new(), priorities: Priorities::default(), chain };
        shared.schedule_up_to(plan, keys, Height(2));
        shared
    }

    fn chain(shared: &AgreementShared) -> ChainId {
        shared.chain
    }

    fn first_rosters(shared: &AgreementShared) -> [Roster; 2] {
        [1, 2].map(|h| shared.rosters.get(&Height(h)).cloned().unwrap_or_default())
    }

    fn start(
        shared: &mut AgreementShared,
        cx: &mut AppContext<'_>,
        files: &RecoveredFiles,
    ) -> Self {
        let tip = AgreementTip {
            height: Height(0),
            id: shared.chain.0,
            time_ms: GENESIS_MS,
            root: shared.chain.0,
        };
        let mut app = Self {
            tip,
            pairs: BTreeMap::new(),
            durable: BTreeSet::new(),
            accused: BTreeSet::new(),
            last_number: 0,
        };
        for record in files.records(PAIRS_FILE) {
            let pair = decode_pair(record).filter(|pair| pair.verify(&shared.chain).is_ok());
            if pair.is_some_and(|pair| app.accused.insert(pair.signer())) {
                app.last_number += 1;
                app.pairs.insert(app.last_number, record.as_slice().into());
                app.durable.insert(app.last_number);
            }
        }
        cx.timer_after(GOSSIP_MS, GOSSIP_TOKEN);
        app
    }

    fn build(
        &mut self,
        shared: &mut AgreementShared,
        cx: &mut AppContext<'_>,
        height: Height,
        round: Round,
    ) -> Block {
        // A random first entry makes every built block distinct.
        let mut nonce = round.0.to_be_bytes().to_vec();
        nonce.extend_from_slice(&cx.rng.draw().to_be_bytes());
        let mut body = vec![nonce];
        if cx.rng.chance_permille(cx.plan.large_block_permille) {
            body.push(vec![7; LARGE_BLOCK_BYTES]);
        }
        let body = Body(body);
        let earliest = self.tip.time_ms + 1;
        let latest = self.tip.time_ms + BLOCK_TIME_STEP_MS_MAX;
        let header = Header {
            height,
            time_ms: TimeMs(cx.local_time_ms().clamp(earliest, latest)),
            parent: self.tip.id,
            state_root: self.tip.root,
            body_hash: body.hash(),
            next_set: shared.roster(cx, height.next()).set().digest(),
            builder: id_of(cx.member()),
            build_round: round,
            ..Header::ZERO
        };
        Block { header, body }
    }

    fn validate(
        &mut self,
        shared: &mut AgreementShared,
        cx: &mut AppContext<'_>,
        height: Height,
        block: &Arc<[u8]>,
    ) -> BlockValidity {
        let Ok(block) = Block::from_bytes(block) else {
            return BlockValidity::Invalid;
        };
        let header = &block.header;
        let step = header.time_ms.0.checked_sub(self.tip.time_ms);
        let is_in_time = step.is_some_and(|step| (1..=BLOCK_TIME_STEP_MS_MAX).contains(&step));
        let is_valid = height == self.tip.height.next()
            && header.height == height
            && header.parent == self.tip.id
            && header.state_root == self.tip.root
            && header.next_set == shared.roster(cx, height.next()).set().digest()
            && is_in_time;
        if !is_valid {
            return BlockValidity::Invalid;
        }
        let early_by_ms = header.time_ms.0.saturating_sub(cx.local_time_ms());
        BlockValidity::Valid { early_by_ms }
    }

    fn commit(
        &mut self,
        shared: &mut AgreementShared,
        cx: &mut AppContext<'_>,
        committed: &DurableBlock<'_>,
    ) -> Result<Roster, Violation> {
        // "O1" and "O2" are names of invariants in docs/simulator.md.
        let block = Block::from_bytes(committed.block).map_err(|error| {
            Violation::new("O2", format!("a committed block does not decode: {error}"))
        })?;
        let header = block.header;
        if header.height != self.tip.height.next() || header.parent != self.tip.id {
            let height = header.height;
            let tip = self.tip.height;
            let text =
                format!("the committed block of height {height} does not follow that of {tip}");
            return Err(Violation::new("O1", text));
        }
        let id = header.id().0;
        let root = sha256(&[self.tip.root.as_bytes().as_slice(), id.as_bytes()].concat());
        self.tip = AgreementTip { height: header.height, id, time_ms: header.time_ms.0, root };
        Ok(shared.roster(cx, header.height.plus(2)).clone())
    }

    fn message(
        &mut self,
        shared: &mut AgreementShared,
        cx: &mut AppContext<'_>,
        _: MessageSender,
        bytes: &Arc<[u8]>,
    ) {
        let Some(pair) = decode_pair(bytes) else {
            return;
        };
        if !self.accused.contains(&pair.signer()) && pair.verify(&shared.chain).is_ok() {
            self.store_pair(cx, &pair);
        }
    }

    fn timer(&mut self, _: &mut AgreementShared, cx: &mut AppContext<'_>, _: u64) {
        self.gossip_pairs(cx);
    }

    fn stored(&mut self, _: &mut AgreementShared, cx: &mut AppContext<'_>, token: u64) {
        self.durable.insert(token);
        if let Some(bytes) = self.pairs.get(&token) {
            cx.broadcast(Arc::clone(bytes));
        }
    }

    fn equivocation_found(
        &mut self,
        _: &mut AgreementShared,
        cx: &mut AppContext<'_>,
        pair: &Equivocation,
    ) {
        self.store_pair(cx, pair);
    }

    fn invalid_message(shared: &AgreementShared, cx: &mut AppContext<'_>) -> Arc<[u8]> {
        let own = cx.member();
        let members = cx.plan.members;
        // Three messages in ten are random bytes; the others are forged evidence.
        if cx.rng.chance_permille(300) {
            return random_message(cx);
        }
        // The accused can be the sender itself. The evidence is still invalid, because it is signed
        // with the sender's session key instead of its consensus key.
        let accused = (own + 1 + cx.rng.index(members)) % members.max(1);
        let accused = cx.keys.public(KeyPurpose::Consensus, accused);
        let forger = cx.keys.secret(KeyPurpose::Session, own);
        let height = Height(1 + cx.rng.below(8));
        let [a, b] = conflicting_votes((accused, &forger), &shared.chain, height, Round::ZERO);
        pairs::to_disk(&Equivocation::Votes(a, b)).into()
    }

    fn accuses(&self, key: &PublicKey) -> bool {
        self.accused.contains(key)
    }

    fn root(&self) -> Digest {
        self.tip.root
    }
}
