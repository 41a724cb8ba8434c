//! Why a member of a pool cannot use the broker.

use std::path::PathBuf;

use super::x509::date;
use super::{BrokerAddress, PoolMember};

/// A reason for a failed connection. Its text gives the cause and then the remedy. Times are in
/// seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    #[error(
        "the credentials in {file} cannot be used ({cause}); copy the file that palisade node pool \
         --add wrote, and let this user read it"
    )]
    Credentials { file: PathBuf, cause: String },
    #[error("the private key in {cause}. {remedy}")]
    Exposed { cause: String, remedy: String },
    #[error(
        "{file} holds the certificate of {found}; give the node the pool's file node.pem, and start a \
         worker with its file workers/NAME.pem"
    )]
    WrongMember { file: PathBuf, found: PoolMember },
    #[error(
        "the certificate in {file} expired on {}; run palisade node pool --renew, and copy the new file there",
        date(*.expiry)
    )]
    Expired { file: PathBuf, expiry: u64 },
    #[error(
        "the pool's authority expired on {}; create a new pool with palisade node pool --add NAME --broker",
        date(*.expiry)
    )]
    AuthorityExpired { expiry: u64 },
    #[error(
        "a certificate of the pool is not valid yet; correct the clock of this host, or that of the \
         host that issued it and run palisade node pool --renew"
    )]
    NotYetValid,
    #[error(
        "the broker at {broker} cannot be reached ({cause}); check the address (workers.broker, or \
         the first line of a worker's file), that nats-server runs there, and the firewall"
    )]
    Unreachable { broker: BrokerAddress, cause: String },
    #[error(
        "the server at {broker} is not a NATS broker with TLS; check the address, and start the \
         broker with nats-server -c nats.conf in the pool's folder broker"
    )]
    NotABroker { broker: BrokerAddress },
    #[error(
        "the broker's certificate is not valid for {host}; use a name that palisade node pool \
         shows, or run palisade node pool --renew --broker-name {host} and reload the broker with its new \
         files"
    )]
    BrokerName { host: String },
    #[error(
        "the certificate of the broker at {broker} expired on {}; run palisade node pool --renew, and \
         reload the broker with its new files",
        date(*.expiry)
    )]
    BrokerExpired { broker: BrokerAddress, expiry: u64 },
    #[error(
        "the broker at {broker} has a certificate of another authority; check the address, and use \
         credentials from the same pool as the broker"
    )]
    OtherAuthority { broker: BrokerAddress },
    #[error(
        "the broker at {broker} does not list this certificate; if it is new, reload the broker \
         with the current nats.conf, and if it was revoked, issue another with palisade node pool --add"
    )]
    NotListed { broker: BrokerAddress },
    #[error(
        "the handshake with the broker at {broker} failed ({cause}); check the broker's log and its \
         clock, and that it runs with the files in the pool's folder broker"
    )]
    Handshake { broker: BrokerAddress, cause: String },
    #[error("connecting to the broker at {broker}; wait a few seconds")]
    Connecting { broker: BrokerAddress },
    #[error("the broker's client cannot start ({cause}); check the limits of this process")]
    Start { cause: String },
}
