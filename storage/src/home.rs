//! Two files that guard a node's home directory. Both consist of `name=value` lines.
//!
//! `run/lock` keeps a second process out ([`HomeLock`]). `STORE` names the layout version and the
//! chain of the data directory ([`check_store`]).

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};

use palisade_fs::Access;
use palisade_protocol::digest::{ChainId, Digest};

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
            Self::Io { .. } => ExitKind::Durability,
        }
    }
}

pub(crate) fn io_error<'a>(
    action: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> HomeError + 'a {
    move |source| HomeError::Io { action, path: path.to_path_buf(), source }
}

/// The exclusive lock on a home, held until dropped or until the process ends.
#[derive(Debug)]
pub struct HomeLock {
    file: File,
    path: PathBuf,
}

impl HomeLock {
    /// Locks the file `run/lock` under `home`, and writes the id of this process into it.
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
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let text = read_text(&mut file).unwrap_or_default();
                let pid = field(&text, "pid").and_then(|pid| pid.parse().ok());
                return Err(HomeError::Locked { path, pid });
            }
            Err(TryLockError::Error(source)) => {
                return Err(HomeError::Io { action: "lock", path, source });
            }
        }
        let text = format!("pid={}\n", std::process::id());
        // The file is overwritten before it is truncated, so that a concurrent reader sees whole lines.
        let written =
            file.write_all(text.as_bytes()).and_then(|()| file.set_len(text.len() as u64));
        written.map_err(io_error("write", &path))?;
        Ok(Self { file, path })
    }

    /// Whether the process that has locked `home` last still has the file open. Trying the lock instead
    /// could keep a node from starting.
    #[must_use]
    pub fn is_held(home: &Path) -> bool {
        let holder = || {
            let path = home.join("run/lock");
            let pid: u32 = field(&fs::read_to_string(&path).ok()?, "pid")?.parse().ok()?;
            let lock = file_id(&path)?;
            let open = fs::read_dir(format!("/proc/{pid}/fd")).ok()?;
            open.flatten().find(|file| file_id(&file.path()).as_ref() == Some(&lock))
        };
        holder().is_some()
    }

    /// Path of the lock file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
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

/// Device and inode of a file, which differ in a copy.
pub(crate) fn file_id(path: &Path) -> Option<String> {
    let metadata = fs::metadata(path).ok()?;
    Some(format!("{}:{}", metadata.dev(), metadata.ino()))
}

fn read_text(file: &mut File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(TEXT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The value of the line `name=value` in `text`.
pub(crate) fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
}

/// Checks the STORE file of the data directory, or writes it if it is missing or damaged: the
/// segments of the logs name their chain and format too. `release` is the version of this binary,
/// which a new file records.
///
/// # Errors
/// When the directory is of another layout or chain, or cannot be read or written.
pub fn check_store(data: &Path, chain: ChainId, release: &str) -> Result<(), HomeError> {
    let path = data.join(STORE);
    fs::create_dir_all(data).map_err(io_error("create", data))?;
    let text = match File::open(&path) {
        Ok(mut file) => read_text(&mut file).map_err(io_error("read", &path))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(source) => {
            return Err(HomeError::Io { action: "open", path, source });
        }
    };
    let layout = field(&text, "layout").and_then(|layout| layout.parse().ok());
    let genesis = field(&text, "genesis").and_then(|hash| hash.parse::<Digest>().ok());
    match (layout, genesis.map(ChainId)) {
        (Some(found), _) if found > LAYOUT => Err(HomeError::NewerLayout { path, found }),
        (Some(_), Some(found)) if !is_similar(&found, &chain) => {
            Err(HomeError::OtherGenesis { path, expected: chain, found })
        }
        (Some(LAYOUT), Some(found)) if found == chain => Ok(()),
        _ => {
            let text = format!("layout={LAYOUT}\ngenesis={chain}\ncreated_by={release}\n");
            palisade_fs::replace(&data.join(STORE), text.as_bytes(), Access::Private)
                .map_err(io_error("write", &path))
        }
    }
}

/// The ids of two chains never agree in half of their bytes, so such a difference is damage.
fn is_similar(found: &ChainId, expected: &ChainId) -> bool {
    found.as_bytes().iter().zip(expected.as_bytes()).filter(|(a, b)| a == b).count() >= 16
}
