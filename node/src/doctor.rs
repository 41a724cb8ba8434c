//! The checks of `palisade node check`: whether a host and its configuration are fit to run a node.
//! Each check yields a [`CheckRow`] with its finding, requirement and remedy.

pub mod certificates;
pub mod deployment;
pub mod host;
pub mod pool;
pub mod production;
pub mod signer;

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DoctorVerdict {
    Pass,
    /// The requirement is not met, but the configuration accepts that.
    Waived,
    /// The node works, but a recommendation is not met.
    Degraded,
    /// The operator has to check this manually.
    Manual,
    Fail,
}

impl DoctorVerdict {
    /// The name in text and JSON output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Waived => "waived",
            Self::Degraded => "degraded",
            Self::Manual => "by hand",
            Self::Fail => "fail",
        }
    }

    /// `Pass` if the checked requirement holds, `Fail` if not.
    const fn of(holds: bool) -> Self {
        if holds { Self::Pass } else { Self::Fail }
    }
}

/// The result of one check.
#[derive(Clone, Debug)]
pub struct CheckRow {
    /// Name of the check, such as `clock` or `D2 keys` (item D2 of docs/security/checklists.md).
    pub check: String,
    /// The state that the check observed.
    pub found: String,
    /// The requirement for passing the check.
    pub needed: String,
    pub remedy: String,
    pub verdict: DoctorVerdict,
}

impl CheckRow {
    /// Creates the row of a finished check, with the requirement and how to meet it.
    fn new(
        check: &str,
        verdict: DoctorVerdict,
        found: impl Into<String>,
        (needed, remedy): (&str, &str),
    ) -> Self {
        Self {
            check: check.to_owned(),
            found: found.into(),
            needed: needed.to_owned(),
            remedy: remedy.to_owned(),
            verdict,
        }
    }

    /// A row that the operator has to check manually.
    fn manual(check: &str, needed: &str, remedy: &str) -> Self {
        Self::new(check, DoctorVerdict::Manual, "cannot be checked by a program", (needed, remedy))
    }
}

impl From<palisade_sandbox::HostCheck> for CheckRow {
    fn from(row: palisade_sandbox::HostCheck) -> Self {
        Self {
            check: row.check.to_owned(),
            found: row.found,
            needed: row.needed,
            remedy: row.remedy.to_owned(),
            verdict: match row.verdict {
                palisade_sandbox::CheckVerdict::Pass => DoctorVerdict::Pass,
                palisade_sandbox::CheckVerdict::Degraded => DoctorVerdict::Degraded,
                palisade_sandbox::CheckVerdict::Fail => DoctorVerdict::Fail,
            },
        }
    }
}
