//! Tests of job inputs. Each input is a sealed memfd that only one job receives.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use palisade_sandbox::{Profile, RunOutcome, SealedInput};

use crate::setup;

#[test]
fn a_job_reads_its_inputs_whole_and_in_order() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), b"hello").unwrap();
    let mut slot = setup::slot();
    for profile in [Profile::Runner, setup::widest_profile(), Profile::Runner] {
        let mut spec = setup::spec(profile, &["inputs"]);
        spec.inputs = vec![
            SealedInput::new(&vec![7u8; 100_000]).unwrap(),
            SealedInput::copy_of(File::open(file.path()).unwrap()).unwrap(),
        ];
        let report = setup::run(&mut slot, spec);
        assert_eq!(report.outcome, RunOutcome::Exited(0), "{report:?}");
        let text = String::from_utf8(report.stdout).unwrap();
        // The job prints the length and first byte of each input. It then calls
        // `palisade_sandbox::inherited` again, which must return no descriptors.
        assert_eq!(text, "100000 Some(7)\n5 Some(104)\nsecond call 0\n");
    }
}

/// Goal: a job cannot change a file of the host whose content is its input. Method: the job tries to change
/// mode and length of its descriptor, and reads it.
#[test]
#[ignore = "needs user namespaces"]
fn a_file_of_the_host_is_out_of_reach() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), b"hello").unwrap();
    fs::set_permissions(file.path(), Permissions::from_mode(0o644)).unwrap();
    let file_state = || {
        let metadata = fs::metadata(file.path()).unwrap();
        let ctime = (metadata.ctime(), metadata.ctime_nsec());
        let atime = (metadata.atime(), metadata.atime_nsec());
        (metadata.mode(), metadata.len(), ctime, atime)
    };
    let input = SealedInput::copy_of(File::open(file.path()).unwrap()).unwrap();
    let before = file_state();
    let mut spec = setup::spec(Profile::Native, &["mark-input"]);
    spec.inputs = vec![input];
    let report = setup::run(&mut setup::slot(), spec);
    assert_eq!(report.outcome, RunOutcome::Exited(0), "{report:?}");
    assert_eq!(report.stdout, b"Err(EINVAL)\n");
    assert_eq!(file_state(), before);
}

#[test]
fn a_directory_or_an_endless_device_is_refused_as_input() {
    for path in ["/proc", "/dev/zero"] {
        SealedInput::copy_of(File::open(path).unwrap()).unwrap_err();
    }
}
