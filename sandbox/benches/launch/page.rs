//! Formats this benchmark's results as Markdown.
//!
//! `main` calls the methods of `Page` in the order of the text. Some methods format results that
//! they are given, and the others take a measurement first.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use command_fds::{CommandFdExt, FdMapping};
use palisade_sandbox::{
    CancelToken, Profile, Program, RunOutcome, RunSpec, Sandbox, SealedInput, SetupStage, Slot,
};

use crate::launch_methods::{LaunchMethod, quantile};
use crate::load::SimultaneousLaunches;
use crate::{PAUSE, ROUNDS, open, palisade, run_job, testbed, timed};

const HEADING: &str = "## A sandbox launch";
/// Exit code of `palisade` in `palisade_sandbox::PROBE_MODE` without further arguments. That mode exits at
/// once, so its time is the start-up time of the binary.
const PROBE_EXIT_USAGE: i32 = 12;

/// The section of the page, to which each measurement adds its results.
pub(crate) struct Page {
    text: String,
    /// Median of `fork+exec`, to which the others are compared.
    fork_exec: Option<Duration>,
    /// Median of bubblewrap, if it runs on this host.
    bwrap: Option<Duration>,
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

fn median(mut times: Vec<Duration>) -> Duration {
    quantile(&mut times, 0.5).unwrap_or_default()
}

impl Page {
    pub(crate) fn new(sandbox: &Sandbox) -> Self {
        let cpu_info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let cpu_model = cpu_info
            .lines()
            .find_map(|line| line.strip_prefix("model name")?.split_once(':'))
            .map_or("unknown processor", |(_, name)| name.trim());
        let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let cores = thread::available_parallelism().map_or(0, usize::from);
        let pause = PAUSE.as_millis();
        let text = format!(
            "{HEADING}\n\n{cpu_model}, {cores} cores, \
             Linux {}, tier {}.\n\nOne tiny static program (`exit 0`), the same for every peer, from the request until its end is \
             known; all peers interleaved, {ROUNDS} rounds, with {pause} ms between two launches, in which ours makes the process \
             for the next job and the others' kernels clear away. Ours also collects output and counts CPU time and memory; \
             of the others none does. Goals: full at most 3 times fork+exec and 0.4 times bubblewrap.\n\n",
            kernel.trim(),
            sandbox.tier(),
        );
        Page { text, fork_exec: None, bwrap: None }
    }

    pub(crate) fn launch_methods(&mut self, methods: &mut [LaunchMethod<'_>]) {
        let mut median_of = |name: &str| {
            let mut methods = methods.iter_mut();
            let method = methods.find(|method| method.name.starts_with(name));
            method.and_then(|method| method.quantile(0.5))
        };
        self.fork_exec = median_of("fork+exec");
        self.bwrap = median_of("bwrap");
        self.text.push_str("|launch|p50 ms|p99 ms|x fork+exec|x bwrap|\n|---|---|---|---|---|\n");
        for method in methods {
            match (method.quantile(0.5), method.quantile(0.99)) {
                (Some(median), Some(p99)) => self.row(method.name, median, Some(p99)),
                _ => {
                    let reason = method.skip_reason.unwrap_or("not measured");
                    let name = method.name;
                    self.text.push_str(&format!("|{name}|{reason}||||\n"));
                }
            }
        }
    }

    fn row(&mut self, name: &str, median: Duration, p99: Option<Duration>) {
        let ratio = |to: Option<Duration>| match to {
            Some(to) => format!("{:.2}", millis(median) / millis(to)),
            None => "-".to_owned(),
        };
        let p99 = p99.map_or("-".to_owned(), |p99| format!("{:.2}", millis(p99)));
        let x_fork = ratio(self.fork_exec);
        let x_bwrap = ratio(self.bwrap);
        let median = millis(median);
        self.text.push_str(&format!("|{name}|{median:.2}|{p99}|{x_fork}|{x_bwrap}|\n"));
    }

    /// Measures the setup stages before and after a job is received.
    pub(crate) fn setup_stages(&mut self, sandbox: &Sandbox) {
        let program = Program::open(&testbed()).unwrap();
        let mut slot = Slot::spawn(sandbox.slot(5).unwrap()).unwrap();
        let mut costs: BTreeMap<u8, Vec<Duration>> = BTreeMap::new();
        for _ in 0..60 {
            thread::sleep(PAUSE);
            let report = run_job(&mut slot, &program, Profile::Runner, &["job", "exit", "0"], 0);
            // The launcher runs these stages, so they are not part of the job's own sequence.
            let is_launcher_stage =
                |stage: &SetupStage| matches!(stage, SetupStage::Clone | SetupStage::IdMap);
            let stage_times: Vec<_> =
                report.stage_times.iter().filter(|(s, _)| !is_launcher_stage(s)).collect();
            for pair in stage_times.windows(2) {
                let [(_, from), (stage, to)] = pair else {
                    continue;
                };
                // The time before `Request` is spent waiting for a job.
                if *stage != SetupStage::Request {
                    costs.entry(stage.code()).or_default().push(to.saturating_sub(*from));
                }
            }
        }
        self.text.push_str(
            "\nMedians of the steps, runner. Those above the line are passed before there is a job.\n\n|step|µs|\n|---|---|\n",
        );
        let mut has_separator = false;
        for (code, times) in costs {
            let Some(stage) = SetupStage::from_code(code) else {
                continue;
            };
            let micros = median(times).as_secs_f64() * 1e6;
            if !has_separator && stage.code() > SetupStage::Request.code() {
                self.text.push_str("|**with the job**||\n");
                has_separator = true;
            }
            self.text.push_str(&format!("|{stage:?}|{micros:.0}|\n"));
        }
    }

    /// Measures launches without pauses, so that nothing is prepared in advance.
    pub(crate) fn back_to_back(&mut self, sandbox: &Sandbox) {
        let program = Program::open(&testbed()).unwrap();
        let mut slot = Slot::spawn(sandbox.slot(6).unwrap()).unwrap();
        let mut ours_times = Vec::new();
        let mut bwrap_times = Vec::new();
        for _ in 0..ROUNDS {
            ours_times.push(timed(|| {
                run_job(&mut slot, &program, Profile::Runner, &["job", "exit", "0"], 0);
            }));
        }
        if self.bwrap.is_some() {
            for _ in 0..ROUNDS {
                let mut command = Command::new("bwrap");
                command.args(["--unshare-all", "--ro-bind"]).arg(testbed());
                command.args(["/job", "/job", "exit", "0"]);
                bwrap_times.push(timed(|| crate::launch_methods::spawn_and_wait(&mut command)));
            }
        }
        let ours = millis(median(ours_times));
        let bwrap = match bwrap_times.is_empty() {
            true => "-".to_owned(),
            false => format!("{:.2} ms", millis(median(bwrap_times))),
        };
        self.text.push_str(&format!(
            "\nOne after another without pauses, so that nothing can be prepared: full, runner {ours:.2} ms; bwrap --unshare-all {bwrap} (medians).\n"
        ));
    }

    /// Measures the shipped binary as launcher and as program.
    pub(crate) fn real_binary(&mut self, work: &Path) {
        let Some(file) = palisade() else {
            self.text.push_str(
                "\nThe real binary was not there: `cargo build --release` before the bench.\n",
            );
            return;
        };
        let sandbox = open(&work.join("real"), file.clone());
        let program = Program::open(&file).unwrap();
        let mut slot = Slot::spawn(sandbox.slot(7).unwrap()).unwrap();
        let mut bare = Vec::new();
        let mut sandboxed = Vec::new();
        for _ in 0..60 {
            thread::sleep(PAUSE);
            bare.push(timed(|| {
                let status = Command::new(&file).arg(palisade_sandbox::PROBE_MODE).status();
                assert_eq!(status.ok().and_then(|status| status.code()), Some(PROBE_EXIT_USAGE));
            }));
            thread::sleep(PAUSE);
            sandboxed.push(timed(|| {
                run_job(
                    &mut slot,
                    &program,
                    Profile::Runner,
                    &["job", palisade_sandbox::PROBE_MODE],
                    PROBE_EXIT_USAGE,
                );
            }));
        }
        let bare = millis(median(bare));
        let sandboxed = millis(median(sandboxed));
        self.text.push_str(&format!(
            "\nThe real `palisade` ({}) as program and launcher, a mode that ends at once: {bare:.2} ms bare, {sandboxed:.2} ms as runner.\n",
            size_label(&file)
        ));
    }

    /// Measures the conformance run of the shipped runner, with and without the sandbox. That run
    /// executes a few hundred ONNX operators.
    pub(crate) fn conformance_run(&mut self, work: &Path) {
        let Some(file) = palisade() else { return };
        let sandbox = open(&work.join("model"), file.clone());
        let program = Program::open(&file).unwrap();
        let mut slot = Slot::spawn(sandbox.slot(8).unwrap()).unwrap();
        let request = work.join("request");
        // The canonical encoding of `RunnerTask::CheckConformance`: its number among the tasks.
        std::fs::write(&request, 1u32.to_be_bytes()).unwrap();
        // The hidden runner mode, with the engine number `ENGINE_ONNX`.
        let args = ["__runner", "2"];
        let mut bare = Vec::new();
        let mut sandboxed = Vec::new();
        let mut bare_stdout = Vec::new();
        for _ in 0..9 {
            bare.push(timed(|| {
                let input = File::open(&request).unwrap().into();
                let mapping = FdMapping { parent_fd: input, child_fd: 3 };
                let mut command = Command::new(&file);
                command.args(args).env_clear();
                let output = command.fd_mappings(vec![mapping]).unwrap().output().unwrap();
                assert!(output.status.success(), "{:?}", output.status);
                bare_stdout = output.stdout;
            }));
            sandboxed.push(timed(|| {
                let mut spec =
                    RunSpec::new(program.clone(), Profile::Runner, &["palisade", args[0], args[1]]);
                spec.inputs = vec![SealedInput::copy_of(File::open(&request).unwrap()).unwrap()];
                let report = slot.run(spec, &CancelToken::new().unwrap()).unwrap();
                assert_eq!(report.outcome, RunOutcome::Exited(0));
                // The output must be the same as without the sandbox.
                assert_eq!(report.stdout, bare_stdout);
            }));
        }
        let bare = millis(median(bare));
        let sandboxed = millis(median(sandboxed));
        self.text.push_str(&format!(
            "\nThe runner's conformance run, same answer to the byte: {bare:.1} ms bare, {sandboxed:.1} ms in the sandbox, ratio {:.3} (goal 1.05).\n",
            sandboxed / bare
        ));
    }

    pub(crate) fn simultaneous_launches(&mut self, launches: &SimultaneousLaunches) {
        let bwrap = launches.bwrap.map_or("-".to_owned(), |time| format!("{:.0} ms", millis(time)));
        self.text.push_str(&format!(
            "\n{} at once, until the last has ended: ours {:.0} ms (slots ready beforehand), posix_spawn {:.0} ms, bwrap {bwrap}.\n",
            launches.jobs,
            millis(launches.ours),
            millis(launches.processes),
        ));
    }

    pub(crate) fn large_parent(&mut self, times: &[Duration; 3]) {
        let [fork, spawn, ours] = times.map(millis);
        self.text.push_str(&format!(
            "\nFrom a parent that uses 2 GiB: fork+exec {fork:.2} ms, posix_spawn {spawn:.2} ms, full, runner {ours:.2} ms.\n"
        ));
    }

    pub(crate) fn print(&self) {
        println!("{}", self.text);
    }
}

/// Formats the size of the binary, which shows whether it was built with optimisation.
fn size_label(file: &Path) -> String {
    let bytes = std::fs::metadata(file).map_or(0, |metadata| metadata.len());
    format!("{} MiB with symbols", bytes >> 20)
}
