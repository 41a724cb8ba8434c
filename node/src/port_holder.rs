//! Finds the process that uses a port, for error messages.

use std::fs;
use std::path::Path;

use procfs::net::{TcpState, UdpState, tcp, tcp6, udp, udp6};
use procfs::process::{FDTarget, Process, all_processes};

/// Maximum length of a command line in messages.
const COMMAND_CHARS_MAX: usize = 120;

/// Transport protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortProtocol {
    Tcp,
    Udp,
}

impl PortProtocol {
    /// The inode of the socket that occupies a port. IP addresses are not compared: if several sockets
    /// have this port, the first one listed is taken.
    fn socket_inode(self, port: u16) -> Option<u64> {
        match self {
            Self::Tcp => [tcp(), tcp6()]
                .into_iter()
                .flatten()
                .flatten()
                .find(|it| it.local_address.port() == port && it.state == TcpState::Listen)
                .map(|socket| socket.inode),
            // The kernel lists a UDP socket without a peer as closed.
            Self::Udp => [udp(), udp6()]
                .into_iter()
                .flatten()
                .flatten()
                .find(|it| it.local_address.port() == port && it.state == UdpState::Close)
                .map(|socket| socket.inode),
        }
    }
}

/// Describes who uses a port: `port 8645 is taken by pid 4711 (palisade node run)`. Leaves the process out if
/// this user cannot see it.
#[must_use]
pub fn describe_taken(transport: PortProtocol, port: u16) -> String {
    match holder(transport, port) {
        Some((pid, name)) => format!("port {port} is taken by pid {pid} ({name})"),
        None => format!("port {port} is taken"),
    }
}

/// Finds the process that uses a port, by the inode of the socket among all open descriptors.
fn holder(transport: PortProtocol, port: u16) -> Option<(i32, String)> {
    let inode = transport.socket_inode(port)?;
    let has_socket = |process: &Process| {
        let mut descriptors = process.fd().into_iter().flatten().flatten();
        descriptors.any(|fd| matches!(fd.target, FDTarget::Socket(found) if found == inode))
    };
    let pid = all_processes().ok()?.flatten().find(has_socket)?.pid;
    Some((pid, command_line(&Path::new("/proc").join(pid.to_string()))))
}

/// The command line of a process as a user would type it, or its short name if there is none.
fn command_line(process: &Path) -> String {
    let line = fs::read(process.join("cmdline")).unwrap_or_default();
    let words = line.split(|byte| *byte == 0);
    let words: Vec<String> = words
        .map(|word| String::from_utf8_lossy(word).into_owned())
        .filter(|word| !word.is_empty())
        .collect();
    let text = match words.as_slice() {
        [] => fs::read_to_string(process.join("comm")).unwrap_or_default(),
        // Describe a supervisor by its testnet folder, because users never type `__supervise`.
        [_, mode, dir, ..] if mode == crate::modes::SUPERVISOR_MODE => {
            let cwd = fs::read_link(process.join("cwd")).unwrap_or_default();
            format!("palisade testnet up, in {}", cwd.join(dir).display())
        }
        [program, arguments @ ..] => {
            let name = Path::new(program).file_name().unwrap_or_default();
            let mut typed = vec![name.to_string_lossy().into_owned()];
            typed.extend_from_slice(arguments);
            typed.join(" ")
        }
    };
    to_printable(text.trim())
}

/// Makes the command line of another process safe to print: shortened, without control characters.
fn to_printable(text: &str) -> String {
    let sanitize = |c: char| if c.is_control() { '?' } else { c };
    let mut printable: String = text.chars().take(COMMAND_CHARS_MAX).map(sanitize).collect();
    if text.chars().nth(COMMAND_CHARS_MAX).is_some() {
        printable.push('…');
    }
    printable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_port_names_its_holder() {
        let stream = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let datagrams = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        for (transport, address) in [
            (PortProtocol::Tcp, stream.local_addr().unwrap()),
            (PortProtocol::Udp, datagrams.local_addr().unwrap()),
        ] {
            let text = describe_taken(transport, address.port());
            let pid = format!("pid {}", std::process::id());
            assert!(text.contains(&pid), "{text}");
            let own = std::env::args().next().unwrap();
            let own = Path::new(&own).file_name().unwrap().to_string_lossy();
            assert!(text.contains(&format!("({own}")), "{text}");
        }
    }

    fn describe_process(cmdline: &[u8]) -> String {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("cmdline"), cmdline).unwrap();
        fs::write(dir.path().join("comm"), "exe\n").unwrap();
        std::os::unix::fs::symlink("/home/me", dir.path().join("cwd")).unwrap();
        command_line(dir.path())
    }

    #[test]
    fn commands_are_named_as_they_are_typed() {
        assert_eq!(
            describe_process(b"palisade\0--home\0x/nodes/alice\0node\0run\0"),
            "palisade --home x/nodes/alice node run"
        );
        assert_eq!(
            describe_process(b"/usr/bin/python3\0-m\0http.server\0"),
            "python3 -m http.server"
        );
        assert_eq!(
            describe_process(b"palisade\0__supervise\0palisade-testnet/two\0--tied\09\0"),
            "palisade testnet up, in /home/me/palisade-testnet/two"
        );
        // Zombies and kernel threads have an empty `cmdline`.
        assert_eq!(describe_process(b""), "exe");
    }

    #[test]
    fn command_lines_are_sanitized_and_truncated() {
        assert_eq!(describe_process(b"x\0\x1b[2J\nz\0"), "x ?[2J?z");
        let long = describe_process(&b"y".repeat(5000));
        assert_eq!(long.chars().count(), COMMAND_CHARS_MAX + 1);
    }
}
