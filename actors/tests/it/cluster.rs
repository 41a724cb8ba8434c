//! A cluster of nodes in one process, with helpers that wait for conditions.

use std::collections::HashSet;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use palisade_actors::byzantine::{ByzantineProfile, NoProfiles, Profiles};
use palisade_actors::mempool::AdmissionResult;
use palisade_actors::node::NodeHandle;
use palisade_actors::snapshot::ChainSnapshot;
use palisade_net::Multiaddr;
use palisade_protocol::digest::{Address, ChainId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::genesis::{Genesis, GenesisAccount, GenesisMember, GenesisValidator};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::merkle::Frontier;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Height, TimeMs};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::fake::{FakeEngine, RunGate};
use crate::node::{Configure, InProcessNode, JOINER_SEED, NODES_MAX, key, node_key, start_node};

/// Timeout for all conditions, far longer than any of them needs.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);

/// Number of funded wallets in the genesis. Their seeds begin at 1.
pub(crate) const WALLETS: u8 = 40;

pub(crate) fn wallet(seed: u8) -> SecretKey {
    key(seed, "wallet")
}

pub(crate) fn operator(seed: u8) -> SecretKey {
    key(seed, "operator")
}

/// The genesis of a local chain with this many validators of equal stake, funded wallets and a
/// block interval of 200 ms.
///
/// Seats have much time, so that none is late on a busy machine, and job records outlast the test.
pub(crate) fn genesis(validators: u8) -> Genesis {
    let account = |key: SecretKey, pal| GenesisAccount {
        address: key.public().address(),
        balance: Amount::pal(pal),
    };
    let mut accounts: Vec<GenesisAccount> =
        (1..=WALLETS).map(|seed| account(wallet(seed), 1_000)).collect();
    accounts.extend((1..=validators).map(|seed| account(operator(seed), 100)));
    accounts.push(account(operator(JOINER_SEED), 2_000));
    let validator = |seed| GenesisValidator {
        moniker: format!("node-{seed}"),
        operator: operator(seed).public().address(),
        consensus_pk: key(seed, "consensus").public(),
        session_pk: key(seed, "session").public(),
        peer_id: node_key(seed).peer_id().to_string(),
        self_bond: Amount::pal(1_000),
        payout: None,
    };
    let params = Params {
        block_interval_ms: TimeMs(200),
        idle_block_interval_ms: TimeMs(200),
        seat_slack_blocks: 600,
        job_record_blocks: 2_000,
        reveal_blocks: 40,
        unbonding_blocks: 1_000,
        slash_hold_blocks: 5,
        slash_hold_ms: TimeMs(3_000),
        voting_blocks: 2,
        voting_ms: TimeMs(1_000),
        ..Params::local()
    };
    let draft = Genesis {
        chain_id: ChainId::of_genesis(b""),
        chain_name: "palisade-local-actors".to_owned(),
        time_ms: TimeMs(1_790_000_000_000),
        conformance: palisade_protocol::engine::CONFORMANCE_DIGEST,
        history: Frontier::new(),
        models: Vec::new(),
        members: Vec::new(),
        listings: Vec::new(),
        protocol: 1,
        reward_pool: Amount::ZERO,
        treasury: Amount::ZERO,
        guardian: None,
        params,
        accounts,
        validators: (1..=validators).map(validator).collect(),
    };
    with_chain_id(&draft)
}

/// The genesis with the chain id that follows from its content.
pub(crate) fn with_chain_id(draft: &Genesis) -> Genesis {
    Genesis::parse(draft.to_toml().as_bytes()).unwrap()
}

/// As [`genesis`], for a chain of members. Each founder and the joiner is one, and has the wallet with its
/// seed. The first also has the wallet that pushes models.
pub(crate) fn members_genesis(validators: u8) -> Genesis {
    let member = |seed| GenesisMember {
        name: format!("node-{seed}.example").parse().unwrap(),
        account: operator(seed).public().address(),
        may_validate: true,
        wallets: vec![wallet(seed).public().address()],
    };
    let mut draft = genesis(validators);
    draft.members = (1..=validators).chain([JOINER_SEED]).map(member).collect();
    draft.members[0].wallets.push(wallet(WALLETS).public().address());
    // The joiner's right to validate ends if it is unused for a voting period.
    draft.params = Params {
        access: Access::Members,
        voting_blocks: 1_000,
        slash_hold_blocks: 2_000,
        unbonding_blocks: 10_000,
        ..draft.params
    };
    with_chain_id(&draft)
}

pub(crate) fn transfer(to: Address, amount: Amount) -> TxBody {
    TxBody::Transfer(Transfer { to, amount })
}

/// Whether the commit certificate of the snapshot's block has a signature of this key.
pub(crate) fn is_signed_by(snapshot: &ChainSnapshot, key: PublicKey) -> bool {
    let certificate = snapshot.certificate.as_ref();
    certificate.is_some_and(|found| found.signatures.iter().any(|part| part.signer == key))
}

/// The only byzantine profile that the nodes of a cluster know.
#[derive(Debug)]
struct OnlyProfile(Arc<dyn ByzantineProfile>);

impl Profiles for OnlyProfile {
    fn names(&self) -> Vec<&'static str> {
        vec![self.0.name()]
    }

    fn make(&self, name: &str) -> Option<Arc<dyn ByzantineProfile>> {
        (name == self.0.name()).then(|| self.0.clone())
    }
}

pub(crate) struct InProcessCluster {
    dir: TempDir,
    pub(crate) genesis: Genesis,
    pub(crate) runtime: Runtime,
    /// The nodes by index; `None` for a node that is not running.
    pub(crate) nodes: Vec<Option<InProcessNode>>,
    profiles: Arc<dyn Profiles>,
    /// Checkpoint of the nodes that are started from now on.
    pub(crate) checkpoint: Option<Checkpoint>,
    pub(crate) configure: Configure,
    /// Memory of the nodes that are started from now on.
    pub(crate) memory_bytes: u64,
    /// One gate for each node. While it is closed, the node's model runs are blocked.
    pub(crate) gates: Vec<RunGate>,
}

impl fmt::Debug for InProcessCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cluster")
    }
}

impl InProcessCluster {
    /// Starts this many nodes.
    pub(crate) fn start(count: u8) -> Self {
        Self::new(count).start_all()
    }

    /// Starts the founders of a chain of members.
    pub(crate) fn start_members(count: u8) -> Self {
        let mut cluster = Self::new(count);
        cluster.genesis = members_genesis(count);
        cluster.start_all()
    }

    /// Starts four nodes, the last `byzantine` of which follow a byzantine profile from height 2 on.
    pub(crate) fn start_byzantine(
        byzantine: usize,
        profile: impl ByzantineProfile + 'static,
    ) -> Self {
        let name = profile.name();
        let cluster = Self::new(4).with_profile(profile).start_all();
        cluster.wait_height(2);
        for index in 4 - byzantine..4 {
            let node = cluster.node(index);
            node.set_byzantine_profile(Some((name, Height(0)))).unwrap();
        }
        cluster
    }

    /// Lets the nodes that are started from now on know this byzantine profile.
    pub(crate) fn with_profile(mut self, profile: impl ByzantineProfile + 'static) -> Self {
        self.profiles = Arc::new(OnlyProfile(Arc::new(profile)));
        self
    }

    /// Lets rounds wait for a proposer that is restarting. A missed turn would give its jobs to other validators.
    pub(crate) fn waiting_for_proposers(mut self) -> Self {
        self.genesis.params.timeout_max_ms = TimeMs(60_000);
        self.genesis.params.propose_timeout_ms = self.genesis.params.timeout_max_ms;
        self.genesis = with_chain_id(&self.genesis);
        self
    }

    /// Starts the validators of the genesis.
    pub(crate) fn start_all(mut self) -> Self {
        for index in 0..self.genesis.validators.len() {
            self.start_node(index);
        }
        self
    }

    /// Creates a cluster of this many validators without starting any node.
    pub(crate) fn new(count: u8) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let nodes = (0..NODES_MAX).map(|_| None).collect();
        let dir = tempfile::tempdir().unwrap();
        let profiles: Arc<dyn Profiles> = Arc::new(NoProfiles);
        Self {
            dir,
            genesis: genesis(count),
            runtime,
            nodes,
            profiles,
            checkpoint: None,
            configure: |_, _| (),
            memory_bytes: u64::MAX,
            gates: (0..NODES_MAX).map(|_| RunGate::default()).collect(),
        }
    }

    pub(crate) fn home(&self, index: usize) -> PathBuf {
        self.dir.path().join(format!("node-{}", index + 1))
    }

    /// Starts a stopped node, which dials all running nodes, and waits until it listens.
    pub(crate) fn start_node(&mut self, index: usize) {
        let node = start_node(
            &self.genesis,
            &self.home(index),
            index,
            (self.addresses(), self.configure),
            self.checkpoint,
            &self.profiles,
            FakeEngine { gate: self.gates[index].clone(), memory_bytes: self.memory_bytes },
        )
        .unwrap();
        let mut views = node.handle.net().watch_view();
        let listens = views.wait_for(|view| !view.listening.is_empty());
        self.runtime.block_on(async {
            tokio::time::timeout(TIMEOUT, listens).await.unwrap().unwrap();
        });
        self.nodes[index] = Some(node);
    }

    /// Addresses of the running nodes.
    pub(crate) fn addresses(&self) -> Vec<Multiaddr> {
        self.nodes.iter().flatten().map(InProcessNode::address).collect()
    }

    /// Shuts a node down gracefully and waits until its network has stopped.
    pub(crate) fn stop_node(&mut self, index: usize) {
        let node = self.nodes[index].take().unwrap();
        node.handle.shutdown().unwrap();
        let mut ended = node.handle.net().ended();
        self.runtime.block_on(async {
            tokio::time::timeout(TIMEOUT, ended.wait_for(|ended| *ended)).await.unwrap().unwrap();
        });
    }

    pub(crate) fn node(&self, index: usize) -> &NodeHandle {
        &self.nodes[index].as_ref().unwrap().handle
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &NodeHandle> {
        self.nodes.iter().flatten().map(|node| &node.handle)
    }

    /// Waits until the newest chain state of a node satisfies the condition. On timeout, panics
    /// with `description`.
    pub(crate) fn wait(
        &self,
        index: usize,
        description: &str,
        condition: impl Fn(&ChainSnapshot) -> bool,
    ) -> Arc<ChainSnapshot> {
        let mut snapshots = self.node(index).watch_snapshot();
        let wait = snapshots.wait_for(|snapshot| condition(snapshot));
        let waited = self.runtime.block_on(async {
            tokio::time::timeout(TIMEOUT, wait).await.map(|s| s.unwrap().clone())
        });
        waited.unwrap_or_else(|_| {
            let node = self.node(index);
            let at = node.snapshot().height;
            panic!(
                "node {index}: {description}; height {at}, peers {:?}, {:?}",
                node.network().peers.len(),
                node.fatal().borrow()
            )
        })
    }

    /// Waits until all running nodes have committed this height.
    pub(crate) fn wait_height(&self, height: u64) {
        for index in (0..self.nodes.len()).filter(|index| self.nodes[*index].is_some()) {
            self.wait(index, &format!("height {height}"), |s| s.height >= Height(height));
        }
    }

    /// Signs a transaction with the account's next nonce, submits it to one node, and asserts that
    /// the node admits it.
    pub(crate) fn submit(&self, index: usize, key: &SecretKey, body: TxBody) {
        let next = self.node(index).next_nonce(key.public().address());
        let nonce = self.runtime.block_on(next).unwrap();
        self.submit_with_nonce(index, key, nonce, body);
    }

    /// As [`Self::submit`], with an explicit nonce.
    pub(crate) fn submit_with_nonce(
        &self,
        index: usize,
        key: &SecretKey,
        nonce: u64,
        body: TxBody,
    ) {
        let height = self.node(index).snapshot().height;
        let tx = Tx {
            fee: Amount(100_000),
            ..Tx::of_account(key.public(), nonce, height.plus(100), body)
        };
        let signed = Signed::sign(tx, key, &self.genesis.chain_id);
        let result = self.runtime.block_on(self.node(index).submit(signed));
        let result = result.unwrap();
        assert!(matches!(result, AdmissionResult::Admitted(_)), "{nonce}: {result:?}");
    }

    /// Waits until an account has this balance on these nodes.
    pub(crate) fn wait_balance(
        &self,
        nodes: impl IntoIterator<Item = usize>,
        account: Address,
        balance: Amount,
    ) {
        for index in nodes {
            self.wait(index, "the balance", |s| s.state.balance(&account) == balance);
        }
    }

    /// All events that one node has seen.
    pub(crate) fn events(&self, index: usize) -> Vec<(Height, Event)> {
        let mut all = Vec::new();
        for entry in self.node(index).feed().after(Height(0)) {
            let events = entry.events.iter().cloned();
            all.extend(events.map(|event| (entry.height, event)));
        }
        all
    }

    /// Waits for an event on one node.
    pub(crate) fn wait_event(
        &self,
        index: usize,
        description: &str,
        matches: impl Fn(&Event) -> bool,
    ) -> (Height, Event) {
        let found = || {
            let mut events = self.events(index).into_iter();
            events.find(|(_, event)| matches(event))
        };
        self.wait(index, description, |_| found().is_some());
        found().unwrap()
    }

    /// Waits until a node has committed `count` matching events.
    pub(crate) fn wait_events(
        &self,
        index: usize,
        description: &str,
        count: usize,
        matches: impl Fn(&Event) -> bool,
    ) {
        self.wait(index, description, |_| {
            let events = self.events(index);
            events.iter().filter(|(_, event)| matches(event)).count() >= count
        });
    }

    /// Waits until `count` jobs are settled on one node.
    pub(crate) fn wait_settled(&self, index: usize, count: u8) {
        let settled = |event: &Event| matches!(event, Event::Settled { .. });
        self.wait_events(index, "all jobs settled", count.into(), settled);
    }

    /// Asserts that no running node has halted, and that the chain has no evidence of equivocation.
    pub(crate) fn assert_no_faults(&self) {
        for node in self.running() {
            assert_eq!(*node.fatal().borrow(), None);
            let evidence = &node.snapshot().state.evidence;
            assert!(evidence.is_empty(), "a validator has equivocated");
        }
    }

    /// Asserts that all running nodes have the same block at each height up to the lowest tip.
    pub(crate) fn assert_agreement(&self) {
        let lowest = self.running().map(|node| node.snapshot().height).min().unwrap();
        for height in (1..=lowest.0).map(Height) {
            let ids: HashSet<_> =
                self.running().filter_map(|node| node.storage().blocks().id(height)).collect();
            assert_eq!(ids.len(), 1, "one block at height {height}: {ids:?}");
        }
    }

    pub(crate) fn validator(&self, index: usize) -> ValidatorId {
        self.genesis.validators[index].id(&self.genesis.chain_id)
    }
}

impl Drop for InProcessCluster {
    fn drop(&mut self) {
        for gate in &self.gates {
            gate.open();
        }
        for node in self.nodes.iter().flatten() {
            // Best effort: a panic here would hide the original one.
            drop(node.handle.shutdown());
        }
    }
}
