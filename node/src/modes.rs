//! First arguments with which the binary starts itself as a helper process of a testnet.

/// Mode `__supervise DIR`: the parent process of a testnet's nodes.
pub const SUPERVISOR_MODE: &str = "__supervise";
/// Mode `__tied PID PROGRAM NAME [ARGUMENT]...`: becomes a program that ends with its parent `PID`.
pub const TIED_MODE: &str = "__tied";
