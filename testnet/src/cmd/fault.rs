//! `testnet fault`: fault injection into a running testnet.
//!
//! The supervisor, the parent process of all nodes, is asked to kill, pause or restart nodes or to disturb
//! their network links. For the fault `byzantine`, a node is told through its admin socket to misbehave
//! according to a profile of [`crate::byzantine`].

use anyhow::Result;
use palisade_api::Problem;
use serde::Serialize;

use super::{parse_duration, print_document};
use crate::byzantine::PROFILE_NAMES;
use crate::cli::{Context, FaultArgs, FaultKind};
use crate::error;
use crate::expect::nearest;
use crate::files::NetDir;
use crate::net::Net;
use crate::plan::Isolation;
use crate::supervisor::{
    ControlRequest, LinkFault, NodeReport, NodeState, PoolProcessReport, ProcessFault,
};

#[derive(Serialize)]
struct FaultDocument<'a> {
    kind: FaultKind,
    nodes: &'a [NodeReport],
    pool_processes: &'a [PoolProcessReport],
    schema: &'static str,
}

#[derive(Serialize)]
struct ByzantineDocument<'a> {
    from_height: u64,
    node: &'a str,
    profile: Option<&'a str>,
    schema: &'static str,
}

pub(crate) fn fault(args: &FaultArgs, context: &Context) -> Result<()> {
    if let Some(profile) = &args.profile {
        return switch_profile(args, profile, context);
    }
    let net = Net::open(NetDir::of(&args.net_args.name)?)?;
    for name in &args.nodes {
        net.plan.check_process_name(name)?;
    }
    let request = fault_request(args, &net)?;
    let undo = match (&args.duration, request.undo()) {
        (None, _) => None,
        (Some(text), Some(undo)) => Some((parse_duration("--for", text)?, undo)),
        (Some(_), None) => {
            let detail = "--for: `resume`, `restart` and `heal` cannot be undone";
            return Err(error::config(detail, "leave out `--for`").into());
        }
    };
    if args.kind == FaultKind::Pause {
        check_pausable(&net, &args.nodes)?;
    }
    let mut reports = net.request(&request)?;
    if let Some((duration, undo)) = undo {
        std::thread::sleep(duration);
        reports = net.request(&undo)?;
    }
    let document = FaultDocument {
        kind: args.kind,
        nodes: &reports.nodes,
        pool_processes: &reports.pool_processes,
        schema: "palisade.testnet-fault/1",
    };
    print_document(context, &document, || {
        let row = |(name, state, restarts)| format!("{name:<8} {state:?}, {restarts} restarts");
        reports.processes().map(row).collect::<Vec<_>>().join("\n")
    })
}

/// The request to the supervisor that injects a fault.
fn fault_request(args: &FaultArgs, net: &Net) -> Result<ControlRequest, Problem> {
    let nodes = args.nodes.clone();
    if nodes.is_empty() && args.kind != FaultKind::Heal {
        let hint = format!("the nodes are {}", net.plan.names().join(", "));
        return Err(error::config("this fault needs a node name", hint));
    }
    let needs_by_option = matches!(args.kind, FaultKind::Delay | FaultKind::Loss);
    if args.by.is_some() != needs_by_option {
        let detail = "--by is required for `delay` and `loss`, and not allowed for other faults";
        return Err(error::config(detail, "write `--by 80ms` or `--by 5%`"));
    }
    let process_fault = |kind, nodes| Ok(ControlRequest::Fault { kind, nodes });
    let by = args.by.as_deref().unwrap_or_default();
    let fault = match args.kind {
        FaultKind::Kill => return process_fault(ProcessFault::Kill, nodes),
        FaultKind::Pause => return process_fault(ProcessFault::Pause, nodes),
        FaultKind::Resume => return process_fault(ProcessFault::Resume, nodes),
        FaultKind::Restart => return process_fault(ProcessFault::Restart, nodes),
        FaultKind::Disconnect => Ok(LinkFault::Disconnect),
        FaultKind::Partition => Ok(LinkFault::Partition),
        FaultKind::Delay => LinkFault::delay(by),
        FaultKind::Loss => LinkFault::loss(by),
        FaultKind::Heal => Ok(LinkFault::Heal),
        FaultKind::Byzantine => {
            return Err(error::config(
                "`byzantine` needs a profile",
                "write `--profile double-vote`",
            ));
        }
    };
    let fault = fault.map_err(|reason| {
        error::config(format!("--by: {reason}"), "write `--by 80ms` or `--by 5%`")
    })?;
    link_request(fault, nodes, net)
}

/// The request that injects a fault into the links of `nodes`, or of all nodes if it is empty.
fn link_request(
    fault: LinkFault,
    mut nodes: Vec<String>,
    net: &Net,
) -> Result<ControlRequest, Problem> {
    nodes.iter().try_for_each(|node| check_node_exists(net, node))?;
    if net.plan.mode != Isolation::Netns {
        let detail = format!("the nodes of `{}` share the host's network", net.plan.name);
        let hint = "link faults need `palisade testnet up --netns`, after `palisade testnet down`";
        return Err(error::unavailable(detail, hint));
    }
    let names = net.plan.names();
    if fault == LinkFault::Partition && names.iter().all(|name| nodes.contains(name)) {
        let hint = "name the nodes of one side only";
        return Err(error::config("partition: no node is left for the other side", hint));
    }
    if nodes.is_empty() {
        nodes = names;
    }
    Ok(ControlRequest::Links { fault, nodes })
}

fn switch_profile(args: &FaultArgs, profile: &str, context: &Context) -> Result<()> {
    let node = match args.nodes.as_slice() {
        [node] if matches!(args.kind, FaultKind::Byzantine) => node,
        _ => {
            let detail = "--profile is only for the fault `byzantine` of one node";
            return Err(
                error::config(detail, "write `byzantine dave --profile double-vote`").into()
            );
        }
    };
    if PROFILE_NAMES.is_empty() {
        return Err(error::needs_byzantine_feature("`testnet fault byzantine`").into());
    }
    let from_height = args.from_height;
    let net = Net::open(NetDir::of(&args.net_args.name)?)?;
    check_node_exists(&net, node)?;
    let new_profile = (profile != "off").then_some(profile);
    if new_profile.is_some_and(|profile| !PROFILE_NAMES.contains(&profile)) {
        let suggestion = nearest(profile, PROFILE_NAMES.iter().copied())
            .map_or_else(String::new, |n| format!(" Did you mean `{n}`?"));
        let hint = format!("use one of {} or off", PROFILE_NAMES.join(", "));
        let detail = format!("no profile `{profile}`.{suggestion}");
        return Err(error::config(detail, hint).into());
    }
    // Fail here if the testnet is not running.
    net.nodes()?;
    if new_profile.is_some() {
        // Expectations about honest nodes exclude this node from now on, even after `off`.
        net.add_byzantine_node(node)?;
    }
    crate::admin::set_byzantine(&net.dir.home(node), new_profile, from_height)?;
    let schema = "palisade.testnet-byzantine/1";
    let document = ByzantineDocument { from_height, node, profile: new_profile, schema };
    print_document(context, &document, || {
        format!("{node}: {}", new_profile.unwrap_or("honest again"))
    })
}

/// Returns an error if one of the nodes has no process, which the supervisor would silently skip.
fn check_pausable(net: &Net, nodes: &[String]) -> Result<()> {
    let reports = net.request(&ControlRequest::Status)?;
    let ended = reports.processes().find(|(name, state, _)| {
        nodes.contains(name) && !matches!(state, NodeState::Running | NodeState::Paused)
    });
    let Some((name, state, _)) = ended else {
        return Ok(());
    };
    let detail = format!("{name} has no process to pause: {}", state.name());
    let hint = format!("`palisade testnet fault resume {name}` starts it");
    Err(error::unavailable(detail, hint).into())
}

fn check_node_exists(net: &Net, node: &str) -> Result<(), Problem> {
    if net.plan.node(node).is_some() {
        return Ok(());
    }
    let hint = format!("the nodes are {}", net.plan.names().join(", "));
    Err(error::not_found(format!("no node `{node}`"), hint))
}
