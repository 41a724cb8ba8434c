//! A year of a consortium. The run itself fails if a job that more than two thirds could run does not succeed,
//! if a step needs a member that is away, or if an event of the story is missing.

use palisade_simulator::{Milestone, Signatures, Tracing, run_consortium};

#[test]
fn a_consortium_gets_through_a_year_also_without_its_founder() {
    let years = [0, 1].map(|seed| run_consortium(seed, Signatures::Simulated, Tracing::Off));
    for year in &years {
        assert_eq!(year.violation, None, "repeat: {}", year.replay("consortium"));
        assert!(!year.is_inconclusive, "seed {} has no verdict", year.seed);
    }
    for milestone in
        [Milestone::FounderAbsence, Milestone::FounderGone, Milestone::RunnableJobWhileThirdJoined]
    {
        let name = milestone.description();
        assert!(years.iter().any(|year| year.tally[name] > 0), "no seed has {name}");
    }
}
