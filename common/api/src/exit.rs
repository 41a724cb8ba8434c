//! Exit codes of the `palisade` binary. They are a stable interface, documented in
//! `docs/reference/errors.md`.
//!
//! Codes up to 11 are the results of commands. A node exits with 69 after a crash, from which a
//! restart recovers, and with 70 to 78 after a halt, which needs the operator. The ranges are not
//! exclusive: a node whose port is in use exits with 4, a command with a bad configuration with 78.

/// Defines [`Exit`] from rows of the form `Name = code, Restart;`. Only tests read the last column,
/// to check the systemd unit against it.
macro_rules! exits {
    ($($(#[doc = $doc:literal])* $name:ident = $code:literal, $restart:ident;)*) => {
        /// Exit code of a command or a node.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Exit {
            $($(#[doc = $doc])* $name = $code,)*
        }

        impl Exit {
            /// All exit codes in ascending order.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The numeric exit code.
            pub const fn code(self) -> u8 {
                match self {
                    $(Self::$name => $code,)*
                }
            }

            /// What the code means, as in the doc comment of its variant.
            pub const fn meaning(self) -> &'static str {
                match self {
                    $(Self::$name => concat!($($doc),*).trim_ascii(),)*
                }
            }

            /// The variant with this number.
            pub const fn from_code(code: u8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// The variant with this number, or `Unexpected` if there is none.
            pub fn of(code: u8) -> Self {
                Self::from_code(code).unwrap_or(Self::Unexpected)
            }

            /// Whether a service manager should restart the node after this exit code.
            #[cfg(test)]
            const fn restart(self) -> Restart {
                match self {
                    $(Self::$name => Restart::$restart,)*
                }
            }
        }
    };
}

/// Whether a service manager should restart a node.
#[cfg(test)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Restart {
    /// Neither a crash nor a halt; the systemd unit may treat it either way.
    NotApplicable,
    /// Restart; the node recovers by replaying its log, or with the prepared binary.
    Yes,
    /// Do not restart until the operator has fixed the cause.
    Never,
}

exits! {
    /// Success, or a graceful stop.
    Ok = 0, NotApplicable;
    /// An unexpected error, which indicates a bug.
    Unexpected = 1, NotApplicable;
    /// The command line is invalid.
    Usage = 2, NotApplicable;
    /// The requested object does not exist.
    NotFound = 3, NotApplicable;
    /// A node is unreachable or not ready, an operation timed out, or a port is in use.
    Unavailable = 4, NotApplicable;
    /// The node or the chain rejected the request.
    Rejected = 5, NotApplicable;
    /// A key, password, signature or role was refused.
    Refused = 6, NotApplicable;
    /// The job failed, was disputed or refunded.
    JobFailed = 7, NotApplicable;
    /// A check or assertion failed.
    CheckFailed = 8, NotApplicable;
    /// A transaction was sent, but it is unknown whether a block includes it; or a job was
    /// submitted, but the command did not get its result.
    InDoubt = 9, NotApplicable;
    /// A proof is neither proven nor false, because something that its check needs is missing.
    /// Or it is true, but its model is unconfirmed or it shows no answer. Or an audit is undecided.
    Undecided = 10, NotApplicable;
    /// The only gaps that an audit has found are records that were erased, according to their owner.
    OnlyErased = 11, NotApplicable;
    /// A thread panicked or is stuck, an actor's mailbox overflowed with messages that must not be
    /// dropped, or a write failed for data that a restart rebuilds.
    Panic = 69, Yes;
    /// An invariant of the ledger or of consensus is broken.
    Invariant = 70, Never;
    /// Evidence shows that our own key signed two conflicting messages.
    OwnEvidence = 71, Never;
    /// Consensus saw a signature of our key that this host did not make. Or it refused to sign a
    /// message that the last-signed watermark forbids, which can also mean that the key is in use
    /// elsewhere.
    Doppelganger = 72, Never;
    /// Our state differs from the state that the validators certified, at a new block or in a
    /// replay.
    Diverged = 73, Never;
    /// The chain was upgraded, or the data directory needs a newer release.
    Upgrade = 74, Yes;
    /// The sign-state (the watermark on disk, which prevents double signing) is missing, moved,
    /// locked or belongs to another key. Or storage, which checks the watermark a second time,
    /// refused a signature that consensus had allowed.
    ///
    /// Also used if consensus has no validator set to start with, which has no code of its own.
    SignState = 75, Never;
    /// The disk is full or fails, or files of the home are not accessible.
    Storage = 76, Never;
    /// Two different blocks have commit certificates for the same height.
    Fork = 77, Never;
    /// The configuration is invalid or for another chain.
    Config = 78, Never;
    /// SIGINT (Ctrl-C) ended a command. Shells report this as 128 plus the signal's number.
    Interrupted = 130, NotApplicable;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: exit codes stay as specified, because scripts depend on them.
    #[test]
    fn exit_code_table() {
        let codes: Vec<u8> = Exit::ALL.iter().map(|exit| exit.code()).collect();
        let expected =
            [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 69, 70, 71, 72, 73, 74, 75, 76, 77, 78, 130];
        assert_eq!(codes, expected);
    }

    #[test]
    fn of_the_halts_only_an_upgrade_is_restarted() {
        for exit in Exit::ALL {
            let halt = (70..=78).contains(&exit.code()) && *exit != Exit::Upgrade;
            assert_eq!(exit.restart() == Restart::Never, halt, "{exit:?}");
            assert_eq!(Exit::from_code(exit.code()), Some(*exit));
        }
        assert_eq!(Exit::from_code(99), None);
    }

    /// Goal: the systemd unit restarts the node after a crash, but not after a halt.
    #[test]
    fn systemd_unit_does_not_restart_halted_nodes() {
        let unit = include_str!("../../../deploy/systemd/palisade.service");
        let key = "RestartPreventExitStatus=";
        let list = unit.lines().find_map(|line| line.strip_prefix(key));
        let list: Vec<u8> = list
            .into_iter()
            .flat_map(str::split_whitespace)
            .filter_map(|code| code.parse().ok())
            .collect();
        for exit in Exit::ALL {
            match exit.restart() {
                Restart::Never => assert!(list.contains(&exit.code()), "{exit:?}"),
                Restart::Yes => assert!(!list.contains(&exit.code()), "{exit:?}"),
                Restart::NotApplicable => {}
            }
        }
    }
}
