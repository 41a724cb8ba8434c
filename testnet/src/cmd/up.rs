//! `testnet up`: creates or resumes a testnet and starts whichever of its processes do not run.

use std::net::TcpListener;
use std::time::Duration;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem};
use palisade_clock::{Stopwatch, poll};
use palisade_protocol::digest::Address;
use palisade_protocol::genesis::{Genesis, is_local_name};
use palisade_protocol::units::Amount;
use palisade_terminal::{COMMAND, DIM, GOOD, Task, Text};

use super::files::exports;
use super::foreground::{StopRequests, print_jobs};
use super::list::supervised_folders;
use super::{manifest_of, print_document};
use crate::address_slot::{AddressSlot, SLOTS};
use crate::cli::{Context, DEFAULT_NODES, Output, UpArgs};
use crate::error;
use crate::example;
use crate::files::{Endpoints, NetDir};
use crate::manifest::{Manifest, default_names};
use crate::monitoring::{write_prometheus_config, write_targets};
use crate::net::{Lifetime, Net};
use crate::net_lock::NetLock;
use crate::net_namespace::NetNamespace;
use crate::plan::{Isolation, Listeners};
use crate::relocation::update_addresses;
use crate::sandbox;
use crate::setup::NetSetup;
use crate::supervisor::{
    API_PORT, ControlRequest, GATEWAY_PORT, GatewayToken, NodeState, ProcessFault,
};
use crate::terminal::print_styled;

/// `testnet up` warns about more nodes than this, because they can overload a machine with two cores.
const NODES_WARN_ABOVE: usize = 7;
/// How long to wait for a supervisor that another command has started to become ready, or to end.
const SUPERVISOR_TIMEOUT: Duration = Duration::from_secs(10);
/// Empty blocks are nearly all that an idle testnet writes to the disk.
const IDLE_BLOCK_TIME: &str = "30s";
/// What the banner suggests to run if the testnet was started without `--example`.
const TEXT_JOB: &str =
    "distilbert/distilbert-base-uncased-finetuned-sst-2-english \"Terrible service, never again.\"";

pub(crate) fn run(args: &UpArgs, context: &Context) -> Result<()> {
    let clock = Stopwatch::start();
    let request = UpRequest::read(args)?;
    let net_lock = NetLock::acquire(&request.dir)?;
    let mut net = prepare(&request, &net_lock, context)?;
    let was_running = net.supervisor()?.is_some();
    let endpoints = if was_running {
        resume_processes(&net, context)?
    } else {
        net.start(if args.detach { Lifetime::Detached } else { Lifetime::WithParent })?
    };
    let warning = if was_running { sandbox::check(&net) } else { sandbox::check_or_stop(&net) }?;
    drop(net_lock);
    if let Some(warning) = warning {
        context.progress(&warning);
    }
    if let Some(ip) = net.plan.listeners.ip.filter(|ip| !ip.is_loopback()) {
        context.progress(&format!(
            "warning: listening on {ip}. Whoever reaches it can run models on this machine and read \
             the results of jobs."
        ));
    }
    if args.example {
        let _task = Task::new(format!("listing {}", example::LISTING));
        example::publish(&endpoints.api, &net.dir).map_err(|error| {
            match error.downcast_ref::<Problem>().map(|problem| &problem.code) {
                Some(ErrorCode::ListingTaken) => {
                    let state =
                        if args.detach || was_running { "is running" } else { "stops again" };
                    example_name_taken(&args.net_args.name, state).into()
                }
                _ => error,
            }
        })?;
    }
    if args.monitoring {
        let command = write_prometheus_config(&net.dir, &endpoints)?;
        context.progress(&format!("to monitor the testnet: {command}"));
    }
    // Updates the scrape targets if this or an earlier `up --monitoring` configured Prometheus.
    write_targets(&net.dir, &endpoints)?;
    // Whoever has read the addresses may submit a job or send a signal at once.
    let stop = (!args.detach).then(StopRequests::on_signals).transpose()?;
    if context.output == Output::Human {
        if !args.detach {
            print_jobs(&endpoints)?;
        }
        let state = if was_running {
            "already running".to_owned()
        } else {
            format!("ready after {:.1} s", clock.seconds())
        };
        print_styled(&banner(args, net.plan.listeners, &endpoints, &state))?;
    } else {
        print_document(context, &endpoints, String::new)?;
    }
    let Some(stop) = stop else { return Ok(()) };
    if args.temporary {
        stop.also_on_end_of_stdin();
    }
    stop.wait(&net, endpoints.supervisor_pid)?;
    if args.temporary && net.dir.path().exists() && net.supervisor()?.is_none() {
        NetLock::acquire(&net.dir)?.remove_net()?;
        palisade_sdk::forget_chain(&net.plan.chain_id.parse()?);
    }
    context.progress(&format!("testnet {} stopped", args.net_args.name));
    Ok(())
}

/// The testnet `name` has another model under the example's name. `state` says whether it goes on running.
fn example_name_taken(name: &str, state: &str) -> Problem {
    let detail = format!(
        "testnet {name} {state}, without the example, because it lists another model as {}",
        example::LISTING
    );
    let hint = format!(
        "To use that model, leave out --example. To get the example, add --fresh, which deletes the \
         testnet's chain and records. `palisade testnet down{}` stops a running testnet.",
        name_option("--name", name)
    );
    Problem::new(ErrorCode::ListingTaken, detail).hint(hint)
}

fn resume_processes(net: &Net, context: &Context) -> Result<Endpoints> {
    let status = net.request(&ControlRequest::Status)?;
    for (name, ..) in
        status.processes().filter(|(_, state, _)| state.has_ended() || *state == NodeState::Paused)
    {
        context.progress(&format!("resuming {name}"));
        net.request(&ControlRequest::Fault {
            kind: ProcessFault::Resume,
            nodes: vec![name.clone()],
        })?;
    }
    poll(SUPERVISOR_TIMEOUT, || net.dir.endpoints().ok()).map_or_else(|| net.dir.endpoints(), Ok)
}

/// The validated arguments. They are checked completely before any file is changed.
struct UpRequest<'a> {
    args: &'a UpArgs,
    dir: NetDir,
    manifest: Manifest,
    fund: Vec<(Address, Amount)>,
}

impl<'a> UpRequest<'a> {
    fn read(args: &'a UpArgs) -> Result<Self> {
        let fund = args.fund.iter().map(|text| parse_funding(text));
        let name = &args.net_args.name;
        let mut request = Self {
            args,
            dir: if args.temporary { NetDir::here(name) } else { NetDir::of(name) }?,
            manifest: manifest(args)?,
            fund: fund.collect::<Result<_>>()?,
        };
        if args.netns {
            request.manifest.mode = Isolation::Netns;
        }
        request.manifest.doppelganger_check |= args.doppelganger_check;
        if args.temporary && args.file.is_none() {
            // Testnets that start in the same millisecond would otherwise have the same chain id.
            request.manifest.seed = std::process::id().into();
        }
        if let Some(ip) = args.listen {
            TcpListener::bind((ip, 0)).map_err(|error| {
                let hint = "name an address of this machine, or 0.0.0.0 for all of them";
                error::config(format!("--listen {ip}: {error}"), hint)
            })?;
        }
        Ok(request)
    }

    /// The listeners that the options ask for, and otherwise those of `base`.
    fn listeners(&self, base: Listeners) -> Listeners {
        let args = self.args;
        let any_port = self.args.temporary.then_some(0);
        Listeners {
            ip: args.listen.or(base.ip),
            api_port: args.api_port.or(base.api_port).or(any_port),
            metrics_port: args.metrics_port.or(base.metrics_port).or(any_port),
            gateway_port: args.gateway_port.or(base.gateway_port).or(any_port),
            has_gateway: !args.no_gateway && (base.has_gateway || args.gateway_port.is_some()),
        }
    }

    /// Whether the existing testnet was created with this manifest and these funds.
    fn matches_genesis(&self) -> bool {
        let read = |name| std::fs::read_to_string(self.dir.file(name)).unwrap_or_default();
        let has_funds = |genesis: Genesis| {
            let funded = || genesis.accounts.iter().map(|it| (it.address, it.balance));
            self.fund.iter().all(|wanted| funded().any(|found| found == *wanted))
        };
        Manifest::parse(&read("manifest.toml")).is_ok_and(|found| found == self.manifest)
            && Genesis::parse(read("genesis.toml").as_bytes()).is_ok_and(has_funds)
    }

    fn setup(&self, slot: u8) -> NetSetup<'_> {
        let name = &self.args.net_args.name;
        NetSetup {
            fund: &self.fund,
            allow_degraded: &self.args.allow_degraded,
            listeners: self.listeners(Listeners { has_gateway: true, ..Listeners::default() }),
            ..NetSetup::local(name, &self.dir, &self.manifest, slot)
        }
    }
}

/// Opens the existing testnet, or creates a new one.
fn prepare(request: &UpRequest<'_>, net_lock: &NetLock, context: &Context) -> Result<Net> {
    if !request.args.fresh && request.dir.file("plan.json").exists() {
        return resume(request, context);
    }
    // Validate the setup before any file is changed. Any address slot will do for that.
    request.setup(*SLOTS.start()).check()?;
    // Applications keep their settings when the chain is replaced.
    let token = GatewayToken::read(&request.dir);
    if request.args.fresh {
        net_lock.remove_net()?;
    }
    // A testnet whose folder has just been deleted may still have the usual ports.
    let folder =
        palisade_fs::parent_dir(request.dir.path()).canonicalize()?.join(request.dir.name());
    poll(SUPERVISOR_TIMEOUT, || supervised_folders().all(|other| other != folder).then_some(()));
    if net_lock.has_only_leftovers() {
        net_lock.remove_net()?;
    }
    net_lock.require_empty()?;
    let nodes = request.manifest.node.len();
    if nodes > NODES_WARN_ABOVE {
        let block_ms = request.manifest.params()?.block_interval_ms.0;
        context.progress(&format!(
            "{nodes} nodes with a block every {block_ms} ms: if this machine cannot keep up, raise the \
             block time"
        ));
    }
    context.progress(&format!("new testnet in {}", request.dir.path().display()));
    let slot = AddressSlot::allocate(&request.dir)?;
    let net = net_lock.create_net(&request.setup(slot.number()))?;
    token.map(|token| token.save(&net.dir)).transpose()?;
    Ok(net)
}

/// Opens an existing testnet, and rejects options that would need a new one. A running testnet is
/// stopped if the options ask for other addresses. A stopped one forgets the addresses of its last
/// start, whereas `--netns` stays in effect.
fn resume(request: &UpRequest<'_>, context: &Context) -> Result<Net> {
    let UpRequest { args, dir, .. } = request;
    if args.temporary {
        let detail = format!("--temporary: {} exists, and would be deleted", dir.path().display());
        return Err(error::config(detail, "use an empty folder, or another --name").into());
    }
    let mut net = Net::open(dir.clone())?;
    // An explicit `--nodes 4` looks the same as the default, so it does not count as a change.
    let changes_nodes = args.nodes != DEFAULT_NODES && args.nodes != net.plan.nodes.len();
    let describes_genesis = args.file.is_some()
        || args.block_time.is_some()
        || args.idle_block_time.is_some()
        || args.access.is_some()
        || !args.fund.is_empty();
    let changes_genesis = describes_genesis && !request.matches_genesis();
    let changes_workers = args.workers.is_some_and(|count| {
        let mut pools = net.plan.nodes.iter().map(|node| node.pool.as_ref());
        pools.any(|pool| pool.is_none_or(|pool| pool.workers.len() != usize::from(count)))
    });
    if changes_nodes || changes_workers || changes_genesis || !args.allow_degraded.is_empty() {
        let detail = format!(
            "testnet `{}` exists, and these options apply only to a new one",
            args.net_args.name
        );
        return Err(error::config(detail, "`--fresh` replaces the testnet").into());
    }
    let before = net.plan.clone();
    if args.netns {
        NetNamespace::check_permission()?;
        net.plan.mode = Isolation::Netns;
    }
    if net.supervisor()?.is_some() {
        net.plan.listeners = request.listeners(before.listeners);
        if net.plan == before {
            return Ok(net);
        }
        context.progress("restarting the testnet with the new options");
        net.stop()?;
    } else {
        context.progress(&format!("resuming testnet in {}", dir.path().display()));
        // The gateway pays from a development account, which only local chains have.
        let has_gateway = is_local_name(&net.plan.chain_name);
        net.plan.listeners = request.listeners(Listeners { has_gateway, ..Listeners::default() });
    }
    update_addresses(&mut net)?;
    Ok(net)
}

/// Reads the manifest from `--file`, or builds one from the other options.
fn manifest(args: &UpArgs) -> Result<Manifest> {
    if let Some(path) = &args.file {
        return read_manifest(path);
    }
    let mut manifest = manifest_of(&default_names(args.nodes)?, "palisade-local-1", args.workers)?;
    manifest.access = args.access.unwrap_or_default();
    let busy = args.block_time.as_deref();
    let idle = args.idle_block_time.as_deref().or(busy).unwrap_or(IDLE_BLOCK_TIME);
    for (key, time) in [("block_time", busy), ("idle_block_time", Some(idle))] {
        let Some(time) = time else { continue };
        manifest.genesis.params.insert(key.to_owned(), time.into());
        manifest.params().map_err(|error| {
            let option = format!("--{}", key.replace('_', "-"));
            let hint = format!("use a duration, as in `{option} 500ms`");
            error::config(format!("{option}: {error}"), hint)
        })?;
    }
    Ok(manifest)
}

/// Reads a manifest file.
///
/// # Errors
/// If the file cannot be read or is invalid, or needs byzantine profiles that this build lacks.
fn read_manifest(path: &std::path::Path) -> Result<Manifest> {
    let text = std::fs::read_to_string(path).map_err(|error| {
        let detail = format!("{}: {error}", path.display());
        match error.kind() {
            // The file exists, but is not UTF-8 text.
            std::io::ErrorKind::InvalidData => {
                error::config(detail, "a manifest is TOML: docs/reference/manifest.md")
            }
            _ => error::not_found(detail, "check the path of the manifest file"),
        }
    })?;
    let manifest = Manifest::parse(&text).map_err(|error| {
        let detail = format!("{}: {error}", path.display());
        error::config(detail, "docs/reference/manifest.md lists the keys")
    })?;
    let has_byzantine_node = manifest.node.values().any(|node| !node.byzantine.is_empty());
    if has_byzantine_node && crate::byzantine::PROFILE_NAMES.is_empty() {
        return Err(error::needs_byzantine_feature("this manifest").into());
    }
    Ok(manifest)
}

fn parse_funding(text: &str) -> Result<(Address, Amount)> {
    let parsed = text
        .split_once(':')
        .and_then(|(address, pal)| Some((address.parse().ok()?, Amount::pal(pal.parse().ok()?))));
    parsed.ok_or_else(|| {
        let detail = format!("--fund: `{text}` is not ADDRESS:AMOUNT");
        error::config(detail, "use whole PAL, as in pal1…:1000").into()
    })
}

/// The option with which a command selects the testnet `name`. The default one needs none.
fn name_option(flag: &str, name: &str) -> String {
    if name == "default" { String::new() } else { format!(" {flag} {name}") }
}

/// A line about the port of `url`, if the user has chosen none and it is not the usual one.
fn port_note(chosen: Option<u16>, usual: u16, url: &str) -> Option<String> {
    let (_, port) = url.rsplit_once(':')?;
    (chosen.is_none() && port != usual.to_string())
        .then(|| format!("Port {usual} was taken, so the testnet uses {port} instead.\n"))
}

fn banner(args: &UpArgs, listeners: Listeners, endpoints: &Endpoints, state: &str) -> Text {
    let name = &args.net_args.name;
    let option = |flag| name_option(flag, name);
    let api_note = port_note(listeners.api_port, API_PORT, &endpoints.api);
    let gateway_note = (endpoints.gateway.as_ref())
        .and_then(|gateway| port_note(listeners.gateway_port, GATEWAY_PORT, &gateway.url));
    let mut text = Text::default()
        .styled(GOOD, format!("Testnet {name} is {state}."))
        .plain(" Its keys are public: use it only for development.\n")
        .plain(api_note.into_iter().chain(gateway_note).collect::<String>())
        .plain(format!("\n  explorer  {}", endpoints.api))
        .plain(format!("\n  verify    {}/verify", endpoints.api));
    if let Some(gateway) = &endpoints.gateway {
        text = text
            .plain(format!("\n  register  {}/register", gateway.url))
            .plain(format!("\n  gateway   {}\n\nFor OpenAI's clients:\n  ", gateway.url))
            .styled(COMMAND, exports(gateway).join("\n  "));
    }
    let last_line = if args.detach {
        format!("`palisade testnet down{}` stops it.", option("--name"))
    } else {
        "Jobs appear below. Ctrl-C stops the testnet.".to_owned()
    };
    let job = if args.example {
        format!("{} '{}'", example::LISTING, example::APPLICATION)
    } else {
        TEXT_JOB.to_owned()
    };
    text.plain(if args.detach { "\n\nNext:\n  " } else { "\n\nNext, in another terminal:\n  " })
        .styled(COMMAND, format!("palisade run{} {job}", option("--net")))
        .plain("\n\n")
        .styled(DIM, &last_line)
}
