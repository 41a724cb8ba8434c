//! Goal: every acknowledged write survives when the process is killed. Method: a child process
//! sends storage requests and prints each acknowledgement. The parent kills it with SIGKILL after a
//! pseudo-random number of them, opens the home and checks its content. This is repeated thirty
//! times on the same home.
//!
//! The page cache survives SIGKILL, so this tests order and atomicity. `power_cut` tests
//! durability.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use palisade_protocol::signing::{SignPoint, Step};
use palisade_protocol::units::Height;
use palisade_storage::Durability;
use palisade_storage::journal::STATE_LAG_MAX;
use palisade_storage::state::STAGED_BLOCKS_MAX;
use palisade_storage::wal::WalEntry;

use crate::setup::{ask, attest, attestation, block, home, mark, noise, open, reply, state};

/// Set in the child process, which runs the same test again and then only writes.
const HOME_VAR: &str = "STORAGE_TEST_HOME";
const KILLS: u64 = 30;

/// Writes as a validator does. Each height has consensus inputs, a signed prevote and precommit, an
/// attestation, and the block.
fn write_until_killed(home: &Path) {
    let (storage, recovered) = open(home).unwrap();
    let handle = storage.handle();
    let mut next = recovered.tip.map_or(1, |tip| tip.height.0 + 1);
    // The state may lag behind the block log after a kill, so replay the missing heights.
    let from = recovered.state.meta.map_or(Height(0), |meta| meta.height);
    for height in from.0 + 1..next {
        ask(|answer| handle.commit_state(state(height), answer)).unwrap();
    }
    // If the previous child has already signed at this height, continue in the next round.
    let mut round = match recovered.last_signed.unwrap().point {
        point if point.height.0 == next => point.round.0 + 1,
        _ => 0,
    };
    loop {
        let height = Height(next);
        let input = WalEntry::Input { height, bytes: noise(next, 500) };
        let (unsynced, _) = reply();
        handle.append_wal(vec![input.clone()], Durability::Later, unsynced).unwrap();
        for step in [Step::Prevote, Step::Precommit] {
            let mark = mark(next, round, step, b"bytes");
            let own = WalEntry::Own { mark, bytes: noise(next, 150) };
            ask(|answer| handle.append_wal(vec![input.clone(), own], Durability::Now, answer))
                .unwrap();
            print_ack(&format!("signed {next} {round} {}", step as u8));
        }
        attest(&handle, next, &noise(next, 3_000));
        print_ack(&format!("attested {next}"));
        ask(|answer| handle.commit_block(block(next), state(next), answer)).unwrap();
        print_ack(&format!("block {next}"));
        next += 1;
        round = 0;
    }
}

/// Prints an acknowledgement in a single write. The newline and `@` separate it from the output of
/// the test harness.
fn print_ack(line: &str) {
    let mut out = std::io::stdout().lock();
    out.write_all(format!("\n@{line}\n").as_bytes()).unwrap();
    out.flush().unwrap();
}

fn spawn_writer(home: &Path) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "killed::acknowledged_writes_survive_repeated_sigkill",
            "--nocapture",
            "--test-threads=1",
        ])
        .env(HOME_VAR, home)
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn()
        .unwrap()
}

/// The latest acknowledgements that the child has printed.
#[derive(Debug, Default)]
struct Acknowledged {
    /// Height, round and step of the last signed vote.
    signed: Option<(u64, u32, u8)>,
    /// Height at which the last attestation was stored. There is one per height.
    attested: u64,
    /// Height of the last committed block.
    block: u64,
}

impl Acknowledged {
    fn read(&mut self, line: &str) {
        let mut words = line.split(' ');
        let kind = words.next().unwrap();
        let mut number = || words.next().unwrap().parse::<u64>().unwrap();
        match kind {
            "signed" => {
                let height = number();
                let round = number();
                let step = number();
                let signed = (height, u32::try_from(round).unwrap(), u8::try_from(step).unwrap());
                assert!(Some(signed) > self.signed, "signed {signed:?} after {:?}", self.signed);
                self.signed = Some(signed);
            }
            "attested" => self.attested = number(),
            "block" => self.block = number(),
            other => panic!("{other}"),
        }
    }
}

#[test]
fn acknowledged_writes_survive_repeated_sigkill() {
    if let Some(path) = std::env::var_os(HOME_VAR) {
        return write_until_killed(Path::new(&path));
    }
    let home = home();
    let mut acknowledged = Acknowledged::default();
    for run in 0..KILLS {
        let mut child = spawn_writer(home.path());
        let lines_before_kill = 1 + usize::from(noise(run, 1)[0] % 40);
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let output = lines.by_ref().map_while(Result::ok);
        let mut acks = output.filter_map(|line| Some(line.strip_prefix('@')?.to_owned()));
        acks.by_ref().take(lines_before_kill).for_each(|line| acknowledged.read(&line));
        child.kill().unwrap();
        // Read the lines that the child printed before the signal arrived.
        acks.for_each(|line| acknowledged.read(&line));
        assert!(!child.wait().unwrap().success());
        assert_recovered(home.path(), &acknowledged, run);
    }
    assert!(
        acknowledged.block > KILLS,
        "too few blocks were committed for a meaningful test: {acknowledged:?}"
    );
}

fn assert_recovered(home: &Path, acknowledged: &Acknowledged, run: u64) {
    let (storage, recovered) = open(home).unwrap();
    let tip = recovered.tip.map_or(0, |tip| tip.height.0);
    assert!(tip >= acknowledged.block, "run {run}: tip {tip}, {acknowledged:?}");
    let reader = storage.handle().blocks().clone();
    assert_eq!(reader.contiguous_after(Height(0)), Height(tip), "run {run}: gap in the block log");
    for height in 1..=tip {
        assert_eq!(reader.block(Height(height)).unwrap().unwrap(), block(height));
    }
    let state_height = recovered.state.meta.map_or(0, |meta| meta.height.0);
    assert!(
        state_height <= tip && tip - state_height <= STAGED_BLOCKS_MAX + STATE_LAG_MAX,
        "run {run}: state {state_height}, tip {tip}"
    );
    // State commits are atomic: the leaves that the last five heights wrote are all present.
    for height in state_height.saturating_sub(4).max(1)..=state_height {
        let (key, value) = state(height).changes[0].clone();
        assert!(recovered.state.leaves.contains(&(key, value.unwrap())), "run {run}");
    }
    if let Some((height, round, step)) = acknowledged.signed {
        let height = Height(height);
        let round = palisade_protocol::units::Round(round);
        let point = SignPoint::new(height, round, Step::from_byte(step).unwrap());
        assert!(recovered.last_signed.unwrap().point >= point, "run {run}: below {point:?}");
        // A vote of an uncommitted height must also be in the write-ahead log.
        if height.0 > tip {
            let marks = recovered.wal.iter().filter_map(|record| record.entry.mark());
            assert!(marks.map(|mark| mark.point).any(|found| found == point), "run {run}");
        }
    }
    for number in 1..=acknowledged.attested {
        let output = noise(number, 3_000);
        let stored = storage.handle().attestations().find(&attestation(number, &output).job);
        assert_eq!(stored.unwrap().unwrap().read().unwrap(), output, "run {run}");
    }
    storage.close().unwrap();
}
