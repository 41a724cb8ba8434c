//! `palisade demo`: starts four validators, checks ten facts about them and prints a report.
//!
//! Each fact has a module with a `check` function; `FACTS` lists them in order. The checks read
//! the state of the nodes through the public API and the command line. The exit code is 0 only if
//! all checks succeed.

mod audit;
mod commits;
mod crash;
mod demo_net;
mod flood;
mod hostile;
mod intruder;
mod paid;
mod proof;
mod supply;
mod wrong_result;

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_clock::{Deadline, Stopwatch};
use serde::Serialize;
use serde_json::Value;

use crate::address_slot::AddressSlot;
use crate::cli::{Context, Output};
use crate::cmd::parse_duration;
use crate::error;
use crate::files::NetDir;
use crate::manifest::Manifest;
use crate::net::Lifetime;
use crate::net_lock::NetLock;
use crate::setup::NetSetup;
use crate::terminal::print_data;
use demo_net::DemoNet;

/// Names of the validators.
const VALIDATORS: [&str; 4] = ["alice", "bob", "carol", "dave"];
const NET_NAME: &str = "demo";
const CHAIN_NAME: &str = "palisade-local-demo";
/// Pause between two checks, so that the output can be read. `--fast` skips it.
const READING_TIME: Duration = Duration::from_millis(800);

#[derive(Debug, Clone, Args)]
pub struct DemoCommand {
    /// Skip the pauses between the checks.
    #[arg(long)]
    pub fast: bool,
    /// Keep the testnet running afterwards.
    #[arg(long)]
    pub keep: bool,
    /// Maximum duration of the whole demo, such as `120s` or `5m`.
    #[arg(long, default_value = "120s")]
    pub timeout: String,
    /// Run jobs even if this sandbox layer is unavailable: cgroup, landlock-abi or namespaces. The
    /// last two are always allowed here.
    #[arg(long, value_name = "NAME")]
    pub allow_degraded: Vec<String>,
}

/// The result of one check.
#[derive(Debug, Clone, Serialize)]
struct Fact {
    name: &'static str,
    ok: bool,
    detail: String,
    data: Value,
}

/// The line that `--output jsonl` prints after each check.
#[derive(Serialize)]
struct FactEvent<'a> {
    data: &'a Value,
    detail: &'a str,
    event: &'static str,
    name: &'static str,
    ok: bool,
}

/// The report that `--output json` prints, with the schema `palisade.demo/1`.
#[derive(Debug, Clone, Serialize)]
struct DemoReport {
    schema: &'static str,
    ok: bool,
    facts: Vec<Fact>,
    api: Option<String>,
    chain_name: &'static str,
    chain_id: String,
    seed: u64,
    duration_s: f64,
    artefacts: String,
    kept: bool,
    error: Option<DemoError>,
}

#[derive(Debug, Clone, Serialize)]
struct DemoError {
    code: ErrorCode,
    detail: String,
    /// What to do about it, if there is better advice than to read the logs.
    #[serde(skip)]
    hint: Option<String>,
}

/// A successful check returns a one-line summary and the JSON data for the report.
type CheckResult = Result<(String, Value)>;
type Check = fn(&DemoNet) -> CheckResult;

fn holds(summary: String, data: impl Serialize) -> CheckResult {
    Ok((summary, serde_json::to_value(data)?))
}

/// Names and functions of the checks, in the order in which they run.
const FACTS: [(&str, Check); 10] = [
    ("validators_commit", commits::check),
    ("job_paid", paid::check),
    ("forged_proof_rejected", proof::check),
    ("intruder_refused", intruder::check),
    ("hostile_model_contained", hostile::check),
    ("crash_recovered", crash::check),
    ("wrong_result_slashed", wrong_result::check),
    ("flooder_banned", flood::check),
    ("supply_conserved", supply::check),
    ("audit_verified", audit::check),
];

impl DemoCommand {
    /// Runs all checks and prints the report.
    ///
    /// # Errors
    /// A [`Problem`] with exit code 4 if the testnet could not start, and 8 if a check failed,
    /// the time is over or the testnet could not be stopped.
    pub fn run(self, context: &Context) -> Result<()> {
        let clock = Stopwatch::start();
        let deadline = Deadline::after(parse_duration("--timeout", &self.timeout)?);
        let mut report = self.initial_report();
        match self.start(deadline, context) {
            Ok(demo) => {
                report.api = Some(demo.api().url().to_owned());
                report.chain_id.clone_from(&demo.net.plan.chain_id);
                self.run_checks(&demo, &mut report, context)?;
                if let Err(error) = self.stop_net(&demo) {
                    report.error.get_or_insert(demo_error(ErrorCode::DemoDown, &error));
                }
            }
            Err(error) => report.error = Some(demo_error(ErrorCode::DemoStart, &error)),
        }
        report.ok = report.error.is_none() && report.facts.iter().all(|fact| fact.ok);
        report.duration_s = clock.seconds();
        print(&report, context)?;
        to_result(&report)
    }

    fn initial_report(&self) -> DemoReport {
        let unchecked = |(name, _): &(&'static str, Check)| Fact {
            name,
            ok: false,
            detail: "not reached".into(),
            data: Value::Object(serde_json::Map::new()),
        };
        DemoReport {
            schema: "palisade.demo/1",
            ok: false,
            facts: FACTS.iter().map(unchecked).collect(),
            api: None,
            chain_name: CHAIN_NAME,
            chain_id: String::new(),
            seed: manifest().seed,
            duration_s: 0.0,
            artefacts: palisade_sdk::testnet::find(NET_NAME).display().to_string(),
            kept: self.keep,
            error: None,
        }
    }

    /// Creates a new testnet, starts the nodes and checks their sandbox.
    fn start(&self, deadline: Deadline, context: &Context) -> Result<DemoNet> {
        let dir = NetDir::of(NET_NAME)?;
        let net_lock = NetLock::acquire(&dir)?;
        palisade_node::run::parse_degradations(&self.allow_degraded)?;
        net_lock.remove_net()?;
        let manifest = manifest();
        let slot = AddressSlot::allocate(&dir)?;
        let setup = NetSetup {
            allow_degraded: &self.allow_degraded,
            ..NetSetup::local(NET_NAME, &dir, &manifest, slot.number())
        };
        let mut net = net_lock.create_net(&setup)?;
        // Release the address slot, because the supervisor locks it again when it starts.
        drop(slot);
        let lifetime = if self.keep { Lifetime::Detached } else { Lifetime::WithParent };
        let endpoints = net.start(lifetime)?;
        if let Some(warning) = crate::sandbox::check_or_stop(&net)? {
            context.progress(&warning);
        }
        DemoNet::new(net, &endpoints, deadline)
    }

    /// Runs the checks in order and stops after the first that fails.
    fn run_checks(&self, demo: &DemoNet, report: &mut DemoReport, context: &Context) -> Result<()> {
        let count = FACTS.len();
        for (index, (name, check)) in FACTS.iter().enumerate() {
            let clock = Stopwatch::start();
            let fact = match check(demo) {
                Ok((detail, data)) => Fact { name, ok: true, detail, data },
                Err(error) => {
                    let data = Value::Object(serde_json::Map::new());
                    Fact { name, ok: false, detail: error::describe(&error), data }
                }
            };
            print_fact(&fact, index + 1, count, &clock, context)?;
            let ok = fact.ok;
            let detail = fact.detail.clone();
            report.facts[index] = fact;
            if !ok {
                let code = if demo.deadline.passed() {
                    ErrorCode::DemoTimeout
                } else {
                    ErrorCode::DemoFalse
                };
                report.error =
                    Some(DemoError { code, detail: format!("{name}: {detail}"), hint: None });
                return Ok(());
            }
            if !self.fast && context.output == Output::Human {
                std::thread::sleep(READING_TIME);
            }
        }
        Ok(())
    }

    fn stop_net(&self, demo: &DemoNet) -> Result<()> {
        if self.keep { Ok(()) } else { demo.net.stop() }
    }
}

fn manifest() -> Manifest {
    let names: Vec<String> = VALIDATORS.iter().map(|name| (*name).to_owned()).collect();
    // `allow_unsafe` has no effect on the demo: it permits faults that a manifest declares, and
    // this one declares none. The checks inject their faults while the testnet runs.
    let mut manifest = Manifest { allow_unsafe: true, ..Manifest::of_names(&names, CHAIN_NAME) };
    // The demo waits for a slash, whose hold lasts two voting periods.
    let terms = [
        ("voting_blocks", 2),
        ("voting_ms", 1_500),
        ("slash_hold_blocks", 5),
        ("slash_hold_ms", 3_000),
    ];
    manifest.genesis.params.extend(terms.map(|(name, value)| (name.to_owned(), value.into())));
    manifest
}

/// An error of the testnet keeps its code and hint; any other gets `code`.
fn demo_error(code: ErrorCode, error: &anyhow::Error) -> DemoError {
    match error.downcast_ref::<Problem>() {
        Some(problem)
            if matches!(problem.code, ErrorCode::TestnetUnavailable | ErrorCode::TestnetConfig) =>
        {
            let hint = Some(problem.hint.clone());
            DemoError { code: problem.code, detail: error::describe(error), hint }
        }
        _ => DemoError { code, detail: format!("{error:#}"), hint: None },
    }
}

fn print_fact(
    fact: &Fact,
    number: usize,
    count: usize,
    clock: &Stopwatch,
    context: &Context,
) -> Result<()> {
    match context.output {
        Output::JsonLines => {
            let Fact { name, ok, detail, data } = fact;
            let event = FactEvent { data, detail, event: "fact", name, ok: *ok };
            print_data(&serde_json::to_string(&event)?)?;
        }
        Output::Human | Output::Json => {
            let mark = if fact.ok { "ok" } else { "FALSE" };
            let seconds = clock.seconds();
            context.progress(&format!(
                "[{number:>2}/{count}] {mark} {:<23} {seconds:>4.1} s  {}",
                fact.name, fact.detail
            ));
        }
    }
    Ok(())
}

fn print(report: &DemoReport, context: &Context) -> Result<()> {
    print_data(&match context.output {
        Output::Json => serde_json::to_string_pretty(report)?,
        Output::JsonLines => serde_json::to_string(report)?,
        // The testnet did not start, so nothing was checked. The error says why.
        Output::Human if report.api.is_none() => return Ok(()),
        Output::Human => {
            let held = report.facts.iter().filter(|fact| fact.ok).count();
            format!(
                "{held} of {} facts hold, {:.1} s; artefacts in {}",
                report.facts.len(),
                report.duration_s,
                report.artefacts
            )
        }
    })
}

/// Converts the error of a report into the error of the command, with its exit code.
fn to_result(report: &DemoReport) -> Result<()> {
    let Some(error) = &report.error else {
        return Ok(());
    };
    let exit = if report.api.is_some() { Exit::CheckFailed } else { Exit::Unavailable };
    let logs = || format!("the nodes' logs are in {}", report.artefacts);
    let hint = error.hint.clone().unwrap_or_else(logs);
    Err(Problem::new(error.code, &error.detail).hint(hint).exit(exit).into())
}
