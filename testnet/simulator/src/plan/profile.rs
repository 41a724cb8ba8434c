//! Fault profiles, selected with `--profile`. A profile decides which kinds of faults the `SimulationPlan` of
//! a run contains. All but `Calm` and `Collusion` also add, at random, clock skew, slow disks, unequal voting
//! powers and lossy links.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, clap::ValueEnum)]
pub enum FaultProfile {
    /// One of the other profiles, chosen by the seed.
    #[default]
    Mixed,
    /// No faults: every height is decided in its first round.
    Calm,
    /// Messages are lost, delayed and duplicated.
    Lossy,
    /// Two-sided partitions, some of them one-way.
    Partition,
    /// Processes crash and restart.
    Crash,
    /// All nodes lose power at once.
    PowerCut,
    /// Nodes crash, and disks of up to a third of them corrupt data or do not sync it.
    Disk,
    /// As many byzantine validators as the design tolerates.
    Byzantine,
    /// Two machines that share a key, on different sides of partitions.
    Twins,
    /// The validator set changes at every height, and nodes crash.
    Sets,
    /// Byzantine validators, partitions, crashes and, in half of the runs, changing sets.
    Everything,
    /// Two of four members lie about results, copy or withhold them. Not part of `mixed`.
    Collusion,
}

impl FaultProfile {
    pub const ALL: [Self; 12] = [
        Self::Mixed,
        Self::Calm,
        Self::Lossy,
        Self::Partition,
        Self::Crash,
        Self::PowerCut,
        Self::Disk,
        Self::Byzantine,
        Self::Twins,
        Self::Sets,
        Self::Everything,
        Self::Collusion,
    ];

    /// The name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mixed => "mixed",
            Self::Calm => "calm",
            Self::Lossy => "lossy",
            Self::Partition => "partition",
            Self::Crash => "crash",
            Self::PowerCut => "power-cut",
            Self::Disk => "disk",
            Self::Byzantine => "byzantine",
            Self::Twins => "twins",
            Self::Sets => "sets",
            Self::Everything => "everything",
            Self::Collusion => "collusion",
        }
    }

    /// Resolves `Mixed` to the profile that the random `number` selects. Any other profile is
    /// returned unchanged.
    #[must_use]
    pub fn drawn(self, number: u64) -> Self {
        if self != Self::Mixed {
            return self;
        }
        // Each profile occurs as often as its weight. `Calm` has the lowest weight, because runs
        // without faults find few bugs.
        const WEIGHTED: [FaultProfile; 32] = {
            use FaultProfile::{
                Byzantine, Calm, Crash, Disk, Everything, Lossy, Partition, PowerCut, Sets, Twins,
            };
            [
                Calm, Lossy, Lossy, Partition, Partition, Partition, Crash, Crash, Crash, Crash,
                PowerCut, PowerCut, PowerCut, PowerCut, Disk, Disk, Disk, Byzantine, Byzantine,
                Byzantine, Byzantine, Byzantine, Twins, Twins, Twins, Sets, Sets, Sets, Everything,
                Everything, Everything, Everything,
            ]
        };
        let index = usize::try_from(number % 32).unwrap_or(0);
        WEIGHTED.get(index).copied().unwrap_or(Self::Calm)
    }
}
