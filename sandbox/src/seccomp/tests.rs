//! Tests of the seccomp profiles, and of merging their four lists (`kill`, `absent`, `noop` and
//! `allow`, described in the parent module) into one filter.

use super::interpreter::{FilterDecision, Syscall};
use super::*;
use proptest::prelude::*;

fn rules(json: &str, filter: &str) -> Vec<Value> {
    let value: Value = serde_json::from_str(json).unwrap();
    value[filter]["filter"].as_array().cloned().unwrap_or_default()
}

fn syscall_names(json: &str, filter: &str) -> BTreeSet<String> {
    rules(json, filter).iter().map(|r| r["syscall"].as_str().unwrap().to_owned()).collect()
}

fn filter_names(json: &str) -> Vec<String> {
    let value: Value = serde_json::from_str(json).unwrap();
    value.as_object().unwrap().keys().cloned().collect()
}

#[test]
fn both_profiles_compile() {
    let compiled = compile_all().unwrap();
    assert!(!compiled.native.init.is_empty(), "the init process has no filter");
    for filters in [&compiled.runner, &compiled.native, &compiled.native_processes] {
        // A filter of 600 instructions would take as long to install as the four it replaces.
        let length = filters.program.len();
        assert!((50..600).contains(&length), "{length} instructions");
    }
}

/// A misspelt or needless `arch` would drop a rule unnoticed, also one that forbids a call.
#[test]
fn a_rule_is_for_x86_only_if_arm_lacks_its_call() {
    for json in [RUNNER_JSON, NATIVE_JSON] {
        compile_for(json, "aarch64").unwrap();
        for rule in filter_names(json).iter().flat_map(|name| rules(json, name)) {
            let call = &rule["syscall"];
            let alone = serde_json::json!({"alone": {"mismatch_action": "allow", "match_action": "trap", "filter": [{"syscall": call}]}});
            let has_call = compile_for(&alone.to_string(), "aarch64").is_ok();
            assert_eq!(rule["arch"] == "x86_64", !has_call, "{rule}");
            assert!(!has_call || rule["arch"].is_null() || call == "ppoll", "{rule}");
        }
    }
}

/// Every rule must explain why it is needed, so that it can be removed once that reason is gone.
#[test]
fn every_rule_has_a_comment() {
    for json in [RUNNER_JSON, NATIVE_JSON] {
        for filter in filter_names(json) {
            for rule in rules(json, &filter) {
                let comment = rule["comment"].as_str().unwrap_or_default();
                assert!(comment.len() > 8, "{filter}: {rule}");
            }
        }
    }
}

/// Otherwise the action of `allow` for unlisted calls would override that of the other two lists.
#[test]
fn allow_contains_all_calls_of_absent_and_noop() {
    for json in [RUNNER_JSON, NATIVE_JSON] {
        let allow = syscall_names(json, "allow");
        for list in ["absent", "noop"] {
            let missing: Vec<_> =
                syscall_names(json, list).into_iter().filter(|n| !allow.contains(n)).collect();
            assert!(missing.is_empty(), "{list} but not allowed: {missing:?}");
        }
    }
}

#[test]
fn no_rule_is_redundant() {
    for json in [RUNNER_JSON, NATIVE_JSON, &with_processes(NATIVE_JSON).unwrap()] {
        for filter in filter_names(json) {
            let mut unconditional = BTreeSet::new();
            let all = rules(json, &filter);
            for rule in all.iter().filter(|r| r["args"].is_null()) {
                let name = rule["syscall"].as_str().unwrap();
                assert!(unconditional.insert(name.to_owned()), "{filter}: {name} twice");
            }
            for rule in all.iter().filter(|r| !r["args"].is_null()) {
                let name = rule["syscall"].as_str().unwrap();
                let shadowed = unconditional.contains(name) && filter != "processes";
                assert!(!shadowed, "{filter}: {name} allowed twice");
            }
        }
        let kill = syscall_names(json, "kill");
        assert!(kill.is_disjoint(&syscall_names(json, "allow")), "both killed and allowed");
    }
}

#[test]
fn each_list_has_its_documented_action() {
    let action = |json: &str, filter: &str, field: &str| {
        let value: Value = serde_json::from_str(json).unwrap();
        value[filter][field].clone()
    };
    let enosys = serde_json::json!({"errno": libc::ENOSYS});
    let eperm = serde_json::json!({"errno": libc::EPERM});
    let noop = serde_json::json!({"errno": 0});
    for json in [RUNNER_JSON, NATIVE_JSON] {
        assert_eq!(action(json, "kill", "match_action"), "kill_process");
        assert_eq!(action(json, "absent", "match_action"), enosys);
        assert_eq!(action(json, "noop", "match_action"), noop);
        assert_eq!(action(json, "allow", "match_action"), "allow");
    }
    assert_eq!(action(RUNNER_JSON, "allow", "mismatch_action"), "kill_process");
    assert_eq!(action(NATIVE_JSON, "allow", "mismatch_action"), eperm);
}

/// A 64-bit comparison of a 32-bit argument is bypassed by garbage in the high half. Only
/// the null check of a pointer needs all 64 bits.
#[test]
fn arguments_are_compared_as_the_kernel_reads_them() {
    for json in [RUNNER_JSON, NATIVE_JSON] {
        for filter in filter_names(json) {
            for rule in rules(json, &filter) {
                for condition in rule["args"].as_array().into_iter().flatten() {
                    let wide = condition["type"] == "qword";
                    let pointer = rule["syscall"] == "prlimit64";
                    assert_eq!(wide, pointer, "{filter}: {rule}");
                }
            }
        }
    }
}

#[test]
fn memfds_sockets_ptrace_unshare_and_mount_are_never_allowed() {
    for json in [RUNNER_JSON, &with_processes(NATIVE_JSON).unwrap()] {
        let allow = syscall_names(json, "allow");
        for name in ["memfd_create", "memfd_secret", "socket", "ptrace", "unshare", "mount"] {
            assert!(!allow.contains(name), "{name}");
        }
    }
}

/// Goal: no futex call reaches another process, while the calls that C libraries need still work.
/// Method: evaluate the merged filters for each futex operation.
#[test]
fn futex_calls_stay_within_a_process() {
    let allowed = libc::SECCOMP_RET_ALLOW;
    // With errno 0, the call returns success without being executed.
    let noop = libc::SECCOMP_RET_ERRNO;
    let glibc_join = libc::FUTEX_WAIT_BITSET | libc::FUTEX_CLOCK_REALTIME;
    // Each row holds the operation, the `val` argument and the expected action.
    let rows = [
        (libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG, 1, allowed),
        (libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG, 0, allowed),
        (glibc_join, 7, allowed),
        (libc::FUTEX_LOCK_PI, 0, allowed),
        // A process-shared semaphore waits on 0, while a join waits on a thread id.
        (glibc_join, 0, noop),
        // musl locks its thread list in this way. The wait must not sleep, because the matching
        // wake-up in the next row is not executed.
        (libc::FUTEX_WAIT, 7, noop),
        (libc::FUTEX_WAKE, 1, noop),
        (libc::FUTEX_WAKE_BITSET, 1, noop),
        (libc::FUTEX_WAKE_OP, 1, noop),
        (libc::FUTEX_REQUEUE, 1, noop),
        (libc::FUTEX_CMP_REQUEUE, 1, noop),
        (libc::FUTEX_CMP_REQUEUE_PI, 1, noop),
    ];
    for (_, merged) in stacked_and_merged() {
        for (operation, value, expected) in rows {
            let call = Syscall {
                architecture: merge::ARCHITECTURE,
                number: libc::SYS_futex.try_into().unwrap(),
                arguments: Some([0x1000, operation.unsigned_abs().into(), value, 0, 0, 0]),
            };
            assert_eq!(action_of(merged, &call), expected, "{operation} {value}");
        }
    }
}

/// Each profile as four stacked filters and as the merged one.
fn compile_stacked_and_merged() -> Vec<([BpfProgram; 4], BpfProgram)> {
    let processes = with_processes(NATIVE_JSON).unwrap();
    [RUNNER_JSON, NATIVE_JSON, &processes]
        .into_iter()
        .map(|json| {
            let mut map = compile(json).unwrap();
            let stacked = ["kill", "absent", "noop", "allow"].map(|name| map.remove(name).unwrap());
            (stacked, compile_profile(json).unwrap().program)
        })
        .collect()
}

fn action_of(program: &[seccompiler::sock_filter], call: &Syscall) -> u32 {
    match interpreter::evaluate(program, call) {
        Some(FilterDecision::Action(action)) => action,
        other => panic!("{call:?}: {other:?}"),
    }
}

fn assert_same_action(stacked: &[BpfProgram; 4], merged: &BpfProgram, call: &Syscall) {
    let actions = stacked.each_ref().map(|program| action_of(program, call));
    assert_eq!(action_of(merged, call), merge::strictest(&actions), "{call:?}");
}

/// Goal: merging loses no rule. Method: compare the merged filter with seccompiler's four filters,
/// for native, x32 and invalid call numbers and for argument values that occur in the rules.
#[test]
fn merging_changes_no_action() {
    let rule_values =
        [0, 1, 4, 6, 7, 9, 38, 129, 265, 4096, 0x1_0900, 0x3d_0f00, 0x1000_0000, 0x1_0000_0000];
    let mut numbers: Vec<u32> = (0..1200).collect();
    // Bit 30 marks the calls of the x32 ABI.
    numbers.extend((0..1200).map(|number| number | 0x4000_0000));
    numbers.extend([u32::MAX, 0x8000_0000]);
    for (stacked, merged) in stacked_and_merged() {
        // The architectures are x86-64, i386 and an invalid value.
        for architecture in [merge::ARCHITECTURE, 0x4000_0003, 0] {
            for number in &numbers {
                for value in rule_values {
                    let call =
                        Syscall { architecture, number: *number, arguments: Some([value; 6]) };
                    assert_same_action(stacked, merged, &call);
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]
    #[test]
    fn merging_changes_no_action_for_random_arguments(
        number in 0u32..512,
        arguments in any::<[u64; 6]>(),
        bits in 0u64..(1 << 17),
    ) {
        for (stacked, merged) in stacked_and_merged() {
            for first in [arguments[0], bits] {
                let mut arguments = arguments;
                arguments[0] = first;
                let call = Syscall {
                    architecture: merge::ARCHITECTURE,
                    number,
                    arguments: Some(arguments),
                };
                assert_same_action(stacked, merged, &call);
            }
        }
    }
}

fn stacked_and_merged() -> &'static [([BpfProgram; 4], BpfProgram)] {
    static FORMS: OnceLock<Vec<([BpfProgram; 4], BpfProgram)>> = OnceLock::new();
    FORMS.get_or_init(compile_stacked_and_merged)
}

#[test]
fn the_strictest_action_wins_and_among_errnos_the_last() {
    let errno = |number: u32| libc::SECCOMP_RET_ERRNO | number;
    let kill = libc::SECCOMP_RET_KILL_PROCESS;
    let allow = libc::SECCOMP_RET_ALLOW;
    assert_eq!(merge::strictest(&[allow, allow, allow]), allow);
    assert_eq!(merge::strictest(&[kill, errno(38), allow]), kill);
    assert_eq!(merge::strictest(&[allow, errno(38), allow]), errno(38));
    assert_eq!(merge::strictest(&[allow, errno(38), errno(1)]), errno(1));
    assert_eq!(merge::strictest(&[allow, errno(1), kill]), kill);
}
