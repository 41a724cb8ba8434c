//! The story of a year, as a list of steps. A step begins when the one before it is done.
//!
//! The founder grows the chain to four validators. Then come five episodes in a random order, each of which
//! begins and ends with four. Every part is played by a random validator, and most often by the founder. A
//! member that is away stays away until the others have finished without it, so a step that needed that member
//! would never end.

use std::collections::VecDeque;

use super::checks::RECOVERY_MS;
use super::{CLIENT, DAY_MS, FIRMS, FOUNDER, Model, Usage, YEAR_MS};
use crate::ledger_app::seat_faults::SeatFault;
use crate::rng::Rng;

/// The number of validators between two episodes: the fewest that can do without one of them.
const VALIDATORS: usize = 4;
/// The time from which the models that were put aside are needed again.
const AUDIT_MS: u64 = 330 * DAY_MS;
/// Longer than a job waits in the queue.
const MAINTENANCE_DAYS: u64 = 10;

/// Numbers are those of members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// Only the routine goes on.
    Rest {
        days: u64,
    },
    RestUntil {
        ms: u64,
    },
    GoAway(usize),
    /// The firm starts its node, which catches up.
    Arrive(usize),
    /// The validators vote to admit a member, with its grant.
    Admit(usize),
    /// A member bonds, and its node gets the models and a vote.
    Join(usize),
    /// A validator withdraws its bond. Its firm stays a member.
    Leave(usize),
    /// The others vote to expel a member.
    Expel(usize),
    /// The owner pushes a model, and the validators confirm its deposit.
    Push(Model),
    List(Model),
    /// A job with this model succeeds.
    Run(Model),
    /// The owner removes its deposit, and gets the money back.
    Withdraw(Model),
    /// The chain refuses a job with this model.
    BeRefused(Model, Refusal),
    /// A firm restarts its node with another release, which is sound if the fault is `None`.
    Install(usize, SeatFault),
    /// A job exposes the fault of this firm's release.
    BeCaught(usize),
    /// The hold of this firm's slash ends.
    BeSlashed(usize),
    /// A firm's node takes no jobs for some days, and still votes.
    Drain {
        firm: usize,
        days: u64,
    },
}

/// Why a model can no longer be run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Refusal {
    Withdrawn,
    ListerExpelled,
    Dropped,
}

struct Author<'a> {
    rng: &'a mut Rng,
    steps: VecDeque<Step>,
    /// The firms that validate after the steps so far.
    validators: Vec<usize>,
    /// The firms whose daily models are listed after the steps so far.
    listers: Vec<usize>,
    next_newcomer: usize,
    /// The owner of the models that are put aside. It is not expelled, which would end its deposits.
    auditor: usize,
}

pub(super) fn draw(rng: &mut Rng) -> VecDeque<Step> {
    let mut author = Author {
        auditor: rng.index(VALIDATORS),
        rng,
        steps: (FOUNDER + 1..FIRMS).map(Step::GoAway).collect(),
        validators: vec![FOUNDER],
        listers: Vec::new(),
        next_newcomer: FOUNDER + 1,
    };
    author.publish_daily_model(FOUNDER);
    author.steps.push_back(Step::Admit(CLIENT));
    while author.validators.len() < VALIDATORS {
        author.rest();
        let newcomer = author.join();
        author.publish_daily_model(newcomer);
    }
    let yearly = Model { owner: author.auditor, usage: Usage::Yearly };
    let private = Model { owner: author.auditor, usage: Usage::Private };
    author.steps.extend([Step::Push(yearly), Step::List(yearly), Step::Run(yearly)]);
    author.steps.extend([Step::Push(private), Step::Run(private)]);

    let mut episodes: Vec<fn(&mut Author<'_>)> = vec![
        replace_a_leaver,
        replace_an_expelled_member,
        slash_a_faulty_release,
        withdraw_a_listing,
        drain_half_of_the_validators,
    ];
    while !episodes.is_empty() {
        author.rest();
        let episode = episodes.swap_remove(author.rng.index(episodes.len()));
        episode(&mut author);
    }

    author.steps.extend([
        Step::RestUntil { ms: AUDIT_MS },
        Step::Run(yearly),
        Step::BeRefused(private, Refusal::Dropped),
        Step::Push(private),
        Step::Run(private),
        Step::RestUntil { ms: YEAR_MS },
    ]);
    author.steps
}

impl Author<'_> {
    fn rest(&mut self) {
        let days = self.rng.between(2, 12);
        self.steps.push_back(Step::Rest { days });
    }

    /// Draws a validator that is not in `except`.
    fn cast(&mut self, except: &[usize]) -> usize {
        let mut firms = self.validators.clone();
        firms.retain(|firm| !except.contains(firm));
        if firms.contains(&FOUNDER) && self.rng.chance_permille(250) {
            return FOUNDER;
        }
        firms[self.rng.index(firms.len())]
    }

    /// Any daily model that is listed.
    fn daily_model(&mut self) -> Model {
        Model::daily(self.listers[self.rng.index(self.listers.len())])
    }

    fn publish_daily_model(&mut self, firm: usize) {
        self.steps.extend([Step::Push(Model::daily(firm)), Step::List(Model::daily(firm))]);
        self.listers.push(firm);
    }

    /// Returns the newcomer.
    fn join(&mut self) -> usize {
        let firm = self.next_newcomer;
        self.next_newcomer += 1;
        // After this rest, the newcomer's start is no excuse for a job that fails while it joins.
        self.steps.extend([Step::Arrive(firm), Step::Rest { days: RECOVERY_MS.div_ceil(DAY_MS) }]);
        self.steps.extend([Step::Admit(firm), Step::Join(firm)]);
        self.validators.push(firm);
        firm
    }

    /// A fifth validator joins and lists its model while one of the four is away.
    fn join_during_an_absence(&mut self) {
        let absent = self.cast(&[]);
        self.steps.push_back(Step::GoAway(absent));
        self.rest();
        let newcomer = self.join();
        self.publish_daily_model(newcomer);
        self.steps.push_back(Step::Arrive(absent));
        self.rest();
    }
}

fn replace_a_leaver(author: &mut Author<'_>) {
    author.join_during_an_absence();
    let leaver = author.cast(&[]);
    author.steps.push_back(Step::Leave(leaver));
    author.validators.retain(|firm| *firm != leaver);
}

fn replace_an_expelled_member(author: &mut Author<'_>) {
    author.join_during_an_absence();
    let auditor = author.auditor;
    let expelled = author.cast(&[auditor]);
    author.steps.push_back(Step::Expel(expelled));
    author.steps.push_back(Step::BeRefused(Model::daily(expelled), Refusal::ListerExpelled));
    author.validators.retain(|firm| *firm != expelled);
    author.listers.retain(|firm| *firm != expelled);
}

/// Another validator is away from the repair until after the slash, so every block and job needs the offender.
fn slash_a_faulty_release(author: &mut Author<'_>) {
    let offender = author.cast(&[]);
    let absent = author.cast(&[offender]);
    let faults = [SeatFault::RandomResult, SeatFault::CopiedAttestation];
    let fault = faults[author.rng.index(faults.len())];
    let model = author.daily_model();
    author.steps.extend([
        Step::Install(offender, fault),
        Step::BeCaught(offender),
        Step::Install(offender, SeatFault::None),
        Step::GoAway(absent),
        Step::Run(model),
        Step::BeSlashed(offender),
        Step::Run(model),
    ]);
    author.rest();
    author.steps.push_back(Step::Arrive(absent));
}

fn withdraw_a_listing(author: &mut Author<'_>) {
    let model = author.daily_model();
    author.steps.extend([Step::Withdraw(model), Step::BeRefused(model, Refusal::Withdrawn)]);
    author.listers.retain(|firm| *firm != model.owner);
}

/// The other two are too few, so the jobs of these days are refunded.
fn drain_half_of_the_validators(author: &mut Author<'_>) {
    let first = author.cast(&[]);
    let second = author.cast(&[first]);
    let days = MAINTENANCE_DAYS;
    author.steps.extend([first, second].map(|firm| Step::Drain { firm, days }));
    author.steps.push_back(Step::Rest { days });
}
