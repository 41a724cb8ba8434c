//! Fuzzes what an auditor does with a page of statements from any node: decoding it, and checking it
//! for a period. Neither may panic, a page has one encoding, and none with a block left out passes.
//!
//! A changed page fails its hashes, and is then never read. So each page is also tried with a
//! checkpoint that matches it.
#![no_main]

use palisade_proof::audit::{Period, PeriodCheck};
use palisade_protocol::archive::ArchivePage;
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::history::{Checkpoint, HistoryPath};
use palisade_protocol::units::TimeMs;

/// About half of all times are in it, and there are times before and after it.
const PERIOD: Period = Period { start: TimeMs(1 << 32), end: Some(TimeMs(1 << 63)) };

fn check(page: &ArchivePage, trusted: Checkpoint) {
    let mut period = PeriodCheck::new(PERIOD, trusted);
    if let Ok(statements) = period.add_page(page.clone()) {
        assert!(statements.is_empty() || period.reached() >= Some(PERIOD.start));
        let mut shortened = page.clone();
        shortened.blocks.remove(0);
        assert!(!shortened.is_part_of(&trusted));
    }
    assert!(period.finish().is_err() || period.is_complete());
}

/// The page as the end of a history, with the ids that its headers have.
fn with_matching_hashes(mut page: ArchivePage) -> Option<ArchivePage> {
    let mut history = page.before.clone();
    let mut path = None;
    for block in &mut page.blocks {
        if let Some(header) = &block.header {
            block.id = header.id();
        }
        let index = history.size();
        let size = index.checked_add(1)?;
        let leaf = block.leaf();
        path = Some(HistoryPath { index, size, leaf, siblings: history.path_of_next() });
        history.push(leaf);
    }
    page.path = path?;
    assert!(page.is_part_of(&Checkpoint::of(&history)));
    Some(page)
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Ok(page) = decode_canonical::<ArchivePage>(bytes) else {
        return;
    };
    assert_eq!(encode(&page), bytes);
    for page in [Some(page.clone()), with_matching_hashes(page)].into_iter().flatten() {
        if let Some(trusted) = page.path.checkpoint() {
            check(&page, trusted);
        }
    }
});
