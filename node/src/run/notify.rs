//! Tells systemd that the node is ready, alive or stopping, with the `sd_notify` protocol. Each
//! notification is one datagram. Without `NOTIFY_SOCKET` in the environment, nothing is sent.

use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use palisade_actors::node::NodeHandle;

/// Time for all actors together to answer a ping. If they take longer, the watchdog message is
/// skipped. The next one is too late for systemd, which then kills the node.
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Reports that the node is ready.
pub(super) fn ready() {
    notify("READY=1");
}

/// Reports that the node is stopping on purpose.
pub(super) fn stopping() {
    notify("STOPPING=1");
}

/// Returns the interval for watchdog messages, which is half of systemd's watchdog timeout. Returns
/// `None` if the watchdog is not enabled for this process.
pub(super) fn watchdog_interval() -> Option<Duration> {
    let for_other_process =
        std::env::var("WATCHDOG_PID").is_ok_and(|pid| pid != std::process::id().to_string());
    let timeout_us = std::env::var("WATCHDOG_USEC").ok()?.parse::<u64>().ok()?;
    (!for_other_process && timeout_us > 0).then(|| Duration::from_micros(timeout_us) / 2)
}

/// Pings every actor, as `/livez` does, and sends a watchdog message if all respond.
pub(super) async fn report_alive(node: &NodeHandle) {
    if let Ok(Ok(())) = tokio::time::timeout(PING_TIMEOUT, node.ping()).await {
        notify("WATCHDOG=1");
    }
}

/// Sends watchdog messages for as long as it is polled. It never completes.
pub(super) async fn keep_reporting_alive() {
    let Some(interval) = watchdog_interval() else { return std::future::pending().await };
    loop {
        notify("WATCHDOG=1");
        tokio::time::sleep(interval).await;
    }
}

fn notify(state: &str) {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    if let Err(error) = send(path.as_bytes(), state) {
        tracing::warn!(%error, state, "service_manager_unreachable");
    }
}

/// Sends a datagram. The address is a path, or `@` and a name in the abstract namespace.
fn send(address: &[u8], state: &str) -> std::io::Result<()> {
    let address = match address.strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(address))?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(socket: &UnixDatagram) -> String {
        let mut bytes = [0; 64];
        let length = socket.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..length]).into_owned()
    }

    #[test]
    fn path_and_abstract_addresses_work() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        send(path.as_os_str().as_bytes(), "READY=1").unwrap();
        assert_eq!(received(&socket), "READY=1");
        let name = format!("palisade-test-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let socket = UnixDatagram::bind_addr(&address).unwrap();
        send(format!("@{name}").as_bytes(), "WATCHDOG=1").unwrap();
        assert_eq!(received(&socket), "WATCHDOG=1");
        assert!(send(b"/nowhere/at/all", "READY=1").is_err());
    }
}
