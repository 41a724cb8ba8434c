//! The home directory of a node or client, which holds its configuration, genesis file, keys and
//! data. [`Home`] locates the directory and names its files; [`ChainGenesis`] is the parsed genesis file.
#![forbid(unsafe_code)]

mod foreign_files;
pub mod peer_id;

use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::KeyRole;
use palisade_keystore::file;
use palisade_protocol::digest::ChainId;
use palisade_protocol::genesis::Genesis;

/// The home directory of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Home {
    root: PathBuf,
}

/// A chain, defined by its genesis file.
#[derive(Clone, Debug)]
pub struct ChainGenesis {
    /// The exact bytes of the file.
    pub bytes: Vec<u8>,
    pub genesis: Genesis,
    pub id: ChainId,
}

impl Home {
    /// The home in this directory.
    pub fn at(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into() }
    }

    /// Finds the home: `--home`, else `$PALISADE_HOME`, systemd's `$STATE_DIRECTORY`, or `palisade`
    /// in XDG's data directory. The directory need not exist.
    pub fn find(explicit: Option<&Path>) -> Self {
        if let Some(path) = explicit {
            return Self::at(path);
        }
        for variable in ["PALISADE_HOME", "STATE_DIRECTORY"] {
            if let Some(path) = std::env::var_os(variable).filter(|path| !path.is_empty()) {
                return Self::at(path);
            }
        }
        Self::at(file::xdg_dir("XDG_DATA_HOME", ".local/share").join("palisade"))
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn config_file(&self) -> PathBuf {
        self.root.join("node.toml")
    }

    /// Creates the directories of the home and its genesis file, all private to this user.
    pub fn create(&self, genesis: &[u8]) -> Result<(), Problem> {
        for dir in [self.root.clone(), self.keys_dir(), self.run_dir(), self.data_dir()] {
            file::private_dir(&dir)?;
        }
        file::write_private(&self.genesis_file(), genesis)
    }

    pub fn genesis_file(&self) -> PathBuf {
        self.root.join("genesis.toml")
    }

    pub fn keys_dir(&self) -> PathBuf {
        self.root.join("keys")
    }

    /// Directory for the certificates that `palisade node certs` creates.
    pub fn tls_dir(&self) -> PathBuf {
        self.root.join("tls")
    }

    /// Certificate of the home's own certificate authority (CA), which TLS clients trust.
    pub fn authority_file(&self) -> PathBuf {
        self.tls_dir().join("ca.pem")
    }

    /// Directory for files about the current run of the node, or about the last one if it has halted.
    pub fn run_dir(&self) -> PathBuf {
        self.root.join("run")
    }

    pub fn data_dir(&self) -> PathBuf {
        self.root.join("data")
    }

    pub fn admin_socket(&self) -> PathBuf {
        self.run_dir().join("admin.sock")
    }

    /// File with the URL of the running node's API, which can differ from the configuration if the
    /// node inherited its listening socket.
    pub fn api_file(&self) -> PathBuf {
        self.run_dir().join("api")
    }

    /// File with the reason why the node halted.
    pub fn halt_file(&self) -> PathBuf {
        self.run_dir().join("halt.json")
    }

    /// The peer id of this home's node; `None` without a peer key.
    pub fn peer_id(&self) -> Result<Option<String>, Problem> {
        let keys = file::list(&self.keys_dir())?;
        let peer = keys.iter().find(|key| key.label.role == KeyRole::Peer);
        let key = peer.map(file::KeyFile::public).transpose()?;
        Ok(key.map(|key| crate::peer_id::of(&key)))
    }

    /// Reads the genesis file of this home.
    pub fn chain(&self) -> Result<ChainGenesis, Problem> {
        ChainGenesis::read(&self.genesis_file())
    }
}

impl ChainGenesis {
    /// Reads a genesis file named on the command line. A missing file is reported as
    /// `file.unreadable`, whereas [`Self::read`] reports `home.missing`.
    pub fn from_user_file(path: &Path) -> Result<Self, Problem> {
        if !path.exists() {
            let text = format!("{} does not exist", path.display());
            return Err(Problem::new(ErrorCode::FileUnreadable, text));
        }
        Self::read(path)
    }

    /// Reads a genesis file.
    pub fn read(path: &Path) -> Result<Self, Problem> {
        match path.try_exists() {
            Ok(true) => {}
            Ok(false) => {
                let text = format!("{} does not exist", path.display());
                return Err(Problem::new(ErrorCode::HomeMissing, text));
            }
            // An unreadable home must not look like a missing one: creating a second one could lead
            // to double signing.
            Err(error) => {
                let text = format!("{}: {error}", path.display());
                return Err(Problem::new(ErrorCode::StorageDenied, text));
            }
        }
        let bytes = file::read_genesis_file(path)
            .map_err(|problem| Problem::new(ErrorCode::ConfigInvalid, problem.detail))?;
        let genesis = Genesis::parse(&bytes).map_err(|error| {
            Problem::new(ErrorCode::ConfigInvalid, format!("{}: {error}", path.display()))
        })?;
        Ok(Self { id: ChainId::of_genesis(&bytes), genesis, bytes })
    }
}
