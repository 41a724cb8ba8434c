//! Two files that guard a node's home directory. Both consist of `name=value` lines.
//!
//! `run/lock` keeps a second process out ([`HomeLock`]), and records how the last process ended.
//! `STORE` names the layout version and the chain of the data directory ([`check_store`]).

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use protocol::digest::{ChainId, Digest};
use protocol::units::TimeMs;

use crate::durable_file;
use crate::exit::ExitKind;

/// Version of the data directory layout that this release writes.
pub const LAYOUT: u32 = 1;
/// Name of the file that describes the data directory.
pub const STORE: &str = "STORE";
/// Read limit for the lock file and the `STORE` file, far above their real size.
const TEXT_BYTES_MAX: u64 = 4_096;

/// Why a home directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HomeError {
    /// Another process uses the directory.
    #[error("{path} is locked by {}", holder_name(.pid))]
    Locked {
        path: PathBuf,
        /// The process that holds the lock, if the lock file names it.
        pid: Option<u32>,
    },
    /// A newer release wrote the directory.
    #[error("{path} has layout version {found}, but this binary supports {LAYOUT}")]
    NewerLayout { path: PathBuf, found: u32 },
    /// The directory belongs to another chain.
    #[error("{path} belongs to chain {found}, not {expected}")]
    OtherGenesis { path: PathBuf, expected: ChainId, found: ChainId },
    /// The STORE file cannot be parsed.
    #[error("{path} is damaged")]
    Damaged { path: PathBuf },
    /// Reading or writing failed.
    #[error("{action} {path}: {source}")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
}

fn holder_name(pid: &Option<u32>) -> String {
    pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"))
}

impl HomeError {
    /// The exit code that this error requires.
    #[must_use]
    pub const fn exit(&self) -> ExitKind {
        match self {
            // A second process would sign with the same key.
            Self::Locked { .. } => ExitKind::SignState,
            Self::NewerLayout { .. } => ExitKind::NewerLayout,
            Self::OtherGenesis { .. } => ExitKind::Configuration,
            Self::Damaged { .. } | Self::Io { .. } => ExitKind::Durability,
        }
    }
}

fn io_error<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> HomeError + 'a {
    move |source| HomeError::Io { action, path: path.to_path_buf(), source }
}

/// What the lock file says about the last process that used the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousRun {
    /// Id of the machine's boot in which it ran.
    pub boot_id: String,
    /// When it shut down cleanly; `None` after a crash.
    pub stopped: Option<TimeMs>,
    /// Whether it signed any consensus message, which implies that it had passed the doppelganger
    /// check. Always `false` after a crash, because only a clean shutdown records this.
    pub signed: bool,
    /// Device and inode of the lock file, which differ in a copy of the directory.
    file_id: String,
}

/// The exclusive lock on a home, held until dropped or until the process ends.
#[derive(Debug)]
pub struct HomeLock {
    file: File,
    boot_id: String,
    previous: Option<PreviousRun>,
}

impl HomeLock {
    /// Locks the file `run/lock` under `home`, and erases its record of the last clean shutdown, so
    /// that a crash is recognized. After any holder that does not call [`Self::release`], the
    /// next start does not skip the doppelganger check.
    ///
    /// # Errors
    /// When another process holds the lock, or the file cannot be created, read or written.
    pub fn acquire(home: &Path) -> Result<Self, HomeError> {
        let run = home.join("run");
        fs::create_dir_all(&run).map_err(io_error("create", &run))?;
        let path = run.join("lock");
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let mut file = options.open(&path).map_err(io_error("open", &path))?;
        let locked = file.try_lock();
        let text = read_text(&mut file).unwrap_or_default();
        match locked {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let pid = field(&text, "pid").and_then(|pid| pid.parse().ok());
                return Err(HomeError::Locked { path, pid });
            }
            Err(TryLockError::Error(source)) => {
                return Err(HomeError::Io { action: "lock", path, source });
            }
        }
        let previous = field(&text, "boot").map(|boot| PreviousRun {
            boot_id: boot.to_owned(),
            stopped: field(&text, "stopped").and_then(|time| time.parse().ok()).map(TimeMs),
            signed: field(&text, "signed") == Some("true"),
            file_id: field(&text, "file").unwrap_or_default().to_owned(),
        });
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id")
            .unwrap_or_default()
            .trim()
            .to_owned();
        let mut lock = Self { file, boot_id, previous };
        lock.write("").map_err(io_error("write", &path))?;
        Ok(lock)
    }

    /// The last process that used the directory; `None` in a new one.
    #[must_use]
    pub const fn previous(&self) -> Option<&PreviousRun> {
        self.previous.as_ref()
    }

    /// Time since the clean shutdown of the last process. The node skips the doppelganger check if
    /// this time is short.
    ///
    /// Returns `None` if that process signed nothing or crashed, if the directory is a copy, or if
    /// the machine was rebooted. In these cases the key may be in use elsewhere.
    #[must_use]
    pub fn stopped_ago(&self, now: TimeMs) -> Option<Duration> {
        let previous = self.previous.as_ref()?;
        let ran_here = previous.boot_id == self.boot_id && previous.file_id == self.file_id();
        let stopped = previous.stopped.filter(|_| ran_here && previous.signed)?;
        now.0.checked_sub(stopped.0).map(Duration::from_millis)
    }

    /// Device and inode of the lock file; empty if they cannot be read.
    fn file_id(&self) -> String {
        let id = |metadata: fs::Metadata| format!("{}:{}", metadata.dev(), metadata.ino());
        self.file.metadata().map(id).unwrap_or_default()
    }

    /// Id of the machine's current boot; empty if `/proc` lacks it, and reboots then go unnoticed.
    #[must_use]
    pub fn boot_id(&self) -> &str {
        &self.boot_id
    }

    /// Records a clean shutdown and whether this process signed messages, then unlocks.
    ///
    /// # Errors
    /// When the lock file cannot be written.
    pub fn release(mut self, now: TimeMs, signed: bool) -> io::Result<()> {
        let file = self.file_id();
        self.write(&format!("stopped={now}\nsigned={signed}\nfile={file}\n"))
    }

    /// Rewrites the lock file with the process id and the boot id, followed by `extra_lines`.
    fn write(&mut self, extra_lines: &str) -> io::Result<()> {
        let (pid, boot) = (std::process::id(), &self.boot_id);
        let text = format!("pid={pid}\nboot={boot}\n{extra_lines}");
        // The file is overwritten before it is truncated, so that a concurrent reader sees whole lines.
        self.file.rewind()?;
        self.file.write_all(text.as_bytes())?;
        self.file.set_len(text.len() as u64)?;
        self.file.sync_data()
    }
}

impl Drop for HomeLock {
    /// Unlocks explicitly: closing alone would keep the lock while a process being forked has a copy of the
    /// descriptor.
    fn drop(&mut self) {
        if let Err(error) = self.file.unlock() {
            tracing::warn!(%error, "storage.unlock_failed");
        }
    }
}

fn read_text(file: &mut File) -> io::Result<String> {
    let mut text = String::new();
    file.rewind()?;
    file.take(TEXT_BYTES_MAX).read_to_string(&mut text)?;
    Ok(text)
}

/// The value of the line `name=value` in `text`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
}

/// Checks the STORE file of the data directory, or creates it in a new directory. `release` is the
/// version of this binary, which a new file records.
///
/// # Errors
/// When the directory is of another layout or chain, or cannot be read or written.
pub fn check_store(data: &Path, chain: ChainId, release: &str) -> Result<(), HomeError> {
    let path = data.join(STORE);
    fs::create_dir_all(data).map_err(io_error("create", data))?;
    let text = match File::open(&path) {
        Ok(mut file) => read_text(&mut file).map_err(io_error("read", &path))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let text = format!("layout={LAYOUT}\ngenesis={chain}\ncreated_by={release}\n");
            return durable_file::replace(data, STORE, text.as_bytes())
                .map_err(io_error("write", &path));
        }
        Err(source) => {
            return Err(HomeError::Io { action: "open", path, source });
        }
    };
    let layout = field(&text, "layout").and_then(|layout| layout.parse().ok());
    let genesis = field(&text, "genesis").and_then(|hash| hash.parse::<Digest>().ok());
    match (layout, genesis.map(ChainId)) {
        (Some(found), _) if found > LAYOUT => Err(HomeError::NewerLayout { path, found }),
        (Some(_), Some(found)) if found != chain => {
            Err(HomeError::OtherGenesis { path, expected: chain, found })
        }
        (Some(LAYOUT), Some(_)) => Ok(()),
        _ => Err(HomeError::Damaged { path }),
    }
}
