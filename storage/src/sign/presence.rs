//! The file `run/signer`, which lets a validator that restarts at once skip the doppelganger check.
//!
//! A node that has passed the check rewrites the file every few seconds. So the next process knows,
//! also after a crash, how long ago this host was known to be the key's only signer. That counts only
//! in the same boot of the machine, under the same lock file and with the same sign-state: a copy of
//! the home, a restored disk image and an imported sign-state all differ in one of them.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use nix::time::{ClockId, clock_gettime};

use super::state::SignState;
use crate::home::{HomeLock, field, file_id};

const FILE: &str = "signer";

/// The record of one home and sign-state.
#[derive(Debug)]
pub(crate) struct PresenceRecord {
    path: PathBuf,
    /// The boot of the machine, the lock file and the file of the sign-state.
    identity: String,
}

impl PresenceRecord {
    /// `None` if the boot or a file cannot be identified; the node then always runs the check.
    pub(crate) fn of(lock: &HomeLock, sign_state: &SignState) -> Option<Self> {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let lock_id = file_id(lock.path())?;
        let slots_id = file_id(sign_state.path())?;
        let identity = format!("{} {lock_id} {slots_id}", boot.trim());
        Some(Self { path: lock.path().with_file_name(FILE), identity })
    }

    /// Time since the last [`Self::record`]; `None` if there is none for this identity, or the
    /// sign-state is older than it was then.
    pub(crate) fn age(&self, sign_state: &SignState) -> Option<Duration> {
        let text = fs::read_to_string(&self.path).ok()?;
        let number = |name| field(&text, name)?.parse::<u64>().ok();
        // A sign-state with fewer writes than were recorded has been overwritten with an older
        // copy.
        let is_same = field(&text, "identity")? == self.identity
            && number("sign_state_writes")? <= sign_state.writes_at_open();
        let recorded = Duration::from_millis(number("since_boot_ms")?);
        since_boot().ok()?.checked_sub(recorded).filter(|_| is_same)
    }

    /// Records that this host is the only signer now. There is no sync, because a reboot voids the
    /// record anyway.
    pub(crate) fn record(&self, sign_state: &SignState) -> io::Result<()> {
        let writes = sign_state.writes();
        let now_ms = since_boot()?.as_millis();
        let identity = &self.identity;
        let text =
            format!("identity={identity}\nsign_state_writes={writes}\nsince_boot_ms={now_ms}\n");
        let unfinished = self.path.with_extension("tmp");
        fs::write(&unfinished, text)?;
        fs::rename(&unfinished, &self.path)
    }
}

/// Time since the machine was booted, including the time for which it was suspended.
fn since_boot() -> io::Result<Duration> {
    Ok(clock_gettime(ClockId::CLOCK_BOOTTIME)?.into())
}

/// Makes the next start of the node in `home` run the doppelganger check.
pub fn forget(home: &Path) {
    // If the file is missing, the check runs too.
    drop(fs::remove_file(home.join("run").join(FILE)));
}
