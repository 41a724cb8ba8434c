//! Evaluates the functions of the [`crate::expect`] language, such as `height` and `agree`, on a
//! running testnet.
//!
//! The data comes from the nodes' APIs, metrics and logs, and from the supervisor. A method returns
//! `None` if a node that it needs does not answer, which makes the term *unknown*.

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::process::Command;
use std::rc::Rc;

use palisade_api::blocks::Block;
use palisade_api::chain::Chain;
use palisade_api::evidence::{Slash, SlashList};
use palisade_api::jobs::JobStatus;
use palisade_api::status::{Status, SyncStatus};
use palisade_api::validators::{AvailabilityState, Validator, ValidatorState};
use palisade_api::{Exit, Problem};
use palisade_home::Home;
use palisade_protocol::digest::Address;
use palisade_protocol::units::Height;
use palisade_sdk::Transport;

use crate::expect::{NetView, TermValue};
use crate::files::NetDir;
use crate::histogram::{integer_part, percentile_ms};
use crate::log_line::is_event;
use crate::net::{connect, metrics_page};
use crate::plan::NetPlan;
use crate::supervisor::{NodeReport, NodeState};

/// `agree` compares the last height that all nodes have, and this many heights below it.
const AGREE_DEPTH: u64 = 4;
/// Number of the last blocks from which `commit_interval_p95` is computed.
const INTERVAL_BLOCKS: u64 = 50;
/// Histogram from which `finality_p95` is computed.
const FINALITY_METRIC: &str = "palisade_consensus_commit_interval_seconds";

/// State of a running testnet, for one evaluation of an expression. Each API response is requested
/// once and cached, so that it cannot change during the evaluation.
#[derive(Debug)]
pub struct LiveView<'a> {
    dir: &'a NetDir,
    plan: &'a NetPlan,
    nodes: BTreeMap<String, NodeReport>,
    byzantine_nodes: Vec<String>,
    /// Clients of the running nodes.
    apis: BTreeMap<String, Transport>,
    /// Cached API responses; `None` if the node did not answer.
    responses: RefCell<BTreeMap<RequestKey, Option<Rc<dyn Any>>>>,
}

/// Identifies a request: the name of the node, the type of the response, and the argument.
type RequestKey = (String, TypeId, String);

impl<'a> LiveView<'a> {
    /// Creates a new view. `byzantine_nodes` are the nodes that `testnet fault byzantine` has switched to
    /// a profile. The byzantine nodes of the plan are added to them.
    #[must_use]
    pub fn new(
        dir: &'a NetDir,
        plan: &'a NetPlan,
        nodes: Vec<NodeReport>,
        byzantine_nodes: &[String],
    ) -> Self {
        let planned = plan.nodes.iter().filter(|node| node.byzantine.is_some());
        let mut byzantine_nodes = byzantine_nodes.to_vec();
        byzantine_nodes.extend(planned.map(|node| node.name.clone()));
        let running = nodes.iter().filter(|node| node.state == NodeState::Running);
        let apis = running
            .filter_map(|node| Some((node.name.clone(), connect(&node.api).ok()?)))
            .collect();
        let nodes = nodes.into_iter().map(|node| (node.name.clone(), node)).collect();
        Self { dir, plan, nodes, byzantine_nodes, apis, responses: RefCell::default() }
    }

    /// Nodes whose processes run and that never had a byzantine profile.
    #[must_use]
    pub fn running_honest(&self) -> Vec<String> {
        // A node that has halted runs a little longer, but serves only its metrics.
        let runs = |name: &String| {
            self.state(name) == Some(NodeState::Running)
                && !Home::at(self.dir.home(name)).halt_file().exists()
        };
        self.plan
            .names()
            .into_iter()
            .filter(|n| runs(n) && !self.byzantine_nodes.contains(n))
            .collect()
    }

    /// The running honest nodes; `None` if there are none, so that no check passes without a node.
    fn nodes_to_check(&self) -> Option<Vec<String>> {
        Some(self.running_honest()).filter(|nodes| !nodes.is_empty())
    }

    fn state(&self, node: &str) -> Option<NodeState> {
        self.nodes.get(node).map(|report| report.state)
    }

    /// Sends a request to a node's API, unless it was sent with this `argument` before. Returns `None`
    /// if the node did not answer.
    fn query_node<T: 'static>(
        &self,
        node: &str,
        argument: &str,
        request: impl Fn(&Transport) -> Result<T, Problem>,
    ) -> Option<Rc<T>> {
        let key = (node.to_owned(), TypeId::of::<T>(), argument.to_owned());
        let send = || Some(Rc::new(request(self.apis.get(node)?).ok()?) as Rc<dyn Any>);
        self.responses.borrow_mut().entry(key).or_insert_with(send).clone()?.downcast().ok()
    }

    /// Asks the first honest node that answers for chain state, which is the same on every node.
    fn ask_any<T: 'static>(
        &self,
        argument: &str,
        request: impl Fn(&Transport) -> Result<T, Problem>,
    ) -> Option<Rc<T>> {
        self.running_honest().iter().find_map(|node| self.query_node(node, argument, &request))
    }

    /// The status of a node; `None` if it does not answer.
    pub(crate) fn status(&self, node: &str) -> Option<Rc<Status>> {
        self.query_node(node, "", Transport::status)
    }

    fn block(&self, node: &str, height: u64) -> Option<Rc<Block>> {
        self.query_node(node, &height.to_string(), |api| api.block(Height(height)))
    }

    fn height_of(&self, node: &str) -> Option<u64> {
        Some(self.status(node)?.height.0)
    }

    /// The lowest height among the running honest nodes.
    fn height(&self) -> Option<u64> {
        let heights: Option<Vec<u64>> =
            self.running_honest().iter().map(|node| self.height_of(node)).collect();
        heights?.into_iter().min()
    }

    /// Whether the running honest nodes have the same block ids and state roots at recent heights.
    fn agree(&self) -> Option<bool> {
        let common = self.height()?;
        for height in common.saturating_sub(AGREE_DEPTH).max(1)..=common {
            let mut first = None;
            for node in self.running_honest() {
                let block = self.block(&node, height)?;
                let found = (block.id, block.state_root);
                if *first.get_or_insert(found) != found {
                    return Some(false);
                }
            }
        }
        Some(true)
    }

    fn validator(&self, node: &str) -> Option<Validator> {
        let id = &self.plan.node(node)?.validator;
        let list = self.ask_any("", Transport::validators)?;
        list.validators.iter().find(|validator| validator.id.to_text() == *id).cloned()
    }

    /// A validator's state on the chain; `None` while no honest node answers.
    #[must_use]
    pub(crate) fn validator_state(&self, node: &str) -> Option<ValidatorState> {
        Some(self.validator(node)?.state)
    }

    /// Whether a node has heard from `count` workers, and the chain does not list it as having none.
    pub(crate) fn has_workers(&self, node: &str, count: u64) -> bool {
        let lacks_workers = |validator: &Validator| {
            validator.moniker == node
                && validator.availability.state == AvailabilityState::NoWorkers
        };
        self.metric(node, "pool_workers") >= Some(count)
            && self
                .query_node(node, "", Transport::validators)
                .is_some_and(|list| !list.validators.iter().any(lacks_workers))
    }

    fn has_state(&self, node: &str, state: ValidatorState) -> Option<bool> {
        Some(self.validator_state(node)? == state)
    }

    fn all_slashes(&self) -> Option<Rc<SlashList>> {
        self.ask_any("", Transport::slashes)
    }

    /// The slashes of a node, optionally only those for one offence.
    fn slashes(&self, node: &str, offence: Option<&String>) -> Option<Vec<Slash>> {
        let id = &self.plan.node(node)?.validator;
        let of_node = |slash: &&Slash| {
            slash.validator.to_text() == *id
                && offence.is_none_or(|name| slash.offence.name() == name)
        };
        Some(self.all_slashes()?.slashes.iter().filter(of_node).cloned().collect())
    }

    /// Number of pieces of evidence for this offence. Only double signing has evidence.
    fn evidence(&self, offence: &str) -> Option<u64> {
        let list = self.ask_any("", Transport::evidence_list)?;
        u64::try_from(list.evidence.iter().filter(|item| item.kind.name() == offence).count()).ok()
    }

    /// Number of jobs with this status. Jobs whose blocks the node has pruned are not counted.
    fn jobs(&self, status: &str) -> Option<u64> {
        let status = JobStatus::from_name(status)?;
        let mut count = 0;
        let mut after = None;
        loop {
            let page =
                self.ask_any(&format!("jobs after {after:?}"), |api| api.jobs(100, after, None))?;
            count += page.jobs.iter().filter(|job| job.status == status).count();
            match page.after {
                None => return u64::try_from(count).ok(),
                last => after = last,
            }
        }
    }

    /// Whether any running honest node has banned `peer`, which is a node name or a peer id.
    fn banned(&self, peer: &str) -> Option<bool> {
        let id = self.plan.node(peer).map_or(peer, |node| &node.peer_id);
        let mut is_banned = false;
        for node in self.nodes_to_check()? {
            let peers = self.query_node(&node, "", Transport::peers)?;
            is_banned |= peers.bans.iter().any(|ban| ban.peer_id == id);
        }
        Some(is_banned)
    }

    fn balance(&self, account: &str) -> Option<u64> {
        let accounts: crate::files::Accounts = self.dir.read("accounts.json").ok()??;
        let named = accounts.accounts.iter().find(|known| known.name == account);
        let address = named.map_or(account, |known| &known.address);
        let parsed: Address = address.parse().ok()?;
        Some(self.ask_any(address, |api| api.account(&parsed))?.balance.0)
    }

    /// Whether the ledger's compartments, such as balances, bonds and escrow, add up to the genesis
    /// supply on every running honest node.
    fn supply_conserved(&self) -> Option<bool> {
        for node in self.nodes_to_check()? {
            let chain = self.query_node(&node, "", Transport::chain)?;
            if compartments_total(&chain) != Some(chain.genesis_supply.0) {
                return Some(false);
            }
        }
        Some(true)
    }

    /// Whether `palisade node audit` accepts the audit log of every running honest node.
    fn audit_ok(&self) -> Option<bool> {
        for node in self.nodes_to_check()? {
            let verify = Command::new(crate::palisade::OWN_BINARY)
                .arg("--home")
                .arg(self.dir.home(&node))
                .args(["--output", "json", "node", "audit"])
                .output()
                .ok()?;
            match verify.status.code() {
                Some(0) => {}
                Some(code) if code == i32::from(Exit::CheckFailed.code()) => {
                    return Some(false);
                }
                _ => return None,
            }
        }
        Some(true)
    }

    /// 95th percentile of the intervals between the header times of recent blocks, in milliseconds.
    fn commit_interval_p95(&self) -> Option<u64> {
        let node = self.running_honest().into_iter().next()?;
        let top = self.height_of(&node)?;
        let from = top.saturating_sub(INTERVAL_BLOCKS).max(1);
        let times: Option<Vec<u64>> =
            (from..=top).map(|height| Some(self.block(&node, height)?.time_ms.0)).collect();
        let times = times?;
        let mut gaps: Vec<u64> =
            times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).collect();
        gaps.sort_unstable();
        gaps.get((gaps.len() * 95 / 100).min(gaps.len().checked_sub(1)?)).copied()
    }

    /// 95th percentile of the time to finality at the slowest node since its start, in
    /// milliseconds. A block is final when it is committed, so this is the time between commits.
    fn finality_p95(&self) -> Option<u64> {
        let p95 = |node: &String| percentile_ms(&self.metrics_page(node)?, FINALITY_METRIC, 95);
        let found: Option<Vec<u64>> = self.running_honest().iter().map(p95).collect();
        found?.into_iter().max()
    }

    fn metrics_page(&self, node: &str) -> Option<String> {
        let report = self.nodes.get(node).filter(|r| r.state == NodeState::Running)?;
        metrics_page(&report.metrics).ok()
    }

    /// Integer part of the metric `palisade_<name>`; `name` includes its labels, if it has any.
    fn metric(&self, node: &str, name: &str) -> Option<u64> {
        let page = self.metrics_page(node)?;
        let metric = format!("palisade_{name}");
        let line =
            page.lines().find_map(|line| line.strip_prefix(metric.as_str())?.strip_prefix(' '));
        let value: f64 = line?.trim().parse().ok()?;
        Some(integer_part(value))
    }

    /// Number of lines for this event in the node's log.
    fn log(&self, node: &str, event: &str) -> Option<u64> {
        let text = std::fs::read_to_string(self.dir.log(node)).ok()?;
        let lines = text.lines().filter(|line| is_event(line, event));
        u64::try_from(lines.count()).ok()
    }
}

impl NetView for LiveView<'_> {
    fn call(&self, name: &str, arguments: &[String]) -> TermValue {
        let first = arguments.first().map(String::as_str).unwrap_or_default();
        let second = arguments.get(1);
        match name {
            "height" if arguments.is_empty() => self.height().into(),
            "height" => self.height_of(first).into(),
            "agree" => self.agree().into(),
            "up" => self.state(first).map(|state| state == NodeState::Running).into(),
            "synced" => self
                .status(first)
                .map(|status| matches!(status.sync, SyncStatus::Synced { .. }))
                .into(),
            "signing" => self.status(first).map(|status| status.signing).into(),
            "active" => self.has_state(first, ValidatorState::Active).into(),
            "available" => self
                .validator(first)
                .map(|validator| validator.availability.state == AvailabilityState::Available)
                .into(),
            "slash_held" => {
                self.validator(first).map(|validator| !validator.held_slashes.is_empty()).into()
            }
            "jailed" => self.has_state(first, ValidatorState::Jailed).into(),
            "tombstoned" => self.has_state(first, ValidatorState::Tombstoned).into(),
            "slashed" => self.slashes(first, second).map(|found| !found.is_empty()).into(),
            "slashed_amount" => self
                .slashes(first, None)
                .map(|all| all.iter().map(|slash| slash.amount.0).sum::<u64>())
                .into(),
            "slashes" => {
                self.all_slashes().and_then(|list| u64::try_from(list.slashes.len()).ok()).into()
            }
            "stake" => self.validator(first).map(|validator| validator.stake.0).into(),
            "restarts" => self.nodes.get(first).map(|node| u64::from(node.restarts)).into(),
            "balance" => self.balance(first).into(),
            "jobs" => self.jobs(first).into(),
            // The optional argument `accepted` is ignored: all evidence on the chain is accepted.
            "evidence" => self.evidence(first).into(),
            "banned" => self.banned(first).into(),
            "metric" => second.and_then(|metric| self.metric(first, metric)).into(),
            "log" => second.and_then(|event| self.log(first, event)).into(),
            "supply_conserved" => self.supply_conserved().into(),
            "audit_ok" => self.audit_ok().into(),
            "commit_interval_p95" => self.commit_interval_p95().into(),
            "finality_p95" => self.finality_p95().into(),
            _ => TermValue::Unknown,
        }
    }

    fn set(&self, name: &str) -> Option<Vec<String>> {
        match name {
            "honest" => {
                let names = self.plan.names().into_iter();
                Some(names.filter(|node| !self.byzantine_nodes.contains(node)).collect())
            }
            "validators" => Some(self.plan.names()),
            _ => None,
        }
    }
}

/// The sum of the compartments of the supply, in upal; `None` if it overflows. It does not rely on
/// the total that the node reports.
pub(crate) fn compartments_total(chain: &Chain) -> Option<u64> {
    let compartments = chain.compartments.entries();
    compartments.iter().try_fold(0_u64, |total, (_, amount)| total.checked_add(amount.0))
}

/// Stub HTTP servers stand in for the nodes.
#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    use palisade_api::jobs::{Job, JobList, JobListSchema, JobSchema};
    use palisade_protocol::digest::{Digest, JobId};
    use palisade_protocol::units::{Amount, Fuel};

    use super::*;
    use crate::expect::{KnownNames, Truth, evaluate, parse};
    use crate::plan::{Isolation, PlannedNode};

    /// Serves a finality histogram in which all `commits` took at most `bound` seconds. Returns its
    /// URL.
    fn serve_metrics(bound: &str, commits: u32) -> String {
        let row = |le: &str, count| format!("{FINALITY_METRIC}_bucket{{le=\"{le}\"}} {count}\n");
        let page = format!("{}{}", row(bound, commits), row("+Inf", commits));
        serve(move |_| page.clone())
    }

    /// Starts an HTTP server that responds with `page(request_head)`. Returns its `/metrics` URL.
    fn serve(page: impl Fn(&str) -> String + Send + 'static) -> String {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/metrics", socket.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut stream in socket.incoming().flatten() {
                let mut head = [0; 4096];
                let length = stream.read(&mut head).unwrap_or(0);
                let page = page(&String::from_utf8_lossy(&head[..length]));
                let answer = format!(
                    "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{page}",
                    page.len()
                );
                drop(stream.write_all(answer.as_bytes()));
            }
        });
        url
    }

    #[test]
    fn checks_of_all_nodes_are_unknown_while_none_runs() {
        let nodes = [("alice", UNREACHABLE, NodeState::Halted)];
        for check in ["supply_conserved", "audit_ok"] {
            assert_eq!(evaluate_on(&nodes, check), Truth::Unknown, "{check}");
        }
    }

    /// URL of a node that does not answer.
    const UNREACHABLE: &str = "http://127.0.0.1:1/metrics";

    /// Evaluates the expression `text` on nodes given as (name, metrics URL, state). The server of the
    /// metrics also serves the API. A node named `mallory` is byzantine.
    fn evaluate_on(nodes: &[(&str, &str, NodeState)], text: &str) -> Truth {
        let planned = |(name, ..): &(&str, &str, NodeState)| PlannedNode {
            name: (*name).to_owned(),
            validator: String::new(),
            peer_id: String::new(),
            p2p: String::new(),
            start_at: None,
            pool: None,
            byzantine: (*name == "mallory").then(|| ("flood".to_owned(), 0)),
        };
        let plan = NetPlan {
            name: "default".into(),
            chain_name: "palisade-local-1".into(),
            chain_id: String::new(),
            slot: 77,
            listeners: crate::plan::Listeners::default(),
            mode: Isolation::Process,
            delays: Vec::new(),
            nodes: nodes.iter().map(planned).collect(),
        };
        let report = |(name, metrics, state): &(&str, &str, NodeState)| NodeReport {
            name: (*name).to_owned(),
            pid: None,
            state: *state,
            restarts: 0,
            exit_code: None,
            api: metrics.trim_end_matches("/metrics").to_owned(),
            metrics: (*metrics).to_owned(),
        };
        let dir = NetDir::at("nowhere");
        let view = LiveView::new(&dir, &plan, nodes.iter().map(report).collect(), &[]);
        let names = KnownNames { nodes: plan.names() };
        evaluate(&parse(text, &names).unwrap(), &view)
    }

    fn settled_job() -> Job {
        Job {
            threshold: palisade_api::jobs::Threshold::Third,
            schema: JobSchema,
            id: JobId::ZERO,
            height: Height(9),
            client: Address([1; 20]),
            status: JobStatus::Succeeded,
            waiting_for: None,
            payment: palisade_api::jobs::PaymentState::Settled,
            reason: None,
            answer: None,
            contested: false,
            attested_stake: Amount(0),
            total_stake: Amount(0),
            engine: 1,
            model_root: Digest::ZERO,
            listing: None,
            input: Digest::ZERO,
            fuel_limit: Fuel(1),
            lane: palisade_protocol::params::Lane::Short,
            load_fuel: Fuel(1),
            priority_fee: Amount::ZERO,
            cost: None,
            locked: Amount(0),
            paid: Amount(0),
            refunded: Amount(0),
            fee: Amount(0),
            burned: Amount(0),
            inclusion_height: Height(1),
            inclusion_time_ms: palisade_protocol::units::TimeMs::ZERO,
            phases: None,
            expiry: Height(9),
            end_height: Some(Height(5)),
            seats: Vec::new(),
        }
    }

    #[test]
    fn jobs_are_counted_on_all_pages() {
        let url = serve(|head| {
            let after = (!head.contains("after=")).then_some(JobId::ZERO);
            let height = palisade_protocol::units::Height(1);
            let covers = palisade_api::txs::Heights { from: height, through: height };
            let page = JobList { schema: JobListSchema, jobs: vec![settled_job()], after, covers };
            serde_json::to_string(&page).unwrap()
        });
        let nodes = [("alice", url.as_str(), NodeState::Running)];
        let text = "jobs(succeeded) == 2 && jobs(failed) == 0";
        assert_eq!(evaluate_on(&nodes, text), Truth::True);
    }

    #[test]
    fn finality_is_that_of_the_slowest_honest_node() {
        use NodeState::{Killed, Running};
        let quick = serve_metrics("0.5", 40);
        let slow = serve_metrics("2", 40);
        let no_commits = serve_metrics("2", 0);
        let quick_alice_and = |other| [("alice", quick.as_str(), Running), other];
        let slow_bob = quick_alice_and(("bob", slow.as_str(), Running));
        assert_eq!(evaluate_on(&slow_bob, "finality_p95 < 2s"), Truth::True);
        assert_eq!(evaluate_on(&slow_bob, "finality_p95 < 1s"), Truth::False);
        // Byzantine nodes do not count, and neither do nodes that an injected fault has taken down.
        for other in [("mallory", slow.as_str(), Running), ("bob", UNREACHABLE, Killed)] {
            assert_eq!(evaluate_on(&quick_alice_and(other), "finality_p95 < 1s"), Truth::True);
        }
        // If a running node does not answer or has no data yet, the result is unknown.
        for page in [UNREACHABLE, no_commits.as_str()] {
            let nodes = quick_alice_and(("bob", page, Running));
            for text in ["finality_p95 < 2s", "finality_p95 > 2s", "!(finality_p95 < 2s)"] {
                assert_eq!(evaluate_on(&nodes, text), Truth::Unknown, "{page} {text}");
            }
        }
        let all_down = [("alice", UNREACHABLE, Killed)];
        assert_eq!(evaluate_on(&all_down, "finality_p95 < 2s"), Truth::Unknown);
    }
}
