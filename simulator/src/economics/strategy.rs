//! The strategies that the economics report measures. A strategy is a `Behaviour` that a `Group` of
//! colluding validators, its members, follows. For each seat (place in a job's committee) that a
//! member gets, the strategy chooses an `Action`. No model really runs: a numeric code stands for
//! each result.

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
    /// Commit to a guessed result without running the model.
    Guess,
    /// Repeat another seat's commit and reveal.
    CopyCommit,
    /// When a disputed job escalates to all validators, copy the result that most of the committee
    /// has revealed. This is modelled as the correct result without a run.
    CopyReveals,
    /// One member runs the job, the others repeat its result.
    ShareRuns,
    /// Commit to the same wrong result from all committee seats.
    Wrong,
    /// Commit to the same wrong result, but only with a majority of the committee.
    WrongWithMajority,
    /// Bias the committee draw (see `grind`), and commit to a wrong result if all seats go to
    /// members.
    Grind,
    /// Commit and never reveal.
    Withhold,
    /// Send neither a commit nor a reveal.
    Silent,
    /// Claim that the input is unavailable, but only if members hold a quorum of the committee.
    Unavailable,
    /// Submit jobs that no honest host can finish, so that others are unpaid or jailed.
    Exhaust,
    /// Submit jobs and cancel them.
    Spam,
    /// Submit so many jobs at once that others get no seats.
    CrowdOut,
    /// Sign two conflicting votes and report them, to collect the reporter's reward.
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
    /// The client that submits the measured jobs. The extra jobs of `Spam` and `CrowdOut` always
    /// come from the members' client.
    pub(crate) client: Client,
    /// Number of non-members that reveal wrong results, so that jobs escalate to all validators.
    pub(crate) dissenters: u64,
}

/// What a validator does with one seat.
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
    /// Sends no transaction at all.
    Silent,
    /// Reports that it cannot fetch the input.
    Unavailable,
    /// Reports that its host cannot finish the run.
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
        Self { name, behaviour, group, client: Client::Ordinary, dissenters: 0 }
    }

    /// The baseline of this strategy: the same members work honestly on jobs of the ordinary client.
    pub(crate) const fn honest_baseline(&self) -> Self {
        Self { name: "honest", behaviour: Behaviour::Honest, client: Client::Ordinary, ..*self }
    }

    /// The strategies of the report, in its order. The honest baselines are not included.
    pub(crate) fn all() -> Vec<Self> {
        use Group::{Fifth, One, Tenth, Third};
        let for_own_client = |strategy: Self| Self { client: Client::Members, ..strategy };
        vec![
            Self::new("guess", Behaviour::Guess, One),
            Self::new("copy a commit", Behaviour::CopyCommit, One),
            Self { dissenters: 5, ..Self::new("echo as voter", Behaviour::CopyReveals, Third) },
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

    /// Returns an action for each of the members' `member_seats` seats in a committee of `k` seats.
    /// `guess` decides at random whether a guessed result is correct.
    pub(crate) fn committee(
        &self,
        member_seats: usize,
        k: usize,
        mut guess: impl FnMut() -> bool,
    ) -> Vec<Action> {
        let quorum = (2 * k).div_ceil(3);
        let all_seats = |action: Action| vec![action; member_seats];
        match self.behaviour {
            Behaviour::Honest
            | Behaviour::CopyReveals
            | Behaviour::Spam
            | Behaviour::CrowdOut
            | Behaviour::DoubleSign => all_seats(Action::Run),
            Behaviour::Guess => (0..member_seats)
                .map(|_| if guess() { Action::Correct } else { Action::Wrong(WRONG_GUESS) })
                .collect(),
            Behaviour::CopyCommit => all_seats(Action::CopyCommit),
            Behaviour::ShareRuns => {
                let mut actions = all_seats(Action::Correct);
                if let Some(first) = actions.first_mut() {
                    *first = Action::Run;
                }
                actions
            }
            Behaviour::Wrong => all_seats(Action::Wrong(WRONG)),
            // The members have built these jobs, so they know the result without a run.
            Behaviour::Exhaust => all_seats(Action::Correct),
            Behaviour::WrongWithMajority if 2 * member_seats > k => all_seats(Action::Wrong(WRONG)),
            Behaviour::Grind if member_seats == k => all_seats(Action::Wrong(WRONG)),
            Behaviour::Unavailable if member_seats >= quorum => all_seats(Action::Unavailable),
            Behaviour::WrongWithMajority | Behaviour::Unavailable | Behaviour::Grind => {
                all_seats(Action::Run)
            }
            Behaviour::Withhold => all_seats(Action::Withhold),
            Behaviour::Silent => all_seats(Action::Silent),
        }
    }

    /// Returns an action for each of the members' `member_seats` seats after a job has escalated to
    /// all validators. `committee_actions` are the actions of their committee seats in that job.
    /// Most behaviours cheat only in committees, and vote honestly here.
    pub(crate) fn whole_set(
        &self,
        member_seats: usize,
        committee_actions: &[Action],
    ) -> Vec<Action> {
        match self.behaviour {
            Behaviour::CopyReveals => vec![Action::Correct; member_seats],
            // The members keep their wrong result. The ledger treats a wrong majority of the
            // committee as a fault of the engine and slashes nobody, so this strategy pays with a
            // third of the stake: a known weakness (docs/economics.md).
            Behaviour::WrongWithMajority if committee_actions.contains(&Action::Wrong(WRONG)) => {
                vec![Action::Wrong(WRONG); member_seats]
            }
            Behaviour::ShareRuns if committee_actions.contains(&Action::Run) => {
                vec![Action::Correct; member_seats]
            }
            // No member has run the job yet, so one runs it now, as in a committee.
            Behaviour::ShareRuns => self.committee(member_seats, member_seats, || false),
            _ => vec![Action::Run; member_seats],
        }
    }
}
