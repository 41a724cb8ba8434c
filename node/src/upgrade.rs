//! The switch to the next release. Nothing is downloaded, and the node never writes a binary:
//!
//! 1. The operator puts the new binary beside the installed one, as `palisade.next`.
//! 2. The node stops before the upgrade's height, and writes the approved hashes to its halt file.
//! 3. Before each start, the service runs [`Installation::switch`] as root. The old binary stays, as
//!    `palisade.previous`.
//!
//! A compromised node can forge its halt file, but root then only installs what root has put there.

pub mod trial;

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Exit, Problem};
use palisade_home::Home;
use palisade_protocol::digest::{Digest, sha256};
use parking_lot::Mutex;

use crate::run::HaltFile;

/// The permission bits with which the node's user can run a binary that root owns.
const OTHERS_READ_EXECUTE: u32 = 0o005;

/// The inode of a file, and the time of its last change in seconds and nanoseconds.
type FileVersion = (u64, i64, i64);

/// The installed binary, and those beside it.
#[derive(Debug)]
pub struct Installation {
    binary: PathBuf,
    /// Each request for the status needs the hash of the next binary.
    hashed: Mutex<Option<(FileVersion, Digest)>>,
}

/// SHA-256 of the running binary, even if its file has been replaced.
pub fn own_hash() -> io::Result<Digest> {
    hash_of(Path::new("/proc/self/exe"))
}

fn hash_of(path: &Path) -> io::Result<Digest> {
    Ok(sha256(&fs::read(path)?))
}

impl Installation {
    /// That of the running binary.
    pub fn own() -> io::Result<Self> {
        Ok(Self { binary: std::env::current_exe()?, hashed: Mutex::default() })
    }

    /// The place of the next binary.
    pub fn next(&self) -> PathBuf {
        self.binary.with_added_extension("next")
    }

    /// SHA-256 of the next binary; `None` if there is none that can be read and executed.
    pub fn next_hash(&self) -> Option<Digest> {
        let file = fs::metadata(self.next())
            .ok()
            .filter(|file| file.mode() & OTHERS_READ_EXECUTE == OTHERS_READ_EXECUTE)?;
        let version = (file.ino(), file.ctime(), file.ctime_nsec());
        let mut hashed = self.hashed.lock();
        if hashed.is_none_or(|(known, _)| known != version) {
            *hashed = Some((version, hash_of(&self.next()).ok()?));
        }
        hashed.map(|(_, hash)| hash)
    }

    /// Puts the next binary in place, if `check` accepts a copy of it that can be executed.
    pub fn prepare(
        &self,
        binary: &[u8],
        check: impl FnOnce(&Path) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        // The file gets the name that `switch` looks for only when it is complete and checked.
        let copy = self.binary.with_added_extension("partial");
        let write = || {
            let mut file = File::create(&copy)?;
            file.write_all(binary)?;
            file.set_permissions(Permissions::from_mode(0o755))?;
            file.sync_all()
        };
        write()
            .map_err(|error| self.unwritable(&error))
            .and_then(|()| check(&copy))
            .and_then(|()| self.rename(&copy, &self.next()))
            .inspect_err(|_| drop(fs::remove_file(&copy)))
    }

    /// Installs the next binary if the installed one has stopped for an upgrade. Returns its hash, or `None`
    /// if the installed one can start.
    ///
    /// # Errors
    /// `upgrade.needed` if the installed one cannot start, and the next one is missing or not approved.
    pub fn switch(&self, home: &Home) -> Result<Option<Digest>, Problem> {
        // A halt file of another binary is left over from before a switch, and says nothing about
        // this one.
        let is_of_installed = |halt: &HaltFile| {
            hash_of(&self.binary).is_ok_and(|hash| Some(hash.to_string()) == halt.binary)
        };
        let Some(halt) = HaltFile::read(home)
            .filter(|halt| halt.code == Exit::Upgrade.code() && is_of_installed(halt))
        else {
            return Ok(None);
        };
        let next = self.next();
        let approved = halt.upgrade.map(|it| it.binary_hashes).unwrap_or_default();
        let found = match self.next_hash() {
            Some(hash) if approved.contains(&hash) => {
                self.keep_installed()?;
                return self.rename(&next, &self.binary).map(|()| Some(hash));
            }
            Some(hash) => format!("has the SHA-256 {hash}"),
            None => "is missing, or not executable".to_owned(),
        };
        Err(Problem::new(
            ErrorCode::UpgradeNeeded,
            format!("{}; {} {found}", halt.detail, next.display()),
        ))
    }

    /// The place of the binary that the last switch has replaced.
    pub fn previous(&self) -> PathBuf {
        self.binary.with_added_extension("previous")
    }

    /// A link needs no space, and the installed binary exists at every moment.
    fn keep_installed(&self) -> Result<(), Problem> {
        let removed = fs::remove_file(self.previous()).or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        });
        removed
            .and_then(|()| fs::hard_link(&self.binary, self.previous()))
            .map_err(|error| self.unwritable(&error))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), Problem> {
        let sync = |dir| File::open(dir)?.sync_all();
        fs::rename(from, to)
            .and_then(|()| to.parent().map_or(Ok(()), sync))
            .map_err(|error| self.unwritable(&error))
    }

    fn unwritable(&self, error: &io::Error) -> Problem {
        Problem::new(ErrorCode::StorageFailed, format!("cannot write beside {}: {error}", self.binary.display()))
            .hint("Run the command as the user that has installed the binary, with space for a second one.")
    }
}
