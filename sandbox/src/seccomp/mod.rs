//! The seccomp layer of the sandbox, which restricts the system calls of a job.
//!
//! Each [`Profile`] (`runner` for the ONNX runner, `native` for other programs) has one filter,
//! generated from four lists in a JSON file:
//!
//! ```text
//! list    action for a listed call            action for other calls
//! kill    kill the process                    allow
//! absent  return ENOSYS                       allow
//! noop    return 0 without executing it       allow
//! allow   allow                               kill (runner) or return EPERM (native)
//! ```
//! `absent` holds calls that libraries try and can do without, such as `clone3`. `noop` holds the
//! `futex` calls that could reach other jobs; an error would make musl hang and glibc abort.
//!
//! The lists behave like four filters installed in this order. The strictest action wins, and if
//! several filters return an errno, the last one wins. So `allow` must contain all calls of
//! `absent` and `noop`. The `seccompiler` crate compiles each list, and `merge.rs` combines the
//! results into one filter with the same decisions.
//!
//! The files in `profiles/` have three more lists: `processes` extends `allow` for native jobs with
//! several tasks, `init` is the filter of a native job's pid 1, and [`seal`] installs `seal`.
//! A rule with the member `arch` applies only there: ARM64 lacks the older calls, such as `open`.

mod interpreter;
mod merge;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::env::consts::ARCH;
use std::sync::OnceLock;

use seccompiler::{BpfProgram, TargetArch};
use serde_json::Value;

use crate::error::SealError;
use crate::job::limits::Limits;
use crate::job::spec::Profile;
use merge::ProfileParts;

/// Profile of the ONNX runner.
pub(crate) const RUNNER_JSON: &str = include_str!("../../profiles/runner.json");
/// Profile of any other static program.
pub(crate) const NATIVE_JSON: &str = include_str!("../../profiles/native.json");

/// The JSON source of a profile, to be shown to users.
#[must_use]
pub fn profile_source(profile: Profile) -> &'static str {
    match profile {
        Profile::Runner => RUNNER_JSON,
        Profile::Native => NATIVE_JSON,
    }
}

/// Filters of one profile.
#[derive(Debug)]
pub(crate) struct ProfileFilters {
    /// Filter of the program.
    pub(crate) program: BpfProgram,
    /// Filter of the init process; empty for the runner profile, which has no init.
    pub(crate) init: BpfProgram,
}

/// The filters of all profiles.
#[derive(Debug)]
pub(crate) struct CompiledFilters {
    runner: ProfileFilters,
    native: ProfileFilters,
    /// For native jobs that can have more than one task.
    native_processes: ProfileFilters,
}

impl CompiledFilters {
    /// Filter of the init process.
    pub(crate) fn init(&self) -> &BpfProgram {
        &self.native.init
    }

    /// The filters for a job. A native job can call `fork`, `wait4` and the like only if its task
    /// limit is above one.
    pub(crate) fn filters_for(&self, profile: Profile, limits: &Limits) -> &ProfileFilters {
        match profile {
            Profile::Runner => &self.runner,
            Profile::Native if limits.tasks > 1 => &self.native_processes,
            Profile::Native => &self.native,
        }
    }
}

/// Returns the filters, which are compiled on first use. The profiles are part of the binary, so an error
/// means that the build is broken.
pub(crate) fn compiled() -> Result<&'static CompiledFilters, String> {
    static COMPILED: OnceLock<Result<CompiledFilters, String>> = OnceLock::new();
    COMPILED.get_or_init(compile_all).as_ref().map_err(Clone::clone)
}

fn compile_all() -> Result<CompiledFilters, String> {
    let native_with_processes = with_processes(NATIVE_JSON)?;
    Ok(CompiledFilters {
        runner: compile_profile(RUNNER_JSON)?,
        native: compile_profile(NATIVE_JSON)?,
        native_processes: compile_profile(&native_with_processes)?,
    })
}

/// Compiles each list of a profile to a separate filter, keyed by the name of the list.
fn compile(json: &str) -> Result<HashMap<String, BpfProgram>, String> {
    compile_for(json, ARCH)
}

fn compile_for(json: &str, arch: &str) -> Result<HashMap<String, BpfProgram>, String> {
    let target = TargetArch::try_from(arch).map_err(|e| e.to_string())?;
    seccompiler::compile_from_json(rules_of(json, arch)?.to_string().as_bytes(), target)
        .map_err(|e| e.to_string())
}

/// The profile without the rules of other architectures, in the format of `seccompiler`.
fn rules_of(json: &str, arch: &str) -> Result<Value, String> {
    let mut profile: Value = serde_json::from_str(json).map_err(|e| e.to_string())?;
    let lists = profile.as_object_mut().into_iter().flat_map(|lists| lists.values_mut());
    for rules in lists.filter_map(|list| list.get_mut("filter")?.as_array_mut()) {
        rules.retain_mut(|rule| {
            rule.as_object_mut().and_then(|it| it.remove("arch")).is_none_or(|only| only == arch)
        });
    }
    Ok(profile)
}

fn compile_profile(json: &str) -> Result<ProfileFilters, String> {
    let mut map = compile(json)?;
    let init = map.remove("init").unwrap_or_default();
    let part =
        |name: &str| map.get(name).map(Vec::as_slice).ok_or(format!("profile lacks filter {name}"));
    let parts = ProfileParts {
        stacked: [part("kill")?, part("absent")?, part("noop")?, part("allow")?],
        by_arguments: &argument_rules(json)?,
    };
    let program = merge::merge(&parts)?;
    Ok(ProfileFilters { program, init })
}

/// Returns one filter for each system call that `absent`, `noop` or `allow` decides by its arguments.
fn argument_rules(json: &str) -> Result<Vec<BpfProgram>, String> {
    let profile = rules_of(json, ARCH)?;
    let mut programs = argument_rules_in(&profile["absent"])?;
    programs.extend(argument_rules_in(&profile["noop"])?);
    programs.extend(argument_rules_in(&profile["allow"])?);
    Ok(programs)
}

/// Compiles one filter for each system call that has argument conditions in `list`.
fn argument_rules_in(list: &Value) -> Result<Vec<BpfProgram>, String> {
    let rules = list["filter"].as_array().ok_or("list has no rules")?;
    let listed: BTreeSet<&str> = rules
        .iter()
        .filter(|rule| !rule["args"].is_null())
        .filter_map(|rule| rule["syscall"].as_str())
        .collect();
    listed
        .into_iter()
        .map(|name| {
            let call_rules: Vec<&Value> =
                rules.iter().filter(|rule| rule["syscall"] == *name).collect();
            let alone = serde_json::json!({"alone": {
                "mismatch_action": list["mismatch_action"],
                "match_action": list["match_action"],
                "filter": call_rules,
            }});
            compile(&alone.to_string())?.remove("alone").ok_or(format!("no filter for {name}"))
        })
        .collect()
}

/// The profile with its `processes` rules added to `allow`.
pub(crate) fn with_processes(json: &str) -> Result<String, String> {
    let mut value: Value = serde_json::from_str(json).map_err(|e| e.to_string())?;
    let extra = value["processes"]["filter"].take();
    let (Some(extra), Some(allow)) = (extra.as_array(), value["allow"]["filter"].as_array_mut())
    else {
        return Err("profile lacks filter processes or allow".to_owned());
    };
    allow.extend(extra.iter().cloned());
    if let Some(map) = value.as_object_mut() {
        map.remove("processes");
    }
    Ok(value.to_string())
}

/// Installs the runner's second filter for all threads. The filter forbids `execveat`, `prctl` and
/// `seccomp`, which only startup needs. The runner calls this before it reads untrusted data.
///
/// # Errors
/// When the filter cannot be installed. The caller must then end the process.
pub fn seal() -> Result<(), SealError> {
    // Every run does this in a new process, so it must not use `compiled`, which merges all profiles.
    let mut lists = compile(RUNNER_JSON).map_err(SealError)?;
    let filter =
        lists.remove("seal").ok_or_else(|| SealError("profile lacks filter seal".into()))?;
    // A thread without the filter could make the forbidden calls for the others.
    seccompiler::apply_filter_all_threads(&filter).map_err(|e| SealError(e.to_string()))
}

/// Compiles a profile. If that succeeds, checks that the merged filter makes the same decisions as
/// the separate filters.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn check_profile(json: &str) {
    let (Ok(merged), Ok(mut map)) = (compile_profile(json), compile(json)) else {
        return;
    };
    let parts =
        ["kill", "absent", "noop", "allow"].map(|name| map.remove(name).unwrap_or_default());
    // Try all assigned call numbers, the first of the x32 ABI, and the largest. The argument values
    // are a sample of small constants and extremes.
    for number in (0..520).chain([1 << 30, u32::MAX]) {
        for value in [0, 1, 6, 38, 4096, u64::MAX] {
            let call = interpreter::Syscall {
                architecture: merge::ARCHITECTURE,
                number,
                arguments: Some([value; 6]),
            };
            let act = |program: &[seccompiler::sock_filter]| match interpreter::evaluate(
                program, &call,
            ) {
                Some(interpreter::FilterDecision::Action(action)) => action,
                other => panic!("{call:?}: {other:?}"),
            };
            let actions = parts.each_ref().map(|program| act(program));
            assert_eq!(act(&merged.program), merge::strictest(&actions), "{call:?}");
        }
    }
}
