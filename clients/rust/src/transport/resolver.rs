//! Name resolution for `Transport`.

use std::net::SocketAddr;

use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;

/// Resolves like ureq, but parses an IP address with a port directly. ureq starts a thread for each
/// lookup, even if the request then uses an open connection.
#[derive(Debug, Default)]
pub(super) struct AddressOrName(DefaultResolver);

impl Resolver for AddressOrName {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let address = uri.authority().and_then(|text| text.as_str().parse::<SocketAddr>().ok());
        let Some(address) = address else {
            return self.0.resolve(uri, config, timeout);
        };
        let mut addresses = self.empty();
        addresses.push(address);
        Ok(addresses)
    }
}
