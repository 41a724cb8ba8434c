//! The story of a year, as a list of steps. A step begins when the one before it is done.
//!
//! The founder grows the chain to four validators. Then come five episodes in a random order, each of which
//! begins and ends with four. Every part is played by a random validator, and most often by the founder. A
//! member that is away stays away until the others have finished without it, so a step that needed that member
//! would never end.

use std::collections::VecDeque;

use super::checks::RECOVERY_MS;
use super::{CLIENT, DAY_MS, FIRMS, FOUNDER, MemberModel, ModelPurpose, YEAR_MS};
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
pub(super) enum StoryStep {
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
    Push(MemberModel),
    List(MemberModel),
    /// A job with this model succeeds.
    Run(MemberModel),
    /// The owner removes its deposit, and gets the money back.
    Withdraw(MemberModel),
    /// The chain refuses a job with this model.
    BeRefused(MemberModel, RefusalCause),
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
pub(super) enum RefusalCause {
    Withdrawn,
    ListerExpelled,
    Dropped,
}

struct StoryGenerator<'a> {
    rng: &'a mut Rng,
    steps: VecDeque<StoryStep>,
    /// The firms that validate after the steps so far.
    validators: Vec<usize>,
    /// The firms whose daily models are listed after the steps so far.
    listers: Vec<usize>,
    next_newcomer: usize,
    /// The owner of the models that are put aside. It is not expelled, which would end its deposits.
    auditor: usize,
}

pub(super) fn draw(rng: &mut Rng) -> VecDeque<StoryStep> {
    let mut generator = StoryGenerator {
        auditor: rng.index(VALIDATORS),
        rng,
        steps: (FOUNDER + 1..FIRMS).map(StoryStep::GoAway).collect(),
        validators: vec![FOUNDER],
        listers: Vec::new(),
        next_newcomer: FOUNDER + 1,
    };
    generator.publish_daily_model(FOUNDER);
    generator.steps.push_back(StoryStep::Admit(CLIENT));
    while generator.validators.len() < VALIDATORS {
        generator.rest();
        let newcomer = generator.join();
        generator.publish_daily_model(newcomer);
    }
    let yearly = MemberModel { owner: generator.auditor, usage: ModelPurpose::Yearly };
    let private = MemberModel { owner: generator.auditor, usage: ModelPurpose::Private };
    generator.steps.extend([
        StoryStep::Push(yearly),
        StoryStep::List(yearly),
        StoryStep::Run(yearly),
    ]);
    generator.steps.extend([StoryStep::Push(private), StoryStep::Run(private)]);

    let mut episodes: Vec<fn(&mut StoryGenerator<'_>)> = vec![
        replace_a_leaver,
        replace_an_expelled_member,
        slash_a_faulty_release,
        withdraw_a_listing,
        drain_half_of_the_validators,
    ];
    while !episodes.is_empty() {
        generator.rest();
        let episode = episodes.swap_remove(generator.rng.index(episodes.len()));
        episode(&mut generator);
    }

    generator.steps.extend([
        StoryStep::RestUntil { ms: AUDIT_MS },
        StoryStep::Run(yearly),
        StoryStep::BeRefused(private, RefusalCause::Dropped),
        StoryStep::Push(private),
        StoryStep::Run(private),
        StoryStep::RestUntil { ms: YEAR_MS },
    ]);
    generator.steps
}

impl StoryGenerator<'_> {
    fn rest(&mut self) {
        let days = self.rng.between(2, 12);
        self.steps.push_back(StoryStep::Rest { days });
    }

    /// Draws a validator that is not in `except`.
    fn draw_validator(&mut self, except: &[usize]) -> usize {
        let mut firms = self.validators.clone();
        firms.retain(|firm| !except.contains(firm));
        if firms.contains(&FOUNDER) && self.rng.chance_permille(250) {
            return FOUNDER;
        }
        firms[self.rng.index(firms.len())]
    }

    /// Any daily model that is listed.
    fn daily_model(&mut self) -> MemberModel {
        MemberModel::daily(self.listers[self.rng.index(self.listers.len())])
    }

    fn publish_daily_model(&mut self, firm: usize) {
        self.steps.extend([
            StoryStep::Push(MemberModel::daily(firm)),
            StoryStep::List(MemberModel::daily(firm)),
        ]);
        self.listers.push(firm);
    }

    /// Returns the newcomer.
    fn join(&mut self) -> usize {
        let firm = self.next_newcomer;
        self.next_newcomer += 1;
        // After this rest, the newcomer's start is no excuse for a job that fails while it joins.
        self.steps.extend([
            StoryStep::Arrive(firm),
            StoryStep::Rest { days: RECOVERY_MS.div_ceil(DAY_MS) },
        ]);
        self.steps.extend([StoryStep::Admit(firm), StoryStep::Join(firm)]);
        self.validators.push(firm);
        firm
    }

    /// A fifth validator joins and lists its model while one of the four is away.
    fn join_during_an_absence(&mut self) {
        let absent = self.draw_validator(&[]);
        self.steps.push_back(StoryStep::GoAway(absent));
        self.rest();
        let newcomer = self.join();
        self.publish_daily_model(newcomer);
        self.steps.push_back(StoryStep::Arrive(absent));
        self.rest();
    }
}

fn replace_a_leaver(generator: &mut StoryGenerator<'_>) {
    generator.join_during_an_absence();
    let leaver = generator.draw_validator(&[]);
    generator.steps.push_back(StoryStep::Leave(leaver));
    generator.validators.retain(|firm| *firm != leaver);
}

fn replace_an_expelled_member(generator: &mut StoryGenerator<'_>) {
    generator.join_during_an_absence();
    let auditor = generator.auditor;
    let expelled = generator.draw_validator(&[auditor]);
    generator.steps.push_back(StoryStep::Expel(expelled));
    generator.steps.push_back(StoryStep::BeRefused(
        MemberModel::daily(expelled),
        RefusalCause::ListerExpelled,
    ));
    generator.validators.retain(|firm| *firm != expelled);
    generator.listers.retain(|firm| *firm != expelled);
}

/// Another validator is away from the repair until after the slash, so every block and job needs the offender.
fn slash_a_faulty_release(generator: &mut StoryGenerator<'_>) {
    let offender = generator.draw_validator(&[]);
    let absent = generator.draw_validator(&[offender]);
    let faults = [SeatFault::RandomResult, SeatFault::CopiedAttestation];
    let fault = faults[generator.rng.index(faults.len())];
    let model = generator.daily_model();
    generator.steps.extend([
        StoryStep::Install(offender, fault),
        StoryStep::BeCaught(offender),
        StoryStep::Install(offender, SeatFault::None),
        StoryStep::GoAway(absent),
        StoryStep::Run(model),
        StoryStep::BeSlashed(offender),
        StoryStep::Run(model),
    ]);
    generator.rest();
    generator.steps.push_back(StoryStep::Arrive(absent));
}

fn withdraw_a_listing(generator: &mut StoryGenerator<'_>) {
    let model = generator.daily_model();
    generator
        .steps
        .extend([StoryStep::Withdraw(model), StoryStep::BeRefused(model, RefusalCause::Withdrawn)]);
    generator.listers.retain(|firm| *firm != model.owner);
}

/// The other two are too few, so the jobs of these days are refunded.
fn drain_half_of_the_validators(generator: &mut StoryGenerator<'_>) {
    let first = generator.draw_validator(&[]);
    let second = generator.draw_validator(&[first]);
    let days = MAINTENANCE_DAYS;
    generator.steps.extend([first, second].map(|firm| StoryStep::Drain { firm, days }));
    generator.steps.push_back(StoryStep::Rest { days });
}
