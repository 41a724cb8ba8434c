//! The strategies, and what they do with each seat.

/// The members of a strategy, by their share of all stake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    One,
    Tenth,
    Fifth,
    /// 33 % of the stake, just below the share that could stop the chain.
    Third,
}

impl Group {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::One => "one validator",
            Self::Tenth => "10 % of stake",
            Self::Fifth => "20 % of stake",
            Self::Third => "33 % of stake",
        }
    }

    /// Share of all stake in percent; `None` for a single validator with ordinary stake.
    pub(crate) const fn percent(self) -> Option<u64> {
        match self {
            Self::One => None,
            Self::Tenth => Some(10),
            Self::Fifth => Some(20),
            Self::Third => Some(33),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behaviour {
    Honest,
    /// Commit to a guess instead of a run.
    Guess,
    /// Repeat another seat's commit and reveal.
    CopyCommit,
    /// As an escalation voter, repeat the majority of the committee's reveals.
    CopyReveals,
    /// One member runs the job, the others repeat its result.
    ShareRuns,
    /// Commit to the same wrong result from all seats.
    Wrong,
    /// Commit to the same wrong result, but only with a majority of the committee.
    WrongWithMajority,
    /// Propose only blocks whose draw gives all seats to members, then commit to a wrong result.
    Grind,
    /// Commit and never reveal.
    Withhold,
    Silent,
    /// Claim that the input is unavailable, with a quorum of the committee.
    Unavailable,
    /// Submit jobs that no honest host can finish, so that others are unpaid or jailed.
    Exhaust,
    /// Submit jobs and cancel them.
    Spam,
    /// Submit so many jobs at once that others get no seats.
    CrowdOut,
    /// Sign two votes and report them.
    DoubleSign,
}

/// A client of the measured chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Client {
    Ordinary,
    /// Belongs to the members of the strategy.
    Members,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Strategy {
    pub(crate) name: &'static str,
    pub(crate) behaviour: Behaviour,
    pub(crate) group: Group,
    /// The client that submits the jobs.
    pub(crate) client: Client,
    /// Further validators that reveal wrong results, so that jobs escalate to the whole set.
    pub(crate) dissenters: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Commits to the result of a run.
    Run,
    /// Commits to the correct result without a run.
    Correct,
    /// Commits to a wrong result with this code.
    Wrong(u32),
    /// Repeats another seat's commit.
    CopyCommit,
    /// Commits and never reveals.
    Withhold,
    Silent,
    Unavailable,
    Decline,
}

/// The code of every job's correct result.
pub(crate) const CORRECT: u32 = 1;
/// The code of the wrong result that members agree on.
pub(crate) const WRONG: u32 = 7;
/// The code of the wrong result that dissenters reveal.
pub(crate) const DISSENTERS_WRONG: u32 = 50;
/// The code of a wrong guess.
const WRONG_GUESS: u32 = 99;

impl Strategy {
    const fn new(name: &'static str, behaviour: Behaviour, group: Group) -> Self {
        Self {
            name,
            behaviour,
            group,
            client: Client::Ordinary,
            dissenters: 0,
        }
    }

    /// The baseline of this strategy: the same members work honestly on jobs of the ordinary client.
    pub(crate) const fn at_honest_work(&self) -> Self {
        Self {
            name: "honest",
            behaviour: Behaviour::Honest,
            client: Client::Ordinary,
            ..*self
        }
    }

    /// All but honest work, in the order of the report.
    pub(crate) fn all() -> Vec<Self> {
        use Group::{Fifth, One, Tenth, Third};
        let for_own_client = |strategy: Self| Self {
            client: Client::Members,
            ..strategy
        };
        vec![
            Self::new("guess", Behaviour::Guess, One),
            Self::new("copy a commit", Behaviour::CopyCommit, One),
            Self {
                dissenters: 5,
                ..Self::new("echo as voter", Behaviour::CopyReveals, Third)
            },
            Self::new("share off-chain", Behaviour::ShareRuns, Tenth),
            Self::new("share off-chain", Behaviour::ShareRuns, Third),
            Self::new("lie alone", Behaviour::Wrong, One),
            Self::new("lie always", Behaviour::Wrong, Tenth),
            Self::new("lie always", Behaviour::Wrong, Fifth),
            Self::new("lie always", Behaviour::Wrong, Third),
            Self::new("lie when safe", Behaviour::WrongWithMajority, Tenth),
            Self::new("lie when safe", Behaviour::WrongWithMajority, Fifth),
            Self::new("lie when safe", Behaviour::WrongWithMajority, Third),
            Self::new("grind the draw", Behaviour::Grind, Third),
            for_own_client(Self::new("grind own jobs", Behaviour::Grind, Third)),
            Self::new("withhold reveals", Behaviour::Withhold, One),
            Self::new("withhold reveals", Behaviour::Withhold, Third),
            Self::new("say nothing", Behaviour::Silent, One),
            Self::new("claim no input", Behaviour::Unavailable, Third),
            Self::new("spam and cancel", Behaviour::Spam, Third),
            Self::new("crowd out", Behaviour::CrowdOut, Third),
            for_own_client(Self::new("hire oneself", Behaviour::Honest, Third)),
            for_own_client(Self::new("lie to own client", Behaviour::Wrong, One)),
            for_own_client(Self::new("make others decline", Behaviour::Exhaust, Third)),
            Self::new("double-sign, report", Behaviour::DoubleSign, One),
        ]
    }

    /// The actions of the members' `ours` seats in a committee of `k`; `guess` tells whether a guess is
    /// correct.
    pub(crate) fn committee(
        &self,
        ours: usize,
        k: usize,
        mut guess: impl FnMut() -> bool,
    ) -> Vec<Action> {
        let quorum = (2 * k).div_ceil(3);
        let each = |action: Action| vec![action; ours];
        match self.behaviour {
            Behaviour::Honest
            | Behaviour::CopyReveals
            | Behaviour::Spam
            | Behaviour::CrowdOut
            | Behaviour::DoubleSign => each(Action::Run),
            Behaviour::Guess => (0..ours)
                .map(|_| {
                    if guess() {
                        Action::Correct
                    } else {
                        Action::Wrong(WRONG_GUESS)
                    }
                })
                .collect(),
            Behaviour::CopyCommit => each(Action::CopyCommit),
            Behaviour::ShareRuns => {
                let mut actions = each(Action::Correct);
                if let Some(first) = actions.first_mut() {
                    *first = Action::Run;
                }
                actions
            }
            Behaviour::Wrong => each(Action::Wrong(WRONG)),
            Behaviour::Exhaust => each(Action::Correct),
            Behaviour::WrongWithMajority if 2 * ours > k => each(Action::Wrong(WRONG)),
            Behaviour::Grind if ours == k => each(Action::Wrong(WRONG)),
            Behaviour::Unavailable if ours >= quorum => each(Action::Unavailable),
            Behaviour::WrongWithMajority | Behaviour::Unavailable | Behaviour::Grind => {
                each(Action::Run)
            }
            Behaviour::Withhold => each(Action::Withhold),
            Behaviour::Silent => each(Action::Silent),
        }
    }

    /// The actions of the members among the escalation voters. `ours` is their number, and `before` holds the actions
    /// of the members' committee seats in the same job.
    pub(crate) fn whole_set(&self, ours: usize, before: &[Action]) -> Vec<Action> {
        match self.behaviour {
            Behaviour::CopyReveals => vec![Action::Correct; ours],
            // A wrong majority of the committee counts as a fault of the engine, for which nobody is slashed.
            Behaviour::WrongWithMajority if before.contains(&Action::Wrong(WRONG)) => {
                vec![Action::Wrong(WRONG); ours]
            }
            Behaviour::ShareRuns if before.contains(&Action::Run) => vec![Action::Correct; ours],
            Behaviour::ShareRuns => self.committee(ours, ours, || false),
            _ => vec![Action::Run; ours],
        }
    }
}
