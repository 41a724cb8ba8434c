//! Injected faults, with which tests show that the simulator's invariant checks detect violations.
//!
//! Without the feature `fault_injection` no fault can be injected, and [`InjectedFault::is_active`] is
//! a constant `false`.

/// A fault in consensus, the ledger or a workflow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InjectedFault {
    /// At start, a node ignores its write-ahead log and sign-state.
    LostWal,
    /// A node requests decided blocks only when it is two heights behind.
    LateSync,
    /// A timer takes effect whatever height it was set at.
    StaleTimers,
    /// Messages leave before the write-ahead log is durable.
    SendBeforeDurable,
    /// Messages are processed whatever their height and round.
    NoAdmissionFilter,
    /// A new validator set is used one height too early.
    WrongSetHeight,
    /// A block's validity is logged without the block.
    BlockNotLogged,
    /// A peer's unproved claim to be ahead shortens the block interval.
    UnprovedTip,
    /// Every proposed block is fetched and executed, whatever its round.
    UnprovedProposal,
    /// A request for decided blocks waits for its peer without a timeout.
    SingleSyncSource,

    /// An offence is slashed twice.
    DoubleSlash,
    /// The locked price of a job that expires is not refunded.
    MissingRefund,
    /// A seat may reveal while others still commit.
    RevealInCommitPhase,
    /// The candidate list of a draw is fixed when the seed is already known.
    LateDrawList,
    /// Evidence is accepted however old it is.
    ExpiredEvidence,
    /// Unbonding stake is paid out before evidence against it can have arrived.
    EarlyMaturity,
    /// A validator that misses three of its last twenty seats is not jailed.
    UnpunishedAbsence,
    /// The jail term for a repeated wrong result does not double.
    ConstantJailTerm,

    /// All commits of a validator share one salt.
    ReusedSalt,
}

#[cfg(feature = "fault_injection")]
mod active {
    use std::cell::Cell;

    use super::InjectedFault;

    thread_local! {
        static ACTIVE: Cell<Option<InjectedFault>> = const { Cell::new(None) };
    }

    /// Keeps a fault active on this thread until it is dropped.
    #[derive(Debug)]
    pub struct FaultGuard(());

    impl Drop for FaultGuard {
        fn drop(&mut self) {
            ACTIVE.with(|active| active.set(None));
        }
    }

    impl InjectedFault {
        /// Activates this fault on this thread, in place of any other.
        #[must_use]
        pub fn inject(self) -> FaultGuard {
            ACTIVE.with(|active| active.set(Some(self)));
            FaultGuard(())
        }

        /// Whether this fault is active on this thread.
        #[must_use]
        pub fn is_active(self) -> bool {
            ACTIVE.with(Cell::get) == Some(self)
        }
    }
}

#[cfg(feature = "fault_injection")]
pub use active::FaultGuard;

#[cfg(not(feature = "fault_injection"))]
impl InjectedFault {
    /// Whether this fault is active on this thread: never without the feature.
    #[inline]
    #[must_use]
    pub const fn is_active(self) -> bool {
        false
    }
}
