//! A chain as its founders would run it, for attacks that a local testnet hides: four validators and
//! an unstaked full node, with the network preset and round trips of 80 ms.
//!
//! The homes are made with the commands of `docs/operations/ceremony.md`. The testnet's
//! supervisor runs each node in a network namespace of its own, which needs root. Its relay keeps
//! source addresses, and is the only way from one node to another, whatever discovery finds.

use std::fmt;
use std::fs::File;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use palisade_api::jobs::{Job, PaymentState};
use palisade_clock::{Deadline, Stopwatch};
use palisade_fixtures::cli::{CommandOutput, list};
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles};
use palisade_fixtures::cluster::{Cluster, NAMES, PeerIncidents, poll};
use palisade_fixtures::memory::MemoryPeak;
use palisade_fixtures::metrics::required_metric;
use palisade_keystore::{dev, file};
use palisade_net_fixtures::support::set_chain;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::units::Amount;
use palisade_testnet::address_slot::SLOTS;
use palisade_testnet::files::{AccountEntry, Accounts, NetDir};
use palisade_testnet::plan::{Isolation, LinkDelay, NetPlan, PlannedNode};

const NET_NAME: &str = "founded";
const FULL_NODE: &str = "full";
const ONE_WAY_DELAY_MS: u64 = 40;
/// Duration of each measurement.
pub(super) const PHASE: Duration = Duration::from_secs(24);
/// A job stays open for longer than this, so the chain never slows down to its idle pace.
const JOB_INTERVAL: Duration = Duration::from_millis(750);
/// Time after a phase until its open jobs count as failed.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);
const GROWTH_MIB_MAX: u64 = 100;

/// Creates the genesis and the homes. Its arguments are the accounts to fund.
const FOUNDING_SCRIPT: &str = r#"
set -eu
umask 077
mkdir -p "$NET_DIR/nodes" && cd "$NET_DIR"
echo secret > password
at() { palisade --home nodes/$1 --password-file password "${@:2}"; }
address() { echo /ip4/127.$SLOT.$1.1/udp/8640/quic-v1; }

palisade chain genesis new --name aurora-1 --access open "${@/#/--fund=}"
host=0
for node in $FOUNDERS; do
    host=$((host + 1))
    at $node keys new --role operator
    at $node keys new --node
    at $node chain genesis entry rules.toml --moniker $node --self-bond 10000PAL \
        --address $(address $host) --to $node.entry
done
at full keys new --role peer
palisade chain genesis build rules.toml *.entry --force

host=0
init() {
    host=$((host + 1))
    at $1 init --chain genesis.toml --genesis-hash $(palisade chain genesis check --hash genesis.toml) \
        --role $2 --moniker $1 --listen $(address $host) --entries *.entry
}
for node in $FOUNDERS; do
    init $node validator
    at $node node sign-state --init-at 0
    # What a node leaves after its doppelganger check, which would take a minute.
    files=$(stat --printf ' %d:%i' nodes/$node/{run/lock,data/sign-state/slots})
    printf 'identity=%s\nsign_state_writes=0\nsince_boot_ms=%s000\n' \
        "$(< /proc/sys/kernel/random/boot_id)$files" $(cut -d. -f1 /proc/uptime) \
        > nodes/$node/run/signer
done
init full full
"#;

/// The running chain, and an honest client of its full node.
pub(super) struct FoundedChain {
    pub(super) cluster: Cluster,
    client: Client,
    /// Reads the state of the chain from a validator, because the full node may be cut off.
    observer: Client,
    digits: JobFiles,
    memory: Vec<MemoryPeak>,
}

/// The figures of one [`PHASE`]. Incidents and memory include the earlier phases.
pub(super) struct PhaseMeasurements {
    blocks_per_second: f64,
    jobs: usize,
    settled_jobs: usize,
    incidents: [PeerIncidents; 4],
    /// The number of validators that refuse the full node.
    full_node_bans: usize,
    /// The peak of the node that has grown most.
    growth_mib: u64,
}

impl FoundedChain {
    /// Founds the chain with these accounts of the attacker, and registers a model.
    pub(super) fn start(funds: &[(Address, Amount)]) -> Self {
        let mut cluster = Cluster::planned(NET_NAME);
        found(&cluster, funds);
        let mut up =
            cluster.cli.command(&["testnet", "up", "--detach", "--no-gateway", "--name", NET_NAME]);
        // All other settings have their defaults.
        up.env("PALISADE__KEYS__PASSWORD_FILE", cluster.file("password"));
        up.env("PALISADE__NET__ALLOW_PRIVATE", "true").env("PALISADE__STORAGE__RESERVE", "64MiB");
        let up = CommandOutput::from(up.output().unwrap());
        assert_eq!(up.code, 0, "{}\n{}", up.stderr, cluster.logs());
        cluster.endpoints = serde_json::from_value(up.document).unwrap();
        set_chain(cluster.genesis().chain_id);

        let digits = JobFiles::digits(&cluster);
        let [client, observer] =
            [FULL_NODE, "bob"].map(|node| Client::at(&cluster, "client-0", node));
        cluster.wait_until_settled(&[client.submit_digits(&digits)]);
        let pids = cluster.endpoints().nodes.iter().map(|node| node.pid.unwrap().into());
        let memory = pids.map(MemoryPeak::watch).collect();
        Self { cluster, client, observer, digits, memory }
    }

    /// Calls `start` in the network namespace of a node, where the sockets and threads that it creates
    /// stay. Such a peer has no delay. It must dial only that node: the relay would give its datagrams
    /// for other nodes the address of that node.
    pub(super) fn beside<T>(&self, node: &str, start: impl FnOnce() -> T) -> T {
        let pid = self.cluster.endpoint(node).pid.unwrap();
        let own = File::open("/proc/thread-self/ns/net").unwrap();
        let other = File::open(format!("/proc/{pid}/ns/net")).unwrap();
        setns(other, CloneFlags::CLONE_NEWNET).unwrap();
        let started = start();
        setns(own, CloneFlags::CLONE_NEWNET).unwrap();
        started
    }

    /// The sum of a metric over these nodes.
    pub(super) fn metric(&self, nodes: &[&str], name: &str, labels: &[(&str, &str)]) -> f64 {
        let urls = nodes.iter().map(|node| &self.cluster.endpoint(node).metrics);
        urls.map(|url| required_metric(url, name, labels)).sum()
    }

    /// Runs `attack`, which should take no longer than a [`PHASE`], while the client submits jobs for
    /// a whole phase. Prints the figures under `title`.
    pub(super) fn measure(&self, title: &str, attack: impl FnOnce()) -> PhaseMeasurements {
        let (blocks_per_second, jobs) = std::thread::scope(|scope| {
            let load = scope.spawn(|| {
                let first = self.observer.height();
                let clock = Stopwatch::start();
                let jobs = self.submit_jobs();
                ((self.observer.height() - first) as f64 / clock.seconds(), jobs)
            });
            attack();
            load.join().unwrap()
        });
        let full_node_bans = NAMES.iter().filter(|node| self.bans_full_node(node)).count();
        let deadline = Deadline::after(SETTLE_TIMEOUT);
        let figures = PhaseMeasurements {
            blocks_per_second,
            jobs: jobs.len(),
            settled_jobs: jobs.iter().flatten().filter(|id| self.settles(id, &deadline)).count(),
            incidents: NAMES.map(|node| self.cluster.peer_incidents(node)),
            full_node_bans,
            growth_mib: self.memory.iter().map(MemoryPeak::growth_mib).max().unwrap(),
        };
        println!("{title}: {figures}");
        figures
    }

    /// Returns the id of each job, or `None` if the full node has refused it.
    fn submit_jobs(&self) -> Vec<Option<String>> {
        let submit = |_| {
            let files = self.digits.clone().with_new_secret();
            let id = self.client.post_job(&self.client.spec_of(&files, DIGITS_FUEL), &files);
            id.inspect_err(|response| println!("a job was refused: {}", response.body)).ok()
        };
        ticks(JOB_INTERVAL).map(submit).collect()
    }

    fn settles(&self, id: &str, deadline: &Deadline) -> bool {
        let settled = poll(deadline.remaining(), || {
            let job = serde_json::from_value(self.observer.get(&format!("/v1/jobs/{id}")).body);
            job.ok()
                .filter(|job: &Job| job.answer.is_some() && job.payment == PaymentState::Settled)
        });
        settled.is_some()
    }

    fn bans_full_node(&self, node: &str) -> bool {
        let peers = self.cluster.ask(node, &["status", "--peers"]);
        let id = self.cluster.endpoint(FULL_NODE).peer_id.as_str();
        list(&peers["bans"]).iter().any(|ban| ban["peer_id"] == id)
    }
}

/// Counts from zero for a [`PHASE`], and blocks so that each number takes an `interval`.
pub(super) fn ticks(interval: Duration) -> impl Iterator<Item = u8> {
    let clock = Stopwatch::start();
    (0..=u8::MAX).take_while(move |tick| {
        let due = interval * u32::from(*tick);
        std::thread::sleep(due.saturating_sub(clock.elapsed()));
        due < PHASE
    })
}

impl PhaseMeasurements {
    /// Asserts that an attack has done no harm, compared with the `usual` figures.
    #[track_caller]
    pub(super) fn assert_unharmed(&self, usual: &Self) {
        assert_eq!(self.incidents, [PeerIncidents::default(); 4], "among the validators");
        assert!(self.growth_mib < GROWTH_MIB_MAX, "too much memory: {self}");
        assert_eq!(self.full_node_bans, 0, "validators that refuse the full node");
        assert_eq!(self.settled_jobs, self.jobs, "settled jobs");
        assert!(self.blocks_per_second >= 0.9 * usual.blocks_per_second, "too few blocks: {self}");
    }
}

impl fmt::Display for PhaseMeasurements {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { blocks_per_second, jobs, settled_jobs, incidents, full_node_bans, growth_mib } =
            self;
        let disconnects = incidents.map(|node| node.disconnects);
        let penalties = incidents.map(|node| node.penalties);
        write!(
            out,
            "{blocks_per_second:.2} blocks/s, {settled_jobs} of {jobs} jobs settled, \
             disconnects {disconnects:?}, penalties {penalties:?}, \
             {full_node_bans} bans of the full node, {growth_mib} MiB more memory"
        )
    }
}

/// Writes the folder of the testnet.
fn found(cluster: &Cluster, funds: &[(Address, Amount)]) {
    let dir = NetDir::at(cluster.file(""));
    let accounts = client_accounts();
    let mut script = cluster.cli.script(FOUNDING_SCRIPT);
    script.env("NET_DIR", dir.path()).env("FOUNDERS", NAMES.join(" "));
    // `testnet up` moves the testnet to a free address slot.
    script.env("SLOT", SLOTS.start().to_string()).arg("bash");
    script.args(accounts.accounts.iter().map(|it| format!("{}={}upal", it.address, it.balance)));
    script.args(funds.iter().map(|(address, balance)| format!("{address}={}upal", balance.0)));
    let output = CommandOutput::from(script.output().unwrap());
    assert_eq!(output.code, 0, "{}", output.stderr);
    dir.write("accounts.json", &accounts).unwrap();
    dir.write("plan.json", &plan(cluster, &dir)).unwrap();
}

/// The accounts `client-0` to `client-3`, which [`Cluster`] expects.
fn client_accounts() -> Accounts {
    let account = |index| {
        let key = dev::wallet(index).unwrap();
        AccountEntry {
            name: format!("client-{index}"),
            address: key.public().address().to_string(),
            path: String::new(),
            private_key: hex::encode(*key.expose()),
            balance: Amount::pal(1_000).0.to_string(),
        }
    };
    let schema = "palisade.accounts/1".into();
    let accounts = (0..4).map(account).collect();
    Accounts { schema, dev: true, mnemonic: dev::MNEMONIC.into(), accounts }
}

fn plan(cluster: &Cluster, dir: &NetDir) -> NetPlan {
    let genesis = cluster.genesis();
    let slot = *SLOTS.start();
    let names = [&NAMES[..], &[FULL_NODE]].concat();
    let node = |(name, host): (&&str, u8)| {
        let keys = file::list(&dir.home(name).join("keys")).unwrap();
        let peer_key = keys.iter().find(|key| key.label.role == palisade_keystore::KeyRole::Peer);
        let peer_id = palisade_home::peer_id::of(&peer_key.unwrap().public().unwrap());
        let founder = genesis.validators.iter().find(|founder| founder.moniker == *name);
        let id = founder.map(|it| ValidatorId::derive(&genesis.chain_id, &it.operator, 0));
        PlannedNode {
            name: name.to_string(),
            validator: id.map(|id| id.to_text()).unwrap_or_default(),
            p2p: format!("/ip4/127.{slot}.{host}.1/udp/8640/quic-v1/p2p/{peer_id}"),
            peer_id,
            start_at: None,
            byzantine: None,
            pool: None,
        }
    };
    let link = |from: &str, to: &str| LinkDelay {
        from: from.to_owned(),
        to: to.to_owned(),
        ms: ONE_WAY_DELAY_MS,
    };
    NetPlan {
        name: NET_NAME.to_owned(),
        chain_name: genesis.chain_name.clone(),
        chain_id: genesis.chain_id.to_string(),
        slot,
        listeners: palisade_testnet::plan::Listeners::default(),
        mode: Isolation::Netns,
        delays: names.iter().flat_map(|from| names.iter().map(|to| link(from, to))).collect(),
        nodes: names.iter().zip(1..).map(node).collect(),
    }
}
