//! Who may connect to the broker, and what each may do there.
//!
//! A pool has a certificate [`PoolAuthority`] of its own. It issues one file of credentials each to the
//! broker, the node and every worker, and writes the broker's configuration, which maps each
//! certificate to its permissions. Node and workers open a [`BrokerConnection`] with their file.
//!
//! `docs/design/sandbox-and-workers.md` explains the choices.

mod address;
mod authority;
mod broker_config;
mod connection;
mod credentials;
mod error;
mod identity;
mod probe;
mod resolve;
pub mod x509;

pub use self::address::BrokerAddress;
pub use self::authority::{BROKER_CONFIG_FILE, BrokerSettings, PoolAuthority};
pub use self::connection::BrokerConnection;
pub use self::error::AccessError;
pub use self::identity::{PoolMember, WorkerName};
pub use self::probe::{LoginProbe, probe};
