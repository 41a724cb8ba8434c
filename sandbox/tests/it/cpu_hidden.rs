//! Goal: a job is charged for CPU time that `rusage` does not report. Method: the job starts
//! children that use 300 ms each and never waits for them, in five ways. The control group must
//! count at least 95 % of that time.

use std::time::Duration;

use palisade_sandbox::{Degradation, Profile, RunOutcome, RunSpec};

use crate::setup;

fn hide_cpu_spec(pattern: &str) -> RunSpec {
    setup::spec(Profile::Native, &[palisade_sandbox::PROBE_MODE, "one", "hide_cpu", pattern])
}

#[test]
#[ignore = "needs root and control groups"]
fn as_root_five_cpu_hiding_patterns_are_charged() {
    setup::require(Degradation::Cgroup);
    let mut slot = setup::slot();
    let patterns = ["unwaited", "session", "double_fork", "killed_parent", "two_children"];
    for pattern in patterns {
        let report = setup::run(&mut slot, hide_cpu_spec(pattern));
        assert_eq!(report.outcome, RunOutcome::Exited(setup::EXIT_BLOCKED), "{pattern} {report:?}");
        let used_ms = if pattern == "two_children" { 600 } else { 300 };
        let min = Duration::from_millis(used_ms * 95 / 100);
        assert!(report.usage.cpu >= min, "{pattern}: {:?}", report.usage);
        let max = Duration::from_millis(used_ms + 300);
        assert!(report.usage.cpu <= max, "{pattern}: {:?}", report.usage);
    }
}
