//! Files of a rotation, in which new keys replace the validator's consensus, session or VRF key.
//!
//! ```text
//! keys/next/NAME      made by `palisade validator rotate`; signs from the height that the chain sets
//! keys/next/until     last height at which a block may include the rotation
//! keys/NAME           moved here once its predecessor is no longer needed
//! keys/retired/KEY    archived; never read again
//! ```
//! The node loads the keys of the first two folders and signs with those that are valid on the chain, so it
//! can be interrupted between any two steps.

use std::fmt;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use protocol::keys::SecretKey;
use protocol::units::Height;
use zeroize::Zeroizing;

use super::KeyRole;
use super::file::{self, KeyFile};
use super::keystore::KeyLabel;
use crate::clock;
use crate::problem::Problem;

/// The keys that a rotation can replace.
pub(crate) const ROTATED_ROLES: [KeyRole; 3] = [KeyRole::Consensus, KeyRole::Session, KeyRole::Vrf];

fn next_dir(keys: &Path) -> PathBuf {
    keys.join("next")
}

/// Excludes other threads from the next keys. Concurrent requests would each create a key, and one file would
/// replace the other.
fn lock_next_keys() -> MutexGuard<'static, ()> {
    static NEXT_KEYS: Mutex<()> = Mutex::new(());
    NEXT_KEYS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The last height at which a block may include the rotation; 0 if nothing was sent to the chain yet.
fn included_until(keys: &Path) -> Result<Height, Problem> {
    let path = next_dir(keys).join("until");
    let problem = |error: &dyn fmt::Display| {
        let text = format!("cannot read {}: {error}", path.display());
        Problem::new("storage.failed", text)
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

/// The key of a role that is to replace the present one, if there is any.
pub(crate) fn find_next(keys: &Path, role: KeyRole) -> Result<Option<KeyFile>, Problem> {
    find(&next_dir(keys), role)
}

/// Fails if a rotation is unfinished. For operations on the keys of a home that would omit the next ones.
pub(crate) fn check_finished(keys: &Path) -> Result<(), Problem> {
    for role in ROTATED_ROLES {
        if let Some(next) = find_next(keys, role)? {
            let (path, until) = (next.path.display(), included_until(keys)?);
            let text = format!(
                "{path} is not in use yet; if the chain has refused it, the node archives it at height {until}"
            );
            return Err(Problem::new("key.rotating", text));
        }
    }
    Ok(())
}

/// Whether keys of a rotation have not replaced their predecessors yet.
pub(crate) fn is_unfinished(keys: &Path) -> bool {
    next_dir(keys).exists()
}

/// Archives a key and moves the next one of its role to its path. After an interruption it can be repeated.
pub(crate) fn replace(keys: &Path, role: KeyRole) -> Result<(), Problem> {
    let _guard = lock_next_keys();
    let Some(next) = find_next(keys, role)? else {
        return Ok(());
    };
    if let Some(current) = find(keys, role)? {
        archive(keys, &current)?;
    }
    let name = next.path.file_name().unwrap_or_default();
    move_file(&next.path, &keys.join(name))?;
    remove_empty_next_dir(keys)
}

/// Archives the next key of a role, unless a block after `height` may still include its rotation. The caller has
/// checked that the key is not registered at `height`. Returns whether it was archived.
pub(crate) fn give_up(keys: &Path, role: KeyRole, height: Height) -> Result<bool, Problem> {
    let _guard = lock_next_keys();
    match find_next(keys, role)? {
        Some(next) if height >= included_until(keys)? => {
            archive(keys, &next)?;
            remove_empty_next_dir(keys)?;
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// Moves a key to a folder from which no program reads it again.
pub(crate) fn archive(keys: &Path, key: &KeyFile) -> Result<(), Problem> {
    let retired = keys.join("retired");
    file::private_dir(&retired)?;
    let name = format!("{}-{}.json", key.label.role, key.label.public_key);
    move_file(&key.path, &retired.join(name))
}

/// Removes the folder of next keys if it holds none.
fn remove_empty_next_dir(keys: &Path) -> Result<(), Problem> {
    let dir = next_dir(keys);
    if file::list(&dir)?.is_empty() {
        drop(fs::remove_dir_all(dir));
    }
    Ok(())
}

/// Finishes replacements that were interrupted between their steps.
pub(crate) fn resume(keys: &Path) -> Result<(), Problem> {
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
        let text = format!(
            "cannot move {} to {}: {error}",
            from.display(),
            to.display()
        );
        Problem::new("storage.failed", text)
    })?;
    // The new name first: the file must never be in neither folder.
    [to, from].iter().try_for_each(|path| sync_parent(path))
}

/// Makes the entries of the folder that contains this path durable.
fn sync_parent(path: &Path) -> Result<(), Problem> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let synced = File::open(dir).and_then(|dir| dir.sync_all());
    synced.map_err(|error| {
        let text = format!("cannot sync {}: {error}", dir.display());
        Problem::new("storage.failed", text)
    })
}

/// The folder of a node's keys, with the password that opens them.
pub(crate) struct KeyFolder {
    pub(crate) path: PathBuf,
    pub(crate) password: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for KeyFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyFolder({})", self.path.display())
    }
}

impl KeyFolder {
    /// Opens a key. Development keys have an empty password.
    pub(crate) fn decrypt(&self, key: &KeyFile) -> Result<SecretKey, Problem> {
        match key.label.dev {
            true => key.decrypt(b""),
            false => key.decrypt(&self.password),
        }
    }

    /// The key that is to replace the present one of a role, in a transaction that is valid up to the height
    /// `until`. It is made unless a rotation was begun before.
    pub(crate) fn next_key(&self, role: KeyRole, until: Height) -> Result<SecretKey, Problem> {
        let _guard = lock_next_keys();
        let key = match find_next(&self.path, role)? {
            Some(next) => self.decrypt(&next)?,
            None => self.create_next_key(role)?,
        };
        let path = next_dir(&self.path).join("until");
        file::write_private(&path, until.to_string().as_bytes())?;
        Ok(key)
    }

    fn create_next_key(&self, role: KeyRole) -> Result<SecretKey, Problem> {
        let Some(current) = find(&self.path, role)? else {
            let text = format!("no {role} key in {}", self.path.display());
            return Err(Problem::new("key.unknown", text));
        };
        // The next start needs one password for all keys, and it may have been changed while the node runs.
        self.decrypt(&current).map_err(|problem| {
            problem
                .hint("Start the node with its present password, then palisade validator rotate.")
        })?;
        let key = testnet::home::random_key()
            .map_err(|error| Problem::new("internal", format!("{error:#}")))?;
        let label = KeyLabel {
            public_key: role.public_text(&key),
            created: clock::rfc3339(clock::unix_seconds()),
            ..current.label
        };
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
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    const ROLE: KeyRole = KeyRole::Consensus;
    const UNTIL: Height = Height(9);

    fn label(key: &SecretKey, dev: bool) -> KeyLabel {
        KeyLabel {
            role: ROLE,
            public_key: ROLE.public_text(key),
            created: String::new(),
            dev,
            moved: false,
        }
    }

    fn folder(path: &Path) -> (KeyFolder, SecretKey) {
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        file::create(path, "main", &key, b"", label(&key, true)).unwrap();
        let (path, password) = (path.to_owned(), Zeroizing::default());
        (KeyFolder { path, password }, key)
    }

    /// Goal: concurrent requests do not replace the file of a key that may be registered on the chain.
    #[test]
    fn requests_at_once_get_the_same_key() {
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

    /// Goal: the next start can open the new key.
    #[test]
    fn no_key_is_made_with_an_old_password() {
        let home = tempfile::tempdir().unwrap();
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        file::create(home.path(), "main", &key, b"new", label(&key, false)).unwrap();
        let folder = KeyFolder {
            path: home.path().to_owned(),
            password: Zeroizing::new(b"old".to_vec()),
        };
        let refused = folder.next_key(ROLE, UNTIL).unwrap_err();
        assert_eq!(refused.code, "key.password");
        assert!(!is_unfinished(home.path()));
    }

    /// Goal: a rotation can be continued after an interruption at any step, and the old key is archived.
    #[test]
    fn keys_change_places_in_steps_that_can_be_repeated() {
        for interrupted in [false, true] {
            let home = tempfile::tempdir().unwrap();
            let (folder, old) = folder(home.path());
            let keys = folder.path.as_path();
            let next = folder.next_key(ROLE, UNTIL).unwrap();
            assert_ne!(next.public(), old.public());
            let again = folder.next_key(ROLE, UNTIL).unwrap();
            assert_eq!(again.public(), next.public(), "begun before");
            resume(keys).unwrap();
            assert!(is_unfinished(keys), "the old key may still sign");
            if interrupted {
                fs::create_dir(keys.join("retired")).unwrap();
                let retired = keys.join("retired/consensus-old.json");
                fs::rename(keys.join("consensus-main.json"), retired).unwrap();
                resume(keys).unwrap();
            } else {
                replace(keys, ROLE).unwrap();
            }
            assert!(!is_unfinished(keys));
            let present = file::list(keys).unwrap();
            assert_eq!(present.len(), 1);
            assert_eq!(present[0].public().unwrap(), next.public());
            assert_eq!(present[0].name, "main");
            let retired = file::list(&keys.join("retired")).unwrap();
            assert_eq!(retired[0].public().unwrap(), old.public());
            let mode = fs::metadata(&retired[0].path).unwrap().permissions();
            assert_eq!(mode.mode() & 0o777, 0o600);
        }
    }

    /// Goal: a rotation that the chain has refused does not block other operations on the keys for ever, and no
    /// key is given up that a block may still register.
    #[test]
    fn next_keys_are_given_up_when_no_block_can_include_them() {
        let home = tempfile::tempdir().unwrap();
        let (folder, old) = folder(home.path());
        let keys = folder.path.as_path();
        let next = folder.next_key(ROLE, UNTIL).unwrap().public();
        folder.next_key(ROLE, UNTIL.next()).unwrap();
        let refused = check_finished(keys).unwrap_err();
        assert_eq!(refused.code, "key.rotating");
        assert!(refused.detail.ends_with("height 10"), "{}", refused.detail);
        assert!(!give_up(keys, ROLE, UNTIL).unwrap());
        assert!(give_up(keys, ROLE, UNTIL.next()).unwrap());
        assert!(!is_unfinished(keys));
        check_finished(keys).unwrap();
        assert_eq!(
            find(keys, ROLE).unwrap().unwrap().public().unwrap(),
            old.public()
        );
        let retired = file::list(&keys.join("retired")).unwrap();
        assert_eq!(retired[0].public().unwrap(), next);
    }
}
