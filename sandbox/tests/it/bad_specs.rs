//! Goal: `RunSpec::validate` rejects an invalid job, so that no process starts for it. Method: make
//! one field invalid at a time and check the error; then try random limits.

use palisade_sandbox::{Limits, Profile, RunSpec, RunSpecError, SealedInput};
use proptest::prelude::*;

use crate::setup;

fn validation_error(profile: Profile, change: impl FnOnce(&mut RunSpec)) -> RunSpecError {
    let mut spec = setup::spec(profile, &["exit", "0"]);
    change(&mut spec);
    spec.validate().unwrap_err()
}

/// The name of the limit that validation rejects after `change`.
fn rejected_limit(change: impl FnOnce(&mut Limits)) -> &'static str {
    match validation_error(Profile::Native, |spec| change(&mut spec.limits)) {
        RunSpecError::Limit { limit, .. } => limit,
        other => panic!("{other:?}"),
    }
}

#[test]
fn limits_out_of_range_are_rejected() {
    assert_eq!(rejected_limit(|l| l.wall_ms = 0), "wall_ms");
    assert_eq!(rejected_limit(|l| l.wall_ms = 30_001), "wall_ms");
    assert_eq!(rejected_limit(|l| l.cpu_ms = 0), "cpu_ms");
    assert_eq!(rejected_limit(|l| l.memory_bytes = u64::MAX), "memory_bytes");
    assert_eq!(rejected_limit(|l| l.tasks = 33), "tasks");
    assert_eq!(rejected_limit(|l| l.open_files = 3), "open_files");
    assert_eq!(rejected_limit(|l| l.file_bytes += 1), "file_bytes");
    assert_eq!(rejected_limit(|l| l.stdout_bytes += 1), "stdout_bytes");
    assert_eq!(rejected_limit(|l| l.address_space_bytes = Some(1)), "address_space_bytes");
    let runner = validation_error(Profile::Runner, |spec| {
        spec.limits.address_space_bytes = Some(1 << 30);
    });
    assert_eq!(runner, RunSpecError::AddressSpaceInRunner);
}

#[test]
fn invalid_arguments_and_environment_variables_are_rejected() {
    let error = validation_error(Profile::Native, |spec| spec.args.clear());
    assert_eq!(error, RunSpecError::NoArguments);
    let error = validation_error(Profile::Native, |spec| spec.args.push(b"a\0b".to_vec()));
    assert_eq!(error, RunSpecError::Nul { index: 3 });
    let error = validation_error(Profile::Native, |spec| spec.args.push(vec![b'a'; 200 * 1024]));
    assert!(matches!(error, RunSpecError::ArgumentBytes { .. }));
    for variable in ["GLIBC_TUNABLES=x", "LD_PRELOAD=x", "PATH=/", "", "LANGUAGE=C"] {
        let entry = variable.as_bytes().to_vec();
        let error = validation_error(Profile::Runner, |spec| spec.env.push(entry));
        assert_eq!(error, RunSpecError::Environment { index: 0 }, "{variable}");
    }
}

#[test]
fn too_many_inputs_are_rejected() {
    let error = validation_error(Profile::Runner, |spec| {
        spec.inputs = (0..9).map(|_| SealedInput::new(b"x").unwrap()).collect();
    });
    assert_eq!(error, RunSpecError::TooManyInputs { count: 9, max: 8 });
}

#[test]
fn invalid_stdin_and_scratch_settings_are_rejected() {
    let error = validation_error(Profile::Runner, |spec| {
        spec.limits.stdin_bytes = 3;
        spec.stdin = vec![0; 4];
    });
    assert_eq!(error, RunSpecError::Stdin { bytes: 4, max: 3 });
    let error = validation_error(Profile::Runner, |spec| spec.has_scratch = true);
    assert_eq!(error, RunSpecError::ScratchInRunner);
}

#[test]
fn a_refused_spec_leaves_the_slot_usable() {
    let mut slot = setup::slot();
    let mut spec = setup::spec(setup::widest_profile(), &["exit", "0"]);
    spec.limits.tasks = 0;
    slot.run(spec, &palisade_sandbox::CancelToken::new().unwrap()).unwrap_err();
    let report = setup::run(&mut slot, setup::spec(setup::widest_profile(), &["exit", "3"]));
    assert_eq!(report.outcome, palisade_sandbox::RunOutcome::Exited(3));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]
    #[test]
    fn accepted_limits_are_within_the_ceiling(
        numbers in proptest::array::uniform9(any::<u64>()),
        choices in proptest::array::uniform9(0u64..3),
        native in any::<bool>(),
    ) {
        let profile = if native { Profile::Native } else { Profile::Runner };
        let max = Limits::ceiling(profile);
        // Use mostly values near the maximum.
        let pick = |n: usize, ceiling: u64| match choices[n] {
            0 => ceiling,
            1 => ceiling.saturating_add(numbers[n] % 3),
            _ => numbers[n],
        };
        let mut spec = setup::spec(profile, &["exit"]);
        spec.limits = Limits {
            wall_ms: pick(0, max.wall_ms),
            cpu_ms: pick(1, max.cpu_ms),
cores: 1,
            memory_bytes: pick(2, max.memory_bytes),
            address_space_bytes: max.address_space_bytes,
            tasks: pick(3, max.tasks),
            open_files: pick(4, max.open_files),
            file_bytes: pick(5, max.file_bytes),
            stdin_bytes: pick(6, max.stdin_bytes),
            stdout_bytes: pick(7, max.stdout_bytes),
            stderr_bytes: pick(8, max.stderr_bytes),
        };
        let l = &spec.limits;
        let within = l.wall_ms <= max.wall_ms && l.cpu_ms <= max.cpu_ms
            && l.memory_bytes <= max.memory_bytes && l.tasks <= max.tasks
            && l.open_files <= max.open_files && l.file_bytes <= max.file_bytes
            && l.stdin_bytes <= max.stdin_bytes && l.stdout_bytes <= max.stdout_bytes
            && l.stderr_bytes <= max.stderr_bytes;
        if spec.validate().is_ok() {
            prop_assert!(within);
        }
    }
}
