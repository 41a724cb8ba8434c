//! Tests of shared files: one job writes one, others map it, and none can change it.

use std::fs::File;
use std::io::{self, Read as _};

use nix::errno::Errno;
use palisade_sandbox::attacks::{self, Attack, AttackKind, AttackOutcome};
use palisade_sandbox::{
    CancelToken, Layers, OutputStream, Profile, RunOutcome, RunSpecError, SharedFile, Slot,
    map_shared,
};

use crate::setup;

/// More than the limits of the standard streams, and no multiple of a huge page.
const BYTES: u64 = (21 << 20) + 5;

fn convert(slot: &mut Slot, command: &[&str], bytes_max: u64) -> (RunOutcome, Option<SharedFile>) {
    let spec = setup::spec(Profile::Runner, command);
    let mut source = io::repeat(3).take(BYTES);
    let (report, file) =
        slot.convert(spec, &mut source, bytes_max, &CancelToken::new().unwrap()).unwrap();
    (report.outcome, file)
}

#[test]
fn later_jobs_map_what_one_job_has_written() {
    let mut slot = setup::slot();
    let (outcome, file) = convert(&mut slot, &["echo"], BYTES);
    assert_eq!(outcome, RunOutcome::Exited(0));
    let file = file.unwrap();
    assert_eq!(file.bytes(), BYTES);
    for _ in 0..2 {
        let mut spec = setup::spec(Profile::Runner, &["sum-shared"]);
        spec.inputs = vec![file.input().unwrap()];
        let report = setup::run(&mut slot, spec);
        assert_eq!(String::from_utf8_lossy(&report.stdout), format!("{}\n", 3 * BYTES));
    }
}

#[test]
fn a_job_that_fails_or_writes_too_much_leaves_no_file() {
    let mut slot = setup::slot();
    let (outcome, file) = convert(&mut slot, &["echo"], BYTES - 1);
    assert_eq!(outcome, RunOutcome::OutputLimit { stream: OutputStream::Stdout });
    assert!(file.is_none());
    let (outcome, file) = convert(&mut slot, &["exit", "3"], BYTES);
    assert_eq!(outcome, RunOutcome::Exited(3));
    assert!(file.is_none());
}

#[test]
fn a_native_job_gets_no_shared_file() {
    let mut spec = setup::spec(Profile::Native, &["mark-input"]);
    spec.inputs = vec![SharedFile::new(b"weights").unwrap().input().unwrap()];
    assert_eq!(spec.validate(), Err(RunSpecError::SharedFileInNative));
}

#[test]
fn a_file_that_could_change_is_not_mapped() {
    let error = map_shared(File::open(setup::testbed()).unwrap().into()).unwrap_err();
    assert!(matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EPERM)), "{error}");
}

#[test]
fn no_attack_reaches_a_shared_file() {
    let mut slot = setup::slot();
    let refused = |errno: Errno| AttackOutcome::Refused(errno as i32).to_string();
    let killed = RunOutcome::SeccompViolation.to_string();
    let on_shared = Attack::all().filter(|attack| attack.kind == AttackKind::OnSharedFile);
    let found: Vec<_> = on_shared
        .map(|attack| attacks::run_as_runner(&mut slot, attack.name, "").unwrap())
        .inspect(|report| assert!(report.blocked, "{report:?}"))
        .map(|report| (report.attack, report.detail))
        .collect();
    let expected = [
        ("write_weights", refused(Errno::EFAULT)),
        ("unprotect_weights", refused(Errno::EACCES)),
        ("execute_weights", killed.clone()),
        ("erase_weights", refused(Errno::EACCES)),
        ("evict_weights", refused(Errno::ENOSYS)),
        ("watch_weights", killed),
        ("hold_weights", refused(Errno::EBADF)),
    ];
    assert_eq!(found, expected);
}

/// Goal: the content is protected by the file itself, and the other attacks would work without the
/// filter. Method: turn the filter off.
#[test]
#[ignore = "needs user namespaces"]
fn the_content_of_a_shared_file_needs_no_filter() {
    let namespaces = true;
    let landlock = true;
    let seccomp = false;
    let layers = Layers::only(namespaces, landlock, seccomp);
    let mut slot = Slot::spawn(setup::sandbox().slot(340).unwrap().with_layers(layers)).unwrap();
    let mut is_blocked = |name| attacks::run_as_runner(&mut slot, name, "").unwrap().blocked;
    for name in ["write_weights", "unprotect_weights", "erase_weights", "hold_weights"] {
        assert!(is_blocked(name), "{name}");
    }
    for name in ["evict_weights", "watch_weights"] {
        assert!(!is_blocked(name), "{name}");
    }
}
