//! What a node can and cannot make an auditor believe about a period.

use palisade_primitives::archive::{ArchivePage, EncodedHeader};
use palisade_primitives::codec::{decode_canonical, encode};
use palisade_primitives::digest::ChainId;
use palisade_primitives::statement::Statement;
use palisade_primitives::units::TimeMs;
use palisade_proof::audit::{Period, PeriodCheck, PeriodError};

use super::history::{END, MARCH, START, TestHistory, UndecidedJob, approved};

const OPEN_ENDED: Period = Period { end: None, ..MARCH };
/// The times of the jobs that [`month`] has in March.
const IN_MARCH: [u64; 3] = [START, START + 20, END - 1];

fn decide(history: &mut TestHistory, time: u64) {
    history.decide(time, UndecidedJob::new(&time.to_string(), &[approved("1")]));
}

/// Ten blocks, with a job in the last millisecond before each end of March and in the first after it.
fn month() -> TestHistory {
    let mut history = TestHistory::default();
    history.add_header(START - 30);
    history.add_idle(START - 20);
    decide(&mut history, START - 1);
    decide(&mut history, START);
    history.add_idle(START + 10);
    decide(&mut history, START + 20);
    history.add_header(START + 30);
    decide(&mut history, END - 1);
    decide(&mut history, END);
    history.add_idle(END + 10);
    history
}

fn times(statements: &[Statement]) -> Vec<u64> {
    statements.iter().map(|statement| statement.time_ms.0).collect()
}

#[test]
fn a_period_has_exactly_its_own_jobs_however_it_is_paged() {
    let history = month();
    for first in 0..=2 {
        for length in 1..=history.size() {
            let (statements, proven) = history.read(MARCH, first, length).unwrap();
            assert_eq!(times(&statements), IN_MARCH, "from {first} in pages of {length}");
            assert_eq!(proven.end(), TimeMs(END));
        }
    }
    let page = history.page(0..10);
    assert_eq!(decode_canonical(&encode(&page)), Ok(page));
}

#[test]
fn a_changed_page_is_refused_and_another_node_can_replace_it() {
    type PageForgery = fn(&mut ArchivePage);
    // The page has the blocks 4 to 8.
    let lies: [(&str, PageForgery); 10] = [
        ("omits a statement", |page| page.blocks[1].statements.clear()),
        ("invents a statement", |page| {
            page.blocks[0].statements = page.blocks[1].statements.clone()
        }),
        ("repeats a statement", |page| page.blocks[1].statements.extend_from_within(..)),
        ("changes a sender", |page| page.blocks[1].statements[0].client_name = None),
        ("ends the month early", |page| page.blocks[1].statements[0].time_ms = TimeMs(END)),
        ("omits a block", |page| drop(page.blocks.remove(1))),
        ("omits all blocks", |page| page.blocks.clear()),
        ("swaps two blocks", |page| page.blocks.swap(0, 1)),
        ("gives a block a later header", |page| {
            let header = [[1].as_slice(), &[0; 8], &END.to_be_bytes()].concat();
            page.blocks[0].header = Some(EncodedHeader(header));
        }),
        ("has a history of its own", |page| {
            let mut forged = month();
            forged.blocks[5].statements.clear();
            *page = forged.page(4..9);
        }),
    ];
    let history = month();
    for (name, lie) in lies {
        let mut check = PeriodCheck::new(MARCH, history.checkpoint());
        let mut statements = check.add_page(history.page(0..4)).unwrap();
        let mut page = history.page(4..9);
        lie(&mut page);
        assert_eq!(check.add_page(page), Err(PeriodError::NotInHistory { first: 4 }), "{name}");
        assert_eq!(check.finish(), Err(PeriodError::Incomplete { next: 4 }), "{name}");

        statements.extend(check.add_page(history.page(4..9)).unwrap());
        assert_eq!(times(&statements), IN_MARCH, "{name}");
        assert!(check.finish().is_ok(), "{name}");
    }
}

#[test]
fn true_pages_can_neither_skip_nor_repeat_a_block() {
    let history = month();
    let mut check = PeriodCheck::new(MARCH, history.checkpoint());
    assert_eq!(times(&check.add_page(history.page(0..5)).unwrap()), [START]);
    let not_next = |first| Err(PeriodError::NotNext { first, expected: 5 });
    assert_eq!(check.add_page(history.page(6..9)), not_next(6));
    assert_eq!(check.add_page(history.page(3..5)), not_next(3));
    assert_eq!(times(&check.add_page(history.page(3..9)).unwrap()), [START + 20, END - 1]);
}

#[test]
fn a_node_cannot_begin_inside_the_period() {
    let history = month();
    // Even the period's very first block does not show that it is the first.
    for first in 3..history.size() {
        let outcome = history.read(MARCH, first, history.size());
        assert_eq!(outcome.err(), Some(PeriodError::StartUnproven { first }));
    }

    // A page without any time is not refused, but neither does it bind the next node.
    let mut check = PeriodCheck::new(MARCH, history.checkpoint());
    assert_eq!(check.add_page(history.page(4..5)), Ok(vec![]));
    assert_eq!(check.add_page(history.page(5..9)), Err(PeriodError::StartUnproven { first: 5 }));
    assert_eq!(check.next_index(), None);
    assert_eq!(times(&check.add_page(history.page(2..9)).unwrap()), IN_MARCH);
}

#[test]
fn a_chain_that_was_founded_in_the_period_is_read_from_its_first_block() {
    let mut history = TestHistory::default();
    decide(&mut history, START + 5);
    decide(&mut history, START + 6);
    history.add_header(END);
    assert_eq!(times(&history.read(MARCH, 0, 2).unwrap().0), [START + 5, START + 6]);
    assert_eq!(history.read(MARCH, 1, 2).err(), Some(PeriodError::StartUnproven { first: 1 }));
}

#[test]
fn a_checkpoint_that_ends_early_decides_nothing() {
    let early =
        |reached: Option<u64>| Some(PeriodError::EarlyCheckpoint { reached: reached.map(TimeMs) });
    let mut history = month();
    history.blocks.truncate(8);
    assert_eq!(history.read(MARCH, 0, 3).err(), early(Some(END - 1)));
    assert_eq!(
        history.read(MARCH, 0, 3).unwrap_err().to_string(),
        "your checkpoint ends too early for the period: it reaches 31 March 2027"
    );
    // A block in April proves nothing while its time is unknown.
    history.add_idle(END + 1);
    assert_eq!(history.read(MARCH, 0, 3).err(), early(Some(END - 1)));

    history.blocks.truncate(3);
    assert_eq!(history.read(OPEN_ENDED, 0, 3).err(), early(Some(START - 1)));
    assert_eq!(TestHistory::default().read(OPEN_ENDED, 0, 3).err(), early(None));
}

#[test]
fn a_period_without_an_end_runs_up_to_the_checkpoint() {
    let history = month();
    let (statements, proven) = history.read(OPEN_ENDED, 0, 4).unwrap();
    assert_eq!(times(&statements), [START, START + 20, END - 1, END]);
    // The last block has no known time.
    assert_eq!(proven.end(), TimeMs(END + 1));

    let mut check = PeriodCheck::new(OPEN_ENDED, history.checkpoint());
    check.add_page(history.page(0..9)).unwrap();
    assert_eq!(check.finish(), Err(PeriodError::Incomplete { next: 9 }));
}

#[test]
fn a_period_continues_in_a_successor_whose_time_does() {
    let with_successor = |time| {
        let mut history = month();
        history.blocks.truncate(6);
        let mut order = UndecidedJob::new("successor", &[approved("1")]);
        order.statement.chain = ChainId::of_genesis(b"successor");
        history.decide(time, order);
        history.add_header(END);
        history.read(MARCH, 0, 3).map(|(statements, _)| times(&statements))
    };
    assert_eq!(with_successor(START + 21), Ok(vec![START, START + 20, START + 21]));
    assert_eq!(with_successor(START + 20), Err(PeriodError::TimeGoesBack { index: 6 }));
}
