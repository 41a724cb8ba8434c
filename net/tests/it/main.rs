//! Integration tests of the `net` crate over real sockets on loopback, one file for each subject.
//! The test peers are in `palisade_net_fixtures`.

mod access_control;
mod address_bans;
mod ban_survives_restart;
#[cfg(feature = "hostile")]
mod blame;
mod both_dial;
mod budget;
mod bulk;
#[cfg(feature = "hostile")]
mod bundles;
mod canary_on_the_wire;
mod certificates;
mod connection_eviction;
mod delivery;
mod direct;
mod discovery;
mod dns_names;
mod eclipse;
mod flood;
mod forged_envelopes;
mod frames_back_to_back;
mod hello;
mod lost_votes;
mod offers;
mod oversize;
mod poisoned_records;
mod quotas;
mod relay;
mod restarts;
mod sentries;
mod silence;
mod unstaked_peers;
mod votes;
