//! Goal: ordinary static programs work in the sandbox. Method: run a C program that uses many library
//! functions, linked in three ways, and a static busybox.

use std::path::Path;
use std::process::Command;

use palisade_sandbox::{Profile, Program, RunOutcome, RunReport, RunSpec};

use crate::setup;

fn run(path: &Path, args: &[&str], stdin: &[u8]) -> RunReport {
    let mut spec = RunSpec::new(Program::open(path).unwrap(), Profile::Native, args);
    spec.stdin = stdin.to_vec();
    spec.has_scratch = true;
    // Below the size of the scratch directory, so that a large file meets this limit first.
    spec.limits.file_bytes = 2 << 20;
    setup::run(&mut setup::slot(), spec)
}

#[test]
#[ignore = "needs cc, musl-gcc and user namespaces"]
fn statically_linked_c_programs_run() {
    let directory = tempfile::tempdir().unwrap();
    let source = directory.path().join("tool.c");
    std::fs::write(&source, include_str!("tool.c")).unwrap();
    // musl uses other futex operations than glibc.
    let builds = [("cc", "-static"), ("cc", "-static-pie"), ("musl-gcc", "-static")];
    for (compiler, link_flag) in builds {
        let program = directory.path().join(format!("{compiler}{link_flag}"));
        let mut compiler = Command::new(compiler);
        let compiled =
            compiler.args([link_flag, "-pthread", "-o"]).args([&program, &source]).output();
        let is_built = compiled.as_ref().is_ok_and(|compiled| compiled.status.success());
        assert!(is_built, "cannot build {program:?}: {compiled:?}");
        let report = run(&program, &["tool"], b"");
        let output = String::from_utf8_lossy(&report.stdout);
        assert_eq!(report.outcome, RunOutcome::Exited(0), "{program:?}: {output}");
        assert_eq!(output.lines().count(), 27, "{output}");
    }
}

/// The first static busybox of this host.
fn busybox() -> &'static Path {
    let candidates = ["/bin/busybox", "/usr/bin/busybox"].map(Path::new);
    let found = candidates.into_iter().find(|path| {
        let report = path.exists().then(|| run(path, &["busybox", "true"], b""));
        report.is_some_and(|report| report.outcome == RunOutcome::Exited(0))
    });
    found.expect("no static busybox here")
}

/// Runs a shell script as a job. Returns its outcome, and its stdout followed by its stderr.
fn shell(busybox: &Path, script: &str, stdin: &[u8]) -> (RunOutcome, String) {
    let report = run(busybox, &["busybox", "sh", "-c", script], stdin);
    let output = [report.stdout, report.stderr].concat();
    (report.outcome, String::from_utf8_lossy(&output).into_owned())
}

#[test]
#[ignore = "needs a static busybox and user namespaces"]
fn busybox_pipelines_give_the_expected_output() {
    let busybox = busybox();
    let numbers: String = (0..100_000).map(|n| format!("{}\n", n % 1000)).collect();
    let rows = [
        ("sort -n | uniq -c | wc -l", "1000\n"),
        ("gzip -9 | gunzip | wc -c", "389000\n"),
        ("awk '{ sum += $1 } END { print sum }'", "49950000\n"),
        ("head -n 3 | sed s/^/n/ | tr '\\n' ' '", "n0 n1 n2 "),
        ("cat > f; tar cf t f; rm f; tar xf t; wc -l < f", "100000\n"),
        ("mkdir -p a/b; cat > x; mv x a/b; find . -type f", "./a/b/x\n"),
        ("cat >/dev/null; ln -s y l; echo 7 > y; cat l", "7\n"),
        ("seq 20 | xargs -P 4 -n 1 echo | wc -l", "20\n"),
        ("dd if=/dev/zero bs=1k count=64 2>/dev/null | wc -c", "65536\n"),
        ("exec 2>/dev/null; timeout 1 sleep 9 || echo ended", "ended\n"),
    ];
    for (script, expected) in rows {
        let (outcome, output) = shell(busybox, script, numbers.as_bytes());
        assert_eq!(output, expected, "{script}");
        assert_eq!(outcome, RunOutcome::Exited(0), "{script}");
    }
}

#[test]
#[ignore = "needs a static busybox and user namespaces"]
fn failing_and_hostile_shell_scripts_have_the_expected_outcomes() {
    let busybox = busybox();
    assert_eq!(shell(busybox, "exit 3", b"").0, RunOutcome::Exited(3));
    assert_eq!(shell(busybox, "kill -9 $$", b"").0, RunOutcome::Signaled(9));
    let flood = shell(busybox, "yes", b"").0;
    assert!(matches!(flood, RunOutcome::OutputLimit { .. }), "{flood:?}");
    let huge = shell(busybox, "dd if=/dev/zero of=f bs=1M count=64", b"").0;
    assert_eq!(huge, RunOutcome::FileSizeLimit);
    let (outcome, output) = shell(busybox, "nc 127.0.0.1 80", b"");
    assert_eq!(outcome, RunOutcome::Exited(1), "{output}");
    let violation = shell(busybox, "exec chroot / sh", b"").0;
    assert_eq!(violation, RunOutcome::SeccompViolation);
}
