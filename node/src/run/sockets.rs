//! The node's HTTP listeners (API, metrics, administration). The API and metrics sockets may be
//! inherited through systemd's socket activation; all others are bound at start.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd as _, OwnedFd};

use anyhow::Result;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use palisade_api::{ErrorCode, Problem};

use crate::config::Config;
use crate::config::values::parse_multiaddr;
use crate::port_holder::PortProtocol;

/// Sockets that systemd or the supervisor of a testnet has bound for this node.
#[derive(Debug, Default)]
pub struct InheritedSockets {
    pub api: Option<TcpListener>,
    metrics: Option<TcpListener>,
}

/// Takes the sockets that `LISTEN_FDS` announces. `LISTEN_FDNAMES` names them `api` and `metrics`,
/// which is also the default order. A socket with another name is closed. Must be called before
/// this process opens any file.
pub fn inherited_sockets() -> InheritedSockets {
    let count = std::env::var("LISTEN_FDS").ok().and_then(|text| text.parse::<usize>().ok());
    // The variables are inherited, so they may describe a parent's descriptors.
    let for_other_process =
        std::env::var("LISTEN_PID").is_ok_and(|pid| pid != std::process::id().to_string());
    let Some(count) = count.filter(|count| *count > 0 && !for_other_process) else {
        return InheritedSockets::default();
    };
    let names = std::env::var("LISTEN_FDNAMES").unwrap_or_else(|_| "api:metrics".to_owned());
    let mut inherited = InheritedSockets::default();
    let sockets = palisade_sandbox::inherited().into_iter().take(count);
    for (socket, name) in sockets.zip(names.split(':')) {
        let Some(socket) = inherited_listener(socket) else {
            continue;
        };
        match name {
            "api" => inherited.api = Some(socket),
            "metrics" => inherited.metrics = Some(socket),
            _ => {}
        }
    }
    inherited
}

/// Wraps an inherited socket and sets close-on-exec, so that child processes do not inherit it.
/// Returns `None` if the descriptor is not an IP socket.
fn inherited_listener(socket: OwnedFd) -> Option<TcpListener> {
    fcntl(socket.as_fd(), FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC)).ok()?;
    let socket = TcpListener::from(socket);
    socket.local_addr().ok()?;
    Some(socket)
}

/// The open, non-blocking listeners of the node's HTTP servers.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub api: TcpListener,
    pub metrics: TcpListener,
    /// The listener for administration over TLS, if it is configured.
    pub admin: Option<TcpListener>,
}

impl Sockets {
    /// Uses the inherited sockets, whatever addresses `config` names, and binds the others.
    pub(crate) fn open(inherited: InheritedSockets, config: &Config) -> Result<Self> {
        let api = inherited.api.map_or_else(|| bind("api.listen", config.api.listen), Ok)?;
        let metrics =
            inherited.metrics.map_or_else(|| bind("metrics.listen", config.metrics.listen), Ok)?;
        let admin = config.api.admin_listen;
        let admin = admin.map(|address| bind("api.admin_listen", address));
        let admin = admin.transpose()?;
        for socket in [&api, &metrics].into_iter().chain(&admin) {
            socket.set_nonblocking(true)?;
        }
        Ok(Self { api, metrics, admin })
    }

    /// Whether other hosts can connect to a listener without TLS.
    pub(crate) fn plaintext_exposed(&self, config: &Config) -> bool {
        let public_address = |socket: &TcpListener| {
            let address = socket.local_addr().ok();
            address.filter(|address| !address.ip().is_loopback())
        };
        let api_is_plain = config.api.certificate.is_none();
        let metrics = public_address(&self.metrics);
        (api_is_plain && public_address(&self.api).is_some())
            || metrics.is_some_and(|address| !config.metrics_use_tls(address))
    }
}

pub(super) fn bind(key: &str, address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address)
        .map_err(|error| bind_problem(key, &address.to_string(), &error).into())
}

/// Builds the error for a failed bind. If the port is in use, the error names the process that
/// holds it where possible. `key` is the name of the setting that contains `address`.
pub(super) fn bind_problem(key: &str, address: &str, error: &io::Error) -> Problem {
    let code = match error.kind() {
        io::ErrorKind::AddrInUse => ErrorCode::PortTaken,
        _ => ErrorCode::ConfigInvalid,
    };
    let text = describe_port_owner(address, error).unwrap_or_else(|| error.to_string());
    Problem::new(code, format!("{key} = {address}: {text}"))
}

/// Describes the process that holds the port of `address`, a socket address or a multiaddr.
/// Returns `None` unless `error` is `AddrInUse`.
pub fn describe_port_owner(address: &str, error: &io::Error) -> Option<String> {
    if error.kind() != io::ErrorKind::AddrInUse {
        return None;
    }
    let (address, transport) = match address.parse() {
        Ok(address) => (address, PortProtocol::Tcp),
        Err(_) => parse_multiaddr(address)?,
    };
    Some(crate::port_holder::describe_taken(transport, address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn occupied_port_is_reported() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let error = bind("api.listen", taken.local_addr().unwrap()).unwrap_err();
        let problem = error.downcast_ref::<Problem>().unwrap();
        assert_eq!((problem.code, problem.exit_code), (ErrorCode::PortTaken, 4));
        assert!(problem.detail.contains(&taken.local_addr().unwrap().to_string()));
    }
}
