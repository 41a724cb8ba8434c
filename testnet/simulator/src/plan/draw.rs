//! Draws the `SimulationPlan` of a run from its seed.
//!
//! The plan starts without faults, and the `FaultProfile` selects which kinds of faults are added. All
//! crashes and partitions begin before the global stabilisation time (`gst`), and faulty validators
//! hold less than a third of the voting power, so consensus must stay safe and make progress.

use super::{
    Collusion, Crash, CrashKind, DiskFile, FaultProfile, LinkFaults, Partition, SimulatedRole,
    SimulationPlan, SimulationSetup, sets,
};
use crate::rng::Rng;
use crate::time::Micros;

const GOOD_LINKS: LinkFaults = LinkFaults {
    delay_min: Micros::from_ms(2),
    delay_max: Micros::from_ms(25),
    loss_permille: 0,
    duplicate_permille: 10,
};

/// Longest time between a crash and the restart.
const DOWNTIME_MAX: Micros = Micros::from_ms(1_500);

/// The time for which an honest node is away under `FaultProfile::Collusion`. It leaves after it has reported the
/// model of the genesis, so that the chain still calls it.
const AWAY_FROM: Micros = Micros::from_ms(2_000);
const AWAY_UNTIL: Micros = Micros::from_ms(8_000);

const BYZANTINE_ROLES: [SimulatedRole; 12] = [
    SimulatedRole::Silent,
    SimulatedRole::DoubleVote,
    SimulatedRole::DoubleProposal,
    SimulatedRole::Withhold,
    SimulatedRole::Flood,
    SimulatedRole::ForgedSync,
    SimulatedRole::InvalidBody,
    SimulatedRole::StaleRound,
    SimulatedRole::ForgedEvidence,
    SimulatedRole::HeavyProposals,
    SimulatedRole::SlowSync,
    SimulatedRole::HurriedPace,
];

pub(super) fn plan(seed: u64, setup: SimulationSetup) -> SimulationPlan {
    let mut rng = Rng::new(seed).fork(u32::from_be_bytes(*b"plan").into());
    let members = setup.nodes;
    let number = rng.draw();
    let profile = setup.profile.drawn(number);
    let mut plan = SimulationPlan {
        seed,
        setup,
        profile,
        members,
        roles: vec![SimulatedRole::Honest; members],
        key_of: (0..members).collect(),
        power: vec![10; members],
        gst: Micros::from_ms(0),
        before: GOOD_LINKS,
        after: GOOD_LINKS,
        partitions: Vec::new(),
        crashes: Vec::new(),
        skew_ms: vec![0; members],
        sync_max: Micros::from_ms(4),
        sets_change: profile == FaultProfile::Sets,
        is_consortium: false,
        large_block_permille: if rng.chance_permille(100) && profile != FaultProfile::Calm {
            200
        } else {
            0
        },
        collusion: None,
    };
    match profile {
        FaultProfile::Calm => {}
        FaultProfile::Collusion => add_collusion(&mut plan),
        _ => add_faults(&mut plan, profile, &mut rng),
    }
    plan.skew_ms.resize(plan.nodes(), 0);
    plan
}

fn add_collusion(plan: &mut SimulationPlan) {
    assert_eq!(plan.members, Collusion::VALIDATORS, "the validators of a collusion");
    let collusion = Collusion::of(plan.seed);
    plan.collusion = Some(collusion);
    plan.gst = AWAY_UNTIL;
    plan.crashes.extend(collusion.away.map(|node| Crash {
        at: AWAY_FROM,
        node,
        downtime: Micros(AWAY_UNTIL.0 - AWAY_FROM.0),
        kind: CrashKind::Process,
    }));
}

fn add_faults(plan: &mut SimulationPlan, profile: FaultProfile, rng: &mut Rng) {
    plan.gst = Micros::from_ms(rng.between(1_500, 5_000));
    plan.sync_max = Micros::from_ms(rng.between(2, 60));
    plan.before = draw_links(rng, profile);
    for skew in &mut plan.skew_ms {
        *skew = i64::try_from(rng.below(3_000)).unwrap_or(0) - 1_500;
    }
    if rng.chance_permille(300) {
        let unequal: Vec<u64> = plan.power.iter().map(|_| rng.between(5, 15)).collect();
        plan.power = unequal;
    }
    let is_everything = profile == FaultProfile::Everything;
    match profile {
        FaultProfile::Byzantine | FaultProfile::Everything => add_byzantine_roles(plan, rng),
        FaultProfile::Disk => add_bad_disks(plan, rng),
        FaultProfile::Twins => add_twins(plan, rng),
        _ => {}
    }
    if is_everything || profile == FaultProfile::Partition || profile == FaultProfile::Twins {
        add_partitions(plan, rng);
    }
    match profile {
        FaultProfile::Crash | FaultProfile::Everything | FaultProfile::Sets => {
            add_crashes(plan, rng)
        }
        FaultProfile::PowerCut => add_power_cuts(plan, rng),
        _ => {}
    }
    if is_everything && rng.chance_permille(500) {
        plan.sets_change = true;
    }
    plan.crashes.sort_by_key(|crash| (crash.at, crash.node));
}

fn draw_links(rng: &mut Rng, profile: FaultProfile) -> LinkFaults {
    let is_bad = profile == FaultProfile::Lossy || rng.chance_permille(400);
    if !is_bad {
        return GOOD_LINKS;
    }
    LinkFaults {
        delay_min: Micros::from_ms(2),
        delay_max: Micros::from_ms(rng.between(20, 600)),
        loss_permille: rng.below(350),
        duplicate_permille: rng.below(100),
    }
}

/// Gives faulty roles to members in random order, and stops before the faulty members would hold a
/// third of the voting power.
fn assign_faulty_roles(
    plan: &mut SimulationPlan,
    rng: &mut Rng,
    mut role: impl FnMut(&mut Rng) -> SimulatedRole,
) {
    let mut candidates: Vec<usize> = (0..plan.members).collect();
    while !candidates.is_empty() {
        let member = candidates.swap_remove(rng.index(candidates.len()));
        let drawn = role(rng);
        if let Some(role) = plan.roles.get_mut(member) {
            *role = drawn;
        }
        if !sets::is_safe(plan, &plan.power) {
            if let Some(role) = plan.roles.get_mut(member) {
                *role = SimulatedRole::Honest;
            }
            return;
        }
    }
}

fn add_byzantine_roles(plan: &mut SimulationPlan, rng: &mut Rng) {
    // In half of the runs all byzantine nodes have the same role, so that one attack cannot hide
    // the effect of another.
    let single = rng.chance_permille(500).then(|| rng.index(BYZANTINE_ROLES.len()));
    assign_faulty_roles(plan, rng, |rng| {
        let index = single.unwrap_or_else(|| rng.index(BYZANTINE_ROLES.len()));
        BYZANTINE_ROLES.get(index).copied().unwrap_or(SimulatedRole::Silent)
    });
}

fn add_bad_disks(plan: &mut SimulationPlan, rng: &mut Rng) {
    assign_faulty_roles(plan, rng, |_| SimulatedRole::BadDisk);
    let bad: Vec<usize> =
        (0..plan.members).filter(|node| plan.role(*node) == SimulatedRole::BadDisk).collect();
    let kinds = [
        CrashKind::Corrupt(DiskFile::Wal),
        CrashKind::Corrupt(DiskFile::SignState),
        CrashKind::Corrupt(DiskFile::BlockLog),
        CrashKind::Corrupt(DiskFile::App),
        CrashKind::IgnoreSync(DiskFile::Wal),
        CrashKind::IgnoreSync(DiskFile::SignState),
        CrashKind::IgnoreSync(DiskFile::BlockLog),
        CrashKind::IgnoreSync(DiskFile::App),
    ];
    // Only one file per node fails, because a node whose WAL and sign-state are both damaged can
    // sign twice. That is a known limit of the design (docs/simulator.md).
    for node in bad {
        let kind = kinds.get(rng.index(kinds.len())).copied().unwrap_or(CrashKind::Power);
        let crash = draw_crash(plan, rng, node, kind);
        plan.crashes.push(crash);
        if matches!(kind, CrashKind::IgnoreSync(_)) {
            // Ignored syncs have an effect only if a power loss follows.
            let at = Micros(rng.between(crash.at.0, plan.gst.0));
            let kind = CrashKind::Power;
            plan.crashes.push(Crash { at, kind, ..crash });
        }
    }
    add_crashes(plan, rng);
}

/// Gives some members `SimulatedRole::Twin`, and adds for each of them a second node with the same keys.
fn add_twins(plan: &mut SimulationPlan, rng: &mut Rng) {
    assign_faulty_roles(plan, rng, |_| SimulatedRole::Twin);
    for member in 0..plan.members {
        if plan.role(member) == SimulatedRole::Twin {
            plan.roles.push(SimulatedRole::Twin);
            plan.key_of.push(member);
        }
    }
}

fn add_partitions(plan: &mut SimulationPlan, rng: &mut Rng) {
    let mut from = Micros::from_ms(rng.below(800));
    while from < plan.gst {
        let until = from.plus(Micros::from_ms(rng.between(200, 2_500)));
        let mut side: Vec<bool> = (0..plan.nodes()).map(|_| rng.chance_permille(500)).collect();
        // The two nodes that share a key are always on opposite sides.
        for second in plan.members..plan.nodes() {
            let first = side.get(plan.member_of(second)).copied().unwrap_or(false);
            if let Some(side) = side.get_mut(second) {
                *side = !first;
            }
        }
        let one_way = rng.chance_permille(200);
        let until = until.min(plan.gst);
        plan.partitions.push(Partition { from, until, side, one_way });
        from = until.plus(Micros::from_ms(rng.below(600)));
    }
}

fn draw_crash(plan: &SimulationPlan, rng: &mut Rng, node: usize, kind: CrashKind) -> Crash {
    let at = Micros(rng.below(plan.gst.0));
    let until_gst = plan.gst.0.saturating_sub(at.0).max(1);
    let downtime = Micros(rng.below(until_gst.min(DOWNTIME_MAX.0)));
    Crash { at, node, downtime, kind }
}

fn add_crashes(plan: &mut SimulationPlan, rng: &mut Rng) {
    let count = rng.between(1, 2 * u64::try_from(plan.members).unwrap_or(1));
    for _ in 0..count {
        let node = rng.index(plan.nodes());
        let kind = if rng.chance_permille(250) { CrashKind::Process } else { CrashKind::Power };
        let crash = draw_crash(plan, rng, node, kind);
        plan.crashes.push(crash);
    }
}

/// Adds up to four power cuts, each of which hits all nodes at the same time.
fn add_power_cuts(plan: &mut SimulationPlan, rng: &mut Rng) {
    for _ in 0..rng.between(1, 4) {
        let at = Micros(rng.below(plan.gst.0));
        for node in 0..plan.nodes() {
            let downtime = Micros::from_ms(rng.below(200));
            let kind = CrashKind::Power;
            plan.crashes.push(Crash { at, node, downtime, kind });
        }
    }
}
