//! Manages the key files during a key rotation, in which new keys replace the validator's
//! consensus or session key.
//!
//! ```text
//! keys/ROLE-NAME.json            current key
//! keys/next/ROLE-NAME.json       next key, which signs from a height that the chain sets
//! keys/next/until                last height at which a block may include the rotation transaction
//! ```
//! `palisade validator rotate` makes the node create the next key. Once the current key is no
//! longer needed, `run::finish_rotation` erases it and moves the next key into its place. The
//! node loads both keys and signs with the one that is valid on the chain, so a rotation can be
//! interrupted between any two steps. No copy is kept, because retired keys can deceive paying
//! clients that have not seen the rotation.
//!
//! The parameter `keys` of the functions in this module is the path of the folder `keys/`.

use std::fmt;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::KeyRole;
use palisade_keystore::file::{self, KeyFile};
use palisade_keystore::format::{KeyLabel, Keystore};
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::units::Height;
use palisade_signer_link::{ConsensusKey, RemoteSigner, SignerClient};
use parking_lot::{Mutex, MutexGuard};
use zeroize::Zeroizing;

use super::remote;

/// The keys that a rotation can replace.
pub(crate) const ROTATED_ROLES: [KeyRole; 2] = [KeyRole::Consensus, KeyRole::Session];

fn next_dir(keys: &Path) -> PathBuf {
    keys.join("next")
}

/// Serializes access to `keys/next`. Without the lock, concurrent requests would each create a key,
/// and one key file would overwrite the other.
fn lock_next_keys() -> MutexGuard<'static, ()> {
    static NEXT_KEYS: Mutex<()> = Mutex::new(());
    NEXT_KEYS.lock()
}

/// The last height at which a block may include the rotation; 0 if nothing was sent to the chain yet.
fn included_until(keys: &Path) -> Result<Height, Problem> {
    let path = next_dir(keys).join("until");
    let problem = |error: &dyn fmt::Display| {
        let text = format!("cannot read {}: {error}", path.display());
        Problem::new(ErrorCode::StorageFailed, text)
    };
    match fs::read_to_string(&path) {
        Ok(text) => text.trim().parse().map(Height).map_err(|e| problem(&e)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Height::ZERO),
        Err(error) => Err(problem(&error)),
    }
}

fn find(dir: &Path, role: KeyRole) -> Result<Option<KeyFile>, Problem> {
    let mut found = file::list(dir)?.into_iter();
    Ok(found.find(|key| key.label.role == role))
}

/// Returns the next key of a role, if a rotation has created one.
pub fn find_next(keys: &Path, role: KeyRole) -> Result<Option<KeyFile>, Problem> {
    find(&next_dir(keys), role)
}

/// Fails if a rotation is unfinished. Commands that work only on the current keys call this,
/// because they would miss the next keys.
pub fn check_finished(keys: &Path) -> Result<(), Problem> {
    for role in ROTATED_ROLES {
        if let Some(next) = find_next(keys, role)? {
            return Err(unfinished(keys, &next)?);
        }
    }
    Ok(())
}

fn unfinished(keys: &Path, next: &KeyFile) -> Result<Problem, Problem> {
    let path = next.path.display();
    let until = included_until(keys)?;
    let text = format!(
        "{path} is not in use yet; if the chain has refused it, the node erases it at height {until}"
    );
    Ok(Problem::new(ErrorCode::KeyRotating, text))
}

/// Whether keys of a rotation have not replaced their predecessors yet.
pub(crate) fn is_unfinished(keys: &Path) -> bool {
    next_dir(keys).exists()
}

/// Erases the current key of a role and moves the next key into its place. Calling it again after
/// an interruption completes the move.
pub fn replace(keys: &Path, role: KeyRole) -> Result<(), Problem> {
    let _guard = lock_next_keys();
    let Some(next) = find_next(keys, role)? else {
        return Ok(());
    };
    // The old key is erased first. A role that has a next key and no current one tells `resume`
    // that this step was interrupted.
    if let Some(current) = find(keys, role)? {
        file::erase(&current.path)?;
    }
    let name = next.path.file_name().unwrap_or_default();
    move_file(&next.path, &keys.join(name))?;
    remove_empty_next_dir(keys)
}

/// Abandons a rotation by erasing the next key, unless a block after `height` may still include
/// the rotation transaction. The caller must have checked that the key is not registered on the
/// chain at `height`. Returns whether the key was erased.
pub(crate) fn abandon_if_expired(
    keys: &Path,
    role: KeyRole,
    height: Height,
) -> Result<bool, Problem> {
    let _guard = lock_next_keys();
    match find_next(keys, role)? {
        Some(next) if height >= included_until(keys)? => {
            file::erase(&next.path)?;
            remove_empty_next_dir(keys)?;
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// Removes `keys/next`, including the file `until`, if it contains no key.
fn remove_empty_next_dir(keys: &Path) -> Result<(), Problem> {
    let dir = next_dir(keys);
    if file::list(&dir)?.is_empty() {
        // The folder may not exist. If it cannot be removed, `resume` tries again at the next
        // start.
        drop(fs::remove_dir_all(dir));
    }
    Ok(())
}

/// Completes each [`replace`] that was interrupted after it had begun to erase the current key. The
/// node calls this at startup.
pub fn resume(keys: &Path) -> Result<(), Problem> {
    file::finish_erasing(keys)?;
    file::finish_erasing(&next_dir(keys))?;
    for role in ROTATED_ROLES {
        if is_unfinished(keys) && find(keys, role)?.is_none() {
            replace(keys, role)?;
        }
    }
    remove_empty_next_dir(keys)
}

/// Renames a file durably.
fn move_file(from: &Path, to: &Path) -> Result<(), Problem> {
    fs::rename(from, to).map_err(|error| {
        let text = format!("cannot move {} to {}: {error}", from.display(), to.display());
        Problem::new(ErrorCode::StorageFailed, text)
    })?;
    // Sync the destination first, so that a crash cannot lose the file from both folders.
    [to, from].iter().try_for_each(|path| sync_parent(path))
}

/// Makes the entries of the folder that contains this path durable.
fn sync_parent(path: &Path) -> Result<(), Problem> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let synced = File::open(dir).and_then(|dir| dir.sync_all());
    synced.map_err(|error| {
        let text = format!("cannot sync {}: {error}", dir.display());
        Problem::new(ErrorCode::StorageFailed, text)
    })
}

/// The folder of a node's keys, with the password that opens them.
pub(crate) struct KeyFolder {
    pub path: PathBuf,
    pub password: Zeroizing<Vec<u8>>,
    /// The remote signer that was connected when the node started.
    pub signer: Option<RemoteSigner>,
}

impl fmt::Debug for KeyFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyFolder({})", self.path.display())
    }
}

impl KeyFolder {
    /// Decrypts a key. Development keys have an empty password.
    pub(crate) fn decrypt(&self, key: &KeyFile) -> Result<SecretKey, Problem> {
        match key.label.dev {
            true => key.decrypt(b""),
            false => key.decrypt(&self.password),
        }
    }

    /// Returns the next key of a role, and creates it unless an earlier call already has. Also
    /// records `until`, the last height at which the rotation transaction is valid.
    pub(crate) fn next_key(&self, role: KeyRole, until: Height) -> Result<SecretKey, Problem> {
        let _guard = lock_next_keys();
        // A second key must not replace the first, which a pending transaction may still register.
        let key = match find_next(&self.path, role)? {
            Some(next) => self.decrypt(&next)?,
            None => self.create_next_key(role)?,
        };
        self.keep_until(until)?;
        Ok(key)
    }

    /// As [`Self::next_key`]. With a remote signer, the next key is one of the signer's for which `is_unused`
    /// holds, because only its operator creates keys there.
    pub(crate) fn next_consensus_key(
        &self,
        until: Height,
        is_unused: impl Fn(&PublicKey) -> bool,
    ) -> Result<ConsensusKey, Problem> {
        const ROLE: KeyRole = KeyRole::Consensus;
        // The running node can sign only through the signer with which it has started.
        if remote::endpoint(&self.path)? != self.signer.as_ref().map(RemoteSigner::endpoint) {
            return Err(Problem::new(
                ErrorCode::SignerUnreachable,
                "the signer has changed since the node started",
            )
            .hint("Restart the node, and repeat the command."));
        }
        let Some(signer) = &self.signer else { return Ok(self.next_key(ROLE, until)?.into()) };
        // The signer is asked before the lock is taken, so a slow one does not hold the lock.
        let offered =
            SignerClient::new(signer.endpoint(), &remote::tls_key(&self.path)?)?.status(None)?.keys;
        let _guard = lock_next_keys();
        let key = match find_next(&self.path, ROLE)? {
            Some(next) if offered.contains(&next.public()?) => next.public()?,
            // The signer lacks the next key, but a pending transaction may still register it, so no
            // other can take its place yet.
            Some(next) => return Err(unfinished(&self.path, &next)?),
            None => {
                let key = offered.into_iter().find(is_unused).ok_or_else(|| {
                    Problem::new(ErrorCode::KeyUnknown, "the signer has no unused key")
                        .hint("Run palisade-signer keys new on its host, and repeat the command.")
                })?;
                let dir = next_dir(&self.path);
                file::add(&dir, &self.current(ROLE)?.name, ROLE, &Keystore::remote(&key)?)?;
                sync_parent(&dir)?;
                key
            }
        };
        self.keep_until(until)?;
        Ok(ConsensusKey::Remote(key, signer.clone()))
    }

    fn keep_until(&self, until: Height) -> Result<(), Problem> {
        // An earlier transaction with the next keys may still be valid for longer.
        let until = until.max(included_until(&self.path)?);
        file::write_private(&next_dir(&self.path).join("until"), until.to_string().as_bytes())
    }

    fn current(&self, role: KeyRole) -> Result<KeyFile, Problem> {
        let missing = || {
            Problem::new(ErrorCode::KeyUnknown, format!("no {role} key in {}", self.path.display()))
        };
        find(&self.path, role)?.ok_or_else(missing)
    }

    fn create_next_key(&self, role: KeyRole) -> Result<SecretKey, Problem> {
        let current = self.current(role)?;
        // All keys must share one password for the next start. Check that the password in memory
        // still opens the current key, because the operator may have changed it since startup.
        self.decrypt(&current).map_err(|problem| {
            problem
                .hint("Start the node with its current password, then palisade validator rotate.")
        })?;
        // The helper is shared with testnets, but uses the operating system's randomness.
        let key = palisade_keystore::format::random_key()?;
        // The successor of a development key is random, but keeps the label `dev` and with it the
        // empty password.
        let label = KeyLabel { dev: current.label.dev, ..KeyLabel::new(role, &key) };
        let password: &[u8] = if label.dev { b"" } else { &self.password };
        let dir = next_dir(&self.path);
        file::create(&dir, &current.name, &key, password, label)?;
        // The key must survive a power cut before it is registered on the chain.
        sync_parent(&dir)?;
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROLE: KeyRole = KeyRole::Consensus;
    const UNTIL: Height = Height(9);

    fn label(key: &SecretKey, dev: bool) -> KeyLabel {
        KeyLabel {
            role: ROLE,
            public_key: key.public().to_string(),
            created: String::new(),
            dev,
            moved: false,
        }
    }

    fn folder(path: &Path) -> (KeyFolder, SecretKey) {
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        file::create(path, "main", &key, b"", label(&key, true)).unwrap();
        let path = path.to_owned();
        let password = Zeroizing::default();
        (KeyFolder { signer: None, path, password }, key)
    }

    /// Goal: concurrent requests do not replace the file of a key that may be registered on the chain.
    #[test]
    fn concurrent_requests_get_the_same_key() {
        let home = tempfile::tempdir().unwrap();
        let (folder, _) = folder(home.path());
        let keys = std::thread::scope(|scope| {
            let request = || folder.next_key(ROLE, UNTIL).unwrap().public();
            let threads = [(); 4].map(|()| scope.spawn(request));
            threads.map(|thread| thread.join().unwrap())
        });
        let stored = find_next(home.path(), ROLE).unwrap().unwrap();
        assert_eq!(keys, [stored.public().unwrap(); 4]);
    }

    /// Goal: a new key is never encrypted with an outdated password, because the next start could
    /// not decrypt it.
    #[test]
    fn no_key_is_made_with_an_old_password() {
        let home = tempfile::tempdir().unwrap();
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        file::create(home.path(), "main", &key, b"new", label(&key, false)).unwrap();
        let folder = KeyFolder {
            signer: None,
            path: home.path().to_owned(),
            password: Zeroizing::new(b"old".to_vec()),
        };
        let refused = folder.next_key(ROLE, UNTIL).unwrap_err();
        assert_eq!(refused.code, ErrorCode::KeyPassword);
        assert!(!is_unfinished(home.path()));
    }

    /// Goal: a rotation can be continued after an interruption at any step, and the old key is erased.
    #[test]
    fn interrupted_rotation_can_be_resumed() {
        for interrupted in [false, true] {
            let home = tempfile::tempdir().unwrap();
            let (folder, old) = folder(home.path());
            let keys = folder.path.as_path();
            let next = folder.next_key(ROLE, UNTIL).unwrap();
            assert_ne!(next.public(), old.public());
            let again = folder.next_key(ROLE, UNTIL).unwrap();
            assert_eq!(again.public(), next.public(), "key is reused");
            resume(keys).unwrap();
            assert!(is_unfinished(keys), "the old key may still sign");
            if interrupted {
                let marked = keys.join("consensus-main.json.erased");
                fs::rename(keys.join("consensus-main.json"), marked).unwrap();
                resume(keys).unwrap();
            } else {
                replace(keys, ROLE).unwrap();
            }
            assert!(!is_unfinished(keys));
            let present = file::list(keys).unwrap();
            assert_eq!(present.len(), 1);
            assert_eq!(present[0].public().unwrap(), next.public());
            assert_eq!(present[0].name, "main");
            assert_eq!(fs::read_dir(keys).unwrap().count(), 1);
        }
    }

    /// Goal: a rotation that the chain has refused does not block other key commands forever, and a
    /// key is not erased while a block may still register it.
    #[test]
    fn next_keys_are_given_up_when_no_block_can_include_them() {
        let home = tempfile::tempdir().unwrap();
        let (folder, old) = folder(home.path());
        let keys = folder.path.as_path();
        folder.next_key(ROLE, UNTIL).unwrap();
        folder.next_key(ROLE, UNTIL.next()).unwrap();
        let refused = check_finished(keys).unwrap_err();
        assert_eq!(refused.code, ErrorCode::KeyRotating);
        assert!(refused.detail.ends_with("height 10"), "{}", refused.detail);
        assert!(!abandon_if_expired(keys, ROLE, UNTIL).unwrap());
        assert!(abandon_if_expired(keys, ROLE, UNTIL.next()).unwrap());
        assert!(!is_unfinished(keys));
        check_finished(keys).unwrap();
        assert_eq!(find(keys, ROLE).unwrap().unwrap().public().unwrap(), old.public());
        assert_eq!(fs::read_dir(keys).unwrap().count(), 1);
    }
}
