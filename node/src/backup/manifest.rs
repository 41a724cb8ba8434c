//! The file `manifest.json` of a backup. It shows damage, but no forgery: whoever changes a file can change the
//! manifest too.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_home::Home;
use palisade_keystore::file;
use palisade_protocol::digest::{ChainId, sha256};
use palisade_protocol::units::{Height, TimeMs};
use palisade_storage::maintenance::file_hashes;
use palisade_storage::record::Damage;
use serde::{Deserialize, Serialize};

use super::problem;

const SCHEMA: &str = "palisade.backup-manifest/1";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Manifest {
    schema: String,
    /// The hash of `genesis.toml`.
    chain_id: String,
    height: u64,
    /// Unix time in milliseconds.
    created: u64,
    /// By their paths within the backup.
    files: BTreeMap<String, ListedFile>,
    /// The SHA-256 of this document as compact JSON, while this field is empty.
    checksum: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedFile {
    bytes: u64,
    sha256: String,
}

impl Manifest {
    pub(super) fn path(backup: &Home) -> PathBuf {
        backup.root().join("manifest.json")
    }

    /// Reads all files of a new backup.
    pub(super) fn describe(
        backup: &Home,
        chain: ChainId,
        height: Height,
        created: TimeMs,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Self, Problem> {
        let manifest = Self {
            schema: SCHEMA.to_owned(),
            chain_id: chain.to_string(),
            height: height.0,
            created: created.0,
            files: list_files(backup, progress)?,
            checksum: String::new(),
        };
        Ok(Self { checksum: manifest.own_checksum()?, ..manifest })
    }

    pub(super) const fn height(&self) -> Height {
        Height(self.height)
    }

    pub(super) const fn created(&self) -> TimeMs {
        TimeMs(self.created)
    }

    fn own_checksum(&self) -> Result<String, Problem> {
        let json = serde_json::to_vec(&Self { checksum: String::new(), ..self.clone() });
        Ok(sha256(&json.map_err(|error| Problem::new(ErrorCode::Internal, error))?).to_string())
    }

    pub(super) fn write(&self, backup: &Home) -> Result<(), Problem> {
        let json = serde_json::to_vec_pretty(self);
        let json = json.map_err(|error| Problem::new(ErrorCode::Internal, error))?;
        file::write_private(&Self::path(backup), &json)
    }

    /// `None` if the backup has no manifest.
    pub(super) fn read(backup: &Home) -> Result<Option<Self>, Problem> {
        let path = Self::path(backup);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => refuse!(ErrorCode::FileUnreadable, "{}: {error}", path.display()),
            Ok(bytes) => bytes,
        };
        match serde_json::from_slice::<Self>(&bytes) {
            Ok(it) if it.schema == SCHEMA && it.checksum == it.own_checksum()? => Ok(Some(it)),
            _ => refuse!(
                ErrorCode::BackupDamaged,
                "{} is damaged, or is of a newer release than this one, which reads {SCHEMA}",
                path.display()
            ),
        }
    }

    /// Compares the backup, whose genesis has the hash `chain`, with this manifest.
    pub(super) fn verify(
        &self,
        backup: &Home,
        chain: ChainId,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), Problem> {
        if chain.to_string() != self.chain_id {
            return Err(problem(Damage::Content(backup.genesis_file())));
        }
        let mut found = list_files(backup, progress)?;
        for (name, listed) in &self.files {
            let path = backup.root().join(printable(name));
            let damage = match found.remove(name) {
                None => Damage::Missing(path),
                Some(file) if file.bytes < listed.bytes => Damage::Cut(path),
                Some(file) if file.sha256 != listed.sha256 => Damage::Content(path),
                Some(_) => continue,
            };
            return Err(problem(damage));
        }
        // A restore would copy it, and a segment of another backup would pass for this one's.
        if let Some(name) = found.keys().next() {
            let path = backup.root().join(printable(name));
            let text = format!("{} is not in the manifest", path.display());
            return Err(Problem::new(ErrorCode::BackupDamaged, text).hint(
                "Remove that file. Copy a backup only into an empty directory, so that two do not mix.",
            ));
        }
        Ok(())
    }
}

fn list_files(
    backup: &Home,
    progress: &mut dyn FnMut(u64),
) -> Result<BTreeMap<String, ListedFile>, Problem> {
    let mut files = BTreeMap::new();
    for part in [backup.config_file(), backup.data_dir()] {
        for (path, (bytes, hash)) in file_hashes(&part, progress).map_err(problem)? {
            let name = path.strip_prefix(backup.root()).unwrap_or(&path).display().to_string();
            files.insert(name, ListedFile { bytes, sha256: hash.to_string() });
        }
    }
    Ok(files)
}
