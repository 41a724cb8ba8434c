//! Allocates loopback addresses, so that several testnets can run at the same time. Each testnet
//! has a slot, a number from 77 to 179, and its node `i` listens on `127.<slot>.<i>.1`. A lock file
//! in the temporary directory reserves the slot while the testnet runs.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::Problem;
use serde::Deserialize;

use crate::error;
use crate::files::NetDir;
use crate::lock;
use crate::setup::P2P_PORT;

/// The range of all slots.
pub const SLOTS: RangeInclusive<u8> = 77..=179;

/// A locked slot, released when it is dropped.
#[derive(Debug)]
pub struct AddressSlot {
    number: u8,
    _lock: File,
}

/// The slot in `plan.json`, the file that describes a testnet. The other fields are ignored.
#[derive(Deserialize)]
struct PlannedSlot {
    slot: u8,
}

impl AddressSlot {
    /// Locks a free slot for a new testnet. Prefers a slot that no stopped testnet in the same
    /// directory has, because the configuration files of that testnet contain the slot's addresses.
    /// Commands hold this lock only while they write those files; the supervisor then takes it with
    /// [`Self::acquire`], or moves to a free slot if another testnet has taken it in between.
    ///
    /// # Errors
    /// If running testnets use all slots.
    pub(crate) fn allocate(dir: &NetDir) -> Result<Self> {
        let others = slots_of_other_nets(dir);
        for number in SLOTS.filter(|number| !others.contains(number)) {
            if let Some(lock) = lock_slot(number)?
                // Another testnet may have been created since the first check.
                && !slots_of_other_nets(dir).contains(&number)
            {
                return Ok(Self::with_lock(number, lock, dir));
            }
        }
        for number in SLOTS {
            if let Some(lock) = lock_slot(number)? {
                return Ok(Self::with_lock(number, lock, dir));
            }
        }
        let detail = format!("running testnets use all {} slots", SLOTS.count());
        Err(error::unavailable(detail, "`palisade testnet down` frees one").into())
    }

    /// Locks the slot of an existing testnet.
    ///
    /// # Errors
    /// If another testnet holds the slot, or `number` is not a slot: it is 0 for a testnet with
    /// addresses from `testnet up --files-only --addr`.
    pub fn acquire(number: u8, dir: &NetDir) -> Result<Self> {
        if !SLOTS.contains(&number) {
            let detail = format!(
                "{} has addresses from `--addr`, so this command cannot start it",
                dir.path().display()
            );
            let hint = "start each node with `palisade node run` on the host with its address";
            return Err(error::unavailable(detail, hint).into());
        }
        match lock_slot(number)? {
            Some(lock) => Ok(Self::with_lock(number, lock, dir)),
            None => Err(taken_error(number).into()),
        }
    }

    fn with_lock(number: u8, mut lock: File, dir: &NetDir) -> Self {
        let folder = std::path::absolute(dir.path()).unwrap_or_else(|_| dir.path().to_owned());
        let line = format!("{} {}", std::process::id(), folder.display());
        // `taken_error` reads this line to name the holder. On a full disk, the file stays empty.
        drop(lock::write_holder(&mut lock, &line));
        Self { number, _lock: lock }
    }

    /// Number of the slot, which is the second byte of all addresses.
    #[must_use]
    pub(crate) const fn number(&self) -> u8 {
        self.number
    }
}

/// The slots of other testnets in the same directory. Plans that cannot be read are skipped.
fn slots_of_other_nets(dir: &NetDir) -> BTreeSet<u8> {
    let siblings = dir.path().parent().map(std::fs::read_dir);
    // Skips a missing parent, an unreadable directory and unreadable entries.
    let entries = siblings.into_iter().flatten().flatten().flatten();
    let others = entries.map(|entry| NetDir::at(entry.path()));
    others
        .filter(|other| other.path() != dir.path())
        .filter_map(|other| other.read::<PlannedSlot>("plan.json").ok().flatten())
        .map(|plan| plan.slot)
        .collect()
}

/// Returns `None` if another testnet uses the slot, or if the lock file belongs to another user.
fn lock_slot(number: u8) -> Result<Option<File>> {
    let path = lock_path(number);
    match lock::try_lock(&path) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(None),
        Err(error) => Err(lock_error(&path, &error)),
        Ok(lock) => Ok(lock.filter(|_| !has_listener(number))),
    }
}

/// Detects a testnet that was started with another `TMPDIR`, and therefore has other lock files.
fn has_listener(number: u8) -> bool {
    let bound = UdpSocket::bind((Ipv4Addr::new(127, number, 1, 1), P2P_PORT));
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

fn lock_path(number: u8) -> PathBuf {
    std::env::temp_dir().join(format!("palisade-slot-{number}.lock"))
}

fn taken_error(number: u8) -> Problem {
    let path = lock_path(number);
    let holder = std::fs::read_to_string(&path).unwrap_or_default();
    let holder = holder.trim().split_once(' ');
    let Some((pid, folder)) = holder.map(|(pid, folder)| (pid, Path::new(folder))) else {
        let detail = format!("address slot {number} is taken: {}", path.display());
        return error::unavailable(detail, "stop the testnet that uses it");
    };
    let detail =
        format!("address slot {number} is taken by the testnet in {}, pid {pid}", folder.display());
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    // The folder is `palisade-testnet/NAME` in the working directory.
    let working_dir = folder.ancestors().nth(2).unwrap_or(folder);
    let hint =
        format!("`palisade testnet down --name {name}` in {} stops it", working_dir.display());
    error::unavailable(detail, hint)
}

fn lock_error(path: &Path, error: &std::io::Error) -> anyhow::Error {
    let detail = format!("cannot lock {}: {error}", path.display());
    let hint = "this file reserves addresses: set TMPDIR to a writable folder with free space";
    error::unavailable(detail, hint).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_nets_never_share_a_slot() {
        let folder = tempfile::tempdir().unwrap();
        let one = folder.path().join("one");
        let other = folder.path().join("other");
        let one = NetDir::at(one);
        let other = NetDir::at(other);
        let taken = AddressSlot::allocate(&one).unwrap();
        assert_ne!(taken.number(), AddressSlot::allocate(&other).unwrap().number());
        let error = AddressSlot::acquire(taken.number(), &other).unwrap_err();
        let error = error.downcast_ref::<Problem>().unwrap();
        assert_eq!(error.exit_code, 4);
        let holder = format!("{}, pid {}", one.path().display(), std::process::id());
        assert!(error.detail.ends_with(&holder), "{error}");
        assert!(error.hint.contains("down --name one"), "{}", error.hint);
    }

    #[test]
    fn a_new_net_avoids_the_slot_of_a_stopped_net() {
        let folder = tempfile::tempdir().unwrap();
        let [down, fresh] = ["down", "fresh"].map(|name| NetDir::at(folder.path().join(name)));
        let slot = AddressSlot::allocate(&down).unwrap().number();
        let plan = serde_json::json!({ "slot": slot, "name": "down" });
        down.write("plan.json", &plan).unwrap();
        assert_ne!(AddressSlot::allocate(&fresh).unwrap().number(), slot);
        assert_eq!(slots_of_other_nets(&fresh), BTreeSet::from([slot]));
        assert_eq!(
            slots_of_other_nets(&down),
            BTreeSet::new(),
            "a testnet's own slot is not listed"
        );
        std::fs::write(down.file("plan.json"), "{").unwrap();
        assert_eq!(slots_of_other_nets(&fresh), BTreeSet::new());
    }
}
