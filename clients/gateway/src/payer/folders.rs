//! [`Folders`]: the state directory, which has a folder for each chain and wallet that was ever used.
//!
//! ```text
//! <state>/<chain>-<account>/lock              held by the running gateway
//!                          /audit/<day>.jsonl who has listed, read or deleted proofs
//!                          /spending/<day>    what each nonce has cost, or may cost
//!                          /requests/<name>   the salt and the signed jobs of a call
//!                          /gathered/<id>     the calls that share a job, and their texts until it ends
//!                          /proofs/<job>      the proofs of its requests, with their texts
//!                          /proofs/<id>.ids   all requests of the call that began with this one
//! ```

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::private_dir;
use palisade_sdk::Result;

use super::files::{age, failed, files_in, remove_if_present};
use super::requests;

pub(super) const AUDIT: &str = "audit";
pub(super) const SPENDING: &str = "spending";
pub(super) const REQUESTS: &str = "requests";
pub(super) const PROOFS: &str = "proofs";
pub(super) const GATHERED: &str = "gathered";
const LOCK: &str = "lock";

pub(super) struct Folders {
    state: PathBuf,
    pub(super) own: PathBuf,
    _lock: File,
}

impl Folders {
    pub(super) fn open(state: &Path, name: &str) -> Result<Self> {
        let own = state.join(name);
        [AUDIT, SPENDING, REQUESTS, GATHERED, PROOFS]
            .iter()
            .try_for_each(|part| private_dir(&own.join(part)))?;
        let _turn = take_turn(state).map_err(|error| failed(state, &error))?;
        let _lock = File::create(own.join(LOCK)).map_err(|error| failed(&own, &error))?;
        _lock.try_lock().map_err(|_| {
            Problem::new(
                ErrorCode::ConfigInvalid,
                format!("another gateway uses {}", own.display()),
            )
            .hint("Stop it, or give this one its own --state-dir, and so its own limits.")
        })?;
        Ok(Self { state: state.to_owned(), own, _lock })
    }

    /// Deletes what is older than `keep`, which is at least a day. After a change of wallet or chain
    /// nobody would do that for the old folder, so this covers all that no other gateway is using.
    pub(super) fn sweep(&self, keep: Duration, now: SystemTime) {
        let expire = |dir: PathBuf, age_max| {
            for path in files_in(&dir).filter(|path| age(path, now) > age_max) {
                if let Err(problem) = remove_if_present(&path) {
                    tracing::warn!("cannot delete an expired file: {problem}");
                }
            }
        };
        // Our own records of calls may be in use, so `Requests` sweeps those.
        expire(self.own.join(PROOFS), keep);
        expire(self.own.join(SPENDING), keep);
        let _turn = take_turn(&self.state);
        for dir in files_in(&self.state).filter(|dir| dir.join(SPENDING).is_dir()) {
            if File::open(dir.join(LOCK)).is_ok_and(|lock| lock.try_lock().is_ok()) {
                expire(dir.join(PROOFS), keep);
                expire(dir.join(SPENDING), keep);
                expire(dir.join(REQUESTS), requests::AGE_MAX);
                expire(dir.join(GATHERED), requests::AGE_MAX);
            }
        }
    }
}

/// Makes a gateway that starts wait until another has swept its folder.
fn take_turn(state: &Path) -> io::Result<File> {
    let file = File::create(state.join(LOCK))?;
    file.lock().map(|()| file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_gateways_folder_is_swept_only_after_it_has_stopped() {
        let state = tempfile::tempdir().unwrap();
        let [ours, other] = ["a", "b"].map(|name| Folders::open(state.path(), name).unwrap());
        let (proof, keep) = (other.own.join(PROOFS).join("job"), requests::AGE_MAX);
        File::create(&proof).unwrap();
        let survives = || {
            ours.sweep(keep, palisade_clock::file_time() + 2 * keep);
            proof.exists()
        };
        assert!(survives());
        drop(other);
        assert!(!survives());
    }
}
