//! The strategies of the economics report. A strategy is a `SeatTactic` that a `ValidatorGroup` of colluding
//! validators, its members, follows.

use palisade_protocol::units::Amount;

use super::chain::TxSigner;

/// The bond of an ordinary validator.
const STAKE: Amount = Amount::pal(30_000);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ValidatorGroup {
    /// One validator with an ordinary bond.
    One,
    /// A third of the validators, at least two, with as much stake as is less than a third.
    Third,
    /// As `Third`. The last validator is not a member, holds a fifth of the stake, and declines every seat.
    ThirdBesideDecliner,
    /// As `Third`. Just over a quarter of the other validators are drained.
    ThirdBesideDrained,
    /// The stake of `Third` in one validator.
    ThirdUnsplit,
}

impl ValidatorGroup {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::One => "one",
            _ => "third",
        }
    }

    /// The number of members, and the bonds of all validators, beginning with the members.
    pub(super) fn bonds(self, validators: usize) -> (usize, Vec<Amount>) {
        if self == Self::One {
            return (1, vec![STAKE; validators]);
        }
        let members = ((validators - 1) / 3).max(2);
        let mut others = vec![STAKE; validators - members];
        if self == Self::ThirdBesideDecliner {
            // Three tenths of the two thirds that the members do not hold.
            others.pop();
            others.push(STAKE.share(3 * others.len() as u64, 7));
        }
        let members = if self == Self::ThirdUnsplit { 1 } else { members };
        let stake = (others.iter().map(|bond| bond.0).sum::<u64>() - 1) / 2;
        (members, [vec![Amount(stake / members as u64); members], others].concat())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SeatTactic {
    Honest,
    /// Work honestly, with the stake in many validators instead of one.
    SplitStake,
    /// One member runs the job, and gives result and trace to the others.
    ShareRuns,
    /// Decline a later seat whose pay will not cover the run.
    DeclineUnderpaid,
    /// Attest the correct output without a run, and therefore with an invented trace.
    Guess,
    /// Repeat the answer and the seal of another seat.
    Copy,
    /// Compute only the part of the output that the trace samples, and repeat the answer of another seat.
    ComputePart,
    /// Report that they hold every registered model, and decline every seat.
    FalseHolder,
    /// Attest the same wrong result.
    Lie,
    /// Lie only with most of the seats of the first call.
    LieWithMajority,
    /// The first member lies in all its open seats at once, so that the others get later seats.
    ProvokeDisputes,
    /// Give the input only to members, which attest this many different wrong results.
    HideInput {
        wrong_answers: usize,
    },
    /// Give the input to other validators just before the first would give up, so that they are late.
    ReleaseInputLate,
    /// Work honestly, and only omit the reports of others, as all harmful strategies do.
    OmitReports,
    /// Never reveal a trace, so that the price is refunded.
    WithholdTrace,
    Silent,
    /// Decline every seat for a missing file, so that the job is blamed.
    ClaimNoInput,
    /// Submit jobs that crash on every other host.
    Exhaust,
    /// Submit further jobs, and cancel them in the same block.
    Spam,
}

/// What the jobs of the attacker do to an honest host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JobPayload {
    Plain,
    MissingInput,
    /// The input never comes, but a member claims to be too busy to send it, so that no host blames the job.
    PromisedInput,
    /// The input comes just before the first seat would give up.
    LateInput,
    /// The run ends just below its limit of processor time, with a result.
    Overrun,
    /// The run takes as long, and then crashes.
    Crash,
}

/// What the members leave out of the blocks that they build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Omission {
    Nothing,
    ReportsOfOthers,
    Everything,
}

/// What the attacker does with its seats, its jobs and its blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AttackerBehaviour {
    pub(super) behaviour: SeatTactic,
    pub(super) payload: JobPayload,
    pub(super) omission: Omission,
}

impl AttackerBehaviour {
    pub(super) const HONEST: Self = Self {
        behaviour: SeatTactic::Honest,
        payload: JobPayload::Plain,
        omission: Omission::Nothing,
    };
}

/// The members' own client, which searches for job ids that give them many seats.
pub(super) const MEMBERS_CLIENT: TxSigner = TxSigner::Attacker(0);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Strategy {
    pub(super) name: &'static str,
    pub(super) behaviour: SeatTactic,
    pub(super) group: ValidatorGroup,
    /// The client of the measured jobs.
    pub(super) client: TxSigner,
}

/// The rows of the report.
pub(super) const STRATEGIES: [Strategy; 24] = {
    use SeatTactic::*;
    use TxSigner::Ordinary;
    use ValidatorGroup::{One, Third, ThirdBesideDecliner, ThirdBesideDrained};
    [
        Strategy::new("guess", Guess, One, Ordinary),
        Strategy::new("copy an attestation", Copy, One, Ordinary),
        Strategy::new("copy an attestation", Copy, Third, Ordinary),
        Strategy::new("compute a part", ComputePart, One, Ordinary),
        Strategy::new("lie alone", Lie, One, Ordinary),
        Strategy::new("lie to own client", Lie, One, MEMBERS_CLIENT),
        Strategy::new("lie always", Lie, Third, Ordinary),
        Strategy::new("lie, others drained", Lie, ThirdBesideDrained, Ordinary),
        Strategy::new("lie with a majority", LieWithMajority, Third, Ordinary),
        Strategy::new("lie on own jobs", LieWithMajority, Third, MEMBERS_CLIENT),
        Strategy::new("provoke disputes", ProvokeDisputes, Third, Ordinary),
        Strategy::new("hide the input", HideInput { wrong_answers: 1 }, Third, MEMBERS_CLIENT),
        Strategy::new(
            "hide it and disagree",
            HideInput { wrong_answers: 2 },
            Third,
            MEMBERS_CLIENT,
        ),
        Strategy::new("release the input late", ReleaseInputLate, Third, MEMBERS_CLIENT),
        Strategy::new("make others decline", Exhaust, Third, MEMBERS_CLIENT),
        Strategy::new("omit reports", OmitReports, Third, Ordinary),
        Strategy::new("withhold the trace", WithholdTrace, Third, MEMBERS_CLIENT),
        Strategy::new("say nothing", Silent, Third, Ordinary),
        Strategy::new("claim no input", ClaimNoInput, Third, Ordinary),
        Strategy::new("spam and cancel", Spam, Third, Ordinary),
        Strategy::new("hire oneself", Honest, Third, MEMBERS_CLIENT),
        Strategy::new("share a run", ShareRuns, Third, Ordinary),
        Strategy::new("split the stake", SplitStake, Third, Ordinary),
        Strategy::new("decline if underpaid", DeclineUnderpaid, ThirdBesideDecliner, Ordinary),
    ]
};

impl Strategy {
    const HONEST: Self =
        Self::new("honest", SeatTactic::Honest, ValidatorGroup::One, TxSigner::Ordinary);

    pub(super) const fn new(
        name: &'static str,
        behaviour: SeatTactic,
        group: ValidatorGroup,
        client: TxSigner,
    ) -> Self {
        Self { name, behaviour, group, client }
    }

    /// The same stake works honestly on the same jobs. Honest work for the members' own client is
    /// compared with that for the ordinary one.
    pub(super) const fn honest_baseline(&self) -> Self {
        let (group, client) = match self.behaviour {
            SeatTactic::SplitStake => (ValidatorGroup::ThirdUnsplit, self.client),
            SeatTactic::Honest => (self.group, TxSigner::Ordinary),
            _ => (self.group, self.client),
        };
        Self { group, client, ..Self::HONEST }
    }

    /// Whether the members attest only what one of them has computed, and keep nobody from working.
    /// Otherwise they also omit the reports of all others from the blocks that they build.
    pub(super) const fn is_harmless(&self) -> bool {
        use SeatTactic::{DeclineUnderpaid, Honest, ShareRuns, SplitStake};
        matches!(self.behaviour, Honest | SplitStake | ShareRuns | DeclineUnderpaid)
    }

    pub(super) const fn conduct(&self) -> AttackerBehaviour {
        let payload = match self.behaviour {
            SeatTactic::HideInput { .. } => JobPayload::MissingInput,
            SeatTactic::ReleaseInputLate => JobPayload::LateInput,
            SeatTactic::Exhaust => JobPayload::Crash,
            _ => JobPayload::Plain,
        };
        let omission =
            if self.is_harmless() { Omission::Nothing } else { Omission::ReportsOfOthers };
        AttackerBehaviour { behaviour: self.behaviour, payload, omission }
    }

    /// Whether honest hosts can get the files of the measured jobs, and run them in time.
    pub(super) const fn has_runnable_jobs(&self) -> bool {
        !matches!(self.behaviour, SeatTactic::HideInput { .. } | SeatTactic::Exhaust)
    }
}
