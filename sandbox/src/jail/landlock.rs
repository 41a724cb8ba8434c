//! The Landlock layer: by default, a job can only read and execute its own program file.
//!
//! `request.rs` creates the ruleset for each job. `root.rs` adds rules for the scratch directory
//! and the devices, if the job has them, and `child.rs` enforces the ruleset.

use std::os::fd::{BorrowedFd, OwnedFd};

use landlock::{
    ABI, Access, AccessFs, AccessNet, CompatLevel, Compatible, PathBeneath, Ruleset, RulesetAttr,
    RulesetCreatedAttr, RulesetError, Scope,
};

use crate::sys;

/// Minimum Landlock ABI, the first that controls truncation.
pub(crate) const ABI_MIN: u32 = 3;
/// Landlock ABI for full isolation (see `Tier`), the first that restricts signals and abstract
/// sockets.
pub(crate) const ABI_FULL: u32 = 6;

/// Landlock rights on the scratch directory: files, directories, symbolic links and FIFOs, but no
/// execution, sockets or devices.
pub(crate) fn scratch_rights() -> u64 {
    let rights = AccessFs::ReadFile
        | AccessFs::ReadDir
        | AccessFs::WriteFile
        | AccessFs::Truncate
        | AccessFs::RemoveFile
        | AccessFs::RemoveDir
        | AccessFs::MakeReg
        | AccessFs::MakeDir
        | AccessFs::MakeSym
        | AccessFs::MakeFifo
        // Needed to rename a file into another directory.
        | AccessFs::Refer;
    rights.bits()
}

/// Creates a ruleset that allows reading and executing `program` and denies all other rights.
/// The error is an errno.
pub(crate) fn ruleset(program: BorrowedFd<'_>) -> Result<OwnedFd, i32> {
    let built = build(program).map_err(|error| errno(&error).unwrap_or(libc::ENOSYS))?;
    // Without a ruleset the job must fail, and not run with one layer less.
    built.ok_or(libc::ENOSYS)
}

/// The errno behind an error, if the kernel returned one.
fn errno(error: &(dyn std::error::Error + 'static)) -> Option<i32> {
    let mut cause = Some(error);
    while let Some(error) = cause {
        if let Some(io) = error.downcast_ref::<std::io::Error>() {
            return io.raw_os_error();
        }
        cause = error.source();
    }
    None
}

/// Restricts the rights of `ABI_FULL` as a hard requirement, or those of `ABI_MIN` on an older
/// kernel. Rights of newer ABIs are restricted if the kernel knows them. Returns `None` if the
/// kernel created no ruleset.
fn build(program: BorrowedFd<'_>) -> Result<Option<OwnedFd>, RulesetError> {
    let required = if sys::landlock_abi() >= ABI_FULL { ABI::V6 } else { ABI::V3 };
    let ruleset = Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_all(required))?;
    let ruleset = match required {
        ABI::V6 => ruleset
            .handle_access(AccessNet::from_all(required))?
            .scope(Scope::from_all(required))?,
        _ => ruleset,
    };
    let ruleset = ruleset
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_all(ABI::V9))?
        .handle_access(AccessNet::from_all(ABI::V9))?
        .create()?
        .set_compatibility(CompatLevel::HardRequirement)
        .add_rule(PathBeneath::new(program, AccessFs::Execute | AccessFs::ReadFile))?;
    Ok(ruleset.into())
}
