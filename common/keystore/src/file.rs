//! Reads and writes key files and other files with secrets. Loading a key checks the file's
//! permissions, and writes are atomic. A key is stored as `ROLE-NAME.json` in the format of
//! [`Keystore`].
//!
//! When root creates a file in a directory of another user, it makes that user the file's owner, so
//! that a node running as that user can read the file.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

use nix::unistd::geteuid;
use palisade_api::{ErrorCode, Problem};
use palisade_fs::{Access, destination_of, parent_dir};
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::limits::GENESIS_BYTES_MAX;

use super::KeyRole;
use crate::exposure;
use crate::format::{KEY_FILE_BYTES_MAX, KeyLabel, Keystore};

/// Ends the name of a file that is being erased.
const ERASED_EXTENSION: &str = "erased";
/// The longest genesis file that is read from something without a known length, such as a pipe.
const PIPED_GENESIS_BYTES_MAX: u64 = 64 << 20;
/// The longest name of a key, which is part of a file name.
const NAME_BYTES_MAX: usize = 64;

/// A key file that was read but not decrypted.
#[derive(Clone, Debug)]
pub struct KeyFile {
    /// Name of the key within its role.
    pub name: String,
    pub path: PathBuf,
    pub store: Keystore,
    pub label: KeyLabel,
}

/// A base directory of the XDG specification: the value of `variable`, or else `default` in the user's
/// home, or else the working directory.
#[must_use]
pub fn xdg_dir(variable: &str, default: &str) -> PathBuf {
    let value = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let in_home = || value("HOME").map(|home| home.join(default));
    value(variable).or_else(in_home).unwrap_or_else(|| PathBuf::from("."))
}

/// Creates a directory and its parents with mode 0700. An existing directory keeps its mode.
pub fn private_dir(path: &Path) -> Result<(), Problem> {
    let is_new = !path.exists();
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|error| io_problem("create", path, &error))?;
    if let Some((user, group)) = foreign_owner(parent_dir(path)).filter(|_| is_new) {
        // The parent's owner may have replaced the new directory with a symlink in the meantime.
        let opened = open(path, libc::O_DIRECTORY | libc::O_NOFOLLOW);
        drop(opened.and_then(|dir| fchown(dir, Some(user), Some(group))));
    }
    Ok(())
}

/// Opens a file or directory for reading, with additional flags of `open(2)`.
fn open(path: &Path, flags: i32) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(flags).open(path)
}

/// Returns the user and group of `dir` if this process runs as root and another user owns `dir`.
/// Callers `chown` new files to that user. They ignore failures, because root may lack `CAP_CHOWN`.
fn foreign_owner(dir: &Path) -> Option<(u32, u32)> {
    let meta = fs::metadata(dir).ok()?;
    let is_foreign = geteuid().is_root() && meta.uid() != 0;
    is_foreign.then(|| (meta.uid(), meta.gid()))
}

/// The problem for a failed file operation; `verb` names the operation.
fn io_problem(verb: &str, path: &Path, error: &io::Error) -> Problem {
    let code = match error.kind() {
        io::ErrorKind::NotFound => ErrorCode::KeyUnknown,
        io::ErrorKind::PermissionDenied => ErrorCode::StorageDenied,
        // `O_NOFOLLOW` fails with `ELOOP` if the path is a symlink.
        _ if error.raw_os_error() == Some(libc::ELOOP) => ErrorCode::FileUnreadable,
        _ => ErrorCode::StorageFailed,
    };
    Problem::new(code, format!("cannot {verb} {}: {error}", path.display()))
}

/// Changes the error code `key.unknown` to `file.unreadable`, for files that are not keys.
pub fn as_file_problem(problem: Problem) -> Problem {
    match problem.code {
        ErrorCode::KeyUnknown => Problem::new(ErrorCode::FileUnreadable, problem.detail),
        _ => problem,
    }
}

/// Adds the path to the error about a malformed key file.
fn with_path(path: &Path, mut problem: Problem) -> Problem {
    if problem.code == ErrorCode::KeyMalformed {
        problem.detail = format!("{}: {}", path.display(), problem.detail);
    }
    problem
}

/// Rejects a file with a secret if other users have access to it. A systemd credential and a
/// Kubernetes secret pass, although their mode is 0440.
pub fn check_mode(path: &Path) -> Result<(), Problem> {
    let meta = fs::metadata(path).map_err(|error| io_problem("read", path, &error))?;
    // A pipe or a terminal stores nothing, so its mode does not matter.
    if !meta.is_file() {
        return Ok(());
    }
    let Some(outsider) = exposure::outsider(path, &meta) else {
        return Ok(());
    };
    let name = path.display();
    let detail = format!("{name} is open to {outsider} (mode {:04o})", meta.mode() & 0o777);
    let hint = if exposure::is_read_only(path) {
        format!(
            "{name} is mounted read-only, so run chmod 600 on its source, as a file of this user. In \
             Kubernetes, set the volume's defaultMode to 0440, and give the pod an fsGroup of its own. \
             For a secret of Docker Swarm, set mode=0400 and the uid of this user."
        )
    } else {
        format!("Run chmod 600 {name}, and let the user that needs the file own it.")
    };
    Err(Problem::new(ErrorCode::KeyMode, detail).hint(hint))
}

/// Reads a file of at most `max` bytes. A longer file fails with `key.malformed`.
pub fn read_limited(path: &Path, max: u64) -> Result<Vec<u8>, Problem> {
    read_opened(File::open(path), path, max)
}

/// Like [`read_limited`], for files that this process may write back. Root does not follow symlinks
/// in another user's directory, because writing the file back would give that user a copy of the
/// link's target.
pub fn read_private(path: &Path, max: u64) -> Result<Vec<u8>, Problem> {
    let flags = match foreign_owner(parent_dir(path)) {
        Some(_) => libc::O_NOFOLLOW,
        None => 0,
    };
    read_opened(open(path, flags), path, max)
}

fn read_opened(opened: io::Result<File>, path: &Path, max: u64) -> Result<Vec<u8>, Problem> {
    let mut bytes = Vec::new();
    // One byte more than the limit tells a file that is too long from one that just fits.
    let read = opened.and_then(|file| file.take(max.saturating_add(1)).read_to_end(&mut bytes));
    read.map_err(|error| io_problem("read", path, &error))?;
    if u64::try_from(bytes.len()).unwrap_or(u64::MAX) > max {
        let text = format!("{} is longer than {max} bytes", path.display());
        return Err(Problem::new(ErrorCode::KeyMalformed, text));
    }
    Ok(bytes)
}

/// Reads a file that the user named in an argument or setting; `code` is the error code if it is too
/// long.
pub fn read_user_file(path: &Path, max: u64, code: ErrorCode) -> Result<Vec<u8>, Problem> {
    read_limited(path, max).map_err(|problem| match problem.code {
        ErrorCode::KeyMalformed => Problem::new(code, problem.detail),
        _ => Problem::new(ErrorCode::FileUnreadable, problem.detail),
    })
}

/// Reads a genesis file as [`read_user_file`] does. Only a regular file, whose length is known beforehand, may
/// be longer than 64 MiB.
pub fn read_genesis_file(path: &Path) -> Result<Vec<u8>, Problem> {
    let length = fs::metadata(path).map_or(0, |file| file.len());
    if length > GENESIS_BYTES_MAX {
        let text = format!("{} is longer than {GENESIS_BYTES_MAX} bytes", path.display());
        return Err(Problem::new(ErrorCode::ConfigInvalid, text));
    }
    read_user_file(path, length.max(PIPED_GENESIS_BYTES_MAX), ErrorCode::ConfigInvalid)
}

/// Writes a file with mode 0600 durably and atomically.
pub fn write_private(path: &Path, bytes: &[u8]) -> Result<(), Problem> {
    let access = foreign_owner(parent_dir(path))
        .map_or(Access::Private, |(user, group)| Access::PrivateTo { user, group });
    palisade_fs::replace(path, bytes, access).map_err(|error| io_problem("write", path, &error))
}

/// Erases a key file, and the copies that an interrupted [`write_private`] has left of it.
///
/// The files are renamed first, so that a crash leaves no half-overwritten key behind. After a crash,
/// [`finish_erasing`] does the rest.
pub fn erase(path: &Path) -> Result<(), Problem> {
    let dir = parent_dir(path);
    let mut paths = paths_in(dir)?;
    paths.retain(|copy| destination_of(copy).is_some_and(|of| of.file_name() == path.file_name()));
    paths.push(path.to_owned());
    for path in paths {
        let mut marked = path.clone().into_os_string();
        marked.push(format!(".{ERASED_EXTENSION}"));
        fs::rename(&path, marked).map_err(|error| io_problem("erase", &path, &error))?;
    }
    // The new names must be durable before the first byte is overwritten.
    sync_dir(dir)?;
    finish_erasing(dir)
}

/// Overwrites and removes the files of a directory that [`erase`] has renamed.
pub fn finish_erasing(dir: &Path) -> Result<(), Problem> {
    let is_marked = |path: &PathBuf| path.extension().is_some_and(|ext| ext == ERASED_EXTENSION);
    for path in paths_in(dir)?.into_iter().filter(is_marked) {
        let overwrite = || -> io::Result<()> {
            // A symlink must not lead to another file being overwritten, and a named pipe must not block.
            let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
            let mut file = OpenOptions::new().write(true).custom_flags(flags).open(&path)?;
            let length = file.metadata()?.len().min(KEY_FILE_BYTES_MAX);
            io::copy(&mut io::repeat(0).take(length), &mut file)?;
            file.sync_all()
        };
        // A symlink or a read-only file cannot be overwritten, and is only removed.
        drop(overwrite());
        fs::remove_file(&path).map_err(|error| io_problem("erase", &path, &error))?;
        sync_dir(dir)?;
    }
    Ok(())
}

fn sync_dir(dir: &Path) -> Result<(), Problem> {
    palisade_fs::sync_dir(dir).map_err(|error| io_problem("sync", dir, &error))
}

/// The entries of a directory; none if it does not exist.
fn paths_in(dir: &Path) -> Result<Vec<PathBuf>, Problem> {
    match fs::read_dir(dir) {
        Ok(entries) => Ok(entries.flatten().map(|entry| entry.path()).collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(io_problem("list", dir, &error)),
    }
}

/// Checks the name of a key, which becomes part of a file name.
pub fn check_name(name: &str) -> Result<(), Problem> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(is_allowed) {
        let text = format!("{name:?}: a name has 1 to {NAME_BYTES_MAX} letters, digits, - or _");
        return Err(
            Problem::new(ErrorCode::Usage, text).hint("palisade keys new --role ROLE --name NAME")
        );
    }
    Ok(())
}

/// Writes a key file into the directory `keys`, and returns its path. Fails if that file already exists.
fn write_new_key(
    keys: &Path,
    name: &str,
    role: KeyRole,
    store: &Keystore,
) -> Result<PathBuf, Problem> {
    check_name(name)?;
    private_dir(keys)?;
    // Without the lock, two commands could both find the name free, and the second would destroy the first's key.
    let directory = File::open(keys).map_err(|error| io_problem("open", keys, &error))?;
    directory.lock().map_err(|error| io_problem("lock", keys, &error))?;
    let path = keys.join(format!("{role}-{name}.json"));
    if path.exists() {
        return Err(Problem::new(ErrorCode::KeyExists, format!("{} exists", path.display())));
    }
    write_private(&path, store.to_text().as_bytes())?;
    Ok(path)
}

/// Encrypts and writes a new key.
pub fn create(
    keys: &Path,
    name: &str,
    key: &SecretKey,
    password: &[u8],
    label: KeyLabel,
) -> Result<PathBuf, Problem> {
    let role = label.role;
    write_new_key(keys, name, role, &Keystore::encrypt(key, password, label)?)
}

/// Writes a key that is encrypted already.
pub fn add(keys: &Path, name: &str, role: KeyRole, store: &Keystore) -> Result<(), Problem> {
    write_new_key(keys, name, role, store).map(drop)
}

/// Reads a key file without decrypting it. The file may come from another tool and have no label.
pub fn read_keystore(path: &Path) -> Result<Keystore, Problem> {
    let bytes = read_private(path, KEY_FILE_BYTES_MAX)?;
    Keystore::parse(&bytes).map_err(|problem| with_path(path, problem))
}

/// Reads one of Palisade's own key files without decrypting it. The file must have a label and be
/// accessible to its owner only.
pub fn load(path: &Path) -> Result<KeyFile, Problem> {
    check_mode(path)?;
    let store = read_keystore(path)?;
    let Some(label) = store.palisade.clone() else {
        let text = format!("{} has no label; use `palisade keys import`", path.display());
        return Err(Problem::new(ErrorCode::KeyMalformed, text));
    };
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let prefix = format!("{}-", label.role);
    let name = stem.strip_prefix(&prefix).unwrap_or(&stem).to_owned();
    Ok(KeyFile { name, path: path.to_owned(), store, label })
}

/// Loads all key files of a directory, sorted by file name. Fails if [`load`] rejects any of its
/// `.json` files.
pub fn list(keys: &Path) -> Result<Vec<KeyFile>, Problem> {
    let mut paths = paths_in(keys)?;
    paths.retain(|path| path.extension().is_some_and(|ext| ext == "json"));
    paths.sort();
    paths.iter().map(|path| load(path)).collect()
}

impl KeyFile {
    /// Decrypts the key, unless it is marked as moved to another host.
    pub fn decrypt(&self, password: &[u8]) -> Result<SecretKey, Problem> {
        // If two hosts signed with one consensus key, their validator could be slashed for double signing.
        if self.label.moved {
            return Err(Problem::new(ErrorCode::KeyMoved, self.path.display()));
        }
        let decrypted = self.store.decrypt(password);
        decrypted.map_err(|problem| with_path(&self.path, problem))
    }

    /// Marks the key as moved to another host, or removes the mark.
    pub fn set_moved(&self, moved: bool) -> Result<(), Problem> {
        let mut label = self.label.clone();
        label.moved = moved;
        write_private(&self.path, self.store.labelled(label).to_text().as_bytes())
    }

    /// The public key from the unencrypted label.
    pub fn public(&self) -> Result<PublicKey, Problem> {
        self.label.public_key.parse().map_err(|_| {
            let text = "the label's public key is malformed";
            with_path(&self.path, Problem::new(ErrorCode::KeyMalformed, text))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn label(key: &SecretKey) -> KeyLabel {
        KeyLabel {
            role: KeyRole::Wallet,
            public_key: key.public().to_string(),
            created: "2026-01-01T00:00:00Z".into(),
            dev: true,
            moved: false,
        }
    }

    #[test]
    fn keystore_modes_are_private_and_checked() {
        let home = tempfile::tempdir().unwrap();
        let keys = home.path().join("keys");
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        let path = create(&keys, "mine", &key, b"", label(&key)).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&keys), mode(&path)), (0o700, 0o600));
        assert_eq!(list(&keys).unwrap()[0].name, "mine");

        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        assert_eq!(load(&path).unwrap_err().code, ErrorCode::KeyMode);
    }

    /// Goal: the error about a malformed key file names the file.
    #[test]
    fn malformed_key_file_is_named() {
        let home = tempfile::tempdir().unwrap();
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        let path = create(home.path(), "a", &key, b"", label(&key)).unwrap();
        let valid = fs::read_to_string(&path).unwrap();
        let assert_malformed = |text: &str| {
            fs::write(&path, text).unwrap();
            let problem = load(&path)
                .and_then(|file| file.public().and_then(|_| file.decrypt(b"")))
                .unwrap_err();
            assert_eq!(problem.code, ErrorCode::KeyMalformed);
            assert!(problem.detail.contains("wallet-a.json"), "{}", problem.detail);
        };
        assert_malformed("{");
        assert_malformed(&valid.replace("\"version\": 3", "\"version\": 4"));
        assert_malformed(&valid.replace(&key.public().to_string(), "02ab"));
        assert_malformed(&valid.replace("\"iv\": \"", "\"iv\": \"0"));
    }

    #[test]
    fn links_are_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let [other, path] = ["other", "key"].map(|name| dir.path().join(name));
        fs::write(&other, "other").unwrap();
        std::os::unix::fs::symlink(&other, &path).unwrap();
        write_private(&path, b"key").unwrap();
        let [other, key] = [other, path].map(|path| fs::read_to_string(path).unwrap());
        assert_eq!((other.as_str(), key.as_str()), ("other", "key"));
    }

    /// Method: a hard link shows what becomes of the file's bytes.
    #[test]
    fn a_key_is_overwritten_and_removed_with_its_copies() {
        let [home, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        let [path, kept] =
            ["a", "b"].map(|name| create(home.path(), name, &key, b"", label(&key)).unwrap());
        let kept_bytes = fs::read(&kept).unwrap();
        fs::hard_link(&path, other.path().join("bytes")).unwrap();
        fs::copy(&path, home.path().join(".wallet-a.json.tmp-1")).unwrap();
        std::os::unix::fs::symlink(&kept, home.path().join(".wallet-a.json.tmp-2")).unwrap();
        erase(&path).unwrap();
        let bytes = fs::read(other.path().join("bytes")).unwrap();
        assert!(!bytes.is_empty() && bytes.iter().all(|byte| *byte == 0));
        assert_eq!(fs::read(&kept).unwrap(), kept_bytes);
        assert_eq!(paths_in(home.path()).unwrap(), [kept]);
    }

    /// Goal: a user cannot make root copy a key by placing a symlink to it in their own home.
    #[test]
    #[ignore = "needs root"]
    fn root_follows_no_links_of_other_users() {
        let [home, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        let path = create(other.path(), "a", &key, b"", label(&key)).unwrap();
        let link = home.path().join("wallet-a.json");
        std::os::unix::fs::symlink(&path, &link).unwrap();
        load(&link).unwrap();
        std::os::unix::fs::chown(home.path(), Some(12_345), None).unwrap();
        assert_eq!(load(&link).unwrap_err().code, ErrorCode::FileUnreadable);
    }

    #[test]
    fn only_one_of_several_writers_gets_a_name() {
        const WRITERS: usize = 8;
        let home = tempfile::tempdir().unwrap();
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        let store = Keystore::encrypt(&key, b"", label(&key)).unwrap();
        let start = std::sync::Barrier::new(WRITERS);
        let write = || {
            start.wait();
            add(home.path(), "a", KeyRole::Wallet, &store)
        };
        let refusals: Vec<ErrorCode> = std::thread::scope(|scope| {
            let writers = [(); WRITERS].map(|()| scope.spawn(write));
            let results = writers.into_iter().map(|writer| writer.join().unwrap());
            results.filter_map(Result::err).map(|problem| problem.code).collect()
        });
        assert_eq!(refusals, [ErrorCode::KeyExists; WRITERS - 1]);
    }

    #[test]
    fn existing_keys_are_not_overwritten() {
        let home = tempfile::tempdir().unwrap();
        let key = SecretKey::from_bytes(&[3; 32]).unwrap();
        let path = create(home.path(), "a", &key, b"", label(&key)).unwrap();
        let before = fs::read(&path).unwrap();
        let again = create(home.path(), "a", &key, b"", label(&key)).unwrap_err();
        assert_eq!(again.code, ErrorCode::KeyExists);
        assert_eq!(fs::read(&path).unwrap(), before);
        for name in ["", "a/b", "..", "a b", &"x".repeat(65)] {
            let refused = create(home.path(), name, &key, b"", label(&key)).unwrap_err();
            assert_eq!((refused.code, refused.exit_code), (ErrorCode::Usage, 2), "{name}");
        }
    }
}
