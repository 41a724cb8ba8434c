//! Fault injection: deliberate bugs that tests switch on, to show that the simulator's invariant
//! checks detect them. The affected code branches on [`InjectedFault::is_active`].
//!
//! Without the feature `test-hooks`, no fault can be injected and `is_active` is always false.

/// A deliberate bug. The three groups of variants are in consensus, the ledger and the actors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InjectedFault {
    /// At start, a node ignores its write-ahead log and the record of its last signature.
    LostWal,
    /// A node requests decided blocks only when it is two heights behind.
    LateSync,
    /// A timer takes effect even if it was set at an earlier height.
    StaleTimers,
    /// Messages are signed and sent before the write-ahead log is durable.
    SendBeforeDurable,
    /// Messages are processed whatever their height and round.
    NoAdmissionFilter,
    /// A new validator set is used one height too early.
    WrongSetHeight,
    /// The write-ahead log records a block's validity but not the block.
    BlockNotLogged,
    /// A peer's unproved claim to be ahead shortens the block interval.
    UnprovedTip,
    /// Every proposed block is fetched and executed, even one of a later round without a quorum.
    UnprovedProposal,
    /// A node requests a decided block from one peer only, and waits for it without a timeout.
    SingleSyncSource,

    /// A slash takes twice the correct amount of stake.
    DoubleSlash,
    /// The locked price of a job that expires is not refunded.
    MissingRefund,
    /// A job becomes final with a third of the stake, although it is contested or only members validate.
    FinalByThird,
    /// A seat is paid whatever its seal.
    UncheckedSeal,
    /// Evidence is accepted however old it is.
    ExpiredEvidence,
    /// Unbonding stake is paid out while evidence against its validator may still arrive.
    EarlyMaturity,
    /// A validator that misses a seat does not become silent.
    UncountedMisses,
    /// A deposit is returned, and its model dropped, although the model has an undecided job.
    EarlyModelDrop,
    /// A change of the rules is executed as soon as it passes.
    SkippedTimelock,

    /// A node reveals a trace before the job is final.
    EarlyTrace,
}

#[cfg(feature = "test-hooks")]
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

#[cfg(feature = "test-hooks")]
pub use active::FaultGuard;

#[cfg(not(feature = "test-hooks"))]
impl InjectedFault {
    /// Whether this fault is active on this thread: never without the feature.
    #[inline]
    #[must_use]
    pub const fn is_active(self) -> bool {
        false
    }
}
