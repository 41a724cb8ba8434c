//! Runs a testnet of the release binary for a benchmark, and stops it when it is dropped.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use palisade_testnet::files::{Endpoints, NetDir};
use serde::de::{DeserializeOwned, IgnoredAny};

/// Duration of the measurements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scale {
    /// Short, to test the benchmark itself.
    Quick,
    Full,
}

impl Scale {
    pub(crate) const fn choose<T: Copy>(self, quick: T, full: T) -> T {
        match self {
            Self::Quick => quick,
            Self::Full => full,
        }
    }
}

fn workspace_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Finds the release binary: `PALISADE_BIN`, or the output of `cargo build --release`.
///
/// # Errors
/// If it does not exist.
pub(crate) fn binary() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("PALISADE_BIN") {
        let path = PathBuf::from(path);
        return path.canonicalize().with_context(|| format!("PALISADE_BIN={}", path.display()));
    }
    let target = std::env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| workspace_root().join("target"), PathBuf::from);
    let host = format!("{}-unknown-linux-gnu/release/palisade", std::env::consts::ARCH);
    let paths = [target.join(host), target.join("release/palisade")];
    match paths.iter().find_map(|path| path.canonicalize().ok()) {
        Some(found) => Ok(found),
        None => bail!(
            "no release binary in {}: run `cargo build --release` first, or set PALISADE_BIN",
            target.display()
        ),
    }
}

/// The validators of a testnet, their rules and their links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Four validators with the local preset.
    Four,
    /// Ten validators with the network preset, whose links take 80 ms in each direction.
    Wide,
}

impl Layout {
    fn names(self) -> &'static [&'static str] {
        let all =
            &["alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi", "ivan", "judy"];
        match self {
            Self::Four => &all[..4],
            Self::Wide => all,
        }
    }

    fn manifest(self, genesis: &str) -> String {
        let (links, preset, zone) = match self {
            Self::Four => ("", "local", ""),
            Self::Wide => {
                ("mode = \"netns\"\nzones.far.far = \"80ms\"", "network", "zone = \"far\"\n")
            }
        };
        let nodes: String =
            self.names().iter().map(|name| format!("[node.{name}]\n{zone}")).collect();
        format!(
            "chain_name = \"palisade-local-bench\"\n{links}\n\
             [genesis]\npreset = \"{preset}\"\n{genesis}\n{nodes}"
        )
    }
}

/// A running testnet in a temporary directory.
pub(crate) struct BenchNet {
    binary: PathBuf,
    dir: tempfile::TempDir,
}

impl BenchNet {
    /// Starts a new testnet with four nodes. `genesis` is the content of the manifest's `[genesis]`
    /// section. Each entry of `fund` is passed to `--fund`. `node_toml` is merged into the
    /// configuration of every node.
    ///
    /// # Errors
    /// If a command fails.
    pub(crate) fn up(
        binary: &Path,
        genesis: &str,
        fund: &[String],
        node_toml: &str,
    ) -> Result<Self> {
        Self::with_layout(binary, Layout::Four, genesis, fund, node_toml)
    }

    /// Like [`Self::up`], with these validators.
    ///
    /// # Errors
    /// If a command fails.
    pub(crate) fn with_layout(
        binary: &Path,
        layout: Layout,
        genesis: &str,
        fund: &[String],
        node_toml: &str,
    ) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("palisade-bench-").tempdir()?;
        let net = Self { binary: binary.to_owned(), dir };
        let manifest = net.dir.path().join("net.toml");
        std::fs::write(&manifest, layout.manifest(genesis))?;
        let mut args = vec!["testnet", "up", "--detach", "--no-gateway", "--name", "bench", "-f"];
        args.push(manifest.to_str().context("not a path of text")?);
        for account in fund {
            args.extend(["--fund", account]);
        }
        net.run::<IgnoredAny>(&args)?;
        // The first start creates the `node.toml` files, so changing them takes a restart.
        if !node_toml.is_empty() {
            net.run::<IgnoredAny>(&["testnet", "down", "--name", "bench"])?;
            for name in layout.names() {
                let file = net.file(&format!("nodes/{name}/node.toml"));
                let text = std::fs::read_to_string(&file)?;
                std::fs::write(&file, merged(&text, node_toml)?)?;
            }
            net.run::<IgnoredAny>(&[
                "testnet",
                "up",
                "--detach",
                "--no-gateway",
                "--name",
                "bench",
            ])?;
        }
        Ok(net)
    }

    /// Path of a file in the testnet's folder.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join("palisade-testnet/bench").join(name)
    }

    /// Runs a command and returns its JSON output.
    ///
    /// # Errors
    /// If the command fails.
    pub(crate) fn run<T: DeserializeOwned>(&self, args: &[&str]) -> Result<T> {
        let output = self.command(args).output()?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            bail!("palisade {}: {}", args.join(" "), stderr.lines().last().unwrap_or_default());
        }
        serde_json::from_slice(&output.stdout).context("unexpected output")
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.binary);
        command
            .current_dir(self.dir.path())
            .env("HOME", self.dir.path())
            .env_remove("PALISADE_DATABASE")
            .args(["--output", "json", "--net", "bench"])
            .args(args)
            .stdin(Stdio::null());
        command
    }

    /// The chain id, and the addresses and processes of the nodes.
    ///
    /// # Errors
    /// If the testnet has stopped.
    pub(crate) fn endpoints(&self) -> Result<Endpoints> {
        NetDir::at(self.file("")).read("endpoints.json")?.context("the testnet has stopped")
    }

    /// Base URLs of the APIs of all nodes.
    ///
    /// # Errors
    /// As [`Self::endpoints`].
    pub(crate) fn apis(&self) -> Result<Vec<String>> {
        Ok(self.endpoints()?.nodes.into_iter().map(|node| node.api).collect())
    }

    /// Process IDs of all nodes.
    ///
    /// # Errors
    /// As [`Self::apis`].
    pub(crate) fn pids(&self) -> Result<Vec<u64>> {
        self.endpoints()?
            .nodes
            .iter()
            .map(|node| node.pid.map(u64::from).context("a node has ended"))
            .collect()
    }

    /// CPU time of all nodes and their sandboxes together, in milliseconds.
    ///
    /// # Errors
    /// If a node has ended.
    pub(crate) fn cpu_ms(&self) -> Result<f64> {
        self.pids()?.into_iter().map(cpu_ms).sum()
    }

    /// Resident memory of each node, in MiB.
    ///
    /// # Errors
    /// If a node has ended.
    pub(crate) fn rss_mib(&self) -> Result<Vec<f64>> {
        self.pids()?.into_iter().map(|pid| status_mib(pid, "VmRSS:")).collect()
    }

    /// The mean over all nodes of a field of `/proc/PID/status`, such as `RssAnon:`, in MiB.
    ///
    /// # Errors
    /// If a node has ended.
    pub(crate) fn mean_mib(&self, field: &str) -> Result<f64> {
        let pids = self.pids()?;
        let sum = pids.iter().map(|pid| status_mib(*pid, field)).sum::<Result<f64>>()?;
        Ok(sum / f64::from(u32::try_from(pids.len())?))
    }
}

impl Drop for BenchNet {
    fn drop(&mut self) {
        // The measurements are complete, so errors do not matter.
        drop(self.command(&["testnet", "down", "--name", "bench"]).output());
    }
}

/// Merges settings into a TOML file and returns the new content.
///
/// # Errors
/// If `file` or `settings` is not valid TOML, or a setting is outside a section.
pub(crate) fn merged(file: &str, settings: &str) -> Result<String> {
    let mut table: toml::Table = toml::from_str(file)?;
    for (section, values) in toml::from_str::<toml::Table>(settings)? {
        let toml::Value::Table(values) = values else { bail!("{section} is not a section") };
        let entry = table.entry(section).or_insert_with(|| toml::Value::Table(toml::Table::new()));
        if let toml::Value::Table(existing) = entry {
            existing.extend(values);
        }
    }
    Ok(toml::to_string(&table)?)
}

/// CPU time of a process and all its descendants, ended ones included, in milliseconds.
///
/// # Errors
/// If there is no such process.
pub(crate) fn cpu_ms(pid: u64) -> Result<f64> {
    let pids = std::fs::read_dir("/proc")?.flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let processes: Vec<(u64, u64, f64)> = pids.filter_map(read_stat).collect();
    let mut family = vec![read_stat(pid).with_context(|| format!("no process {pid}"))?];
    let mut total = 0.0;
    while let Some((id, _, ms)) = family.pop() {
        total += ms;
        family.extend(processes.iter().filter(|(_, parent, _)| *parent == id));
    }
    Ok(total)
}

/// A process, its parent, and the CPU time in milliseconds of itself and the children that it has waited
/// for. These are the fields 4 and 14 to 17 of `/proc/PID/stat`, which count ticks of 10 ms.
fn read_stat(pid: u64) -> Option<(u64, u64, f64)> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // Field 2 is the name in parentheses, which may contain spaces.
    let from_third: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = from_third.get(11..15)?.iter().map(|field| field.parse::<f64>().ok());
    Some((pid, from_third.get(1)?.parse().ok()?, ticks.sum::<Option<f64>>()? * 10.0))
}

fn status_mib(pid: u64, field: &str) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)).context("no such field")?;
    let kib: f64 = line.trim_end_matches("kB").trim().parse()?;
    Ok(kib / 1024.0)
}
