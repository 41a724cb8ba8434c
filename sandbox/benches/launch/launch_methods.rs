//! The ways of starting a process that the benchmark compares: plain process creation, this crate's
//! sandbox in several configurations, and other sandboxes such as bubblewrap.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use palisade_sandbox::{Layers, Profile, Program, Sandbox, Slot};

use crate::{run_job, testbed};

/// One way of starting a process, with its measured times.
pub(crate) struct LaunchMethod<'a> {
    pub(crate) name: &'static str,
    pub(crate) launch: Box<dyn FnMut() + 'a>,
    pub(crate) times: Vec<Duration>,
    /// The reason why this method is not measured on this host, if any.
    pub(crate) skip_reason: Option<&'static str>,
}

impl<'a> LaunchMethod<'a> {
    fn new(name: &'static str, launch: impl FnMut() + 'a) -> Self {
        LaunchMethod { name, launch: Box::new(launch), times: Vec::new(), skip_reason: None }
    }

    fn command(name: &'static str, program: &'static str, args: Vec<String>) -> Self {
        let mut method = LaunchMethod::new(name, move || {
            let mut command = Command::new(program);
            spawn_and_wait(command.args(&args));
        });
        // Try it once, because some sandboxes are installed but do not work on this host.
        let trial = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| (method.launch)()));
        if trial.is_err() {
            method.skip_reason = Some("not installed, or does not start here");
            method.launch = Box::new(|| {});
        }
        method
    }

    pub(crate) fn quantile(&mut self, q: f64) -> Option<Duration> {
        if self.skip_reason.is_some() {
            return None;
        }
        quantile(&mut self.times, q)
    }
}

/// The `q`-quantile of `times`, such as 0.5 for the median. Sorts `times`.
pub(crate) fn quantile(times: &mut [Duration], q: f64) -> Option<Duration> {
    times.sort();
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "an index")]
    let index = (times.len().saturating_sub(1) as f64 * q) as usize;
    times.get(index).copied()
}

pub(crate) fn spawn_and_wait(command: &mut Command) {
    let command = command.stdin(Stdio::null()).stdout(Stdio::null());
    let status = command.stderr(Stdio::null()).status();
    assert!(status.is_ok_and(|status| status.success()), "{command:?}");
}

/// A command that std starts with `fork`. Setting a group id keeps std from using `posix_spawn`.
pub(crate) fn by_fork(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.gid(nix::unistd::getgid().as_raw());
    command
}

/// All methods, in the order of the result table. `work` is a temporary directory.
pub(crate) fn all<'a>(sandbox: &'a Sandbox, work: &Path) -> Vec<LaunchMethod<'a>> {
    let program = Program::open(&testbed()).unwrap();
    let file = testbed();
    let mut methods = vec![
        LaunchMethod::new("fork+exec", move || {
            spawn_and_wait(by_fork(&file).args(["exit", "0"]));
        }),
        LaunchMethod::new("posix_spawn", || {
            spawn_and_wait(Command::new(testbed()).args(["exit", "0"]));
        }),
    ];
    // Adds this crate's sandbox in slot `index`. Without `layers`, all layers are enabled.
    let mut add_sandbox = |name, profile, index, layers: Option<Layers>, cgroup: bool| {
        let mut config = sandbox.slot(index).unwrap();
        if let Some(layers) = layers {
            config = config.with_layers(layers);
        }
        if !cgroup {
            config = config.without_cgroup();
        }
        let mut slot = Slot::spawn(config).unwrap();
        let program = program.clone();
        methods.push(LaunchMethod::new(name, move || {
            run_job(&mut slot, &program, profile, &["job", "exit", "0"], 0);
        }));
    };
    let namespaces = false;
    let landlock = true;
    let seccomp = true;
    let no_namespaces = Layers::only(namespaces, landlock, seccomp);
    add_sandbox("full, runner", Profile::Runner, 0, None, true);
    add_sandbox("full, native", Profile::Native, 1, None, true);
    add_sandbox("no-cgroup, runner", Profile::Runner, 2, None, false);
    add_sandbox("no-cgroup, native", Profile::Native, 9, None, false);
    add_sandbox("no-namespaces, runner", Profile::Runner, 3, Some(no_namespaces), true);
    methods.extend(other_sandboxes(work));
    methods
}

fn strings(list: &[&str]) -> Vec<String> {
    list.iter().map(|arg| (*arg).to_owned()).collect()
}

fn other_sandboxes(work: &Path) -> Vec<LaunchMethod<'static>> {
    let testbed = testbed();
    let file = testbed.to_str().unwrap();
    let bundle = bundle(work);
    let crun = ["--cgroup-manager=disabled", "run", "-b", &bundle, "bench"];
    let nsjail = ["-Mo", "--quiet", "--chroot", "/", "--", file, "exit", "0"];
    let unshare = [
        "--user",
        "--map-root-user",
        "--mount",
        "--pid",
        "--net",
        "--ipc",
        "--uts",
        "--cgroup",
        "--fork",
        file,
        "exit",
        "0",
    ];
    let bwrap = ["--unshare-all", "--ro-bind", file, "/job", "/job", "exit", "0"];
    let firejail = ["--quiet", "--noprofile", "--net=none", file, "exit", "0"];
    vec![
        LaunchMethod::command("unshare, all namespaces", "unshare", strings(&unshare)),
        LaunchMethod::command("bwrap --unshare-all", "bwrap", strings(&bwrap)),
        LaunchMethod::command("nsjail", "nsjail", strings(&nsjail)),
        LaunchMethod::command("firejail --noprofile --net=none", "firejail", strings(&firejail)),
        LaunchMethod::command("crun, no cgroup", "crun", strings(&crun)),
    ]
}

/// An OCI bundle with the testbed as its only file.
fn bundle(work: &Path) -> String {
    let bundle = work.join("bundle");
    std::fs::create_dir_all(bundle.join("rootfs")).unwrap();
    std::fs::copy(testbed(), bundle.join("rootfs/job")).unwrap();
    let kinds = ["pid", "network", "ipc", "uts", "mount", "cgroup"];
    let namespaces: Vec<_> = kinds.iter().map(|kind| serde_json::json!({"type": kind})).collect();
    let config = serde_json::json!({
        "ociVersion": "1.0.0",
        "process": {
            "user": {"uid": 0, "gid": 0}, "args": ["/job", "exit", "0"], "cwd": "/",
            "noNewPrivileges": true,
        },
        "root": {"path": "rootfs", "readonly": true},
        "mounts": [],
        "linux": {"namespaces": namespaces},
    });
    std::fs::write(bundle.join("config.json"), config.to_string()).unwrap();
    bundle.to_str().unwrap().to_owned()
}
