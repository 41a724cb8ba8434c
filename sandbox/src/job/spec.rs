//! [`RunSpec`] describes a job for `Slot::run`: program, arguments, inputs, limits and profile.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use super::input::SealedInput;
use super::limits::{ARGUMENT_BYTES_MAX, INPUTS_MAX, Limits};
use crate::error::RunSpecError;
use crate::wire::{Decode, Encode};

/// Names of environment variables that a job can get. Variables that change the behaviour of the C
/// library or the loader are not allowed.
pub const ENVIRONMENT_ALLOWED: &[&str] = &["RUST_BACKTRACE", "LANG"];

/// Bytes added to the size of each argument and environment entry: an upper bound on its length
/// prefix in the message to the launcher.
const ARGUMENT_OVERHEAD_BYTES: usize = 16;

/// The kind of a job, which selects its seccomp filter and its maximum limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Profile {
    /// The ONNX runner: computes, reads its inputs and writes its output.
    Runner,
    /// Any static program: can also have several processes and a scratch directory.
    Native,
}

impl Profile {
    /// Name in lower case, as in profile files and reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Profile::Runner => "runner",
            Profile::Native => "native",
        }
    }
}

/// An open program file, shared by all runs of the program.
#[derive(Debug, Clone)]
pub struct Program {
    file: Arc<OwnedFd>,
    /// Absolute path without symbolic links; empty if unknown. The job executes `file`; the path is
    /// used only to provide `/proc/self/exe` to a job with a scratch directory.
    path: Arc<[u8]>,
}

impl Program {
    /// The program file of the current process.
    ///
    /// # Errors
    /// When `/proc/self/exe` cannot be opened.
    pub fn current() -> io::Result<Self> {
        Self::open(Path::new("/proc/self/exe"))
    }

    /// Opens a static executable, or the launcher's binary, however that is linked.
    ///
    /// # Errors
    /// When the file cannot be opened. A file that is not executable fails only when it is run.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let canonical = std::fs::canonicalize(path).unwrap_or_default();
        Ok(Program { file: Arc::new(file.into()), path: canonical.as_os_str().as_bytes().into() })
    }

    pub(crate) fn path(&self) -> &[u8] {
        &self.path
    }
}

impl AsFd for Program {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// What to run, and within which limits.
#[derive(Debug)]
pub struct RunSpec {
    pub program: Program,
    /// Arguments, starting with the name of the program.
    pub args: Vec<Vec<u8>>,
    /// Environment entries `NAME=value`, with names from [`ENVIRONMENT_ALLOWED`].
    pub env: Vec<Vec<u8>>,
    /// Files that the job inherits as readable descriptors, starting with descriptor 3.
    pub inputs: Vec<SealedInput>,
    /// Content of standard input.
    pub stdin: Vec<u8>,
    pub limits: Limits,
    pub profile: Profile,
    /// Whether the job's working directory is `/scratch`, with 4 MiB and 256 files in memory that end with
    /// the job. It then also has `/tmp` (a link to that), the devices null, zero, full, random and urandom,
    /// and `/proc/self/exe`. Only for [`Profile::Native`].
    pub has_scratch: bool,
}

impl RunSpec {
    /// Creates a spec with the maximum limits of the profile, without environment, inputs or scratch.
    #[must_use]
    pub fn new(program: Program, profile: Profile, args: &[&str]) -> Self {
        RunSpec {
            program,
            args: args.iter().map(|argument| argument.as_bytes().to_vec()).collect(),
            env: Vec::new(),
            inputs: Vec::new(),
            stdin: Vec::new(),
            limits: Limits::ceiling(profile),
            profile,
            has_scratch: false,
        }
    }

    /// Checks all fields. [`Slot::run`](crate::Slot::run) does this before it starts a process.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn validate(&self) -> Result<(), RunSpecError> {
        self.limits.check(self.profile)?;
        self.check_arguments()?;
        self.check_inputs()?;
        let bytes = u64::try_from(self.stdin.len()).unwrap_or(u64::MAX);
        if bytes > self.limits.stdin_bytes {
            return Err(RunSpecError::Stdin { bytes, max: self.limits.stdin_bytes });
        }
        if self.has_scratch && self.profile == Profile::Runner {
            return Err(RunSpecError::ScratchInRunner);
        }
        Ok(())
    }

    fn check_arguments(&self) -> Result<(), RunSpecError> {
        if self.args.is_empty() {
            return Err(RunSpecError::NoArguments);
        }
        let mut bytes = 0usize;
        for (index, entry) in self.args.iter().chain(&self.env).enumerate() {
            if entry.contains(&0) {
                return Err(RunSpecError::Nul { index });
            }
            bytes = bytes.saturating_add(entry.len() + ARGUMENT_OVERHEAD_BYTES);
        }
        if bytes > ARGUMENT_BYTES_MAX {
            return Err(RunSpecError::ArgumentBytes { bytes, max: ARGUMENT_BYTES_MAX });
        }
        for (index, entry) in self.env.iter().enumerate() {
            let name = entry.split(|byte| *byte == b'=').next().unwrap_or_default();
            if !ENVIRONMENT_ALLOWED.iter().any(|allowed| allowed.as_bytes() == name) {
                return Err(RunSpecError::Environment { index });
            }
        }
        Ok(())
    }

    fn check_inputs(&self) -> Result<(), RunSpecError> {
        if self.inputs.len() > INPUTS_MAX {
            return Err(RunSpecError::TooManyInputs { count: self.inputs.len(), max: INPUTS_MAX });
        }
        // A native program could keep the descriptor, and signal to other jobs through the file's
        // mode, times and locks.
        if self.profile == Profile::Native && self.inputs.iter().any(|input| input.is_shared) {
            return Err(RunSpecError::SharedFileInNative);
        }
        Ok(())
    }
}
