//! The gateway of a testnet: an ordinary `palisade gateway` with its token and database in the testnet's folder.

use std::fmt;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use anyhow::{Context as _, Result};
use command_fds::{CommandFdExt as _, FdMapping};
use palisade_keystore::{file, format};
use palisade_sdk::CheckpointSource;
use palisade_sdk::testnet::{DATABASE_FILE, GATEWAY_TOKEN_FILE};
use serde::{Deserialize, Serialize};

use super::control::ProcessFault;
use super::node::local_url;
use super::pool::tied_command;
use super::process::{NodeState, SupervisedProcess};
use crate::files::NetDir;
use crate::net::connect;
use crate::palisade::OWN_BINARY;
use crate::plan::GATEWAY;

/// Commands and the SDKs pay from `client-0`, so they never compete with the gateway for a nonce.
const ACCOUNT: &str = "client-3";
/// The money of a testnet needs no protection.
const DAILY_LIMIT: &str = "1000000PAL";

/// The gateway's bearer token. Unlike the testnet's keys it is secret, because it is all that keeps
/// web pages and other users from reading the stored requests.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayToken(pub String);

impl fmt::Debug for GatewayToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

impl GatewayToken {
    pub(crate) fn read(dir: &NetDir) -> Option<Self> {
        let text = std::fs::read_to_string(dir.file(GATEWAY_TOKEN_FILE)).ok()?;
        Some(Self(text.trim().to_owned()))
    }

    pub(crate) fn save(self, dir: &NetDir) -> Result<Self> {
        file::private_dir(&dir.home(GATEWAY))?;
        file::write_private(&dir.file(GATEWAY_TOKEN_FILE), self.0.as_bytes())?;
        Ok(self)
    }
}

/// How to reach the gateway, and the state of its process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayReport {
    pub name: String,
    /// Base URL, without `/v1`.
    pub url: String,
    pub token: GatewayToken,
    pub state: NodeState,
    pub pid: Option<u32>,
    pub restarts: u32,
}

pub(super) struct GatewayProcess {
    pub process: SupervisedProcess,
    address: SocketAddr,
    /// Reserves the address until the first start. The supervisor keeps no copy, so that an
    /// application is refused at once while the gateway is down.
    socket: Option<TcpListener>,
    node_urls: Vec<String>,
    token: GatewayToken,
}

impl GatewayProcess {
    pub(super) fn new(dir: &NetDir, socket: TcpListener, node_urls: Vec<String>) -> Result<Self> {
        let token = match GatewayToken::read(dir) {
            Some(token) => token,
            None => GatewayToken(hex::encode(format::random::<16>()?)).save(dir)?,
        };
        let process = SupervisedProcess::waiting(GATEWAY.to_owned());
        let address = socket.local_addr()?;
        Ok(Self { process, address, socket: Some(socket), node_urls, token })
    }

    /// Starts the gateway, which inherits its socket as a node does.
    fn start(&mut self, dir: &NetDir) -> Result<()> {
        let socket = self.socket.take().map_or_else(|| TcpListener::bind(self.address), Ok);
        let socket = socket.with_context(|| format!("cannot listen on {}", self.address))?;
        let mut command = tied_command(Path::new(OWN_BINARY), "palisade");
        command
            .args(["gateway", "--allow-plain", "--key", ACCOUNT, "--daily-limit", DAILY_LIMIT])
            .args(["--api", &self.node_urls.join(",")])
            .arg("--genesis")
            .arg(dir.file("genesis.toml"))
            .arg("--token-file")
            .arg(dir.file(GATEWAY_TOKEN_FILE))
            .arg("--database")
            .arg(dir.file(DATABASE_FILE))
            // Otherwise it would look for keys in the user's own home.
            .arg("--home")
            .arg(dir.home(GATEWAY))
            // These are meant for the user's own database.
            .env_remove("PALISADE_DATABASE_PASSWORD_FILE")
            .env_remove("PALISADE_KEEP")
            .env("LISTEN_FDS", "1")
            .env("LISTEN_FDNAMES", "api")
            .env_remove("LISTEN_PID")
            .fd_mappings(vec![FdMapping { parent_fd: socket.into(), child_fd: 3 }])?;
        if let Some(url) = self.node_urls.iter().find(|url| url.parse::<CheckpointSource>().is_ok())
        {
            command.args(["--checkpoint", url]);
        }
        self.process.spawn(command, dir, None)
    }

    pub(super) fn inject(&mut self, fault: ProcessFault, dir: &NetDir) -> Result<()> {
        if self.process.inject(fault)? { self.start(dir) } else { Ok(()) }
    }

    /// Starts the gateway at the first call, for which the chain must have a block. Returns whether
    /// it answers.
    pub(super) fn start_and_probe(&mut self, dir: &NetDir) -> Result<bool> {
        if self.process.state() == NodeState::Waiting {
            self.start(dir)?;
        }
        Ok(connect(&local_url(self.address))?.get_text("/v2/health/live").is_ok())
    }

    pub(super) fn report(&self) -> GatewayReport {
        GatewayReport {
            name: self.process.name.clone(),
            url: local_url(self.address),
            token: self.token.clone(),
            state: self.process.state(),
            pid: self.process.pid(),
            restarts: self.process.restarts,
        }
    }
}
