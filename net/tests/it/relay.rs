//! A TCP and UDP proxy that tests put between two nodes, to record their traffic or to cut their
//! connection.

use std::net::SocketAddr;
use std::sync::Arc;

use palisade_net::Multiaddr;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

/// All relayed bytes of both directions.
pub(crate) type Recording = Arc<Mutex<Vec<u8>>>;

/// Relays in the background until it is dropped.
pub(crate) struct RecordingRelay {
    runtime: tokio::runtime::Runtime,
    pub(crate) recording: Recording,
}

impl RecordingRelay {
    pub(crate) fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        Self { runtime, recording: Recording::default() }
    }

    /// Relays TCP connections to `target`, and returns the address to connect to.
    pub(crate) fn tcp(&self, target: SocketAddr) -> SocketAddr {
        let listener = self.runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        let recording = Arc::clone(&self.recording);
        self.runtime.spawn(async move {
            while let Ok((inbound, _)) = listener.accept().await {
                let outbound = TcpStream::connect(target).await.unwrap();
                let (client_read, client_write) = inbound.into_split();
                let (target_read, target_write) = outbound.into_split();
                tokio::spawn(copy(client_read, target_write, Arc::clone(&recording)));
                tokio::spawn(copy(target_read, client_write, Arc::clone(&recording)));
            }
        });
        address
    }

    /// Relays datagrams between `target` and the latest client, and returns the address to send to.
    pub(crate) fn udp(&self, target: SocketAddr) -> SocketAddr {
        let client_side = self.runtime.block_on(UdpSocket::bind("127.0.0.1:0")).unwrap();
        let target_side = self.runtime.block_on(UdpSocket::bind("127.0.0.1:0")).unwrap();
        let address = client_side.local_addr().unwrap();
        let recording = Arc::clone(&self.recording);
        self.runtime.spawn(async move {
            let mut to_target = vec![0; 65_536];
            let mut to_client = vec![0; 65_536];
            let mut client = None;
            loop {
                tokio::select! {
                    Ok((len, from)) = client_side.recv_from(&mut to_target) => {
                        client = Some(from);
                        recording.lock().extend_from_slice(&to_target[..len]);
                        target_side.send_to(&to_target[..len], target).await.unwrap();
                    }
                    Ok((len, _)) = target_side.recv_from(&mut to_client) => {
                        recording.lock().extend_from_slice(&to_client[..len]);
                        if let Some(client) = client {
                            client_side.send_to(&to_client[..len], client).await.unwrap();
                        }
                    }
                }
            }
        });
        address
    }

    pub(crate) fn has_recorded(&self, needle: &[u8]) -> bool {
        self.recording.lock().windows(needle.len()).any(|window| window == needle)
    }
}

async fn copy(
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
    recording: Recording,
) {
    let mut buffer = vec![0; 65_536];
    while let Ok(len @ 1..) = from.read(&mut buffer).await {
        recording.lock().extend_from_slice(&buffer[..len]);
        if to.write_all(&buffer[..len]).await.is_err() {
            return;
        }
    }
}

/// The IP address and port of a multiaddress of the form `/ip4/<ip>/<tcp or udp>/<port>/…`.
pub(crate) fn socket_address(address: &Multiaddr) -> SocketAddr {
    let parts: Vec<String> = address.to_string().split('/').map(str::to_owned).collect();
    format!("{}:{}", parts[2], parts[4]).parse().unwrap()
}
