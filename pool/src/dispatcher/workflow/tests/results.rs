//! Uploads, their checks and their audit records.

use super::*;

#[test]
fn a_result_that_does_not_match_its_answer_goes_to_another_worker() {
    let forgeries: [fn(&mut ResultPart); 6] = [
        |part| part.output.0[0] ^= 1,
        |part| part.output.0.push(0),
        |part| part.trace = Trace(CONFORMANCE),
        |part| part.answer.fuel = Fuel(200_000),
        |part| part.answer.output_bytes = u32::MAX,
        |part| part.answer.outcome = Outcome::EngineRefused,
    ];
    for forge in forgeries {
        let mut pool = DispatchHarness::new(2, 1);
        let mut part = parts(0, 1).remove(0);
        forge(&mut part);
        pool.claim(0, 0);
        assert_eq!(pool.ask(0, Ask::Finish(part)), NodeReply::Refused(WorkerRefusal::BadResult));
        assert!(pool.claim(1, 0));
    }
}

#[test]
fn an_upload_continues_where_the_node_is() {
    let mut pool = DispatchHarness::new(1, 1);
    let parts = parts(0, 2 * CHUNK_BYTES);
    pool.claim(0, 0);
    for (sent, next) in [(1, 0), (0, 1), (0, 1), (2, 1), (1, 2)] {
        let offset = parts[next].offset;
        assert_eq!(pool.ask(0, Ask::Finish(parts[sent].clone())), NodeReply::Continue { offset });
    }
    pool.ask(0, Ask::Finish(parts[2].clone()));
    assert_eq!(pool.ends(), [(0, None)]);
}

#[test]
fn uploads_share_a_budget_that_small_outputs_do_not_need() {
    let mut pool = DispatchHarness::new(10, 10);
    let mut first = parts(0, CHUNK_BYTES).remove(0);
    first.answer.output_bytes = 16 << 20;
    let begin = |number| Ask::Finish(ResultPart { job: job(number), ..first.clone() });
    for number in 0..10 {
        pool.claim(number, number);
        assert_eq!(pool.ask(number, begin(number)) == NodeReply::Busy, number >= 8);
    }
    assert_eq!(pool.ask(9, finish(9)), NodeReply::Closed);
    pool.wait(2 * LEASE_MS);
    assert!(matches!(pool.ask(8, begin(8)), NodeReply::Continue { .. }));
}

#[test]
fn few_audit_records_name_the_worker_of_every_result() {
    let mut pool = DispatchHarness::new(1, 60);
    for number in 0..60 {
        pool.claim(0, number);
        pool.ask(0, finish(number));
    }
    let subjects =
        Vec::from_iter(pool.step(Input::ShutDown).into_iter().map(|intent| match intent {
            Intent::Audit { worker, subject, .. } if worker == "w0" && subject.len() <= 1_024 => {
                subject
            }
            other => panic!("{other:?}"),
        }));
    assert_eq!(subjects.len(), 2);
    assert!((0..60).all(|number| subjects.concat().contains(&job(number).to_string()[..16])));
}
