//! Storage of bans and known peers in two JSON files, which are replaced atomically.
//!
//! The node can run without these files. So a damaged file is renamed to `<name>.damaged` with a
//! warning, and the node starts with an empty list.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use palisade_fs::Access;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::identity::peer_record::PeerRecord;
use crate::interface::node_interface::PeerStore;
use crate::peers::address_book::KnownPeer;
use crate::peers::bans::{BANS_MAX, Ban};

/// The file in which a [`JsonPeerStore`] keeps the known peers.
pub const PEERS_FILE: &str = "peers.json";
const FILE_BYTES_MAX: u64 = 8 << 20;
/// Suffix that a damaged file gets. The renamed file replaces any earlier damaged file.
const DAMAGED_SUFFIX: &str = "damaged";

/// [`PeerStore`] in the files `bans.json` and `peers.json` of a directory.
#[derive(Debug)]
pub struct JsonPeerStore {
    directory: PathBuf,
    /// Held while a file is written, because all writes of a file use the same temporary file.
    write_lock: Mutex<()>,
}

/// A [`Ban`] as a row of `bans.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredBan {
    peer: String,
    level: u32,
    reason: String,
    since_ms: u64,
    until_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ip: Option<IpAddr>,
}

/// A [`KnownPeer`] as a row of `peers.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredPeer {
    peer: String,
    addresses: Vec<String>,
    /// [`PeerRecord`] in hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    record: Option<String>,
    source: IpAddr,
    /// Whether the peer is among the first to dial after a restart.
    #[serde(default)]
    anchor: bool,
}

impl StoredPeer {
    /// `None` if a field is malformed.
    fn parse(self) -> Option<KnownPeer> {
        let addresses = self.addresses.iter().map(|address| address.parse().ok());
        let record = match &self.record {
            Some(digits) => Some(PeerRecord::from_bytes(&hex::decode(digits).ok()?)?),
            None => None,
        };
        Some(KnownPeer {
            peer: self.peer.parse().ok()?,
            addresses: addresses.collect::<Option<_>>()?,
            record,
            source: self.source,
            is_anchor: self.anchor,
        })
    }
}

impl JsonPeerStore {
    /// Creates a store in `directory`, which must exist.
    #[must_use]
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self { directory: directory.into(), write_lock: Mutex::new(()) }
    }

    /// Reads the rows of a file. A missing file has no rows.
    fn read<T: DeserializeOwned>(&self, name: &str) -> io::Result<Vec<T>> {
        let path = self.directory.join(name);
        match fs::metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(with_path(&path, &error)),
            Ok(metadata) if metadata.len() > FILE_BYTES_MAX => {
                return Err(invalid(&path, "longer than 8 MiB"));
            }
            Ok(_) => {}
        }
        let bytes = fs::read(&path).map_err(|error| with_path(&path, &error))?;
        serde_json::from_slice(&bytes).map_err(|error| invalid(&path, &error.to_string()))
    }

    /// Reads a file and parses its rows. If it is damaged, renames it and returns no rows.
    fn read_or_set_aside<T, R: DeserializeOwned>(
        &self,
        name: &str,
        parse: impl Fn(R) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        let path = self.directory.join(name);
        let parsed = self.read(name).and_then(|rows: Vec<R>| {
            let parsed: Option<Vec<T>> = rows.into_iter().map(parse).collect();
            parsed.ok_or_else(|| invalid(&path, "invalid peer id or address"))
        });
        match parsed {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let aside = self.directory.join(format!("{name}.{DAMAGED_SUFFIX}"));
                fs::rename(&path, &aside).map_err(|error| with_path(&path, &error))?;
                tracing::warn!(event = "peer_memory_set_aside", %error, aside = %aside.display());
                Ok(Vec::new())
            }
            parsed => parsed,
        }
    }

    /// Replaces a file atomically and durably.
    fn write<T: Serialize>(&self, name: &str, rows: &[T]) -> io::Result<()> {
        let _guard = self.write_lock.lock();
        let path = self.directory.join(name);
        palisade_fs::replace(&path, &serde_json::to_vec(rows)?, Access::Shared)
            .map_err(|error| with_path(&path, &error))
    }
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn invalid(path: &Path, reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{}: {reason}", path.display()))
}

impl PeerStore for JsonPeerStore {
    fn load_bans(&self) -> io::Result<Vec<Ban>> {
        let mut bans = self.read_or_set_aside("bans.json", |row: StoredBan| {
            Some(Ban {
                peer: row.peer.parse().ok()?,
                level: row.level,
                reason: row.reason,
                since_ms: row.since_ms,
                until_ms: row.until_ms,
                ip: row.ip,
            })
        })?;
        bans.truncate(BANS_MAX);
        Ok(bans)
    }

    fn store_bans(&self, bans: &[Ban]) -> io::Result<()> {
        let rows: Vec<StoredBan> = bans
            .iter()
            .map(|ban| StoredBan {
                peer: ban.peer.to_string(),
                level: ban.level,
                reason: ban.reason.clone(),
                since_ms: ban.since_ms,
                until_ms: ban.until_ms,
                ip: ban.ip,
            })
            .collect();
        self.write("bans.json", &rows)
    }

    fn load_peers(&self) -> io::Result<Vec<KnownPeer>> {
        self.read_or_set_aside(PEERS_FILE, StoredPeer::parse)
    }

    fn store_peers(&self, peers: &[KnownPeer]) -> io::Result<()> {
        let rows: Vec<StoredPeer> = peers
            .iter()
            .map(|known| StoredPeer {
                peer: known.peer.to_string(),
                addresses: known.addresses.iter().map(ToString::to_string).collect(),
                record: known.record.as_ref().map(|record| hex::encode(record.to_bytes())),
                source: known.source,
                anchor: known.is_anchor,
            })
            .collect();
        self.write(PEERS_FILE, &rows)
    }
}

#[cfg(test)]
mod tests {
    use libp2p::PeerId;
    use palisade_protocol::digest::ChainId;

    use super::*;
    use crate::identity::node_key::NodeKey;

    #[test]
    fn round_trip() {
        let directory = tempfile::tempdir().unwrap();
        let store = JsonPeerStore::new(directory.path());
        assert!(store.load_bans().unwrap().is_empty(), "a missing file is no error");
        let ban = Ban {
            peer: PeerId::random(),
            level: 2,
            reason: "overflow".to_owned(),
            since_ms: 1,
            until_ms: 2,
            ip: Some(IpAddr::from([192, 0, 2, 1])),
        };
        store.store_bans(std::slice::from_ref(&ban)).unwrap();
        assert_eq!(store.load_bans().unwrap(), [ban]);
        let key = NodeKey::from_bytes([1; 32]).unwrap();
        let record = PeerRecord::sign(&key, &ChainId::of_genesis(b""), 1, Vec::new());
        let known = [
            KnownPeer {
                peer: PeerId::random(),
                addresses: vec!["/ip4/127.0.0.1/udp/1/quic-v1".parse().unwrap()],
                record: None,
                source: IpAddr::from([127, 0, 0, 1]),
                is_anchor: true,
            },
            KnownPeer {
                peer: key.peer_id(),
                addresses: Vec::new(),
                record: Some(record),
                source: "2001:db8::1".parse().unwrap(),
                is_anchor: false,
            },
        ];
        store.store_peers(&known).unwrap();
        assert_eq!(store.load_peers().unwrap(), known);
    }

    #[test]
    fn damaged_files_are_renamed_and_unreadable_ones_are_errors() {
        let directory = tempfile::tempdir().unwrap();
        let store = JsonPeerStore::new(directory.path());
        let path = |name: &str| directory.path().join(name);
        for bad in [
            &b""[..],
            b"\0\0\0",
            b"[{\"peer\":1}]",
            b"[{\"peer\":\"nobody\",\"addresses\":[],\"source\":\"::1\"}]",
            b"[{\"peer\":\"11\",\"addresses\":[],\"record\":\"01\",\"source\":\"::1\"}]",
            b"[{\"peer\":\"nobody\",\"level\":0,\"reason\":\"\",\"since_ms\":0,\"until_ms\":0}]",
        ] {
            for name in ["bans.json", "peers.json"] {
                fs::write(path(name), bad).unwrap();
            }
            assert_eq!(store.load_bans().unwrap(), []);
            assert_eq!(store.load_peers().unwrap(), []);
            for name in ["bans.json", "peers.json"] {
                assert!(!path(name).exists(), "{name}: {bad:?}");
                let renamed = path(&format!("{name}.{DAMAGED_SUFFIX}"));
                assert_eq!(fs::read(renamed).unwrap(), bad);
            }
        }
        // A file that cannot be read may be intact, so it is an error and the file stays.
        fs::create_dir(path("bans.json")).unwrap();
        let error = store.load_bans().unwrap_err();
        assert!(error.to_string().contains("bans.json"), "{error}");
    }
}
