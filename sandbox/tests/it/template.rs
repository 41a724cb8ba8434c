//! Goal: a runner that is a clone of the template has nothing of the launcher or of earlier jobs.
//! Method: look at a waiting runner from outside, through `/proc`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::thread;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_sandbox::{CancelToken, Profile, RunOutcome, Slot};

use crate::killed::{children_now, is_running, wait_while};
use crate::setup;

/// Starts a runner that waits, and calls `look` with its pid.
fn with_runner<T: Send>(slot: &mut Slot, look: impl FnOnce(i32) -> T + Send) -> T {
    let launcher = slot.launcher_pid().unwrap();
    let cancel = CancelToken::new().unwrap();
    let is_waiting = |pid: &i32| {
        let title = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count);
        // It has nothing open but its three streams.
        title.split(|byte| *byte == 0).any(|word| word == b"sleep") && descriptors == 3
    };
    let runner = || children_now(launcher).into_iter().find(is_waiting);
    thread::scope(|scope| {
        let looked = scope.spawn(|| {
            wait_while(|| runner().is_none());
            let found = look(runner().unwrap());
            cancel.cancel();
            found
        });
        let report = slot.run(setup::probe(Profile::Runner, "sleep"), &cancel).unwrap();
        assert_eq!(report.outcome, RunOutcome::Cancelled);
        looked.join().unwrap()
    })
}

/// First and last address, and the permissions, of each writable mapping of a process.
fn writable_mappings(pid: i32) -> Vec<(u64, u64, String)> {
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).unwrap();
    let mapping = |line: &str| {
        let fields: Vec<&str> = line.splitn(4, ['-', ' ']).collect();
        let address = |at: usize| u64::from_str_radix(fields[at], 16).unwrap();
        (address(0), address(1), line.split(' ').nth(1).unwrap().to_owned())
    };
    maps.lines().map(mapping).filter(|(_, _, rights)| rights.contains('w')).collect()
}

fn has_in_memory(pid: i32, text: &str) -> bool {
    let memory = File::open(format!("/proc/{pid}/mem")).unwrap();
    writable_mappings(pid).into_iter().any(|(start, end, _)| {
        let mut bytes = vec![0; usize::try_from(end - start).unwrap()];
        memory.read_exact_at(&mut bytes, start).unwrap();
        bytes.windows(text.len()).any(|window| window == text.as_bytes())
    })
}

#[test]
#[ignore = "needs user namespaces"]
fn a_runner_has_no_memory_of_an_earlier_job() {
    const SECRET: &str = "an argument of an earlier job";
    let mut slot = setup::slot();
    let launcher = slot.launcher_pid().unwrap().cast_signed();
    // The spare is made for a runner, so the launcher reads this job itself.
    let long = format!("{}{SECRET}", " ".repeat(4_000));
    setup::run(&mut slot, setup::spec(Profile::Native, &["say", &long, ""]));
    assert!(has_in_memory(launcher, SECRET));
    for _ in 0..2 {
        let (has_secret, mappings) =
            with_runner(&mut slot, |pid| (has_in_memory(pid, SECRET), writable_mappings(pid)));
        assert!(!has_secret);
        assert!(mappings.iter().all(|(_, _, rights)| rights == "rw-p"), "{mappings:x?}");
    }
}

#[test]
fn runners_share_their_layout_until_the_slot_is_renewed() {
    let mut slot = setup::slot();
    let layout = |slot: &mut Slot| with_runner(slot, |pid| writable_mappings(pid)[0].0);
    let first = layout(&mut slot);
    assert_eq!(layout(&mut slot), first);
    slot.renew();
    let report = setup::run(&mut slot, setup::spec(Profile::Runner, &["exit", "4"]));
    assert_eq!(report.outcome, RunOutcome::Exited(4));
    assert_ne!(layout(&mut slot), first);
}

#[test]
fn no_job_fails_for_a_launcher_or_template_that_was_lost_before_it() {
    let mut slot = setup::slot();
    for is_template in [true, false, true] {
        let launcher = slot.launcher_pid().unwrap();
        let lost = if is_template { children_now(launcher)[0] } else { launcher.cast_signed() };
        kill(Pid::from_raw(lost), Signal::SIGKILL).unwrap();
        wait_while(|| is_running(lost));
        for _ in 0..3 {
            let report = setup::run(&mut slot, setup::spec(Profile::Runner, &["exit", "4"]));
            assert_eq!(report.outcome, RunOutcome::Exited(4));
        }
        assert_ne!(slot.launcher_pid(), Some(launcher));
    }
}
