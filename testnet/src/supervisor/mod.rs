//! The process that runs the nodes of a testnet: `palisade __supervise DIR`.
//!
//! ```text
//!   palisade testnet …  ──control socket──▶  supervisor (main thread)
//!                                              │ spawns, signals, reaps
//!                                              ▼
//!                                   one `palisade node run` per node,
//!                                   and its `nats-server` and workers if it has a pool
//! ```
//! The supervisor is the parent process of every node. It runs until it is told to stop, and
//! restarts a node only on request. If it is killed, a parent-death signal kills the nodes. That
//! signal is bound to the parent *thread*, so nodes are spawned only from the main thread. All of
//! this also applies to brokers, workers and the gateway. If the testnet's folder is deleted or
//! moved, the supervisor kills them all and ends.
//!
//! With `mode = "netns"` in the manifest, each node has its own network namespace, and the
//! supervisor relays all datagrams between them, so that it can inject link faults.
//!
//! Commands use a socket in the testnet's folder, with one line of JSON per request and response.

mod control;
mod failure;
mod gateway;
mod links;
mod main_loop;
mod node;
mod node_failure;
mod pool;
mod process;
mod relay;

pub use control::{
    ControlRequest, ControlResponse, NodeReport, PoolProcessReport, PoolRole, ProcessFault,
};
pub(crate) use control::{running_pid, send_to_supervisor};
pub use failure::SupervisorFailure;
pub use gateway::{GatewayReport, GatewayToken};
pub use links::LinkFault;
pub(crate) use links::delay_ms;
pub use main_loop::supervise;
pub(crate) use main_loop::{API_PORT, GATEWAY_PORT};
pub(crate) use node_failure::last_problem;
pub use pool::exec_tied;
pub use process::NodeState;
