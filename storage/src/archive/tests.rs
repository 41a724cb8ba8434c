//! Goal: the archive keeps each block that it has seen, and says which ones it lacks. Method: a chain in
//! memory, of which the test decides what is kept.

use std::fs;
use std::path::Path;

use palisade_protocol::archive::ArchivedBlock;
use palisade_protocol::block::Header;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Address, ChainId, Digest, JobId};
use palisade_protocol::history::{HistoryPath, results_root};
use palisade_protocol::merkle::{Frontier, MerkleTree};
use palisade_protocol::statement::{JobLimits, STATEMENT_VERSION, Statement};
use palisade_protocol::units::{Amount, Fuel};
use tempfile::{TempDir, tempdir};

use super::pages::PAGE_BYTES;
use super::*;

const MINUTE_MS: u64 = 60_000;
const PATIENCE: Duration = Duration::from_secs(600);
/// Each tenth block has a statement, which is so long that four of them fill a page.
const BLOCKS_PER_JOB: u64 = 10;
const BLOCKS_PER_PAGE: u64 = 4 * BLOCKS_PER_JOB;

/// The block with the index `i` is of minute `i`.
struct FakeBlocks {
    blocks: Vec<(Header, BlockResults)>,
    history: Frontier,
    kept: Range<u64>,
}

fn minute(number: u64) -> TimeMs {
    TimeMs(number * MINUTE_MS)
}

fn statement(index: u64) -> Statement {
    Statement {
        version: STATEMENT_VERSION,
        chain: ChainId::ZERO,
        chain_name: "x".repeat(PAGE_BYTES / 4),
        is_local: true,
        height: Height(index + 1),
        time_ms: minute(index),
        job: JobId::ZERO,
        client: Address([1; 20]),
        client_name: None,
        model_root: Digest::ZERO,
        listing: None,
        input_root: Digest::ZERO,
        limits: JobLimits { fuel: Fuel(1), output_bytes: 1, memory_bytes: 1 },
        engine: 1,
        conformance: Digest::ZERO,
        outcome: "expired".to_owned(),
        run: None,
        cost_max: Amount::ZERO,
        is_contested: false,
        attesters: Vec::new(),
        total_power: 0,
    }
}

impl FakeBlocks {
    fn new(size: u64) -> Self {
        let mut chain = Self { blocks: Vec::new(), history: Frontier::new(), kept: 0..0 };
        for index in 0..size {
            let has_job = (index + 1).is_multiple_of(BLOCKS_PER_JOB);
            chain.push(has_job.then(|| statement(index)).into_iter().collect());
        }
        chain
    }

    fn push(&mut self, statements: Vec<Statement>) {
        let header = Header { time_ms: minute(self.history.size()), ..Header::ZERO };
        let results = BlockResults {
            block: header.id(),
            before: self.history.clone(),
            results_root: results_root(&statements),
            statements: statements.into(),
        };
        self.history.push(results.leaf());
        self.blocks.push((header, results));
        self.kept.end = self.history.size();
    }

    fn size(&self) -> u64 {
        self.history.size()
    }

    fn block(&self, index: u64) -> Option<&(Header, BlockResults)> {
        self.blocks.get(usize::try_from(index).unwrap())
    }

    /// Saves these blocks in `dir`, as a node that has had only them, and prunes all.
    fn archive(&mut self, dir: &Path, kept: Range<u64>) {
        self.kept = kept;
        open(dir).preserve(self, u64::MAX, PATIENCE).unwrap();
        self.kept = self.size()..self.size();
    }

    /// Reads these blocks page by page, and checks each page against the history.
    #[track_caller]
    fn read(&self, archive: &Archive, indexes: Range<u64>) -> Vec<ArchivedBlock> {
        let mut blocks = Vec::new();
        let mut next = indexes.start;
        while next < indexes.end {
            archive.extend(self, indexes.end, PATIENCE).unwrap();
            let page = archive.read(self, PageStart::Index(next), indexes.end).unwrap();
            assert_eq!(page.before.size(), next);
            assert!(page.leads_to(self.checkpoint(page.end()).unwrap()));
            next = page.end();
            blocks.extend(page.blocks);
        }
        assert_eq!(next, indexes.end);
        blocks
    }

    /// What a node with this archive sends for a gap.
    fn newest_page(&self, archive: &Archive, gap: &Range<u64>) -> Option<ArchivePage> {
        let start = PageStart::Index(archive.newest_start(gap)?);
        Some(self.with_path(archive.read(self, start, gap.end).unwrap(), gap.end))
    }

    fn with_path(&self, page: StoredPage, size: u64) -> ArchivePage {
        let tree = MerkleTree::new(self.blocks.iter().map(|(_, results)| results.leaf()).collect());
        let path = HistoryPath::read(page.end() - 1, size, |it| tree.get(it).ok_or(())).unwrap();
        ArchivePage { before: page.before, blocks: page.blocks, path }
    }

    /// Takes pages from `peer` for as long as it has any that `archive` wants.
    fn fetch(&self, archive: &Archive, peer: &Archive, expired: Option<TimeMs>) {
        let next = || {
            let mut gaps = archive.gaps(self, expired).unwrap().into_iter().rev();
            gaps.find_map(|gap| Some((self.newest_page(peer, &gap)?, gap)))
        };
        while let Some((page, gap)) = next() {
            archive.insert(page, gap.start, &self.checkpoint(gap.end).unwrap()).unwrap();
        }
    }

    #[track_caller]
    fn gap(&self, archive: &Archive, start: PageStart) -> (Range<u64>, Option<TimeMs>) {
        match archive.read(self, start, self.size()).map(|page| page.name()) {
            Err(ArchiveError::Gap { blocks, resumes }) => (blocks, resumes),
            other => panic!("{other:?}"),
        }
    }
}

impl BlockSource for FakeBlocks {
    fn indexed_range(&self) -> Result<Range<u64>> {
        Ok(self.kept.clone())
    }

    fn results(&self, index: u64) -> Result<Option<BlockResults>> {
        assert!(self.kept.contains(&index), "{index}");
        Ok(self.block(index).map(|(_, results)| results.clone()))
    }

    fn header(&self, index: u64) -> Option<EncodedHeader> {
        self.block(index).map(|(header, _)| EncodedHeader(encode(header)))
    }

    fn checkpoint(&self, size: u64) -> Option<Checkpoint> {
        let before = self.block(size).map(|(_, results)| &results.before);
        before.or((size == self.size()).then_some(&self.history)).map(Checkpoint::of)
    }
}

fn open(dir: &Path) -> Archive {
    Archive::open(dir.to_owned()).unwrap()
}

/// A chain of three and a half pages, whose blocks are all archived and pruned.
fn pruned_chain() -> (FakeBlocks, TempDir) {
    let dir = tempdir().unwrap();
    let mut chain = FakeBlocks::new(140);
    chain.archive(dir.path(), 0..140);
    (chain, dir)
}

fn files(dir: &Path) -> Vec<Range<u64>> {
    PageFolder(dir.to_owned()).list().unwrap().into_iter().map(|name| name.blocks()).collect()
}

fn file_at(dir: &Path, first: u64) -> PathBuf {
    let folder = PageFolder(dir.to_owned());
    folder.path(folder.list().unwrap().into_iter().find(|name| name.first == first).unwrap())
}

#[test]
fn pruned_blocks_keep_their_statements_and_a_header_for_each_hour_and_page() {
    let (chain, dir) = pruned_chain();
    assert_eq!(files(dir.path()), [0..40, 40..80, 80..120, 120..140]);
    let blocks = chain.read(&open(dir.path()), 0..140);
    let with_header = (0..).zip(&blocks).filter(|(_, block)| block.header.is_some());
    assert_eq!(with_header.map(|(index, _)| index).collect::<Vec<u64>>(), [0, 40, 60, 80, 120]);
    assert_eq!(blocks.iter().flat_map(|block| &block.statements).count(), 14);
    chain.read(&open(dir.path()), 33..85);
}

#[test]
fn an_idle_block_takes_less_than_forty_bytes() {
    const SIZE: u64 = 40_000;
    let dir = tempdir().unwrap();
    let mut chain = FakeBlocks::new(0);
    (0..SIZE).for_each(|_| chain.push(Vec::new()));
    chain.archive(dir.path(), 0..SIZE);
    chain.read(&open(dir.path()), 0..SIZE);
    let lengths = fs::read_dir(dir.path()).unwrap().map(|it| it.unwrap().metadata().unwrap().len());
    assert!(lengths.sum::<u64>() < 40 * SIZE);
    assert_eq!(files(dir.path()).len(), 2);
}

#[test]
fn a_page_for_a_time_begins_with_the_last_block_that_shows_an_earlier_one() {
    let (chain, dir) = pruned_chain();
    let archive = open(dir.path());
    let cases =
        [(0, 140, 0), (9, 140, 0), (40, 140, 39), (60, 140, 59), (61, 140, 60), (999, 75, 69)];
    for (time, size, first) in cases {
        let page = archive.read(&chain, PageStart::Before(minute(time)), size).unwrap();
        assert_eq!(page.before.size(), first, "before minute {time}");
        assert!(page.end() <= size);
    }
}

#[test]
fn a_crash_loses_nothing_and_restarts_leave_no_small_files() {
    let dir = tempdir().unwrap();
    let mut chain = FakeBlocks::new(60);
    chain.archive(dir.path(), 0..5);
    chain.archive(dir.path(), 5..15);
    chain.kept = 15..50;
    open(dir.path()).extend(&chain, 50, PATIENCE).unwrap();
    assert_eq!(files(dir.path()), std::slice::from_ref(&(0..BLOCKS_PER_PAGE)));
    chain.archive(dir.path(), 15..60);
    assert_eq!(files(dir.path()), [0..40, 40..60]);
    chain.read(&open(dir.path()), 0..60);
}

#[test]
fn a_gap_is_named_and_the_files_of_another_node_fill_it() {
    let (mut chain, other) = pruned_chain();
    let dir = tempdir().unwrap();
    chain.archive(dir.path(), 25..50);
    chain.archive(dir.path(), 95..130);
    let archive = open(dir.path());
    assert_eq!(chain.gap(&archive, PageStart::Before(minute(20))), (0..25, Some(minute(25))));
    assert_eq!(chain.gap(&archive, PageStart::Index(70)), (50..95, Some(minute(95))));
    assert_eq!(chain.gap(&archive, PageStart::Index(130)), (130..140, None));
    assert_eq!(archive.gaps(&chain, None).unwrap(), [0..25, 50..95, 130..140]);
    for name in files_to_copy(other.path(), dir.path()).unwrap() {
        fs::copy(other.path().join(&name), dir.path().join(&name)).unwrap();
    }
    let filled = open(dir.path());
    chain.read(&filled, 0..140);
    assert_eq!(filled.gaps(&chain, None).unwrap(), []);
}

#[test]
fn peers_fill_what_they_have_and_the_rest_stays_a_gap() {
    let (mut chain, complete) = pruned_chain();
    let partial = tempdir().unwrap();
    chain.archive(partial.path(), 10..70);
    let dir = tempdir().unwrap();
    chain.archive(dir.path(), 25..50);
    chain.kept = 130..140;
    let archive = open(dir.path());
    assert_eq!(archive.gaps(&chain, None).unwrap(), [0..25, 50..130]);
    let mut pruned = FakeBlocks::new(140);
    pruned.kept = 140..140;
    pruned.fetch(&archive, &open(partial.path()), None);
    assert_eq!(archive.gaps(&chain, None).unwrap(), [0..10, 70..130]);

    // As after a crash, only the files are left.
    let archive = open(dir.path());
    assert_eq!(archive.gaps(&chain, None).unwrap(), [0..10, 70..130]);
    pruned.fetch(&archive, &open(complete.path()), None);
    assert_eq!(archive.gaps(&chain, None).unwrap(), []);
    let blocks = pruned.read(&open(dir.path()), 0..140);
    assert_eq!(blocks.iter().flat_map(|block| &block.statements).count(), 14);
}

#[test]
fn nothing_is_fetched_that_would_expire() {
    let (chain, complete) = pruned_chain();
    for (expired, first) in [(0, 0), (79, 40), (80, 80), (999, 120)] {
        let dir = tempdir().unwrap();
        let archive = open(dir.path());
        chain.fetch(&archive, &open(complete.path()), Some(minute(expired)));
        assert_eq!(archive.gaps(&chain, Some(minute(expired))).unwrap(), []);
        archive.expire(minute(expired), 140).unwrap();
        let pages = (first..140).step_by(40).map(|first| first..140.min(first + 40));
        assert_eq!(files(dir.path()), Vec::from_iter(pages), "minute {expired}");
    }
}

#[test]
fn a_page_that_is_false_or_not_asked_for_is_not_stored() {
    let (chain, complete) = pruned_chain();
    let complete = open(complete.path());
    let gap = 45..70;
    let page = |gap| chain.newest_page(&complete, &gap).unwrap();
    let changed = |change: fn(&mut ArchivePage)| {
        let mut page = page(gap.clone());
        change(&mut page);
        page
    };
    let cases = [
        ("a hidden job", changed(|page| page.blocks[4].statements.clear())),
        ("a changed job", changed(|page| page.blocks[4].statements[0].is_contested = true)),
        ("an invented job", changed(|page| page.blocks[0].statements.push(statement(45)))),
        ("a missing block", changed(|page| drop(page.blocks.remove(0)))),
        ("no blocks", changed(|page| page.blocks.clear())),
        (
            "a foreign header",
            changed(|page| page.blocks[0].header = page.blocks[15].header.clone()),
        ),
        ("another place", changed(|page| page.before.push(Digest::ZERO))),
        ("blocks before the gap", page(40..70)),
        ("blocks after the gap", page(45..80)),
    ];
    let dir = tempdir().unwrap();
    let archive = open(dir.path());
    let trusted = chain.checkpoint(gap.end).unwrap();
    for (name, page) in cases {
        let inserted = archive.insert(page, gap.start, &trusted);
        assert!(matches!(inserted, Err(ArchiveError::FalsePage { .. })), "{name}: {inserted:?}");
    }
    assert_eq!(files(dir.path()), []);
    assert_eq!(archive.insert(page(gap.clone()), gap.start, &trusted).unwrap(), gap);
}

#[test]
fn a_true_page_that_is_too_long_for_auditors_is_not_stored() {
    const SIZE: u64 = 200;
    let dir = tempdir().unwrap();
    let chain = FakeBlocks::new(SIZE);
    let blocks = chain.read(&open(dir.path()), 0..SIZE);
    let page = chain.with_path(StoredPage { before: Frontier::new(), blocks }, SIZE);
    let trusted = chain.checkpoint(SIZE).unwrap();
    assert!(page.is_part_of(&trusted));
    let inserted = open(dir.path()).insert(page, 0, &trusted);
    assert!(matches!(inserted, Err(ArchiveError::FalsePage { .. })), "{inserted:?}");
}

#[test]
fn a_rebuilt_index_fills_the_gap_before_the_first_page() {
    let dir = tempdir().unwrap();
    let mut chain = FakeBlocks::new(70);
    let archive = open(dir.path());
    chain.kept = 55..65;
    chain.read(&archive, 55..65);
    chain.kept = 0..70;
    archive.preserve(&chain, 70, PATIENCE).unwrap();
    assert_eq!(files(dir.path()), [0..40, 40..55, 55..70]);
}

#[test]
fn a_damaged_file_is_written_again_as_far_as_its_blocks_are_kept() {
    let flip = |bytes: &mut Vec<u8>| bytes[100] ^= 1;
    for damage in [flip, Vec::clear, |bytes: &mut Vec<u8>| bytes.push(0)] {
        let (mut chain, dir) = pruned_chain();
        let file = file_at(dir.path(), 40);
        let mut bytes = fs::read(&file).unwrap();
        damage(&mut bytes);
        fs::write(&file, bytes).unwrap();
        chain.kept = 70..140;
        let archive = open(dir.path());
        assert_eq!(chain.gap(&archive, PageStart::Index(40)), (40..70, Some(minute(70))));
        assert!(file.with_extension("bad").exists());
        chain.read(&archive, 70..140);
    }
}

#[test]
fn a_file_of_another_history_is_found_without_a_reader() {
    let (chain, dir) = pruned_chain();
    let folder = PageFolder(dir.path().to_owned());
    let name = *folder.list().unwrap().first().unwrap();
    let mut page = folder.read(name).unwrap().unwrap();
    page.blocks[9].statements.clear();
    folder.write(&page).unwrap();
    let archive = open(dir.path());
    (0..4).for_each(|_| archive.check_next(&chain).unwrap());
    assert_eq!(files(dir.path()), [40..80, 80..120, 120..140]);
}

#[test]
fn a_block_that_was_executed_by_other_rules_is_replaced() {
    let dir = tempdir().unwrap();
    let mut diverged = FakeBlocks::new(24);
    diverged.push(vec![statement(24)]);
    diverged.archive(dir.path(), 0..25);
    let mut chain = FakeBlocks::new(30);
    chain.archive(dir.path(), 24..30);
    chain.read(&open(dir.path()), 0..30);
}

#[test]
fn only_pages_that_are_old_and_pruned_expire() {
    for (time, pruned, first) in [(79, 140, 40), (80, 140, 80), (999, 79, 40), (999, 140, 120)] {
        let (_, dir) = pruned_chain();
        open(dir.path()).expire(minute(time), pruned).unwrap();
        assert_eq!(files(dir.path())[0].start, first, "minute {time}, {pruned} pruned");
    }
}

#[test]
fn a_failed_write_prevents_only_the_pruning_of_unsaved_blocks() {
    let dir = tempdir().unwrap();
    let folder = dir.path().join("statements");
    let chain = FakeBlocks::new(30);
    let archive = open(&folder);
    archive.preserve(&chain, 10, PATIENCE).unwrap();
    let moved = dir.path().join("moved");
    fs::rename(&folder, &moved).unwrap();
    fs::write(&folder, "no folder").unwrap();
    assert!(matches!(archive.preserve(&chain, 20, PATIENCE), Err(ArchiveError::Io(_))));
    archive.preserve(&chain, 10, PATIENCE).unwrap();
    fs::remove_file(&folder).unwrap();
    fs::rename(&moved, &folder).unwrap();
    archive.preserve(&chain, 20, PATIENCE).unwrap();
    assert_eq!(files(&folder), std::slice::from_ref(&(0..20)));
}

#[test]
fn a_successor_gets_exactly_the_blocks_of_its_genesis() {
    let (chain, old) = pruned_chain();
    let new = tempdir().unwrap();
    for _ in 0..2 {
        carry_over(old.path(), new.path(), 95).unwrap();
    }
    assert_eq!(files(new.path()), [0..40, 40..80, 80..95]);
    chain.read(&open(new.path()), 0..95);
    chain.read(&open(old.path()), 0..140);
}
