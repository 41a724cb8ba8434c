//! How the SDK and the import of models open HTTP connections: with Palisade's resolver, and through the proxies
//! that the environment names.

mod connector;
mod proxies;
mod tls;

pub(crate) use self::connector::{ConnectError, connect_error, has_tls_error};
pub use self::connector::{agent, describe};
pub use self::proxies::Proxies;
pub use self::tls::Tls;
