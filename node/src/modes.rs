//! First arguments with which the binary starts itself as a helper process.

pub use palisade_actors::engine::{EXIT_HOST_FAILED, fuel_limit_for, load_limits};

/// Mode `__loader ENGINE`: loads one model inside the sandbox.
pub const LOADER_MODE: &str = "__loader";
/// Mode `__runner ENGINE`: runs one job inside the sandbox.
pub const RUNNER_MODE: &str = "__runner";
/// Mode `__supervise DIR`: the parent process of a testnet's nodes.
pub const SUPERVISOR_MODE: &str = "__supervise";
/// Mode `__tied PID PROGRAM NAME [ARGUMENT]...`: becomes a program that ends with its parent `PID`.
pub const TIED_MODE: &str = "__tied";
