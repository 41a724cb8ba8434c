//! Many connections that send the same bytes to a node, and the memory that this costs the node.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use crate::http::connect_from;

/// By how much the clients of its API may make a node grow.
pub(crate) const GROWTH_MIB_MAX: u64 = 100;
/// 16 connections each, which an address may have on any chain, are more than a listener takes.
const ADDRESSES: usize = 26;

/// Opens more connections than a listener takes, from the addresses `<subnet>.1` and following.
pub(crate) fn fill_listener(subnet: &str, target: &str) -> impl Iterator<Item = TcpStream> {
    (0..16 * ADDRESSES).map(move |n| connect_from(&format!("{subnet}.{}", 1 + n / 16), target))
}

/// A connection that sends a text, as fast as the node takes it. Its stream must not block.
pub(crate) struct Flooder<'a, S> {
    stream: S,
    unsent: &'a [u8],
}

impl<'a, S: Read + Write> Flooder<'a, S> {
    pub(crate) const fn new(stream: S, text: &'a [u8]) -> Self {
        Self { stream, unsent: text }
    }

    /// Sends more of the text, and reads up to `read` bytes. Returns whether the connection is open.
    pub(crate) fn step(&mut self, read: usize) -> bool {
        let written =
            self.stream.write(self.unsent).map(|count| self.unsent = &self.unsent[count..]);
        let received = if read == 0 { Ok(1) } else { self.stream.read(&mut vec![0; read]) };
        let is_blocked = |error: std::io::Error| error.kind() == ErrorKind::WouldBlock;
        written.map_or_else(is_blocked, |()| true) && received.map_or_else(is_blocked, |n| n > 0)
    }
}

/// The peak of a process's resident memory, as the kernel records it.
pub(crate) struct MemoryPeak {
    pid: u64,
    before_kib: u64,
}

impl MemoryPeak {
    /// Resets the peak to the current size.
    pub(crate) fn watch(pid: u64) -> Self {
        std::fs::write(format!("/proc/{pid}/clear_refs"), "5").unwrap();
        Self { pid, before_kib: peak_kib(pid) }
    }

    pub(crate) fn growth_mib(&self) -> u64 {
        peak_kib(self.pid).saturating_sub(self.before_kib) >> 10
    }
}

fn peak_kib(pid: u64) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}
