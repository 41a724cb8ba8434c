//! Relays UDP datagrams between nodes whose network namespaces have only a loopback interface.
//!
//! ```text
//!   namespace of alice                               namespace of bob
//!   alice, 127.77.1.1 ──▶ socket on 127.77.2.1  ···  socket on 127.77.1.1 ──▶ bob, 127.77.2.1
//! ```
//! In the namespace of each node, the supervisor has a socket on the address of every other node.
//! Nodes therefore have the same addresses as without namespaces. [`Links`] determines whether a
//! datagram is delayed or dropped. The relay replaces `netem`, which many kernels lack.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsFd as _;
use std::time::Duration;

use anyhow::Result;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{setsockopt, sockopt};
use palisade_clock::Deadline;

use super::links::{Link, Links};
use crate::net_namespace::NetNamespace;
use crate::plan::{NetPlan, PlannedNode};

/// Maximum size of a UDP datagram.
const DATAGRAM_BYTES_MAX: usize = 64 << 10;
/// Size of a socket's receive buffer, enough for bursts on a busy machine. The default holds less
/// than a hundred datagrams.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;
/// Maximum number of datagrams that are read from one socket before the next socket is served.
const BATCH: usize = 64;
/// Maximum number of delayed datagrams. Further datagrams are dropped, as in a router.
const DELAYED_MAX: usize = 50_000;

/// Creates a namespace for each node and starts the thread that connects them.
///
/// # Errors
/// `Problem` if this process may not create namespaces.
pub(super) fn connect(plan: &NetPlan, links: &Links) -> Result<Vec<NetNamespace>> {
    let addresses: Vec<SocketAddr> =
        plan.nodes.iter().map(PlannedNode::p2p_socket).collect::<Result<_>>()?;
    let mut namespaces = Vec::new();
    let mut sockets = BTreeMap::new();
    for node in 0..addresses.len() {
        let (namespace, bound) = NetNamespace::create(|| bind_others(&addresses, node))?;
        namespaces.push(namespace);
        sockets.extend(bound);
    }
    let relay = Relay::new(addresses, sockets, links.clone())?;
    std::thread::Builder::new().name("links".into()).spawn(move || {
        let error = relay.run();
        tracing::error!(%error, "links_failed");
    })?;
    Ok(namespaces)
}

/// Binds the addresses of all other nodes in the current namespace, which is that of `node`.
fn bind_others(addresses: &[SocketAddr], node: usize) -> io::Result<Vec<(Link, UdpSocket)>> {
    let others = addresses.iter().enumerate();
    let others = others.filter(|(other, _)| *other != node);
    let bind = |(other, address): (usize, &SocketAddr)| -> io::Result<(Link, UdpSocket)> {
        let socket = UdpSocket::bind(address)?;
        setsockopt(&socket, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES)?;
        Ok(((node, other), socket))
    };
    others.map(bind).collect()
}

struct Relay {
    addresses: Vec<SocketAddr>,
    /// For each link, the socket that receives its datagrams. The socket is in the namespace of the
    /// sender and is bound to the address of the receiver.
    sockets: BTreeMap<Link, UdpSocket>,
    links: Links,
    /// Delayed datagrams, keyed by delivery time and a sequence number that preserves their order.
    delayed: BTreeMap<(Deadline, u64), (Link, Vec<u8>)>,
    last_sequence: u64,
    buffer: Vec<u8>,
}

impl Relay {
    fn new(
        addresses: Vec<SocketAddr>,
        sockets: BTreeMap<Link, UdpSocket>,
        links: Links,
    ) -> io::Result<Self> {
        for socket in sockets.values() {
            socket.set_nonblocking(true)?;
        }
        Ok(Self {
            addresses,
            sockets,
            links,
            delayed: BTreeMap::new(),
            last_sequence: 0,
            buffer: vec![0; DATAGRAM_BYTES_MAX],
        })
    }

    /// Relays datagrams until `poll` fails, and returns its error.
    fn run(mut self) -> io::Error {
        loop {
            if let Err(error) = self.step() {
                return error;
            }
        }
    }

    /// Waits until a datagram arrives or a delayed one is due, and relays these datagrams.
    fn step(&mut self) -> io::Result<()> {
        for link in self.wait()? {
            self.receive(link);
        }
        while let Some(first) = self.delayed.first_entry() {
            if !first.key().0.passed() {
                break;
            }
            let (link, datagram) = first.remove();
            self.deliver(link, &datagram);
        }
        Ok(())
    }

    /// Returns the links on which datagrams have arrived; none if a delayed one is due first.
    fn wait(&self) -> io::Result<Vec<Link>> {
        let timeout = match self.delayed.first_key_value() {
            // Rounded up, because the kernel counts whole milliseconds.
            Some(((due, _), _)) => {
                PollTimeout::try_from(due.remaining() + Duration::from_millis(1))
            }
            None => Ok(PollTimeout::NONE),
        };
        let sockets = self.sockets.values();
        let mut waiting: Vec<PollFd<'_>> =
            sockets.map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)).collect();
        match poll(&mut waiting, timeout.unwrap_or(PollTimeout::MAX)) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        let links = self.sockets.keys().zip(&waiting);
        let ready = links.filter(|(_, socket)| socket.any() == Some(true));
        Ok(ready.map(|(link, _)| *link).collect())
    }

    /// Reads up to [`BATCH`] datagrams of a link, and delivers, delays or drops each of them.
    fn receive(&mut self, link: Link) {
        for _ in 0..BATCH {
            let Ok(length) = self.sockets[&link].recv(&mut self.buffer) else {
                return;
            };
            match self.links.transit_time(link) {
                Some(time) if time.is_zero() => self.deliver(link, &self.buffer[..length]),
                Some(time) if self.delayed.len() < DELAYED_MAX => {
                    self.last_sequence += 1;
                    let arrival = (Deadline::after(time), self.last_sequence);
                    let datagram = self.buffer[..length].to_vec();
                    self.delayed.insert(arrival, (link, datagram));
                }
                _ => {}
            }
        }
    }

    /// Sends a datagram to the receiver through the socket of the reverse link, which has the
    /// address of the sender. A failed send counts as packet loss.
    fn deliver(&self, (from, to): Link, datagram: &[u8]) {
        drop(self.sockets[&(to, from)].send_to(datagram, self.addresses[to]));
    }
}

#[cfg(test)]
mod tests {
    use palisade_clock::Stopwatch;

    use super::*;
    use crate::supervisor::links::LinkFault;

    /// Datagrams arrive with the sender's address, and link faults delay or drop them. The test
    /// needs no namespaces, because its sockets differ by port instead of by address.
    #[test]
    fn datagrams_are_carried_as_the_link_allows() {
        let socket = || UdpSocket::bind("127.0.0.1:0").unwrap();
        let alice = socket();
        let bob = socket();
        let bob_for_alice = socket();
        let alice_for_bob = socket();
        let addresses = [&alice, &bob].map(|node| node.local_addr().unwrap());
        let [to_bob, from_alice] =
            [&bob_for_alice, &alice_for_bob].map(|socket| socket.local_addr().unwrap());
        let sockets = BTreeMap::from([((0, 1), bob_for_alice), ((1, 0), alice_for_bob)]);
        let names = ["alice", "bob"].map(str::to_owned);
        let links = Links::new(names.to_vec(), &[]);
        let mut relay = Relay::new(addresses.to_vec(), sockets, links.clone()).unwrap();
        let mut carry = |text: &str| {
            alice.send_to(text.as_bytes(), to_bob).unwrap();
            relay.step().unwrap();
            while !relay.delayed.is_empty() {
                relay.step().unwrap();
            }
        };
        bob.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let received = || {
            let mut buffer = [0; 9];
            let (length, from) = bob.recv_from(&mut buffer).unwrap();
            assert_eq!(from, from_alice);
            String::from_utf8_lossy(&buffer[..length]).into_owned()
        };

        carry("now");
        assert_eq!(received(), "now");
        links.inject(LinkFault::Delay { ms: 50 }, &names);
        let clock = Stopwatch::start();
        carry("later");
        assert_eq!(received(), "later");
        assert!(clock.elapsed() >= Duration::from_millis(50));
        links.inject(LinkFault::Disconnect, &names);
        carry("never");
        links.inject(LinkFault::Heal, &names);
        carry("again");
        assert_eq!(received(), "again");
    }
}
