//! Stops the node after a fatal error. Any component can raise [`Fatal`]; the binary waits for it.
//!
//! Only the first error counts. After it, all mailboxes discard their messages, so that nothing more is
//! signed or sent. The binary writes `run/halt.json` and exits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_ledger::{PROTOCOL_VERSION, State};
use palisade_protocol::governance::Upgrade;
use tokio::sync::watch;

/// Why the process must end. The exit codes are part of the public interface
/// (docs/reference/errors.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum HaltReason {
    /// An actor panicked, a mailbox had no space for a message that must not be dropped, a thread
    /// is stuck, or a write of data that can be rebuilt failed. A restart recovers.
    Stuck,
    /// The ledger or consensus broke one of its own invariants.
    InvariantBroken,
    /// A peer or a block has evidence of equivocation by our own key.
    OwnKeyInEvidence,
    /// Consensus saw a signature of our key that this host did not make. Or it refused to sign a
    /// message that the last-signed watermark forbids, which can also mean that the key is in use
    /// elsewhere.
    Doppelganger,
    /// A quorum decided a block that does not match our state.
    Divergence,
    /// The chain or the data directory needs a newer release.
    Upgrade,
    /// The sign-state (the watermark on disk) is missing or belongs to another key, or another
    /// process has locked the data directory. Or storage, which checks the watermark a second time,
    /// refused a signature that consensus had allowed.
    ///
    /// Also used if consensus has no validator set to start with, which has no code of its own.
    SignState,
    /// A durable write failed, or stored data is damaged.
    Durability,
    /// There are commit certificates for two blocks of one height.
    Fork,
    /// The configuration or the genesis file is invalid.
    Configuration,
}

impl HaltReason {
    /// Every reason, in order of exit code.
    pub const ALL: [Self; 10] = [
        Self::Stuck,
        Self::InvariantBroken,
        Self::OwnKeyInEvidence,
        Self::Doppelganger,
        Self::Divergence,
        Self::Upgrade,
        Self::SignState,
        Self::Durability,
        Self::Fork,
        Self::Configuration,
    ];

    /// The process exit code.
    #[must_use]
    pub const fn exit_code(self) -> u8 {
        match self {
            Self::Stuck => 69,
            Self::InvariantBroken => 70,
            Self::OwnKeyInEvidence => 71,
            Self::Doppelganger => 72,
            Self::Divergence => 73,
            Self::Upgrade => 74,
            Self::SignState => 75,
            Self::Durability => 76,
            Self::Fork => 77,
            Self::Configuration => 78,
        }
    }

    /// The name in `halt.json` and in the metric `palisade_halted`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Stuck => "stuck",
            Self::InvariantBroken => "invariant_broken",
            Self::OwnKeyInEvidence => "own_key_in_evidence",
            Self::Doppelganger => "doppelganger",
            Self::Divergence => "divergence",
            Self::Upgrade => "upgrade",
            Self::SignState => "sign_state",
            Self::Durability => "durability",
            Self::Fork => "fork",
            Self::Configuration => "configuration",
        }
    }

    /// Converts the exit code of an error in storage or consensus. An unknown code gives `Stuck`.
    #[must_use]
    pub(crate) fn from_exit_code(code: u8) -> Self {
        Self::ALL.into_iter().find(|reason| reason.exit_code() == code).unwrap_or(Self::Stuck)
    }
}

/// A fatal error: why the node stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fatal {
    pub reason: HaltReason,
    /// Description of the error, with the values that disagree.
    pub detail: String,
    /// The height at which it occurred, if known.
    pub height: Option<u64>,
    /// Signed messages that prove the error, in hexadecimal.
    pub evidence: Vec<String>,
    /// The upgrade that this release cannot follow.
    pub upgrade: Option<Box<Upgrade>>,
}

impl Fatal {
    /// Creates an error without evidence.
    #[must_use]
    pub fn new(reason: HaltReason, detail: impl Into<String>) -> Self {
        Self { reason, detail: detail.into(), height: None, evidence: Vec::new(), upgrade: None }
    }

    /// Creates an error that is proven by two signed messages.
    #[must_use]
    pub fn proven(reason: HaltReason, detail: impl Into<String>, messages: &[Vec<u8>; 2]) -> Self {
        let hex = |bytes: &Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        Self { evidence: messages.iter().map(hex).collect(), ..Self::new(reason, detail) }
    }
}

/// Fails if the block after this state has rules that this release does not know.
pub(crate) fn check_release(state: &State) -> Result<(), Fatal> {
    if !state.needs_newer_release() {
        return Ok(());
    }
    let height = state.height();
    let protocol = state.protocol();
    let upgrade = state.governance().upgrade.filter(|upgrade| upgrade.protocol == protocol);
    let hashes: Vec<String> =
        upgrade.iter().flat_map(|it| &it.binary_hashes).map(ToString::to_string).collect();
    let mut detail = format!(
        "block {} needs protocol {protocol}, and this release has {PROTOCOL_VERSION}",
        height.next()
    );
    if !hashes.is_empty() {
        detail += &format!("; the new binary has the SHA-256 {}", hashes.join(" or "));
    }
    Err(Fatal {
        height: Some(height.0),
        upgrade: upgrade.map(Box::new),
        ..Fatal::new(HaltReason::Upgrade, detail)
    })
}

/// Handle to stop the node. Clones share their state.
#[derive(Clone, Debug)]
pub struct Supervisor {
    inner: Arc<SupervisorState>,
}

#[derive(Debug)]
struct SupervisorState {
    first_fatal: watch::Sender<Option<Fatal>>,
    /// Whether mailboxes discard their messages: after a fatal error and during an orderly shutdown.
    closed: AtomicBool,
}

impl Default for Supervisor {
    fn default() -> Self {
        Self::new()
    }
}

impl Supervisor {
    /// Creates the supervisor of one node.
    #[must_use]
    pub fn new() -> Self {
        let inner = SupervisorState {
            first_fatal: watch::Sender::new(None),
            closed: AtomicBool::new(false),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Stops the node, unless it is stopping already.
    pub fn raise(&self, fatal: Fatal) {
        if self.inner.closed.swap(true, Ordering::SeqCst) {
            return;
        }
        tracing::error!(reason = fatal.reason.name(), detail = %fatal.detail, "node_halts");
        self.inner.first_fatal.send_replace(Some(fatal));
    }

    /// Starts an orderly shutdown: mailboxes discard their messages from now on.
    pub fn close(&self) {
        self.inner.closed.store(true, Ordering::SeqCst);
    }

    /// Whether mailboxes must discard their messages.
    #[must_use]
    pub(crate) fn is_closed(&self) -> bool {
        self.inner.closed.load(Ordering::SeqCst)
    }

    /// Returns a receiver that changes when a fatal error is raised, or at once if one was raised
    /// before.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Option<Fatal>> {
        let mut receiver = self.inner.first_fatal.subscribe();
        if receiver.borrow().is_some() {
            receiver.mark_changed();
        }
        receiver
    }

    /// Returns the fatal error, if there is one.
    #[must_use]
    pub fn fatal(&self) -> Option<Fatal> {
        self.inner.first_fatal.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_fatal_error_is_kept_and_closes_mailboxes() {
        let supervisor = Supervisor::new();
        assert!(!supervisor.is_closed());
        supervisor.raise(Fatal::new(HaltReason::Fork, "first"));
        supervisor.raise(Fatal::new(HaltReason::Stuck, "second"));
        assert!(supervisor.is_closed());
        assert_eq!(supervisor.fatal().map(|fatal| fatal.reason), Some(HaltReason::Fork));
    }

    #[test]
    fn a_late_watcher_learns_of_an_earlier_error() {
        let supervisor = Supervisor::new();
        assert!(!supervisor.watch().has_changed().unwrap());
        supervisor.raise(Fatal::new(HaltReason::Fork, "while the API starts"));
        assert!(supervisor.watch().has_changed().unwrap());
    }

    #[test]
    fn exit_codes_are_the_documented_ones() {
        let codes = HaltReason::ALL.map(HaltReason::exit_code);
        assert_eq!(codes, [69, 70, 71, 72, 73, 74, 75, 76, 77, 78]);
        for reason in HaltReason::ALL {
            assert_eq!(HaltReason::from_exit_code(reason.exit_code()), reason);
        }
    }

    #[test]
    fn errors_during_an_orderly_shutdown_are_ignored() {
        let supervisor = Supervisor::new();
        supervisor.close();
        supervisor.raise(Fatal::new(HaltReason::Stuck, "a mailbox closing down"));
        assert_eq!(supervisor.fatal(), None);
    }
}
