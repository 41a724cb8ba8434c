//! Invariants under any order of requests and faults.

use proptest::prelude::*;

use super::*;

const SEATS: u8 = 6;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_seat_ends_once_without_blame(
        steps in prop::collection::vec((0..9, 0..4_u8, 0..SEATS), 0..80),
    ) {
        let mut pool = DispatchHarness::new(4, SEATS);
        let mut granted = BTreeSet::new();
        for (action, worker, number) in steps {
            let job = job(number);
            let reason = DeclineReason::InputMissing;
            match action {
                0..=2 => granted.extend(pool.claim(worker, number).then_some((worker, number))),
                3 => _ = pool.ask(worker, finish(number)),
                4 => _ = pool.ask(worker, Ask::Decline { job, reason }),
                5 => _ = pool.workers.remove(&worker),
                6 => _ = pool.make_urgent(&[number]),
                7 => pool.wait(LEASE_MS),
                _ => {
                    let reply = pool.ask(worker, Ask::Read { file: FileId::Input(job), offset: 0, length: 1 });
                    let is_read = matches!(reply, NodeReply::Chunk { .. });
                    prop_assert!(!is_read || granted.contains(&(worker, number)));
                }
            }
            prop_assert!(granted.iter().filter(|(_, seat)| *seat == number).count() <= 3);
        }
        pool.workers.clear();
        pool.wait(SILENCE_MS);
        let (mut ended, reasons): (Vec<_>, Vec<_>) = pool.ends().into_iter().unzip();
        ended.sort_unstable();
        prop_assert_eq!(ended, Vec::from_iter(0..SEATS));
        prop_assert!(reasons.into_iter().flatten().all(|reason| reason.blame().is_none()));
        pool.wait(OUTCOME_MS);
        prop_assert!(pool.workflow.closed.is_empty());
    }
}
