//! Host checks of `palisade node check`: processor, engine, ports, file descriptors, clock, disk and memory.
//! They also work before the node's home directory exists.

use std::io;
use std::net::{TcpListener, UdpSocket};
use std::path::{Path, PathBuf};

use nix::sys::resource::{Resource, getrlimit};
use palisade_api::status::Status;
use palisade_executor::{EngineStatus, Runner};
use palisade_home::Home;
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::{CONFORMANCE_DIGEST, required_digest};
use palisade_protocol::params::Params;
use palisade_sandbox::{CancelToken, Degradation, Sandbox, SandboxConfig};
use palisade_storage::blobs::{capacity_for_models, store_capacity};
use palisade_storage::disk;

use super::{CheckRow, DoctorVerdict};
use crate::config::values::{Size, parse_multiaddr};
use crate::config::{Config, NodeRole, StorageSection};
use crate::port_holder::PortProtocol;
use crate::run::describe_port_owner;

/// Minimum limit of open files. With fewer, a node may have to reject peers.
const DESCRIPTORS_MIN: u64 = 4_096;
/// Minimum share of the data volume that must be free for a deployment.
const FREE_PERCENT_MIN: u64 = 20;
/// Files that exist while a time daemon is running, with the text to print.
const TIME_DAEMON_FILES: [(&str, &str); 4] = [
    ("/run/systemd/timesync/synchronized", "systemd-timesyncd has synchronised"),
    ("/run/chrony/chronyd.pid", "chronyd runs"),
    ("/run/ntpd.pid", "ntpd runs"),
    ("/run/openntpd.pid", "openntpd runs"),
];

/// All rows about this machine.
pub fn rows(home: &Home, config: &Config) -> Vec<CheckRow> {
    let runs_models = config.workers.is_none();
    let mut rows = Vec::from_iter(runs_models.then(processor));
    rows.extend(ports(home, config));
    rows.extend([descriptors(), clock(), disk(&home.data_dir(), config.storage.reserve)]);
    let expiries = crate::certificates::expiries(home, &config.api);
    rows.extend(expiries.iter().map(super::certificates::row));
    if let Some(chain) = home.chain().ok().filter(|_| config.node.role == NodeRole::Validator) {
        rows.push(registry(&home.data_dir(), &config.storage, &chain.genesis.params));
        rows.extend(runs_models.then(|| memory(config, &chain.genesis.params)));
    }
    rows
}

/// Whether a running node has the hashes of all earlier blocks.
pub fn history(status: &Status) -> CheckRow {
    let (verdict, found) = match status.missing_tiles {
        0 => (DoctorVerdict::Pass, "no tile is known to be missing".to_owned()),
        missing => (DoctorVerdict::Degraded, format!("missing tiles: {missing}")),
    };
    let needed = "all tiles, to give the paths of old proofs";
    let remedy =
        "the node fetches them from its peers; if the number stays, see docs/operations/history.md";
    CheckRow::new("history", verdict, found, (needed, remedy))
}

/// Whether a running node has the statements that audits need; `None` if its release does not tell.
pub fn statements(status: &Status) -> Option<CheckRow> {
    let (verdict, found) = match status.missing_statement_blocks? {
        0 => (DoctorVerdict::Pass, "none is known to be missing".to_owned()),
        missing => (DoctorVerdict::Degraded, format!("blocks without their statements: {missing}")),
    };
    let needed = "all within storage.statement_retention, to serve audits";
    let remedy = "the node fetches them from its peers; if the number stays, see docs/operations/history.md#fill-a-gap";
    Some(CheckRow::new("statements", verdict, found, (needed, remedy)))
}

fn processor() -> CheckRow {
    let supported = palisade_runner::check_cpu_features();
    let verdict = DoctorVerdict::of(supported.is_ok());
    let found = supported.map_or_else(|error| error.to_string(), |()| "can run models".to_owned());
    let needed = "ARM64, or x86-64 with AVX2 and FMA";
    let remedy = "use another processor; on this one, the node can vote but not run jobs";
    CheckRow::new("processor", verdict, found, (needed, remedy))
}

/// Runs the conformance vectors in the sandbox, as a validator does. Their digest must be the one that
/// the running node says is `required`, or else that of the home's genesis or of this release.
pub fn conformance(home: &Home, required: Option<Digest>, sandbox: SandboxConfig) -> CheckRow {
    let expected = required
        .or_else(|| Some(crate::home::likely_conformance(&home.chain().ok()?)))
        .map_or(CONFORMANCE_DIGEST, required_digest);
    let check = |settings| -> anyhow::Result<EngineStatus> {
        let runner = open_runner(settings)?;
        Ok(EngineStatus::of(runner.run_vectors(0, &CancelToken::new()?), &expected))
    };
    let status =
        check(sandbox).unwrap_or_else(|error| EngineStatus::SandboxFailed(error.to_string()));
    let needed = "the same results as all other validators, or the node takes no seats";
    let remedy = "run the release of the chain's protocol; if it is this one, use another host";
    let verdict = DoctorVerdict::of(status == EngineStatus::Conforming);
    CheckRow::new("conformance", verdict, status.to_string(), (needed, remedy))
}

/// Measures the host's time per fuel, as a validator and a worker do before they take seats. `None` if the
/// sandbox or the processor cannot run models, which other rows report.
pub fn speed(sandbox: SandboxConfig) -> Option<CheckRow> {
    let speed = open_runner(sandbox).ok()?.measure_speed(0, &CancelToken::new().ok()?).ok()?;
    let needed = "jobs end within their time limits, or the host takes no seats";
    let remedy = "use a faster processor, without emulation";
    Some(CheckRow::new(
        "speed",
        DoctorVerdict::of(speed.is_enough()),
        speed.to_string(),
        (needed, remedy),
    ))
}

fn open_runner(mut settings: SandboxConfig) -> anyhow::Result<Runner> {
    // Missing layers have rows of their own, and do not change a result.
    settings.allow_degraded = Degradation::ALL.to_vec();
    Ok(Runner::new(Sandbox::open(settings)?.0)?)
}

/// Checks that the node can follow an upgrade that is coming, or for which it has stopped. `status` is that of
/// the running node.
pub fn upgrade(home: &Home, status: Option<Status>) -> Option<CheckRow> {
    let (verdict, found) =
        match (crate::run::HaltFile::read(home).and_then(|halt| halt.upgrade), status) {
            (Some(upgrade), _) => (
                DoctorVerdict::of(upgrade.protocol <= palisade_ledger::PROTOCOL_VERSION),
                format!("the node has stopped for {upgrade}"),
            ),
            (None, status) => {
                let governance = status?.governance;
                let upgrade = governance.upgrade?;
                if governance.upgrade_unprepared {
                    (DoctorVerdict::Degraded, format!("not prepared for {upgrade}"))
                } else {
                    (DoctorVerdict::Pass, format!("prepared for {upgrade}"))
                }
            }
        };
    let needed = "the new binary, or the node stops before that height";
    let remedy = "palisade node upgrade FILE";
    Some(CheckRow::new("upgrade", verdict, found, (needed, remedy)))
}

/// Checks the ports of API, metrics and peers. Two conflicts go unnoticed until the node fails to
/// bind the port: one on `api.admin_listen`, which is not checked, and one while this home's node
/// seems to run, because a used port is then assumed to be the node's.
fn ports(home: &Home, config: &Config) -> Vec<CheckRow> {
    // A node writes this file when it starts and removes it when it stops. A crash leaves it.
    let node_runs = home.api_file().exists();
    let mut rows = Vec::new();
    let listeners = [("port api", config.api.listen), ("port metrics", config.metrics.listen)];
    for (check, address) in listeners {
        rows.push(port(check, &address.to_string(), TcpListener::bind(address).err(), node_runs));
    }
    for text in &config.net.listen {
        let Some((address, transport)) = parse_multiaddr(text) else {
            let needed = "/ip4/A.B.C.D/udp/PORT/quic-v1 or …/tcp/PORT";
            let remedy = "palisade node check --config-only";
            rows.push(CheckRow::new("port peers", DoctorVerdict::Fail, text, (needed, remedy)));
            continue;
        };
        let bind_error = match transport {
            PortProtocol::Udp => UdpSocket::bind(address).err(),
            PortProtocol::Tcp => TcpListener::bind(address).err(),
        };
        rows.push(port("port peers", text, bind_error, node_runs));
    }
    rows
}

fn port(check: &str, address: &str, bind_error: Option<io::Error>, node_runs: bool) -> CheckRow {
    let needed = "an address of this host with a free port";
    let remedy = "end the process that uses it (ss -lnp), or change node.toml";
    match bind_error {
        None => CheckRow::new(
            check,
            DoctorVerdict::Pass,
            format!("{address} is free"),
            (needed, remedy),
        ),
        Some(error) if node_runs && error.kind() == io::ErrorKind::AddrInUse => {
            let found = format!("{address} is in use, and this home's node is running");
            CheckRow::new(check, DoctorVerdict::Pass, found, (needed, remedy))
        }
        Some(error) => {
            let reason = describe_port_owner(address, &error).unwrap_or_else(|| error.to_string());
            CheckRow::new(
                check,
                DoctorVerdict::Fail,
                format!("{address}: {reason}"),
                (needed, remedy),
            )
        }
    }
}

/// Checks the hard limit of open files, to which a node raises its own.
pub(super) fn descriptors() -> CheckRow {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or_default();
    let needed = "4096 open files";
    let remedy = "LimitNOFILE=65536 in the unit, or ulimit -n 65536";
    CheckRow::new(
        "descriptors",
        DoctorVerdict::of(hard >= DESCRIPTORS_MIN),
        format!("up to {hard}"),
        (needed, remedy),
    )
}

/// Checks for a running time daemon. On a running node, `palisade status` compares its clock with
/// those of the validators.
pub(super) fn clock() -> CheckRow {
    let running = TIME_DAEMON_FILES.iter().find(|(path, _)| Path::new(path).exists());
    let needed = "within 250 ms of true time";
    let remedy =
        "run chrony or systemd-timesyncd; `palisade status --why` compares with the validators";
    match running {
        Some((_, found)) => CheckRow::new("clock", DoctorVerdict::Pass, *found, (needed, remedy)),
        None => {
            CheckRow::new("clock", DoctorVerdict::Degraded, "no time daemon runs", (needed, remedy))
        }
    }
}

/// The directory, or its nearest ancestor that exists.
fn nearest_existing(path: &Path) -> PathBuf {
    let found = path.ancestors().find(|ancestor| ancestor.exists());
    found.unwrap_or(Path::new("/")).to_owned()
}

fn disk(data: &Path, reserve: Size) -> CheckRow {
    let free = disk::space(&nearest_existing(data)).map_or(0, |space| space.free.0);
    let needed = format!("{reserve} free, or the node takes no jobs");
    let remedy = "free space on the volume of the home, or lower storage.reserve in node.toml";
    let found = format!("{} MiB free at {}", free >> 20, data.display());
    CheckRow::new("disk", DoctorVerdict::of(free >= reserve.0), found, (&needed, remedy))
}

/// Whether a validator has memory for the longest model that the chain allows.
fn memory(config: &Config, params: &Params) -> CheckRow {
    let capacity = config.sandbox.resources().capacity;
    let allowed = params.model_bytes_max;
    let longest = capacity.model_bytes_max(params).min(allowed);
    let verdict = if longest == allowed { DoctorVerdict::Pass } else { DoctorVerdict::Degraded };
    let found =
        format!("{} MiB, for models of up to {} MiB", capacity.memory_bytes >> 20, longest >> 20);
    let needed = format!("memory for models of {} MiB, to get seats for all models", allowed >> 20);
    let remedy = "add memory, or raise the container's limit or sandbox.memory in node.toml";
    CheckRow::new("memory", verdict, found, (&needed, remedy))
}

/// Whether a validator could store a full registry. The models that it has already count as free space.
fn registry(data: &Path, storage: &StorageSection, params: &Params) -> CheckRow {
    let free = disk::space(&nearest_existing(data)).map_or(0, |space| space.free.0);
    let models = std::fs::read_dir(data.join("blobs/models")).into_iter().flatten().flatten();
    let stored: u64 = models.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
    let capacity =
        store_capacity(storage.blobs.0, (free + stored).saturating_sub(storage.reserve.0));
    let full = capacity_for_models(params.registry_bytes_max, params.model_bytes_max);
    let verdict = if capacity >= full { DoctorVerdict::Pass } else { DoctorVerdict::Degraded };
    let found =
        format!("{} GiB for models and inputs, storage.blobs is {}", capacity >> 30, storage.blobs);
    let needed =
        format!("{} GiB, to store every model when the registry is full", full.div_ceil(1 << 30));
    let remedy = "raise storage.blobs in node.toml, or grow the volume of the home";
    CheckRow::new("registry", verdict, found, (&needed, remedy))
}

/// Row D8 of the deployment checklist (`docs/security/checklists.md`): the data directory is not on
/// a tmpfs, and enough of its volume is free.
pub(super) fn storage(data: &Path) -> CheckRow {
    let dir = nearest_existing(data);
    let space = disk::space(&dir);
    let (free, size) = space.map_or((0, 0), |space| (space.free.0, space.size.0));
    let is_in_memory = nix::sys::statfs::statfs(&dir)
        .is_ok_and(|stats| stats.filesystem_type() == nix::sys::statfs::TMPFS_MAGIC);
    let percent = free.saturating_mul(100).checked_div(size).unwrap_or(0);
    let needed = "a disk that survives a power cut, 20 % free";
    let remedy = "move the home, or grow its volume";
    let found = match is_in_memory {
        true => format!("{} is in memory", dir.display()),
        false => format!("{percent} % free"),
    };
    CheckRow::new(
        "D8 storage",
        DoctorVerdict::of(!is_in_memory && percent >= FREE_PERCENT_MIN),
        found,
        (needed, remedy),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_used_port_fails_unless_this_homes_node_runs() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let error = || TcpListener::bind(taken.local_addr().unwrap()).err();
        assert_eq!(port("port api", "x", error(), false).verdict, DoctorVerdict::Fail);
        assert_eq!(port("port api", "x", error(), true).verdict, DoctorVerdict::Pass);
        assert_eq!(port("port api", "x", None, false).verdict, DoctorVerdict::Pass);
    }

    #[test]
    fn the_default_quota_holds_a_full_registry_and_a_smaller_one_is_reported() {
        let params = Params::network();
        let storage = StorageSection::default();
        assert!(
            storage.blobs.0
                >= capacity_for_models(params.registry_bytes_max, params.model_bytes_max)
        );
        let small = Params { registry_bytes_max: 6 << 20, model_bytes_max: 1 << 20, ..params };
        for (mib, verdict) in [(8, DoctorVerdict::Pass), (7, DoctorVerdict::Degraded)] {
            let storage =
                StorageSection { blobs: Size(mib << 20), reserve: Size(0), ..storage.clone() };
            assert_eq!(registry(&std::env::temp_dir(), &storage, &small).verdict, verdict);
        }
    }

    #[test]
    fn a_data_directory_in_memory_fails() {
        let row = storage(Path::new("/dev/shm/palisade/data"));
        assert_eq!(row.verdict, DoctorVerdict::Fail);
        assert!(row.found.contains("memory"), "{}", row.found);
    }
}
