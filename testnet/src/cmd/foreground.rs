//! What `testnet up` does without `--detach`: it prints a line for each job until it is told to stop.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::events::{EventFields, JobEvent};
use palisade_api::jobs::{JobStatus, SeatState};
use palisade_api::phases::format_seconds;
use palisade_api::printable;
use palisade_clock::poll;
use palisade_models::ModelStore;
use palisade_protocol::digest::{Digest, JobId};
use palisade_sdk::Transport;
use palisade_terminal::{BAD, GOOD, Text, note};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::files::Endpoints;
use crate::net::{Net, connect};
use crate::supervisor::ControlRequest;

/// Time between two looks at the processes, and before another node is asked for events.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the record of a job may lag behind its event.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// Requests to stop the testnet.
pub(super) struct StopRequests(Sender<()>, Receiver<()>);

impl StopRequests {
    /// From now on, SIGINT and SIGTERM stop the testnet instead of ending this process.
    pub(super) fn on_signals() -> Result<Self> {
        let (sender, receiver) = channel();
        let mut signals = Signals::new([SIGINT, SIGTERM])?;
        let for_thread = sender.clone();
        std::thread::spawn(move || signals.forever().try_for_each(|_| for_thread.send(())));
        Ok(Self(sender, receiver))
    }

    /// The system closes a pipe however its writer ends, even by SIGKILL.
    pub(super) fn also_on_end_of_stdin(&self) {
        let sender = self.0.clone();
        std::thread::spawn(move || {
            drop(io::copy(&mut io::stdin(), &mut io::sink()));
            sender.send(())
        });
    }

    /// Reports the processes that end, until the testnet is stopped by a request or by other means.
    pub(super) fn wait(&self, net: &Net, supervisor_pid: u32) -> Result<()> {
        let mut reported = BTreeSet::new();
        loop {
            let is_requested = self.1.recv_timeout(INTERVAL).is_ok();
            // Another command may have started the testnet again, and then it is not ours to stop.
            if net.supervisor()? != Some(supervisor_pid) {
                return Ok(());
            }
            if is_requested {
                return net.stop();
            }
            let status = net.request(&ControlRequest::Status).unwrap_or_default();
            for (name, state, restarts) in status.processes() {
                if state.has_ended() && reported.insert((name.clone(), restarts)) {
                    let state = state.name();
                    note(&format!(
                        "warning: {name} is {state}; see `palisade testnet logs {name}`"
                    ));
                }
            }
        }
    }
}

/// Prints a line for each job that ends from now on, on a thread that waits for the events of a node.
pub(super) fn print_jobs(endpoints: &Endpoints) -> Result<()> {
    // Clients prefer the first node, so this leaves its rate limits to them.
    let running = endpoints.nodes.iter().rev().filter(|node| node.pid.is_some());
    let nodes: Vec<Transport> = running.map(|node| connect(&node.api)).collect::<Result<_, _>>()?;
    let height = nodes.iter().filter_map(|node| Some(node.status().ok()?.height)).max();
    let mut last = (height.unwrap_or_default(), u32::MAX);
    let mut model_names = BTreeMap::new();
    std::thread::spawn(move || {
        for node in nodes.iter().cycle() {
            for event in node.events("topics=jobs", last).into_iter().flatten().flatten() {
                last = (event.height, event.index);
                if let Some(id) = decided_job(&event.fields) {
                    drop(palisade_terminal::print(&job_line(node, id, &mut model_names)));
                }
            }
            std::thread::sleep(INTERVAL);
        }
    });
    Ok(())
}

const fn decided_job(event: &EventFields) -> Option<&JobId> {
    match event {
        EventFields::Jobs(
            JobEvent::Final { job, .. }
            | JobEvent::Failed { job, .. }
            | JobEvent::Cancelled { job, .. }
            | JobEvent::Expired { job, .. }
            | JobEvent::Displaced { job, .. },
        ) => Some(job),
        _ => None,
    }
}

fn job_line(node: &Transport, id: &JobId, model_names: &mut BTreeMap<Digest, String>) -> Text {
    let id = id.to_string();
    let line = Text::default().plain(format!("job {id:.12} "));
    let Some(job) = poll(RECORD_TIMEOUT, || node.job(&id).ok().filter(|job| job.cost.is_some()))
    else {
        return line.plain("ended");
    };
    if !model_names.contains_key(&job.model_root) {
        let models = node.models().into_iter().flatten();
        model_names.extend(models.map(|model| (model.root, printable(&model.name))));
        // The name under which the user has imported a model is the more familiar one.
        model_names.extend(ModelStore::of_user().list().into_iter().map(|it| (it.root, it.name)));
    }
    let attested = job.seats.iter().filter(|seat| seat.state == SeatState::Attested);
    let hosts: Vec<&str> = attested.filter_map(|seat| seat.moniker.as_deref()).collect();
    let facts = [
        job.reason.map(|reason| reason.meaning().to_owned()),
        model_names.get(&job.model_root).cloned(),
        job.phases.map(|phases| format_seconds(phases.total_ms())),
        job.cost.map(|cost| format_pal(cost.0)),
        (!hosts.is_empty()).then(|| format!("signed by {}", hosts.join(", "))),
    ];
    let style = if job.status == JobStatus::Succeeded { GOOD } else { BAD };
    let line = line.styled(style, job.status.to_string());
    facts.iter().flatten().fold(line, |line, fact| line.plain(" · ").plain(fact))
}
