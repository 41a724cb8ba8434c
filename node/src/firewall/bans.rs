//! Generates the `nft` commands that `palisade node print firewall --bans` prints. They replace the
//! contents of the `banned` sets in a loaded firewall with the node's current bans.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::rule::{AddressFamily, FAMILIES};
use super::table::TABLE;

/// Returns the commands as input for `nft -f`. `banned` maps each address to the end of its ban, as
/// Unix time in milliseconds.
pub fn to_text(banned: &BTreeMap<IpAddr, u64>, now_ms: u64) -> String {
    let commands_for = |family: &AddressFamily| {
        let set = format!("inet {TABLE} {}", family.set("banned"));
        let rows = banned.iter().filter(|(ip, _)| family.contains(**ip));
        let elements: Vec<String> = rows
            .map(|(ip, until_ms)| {
                // An IPv6 host usually controls a whole /64, so the ban covers that prefix.
                let prefix = if ip.is_ipv4() { "" } else { "/64" };
                let seconds = until_ms.saturating_sub(now_ms).div_ceil(1_000);
                format!("{ip}{prefix} timeout {seconds}s")
            })
            .collect();
        let flush = format!("flush set {set}\n");
        match elements.is_empty() {
            true => flush,
            false => format!("{flush}add element {set} {{ {} }}\n", elements.join(", ")),
        }
    };
    FAMILIES.iter().map(commands_for).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_bans_replace_the_previous_ones() {
        let banned = [("192.0.2.1", 61_000), ("192.0.2.9", 1_001), ("2001:db8::", 2_000)];
        let banned = banned.map(|(ip, until_ms)| (ip.parse().unwrap(), until_ms));
        assert_eq!(
            to_text(&BTreeMap::from(banned), 1_000),
            "flush set inet palisade banned4\n\
             add element inet palisade banned4 { 192.0.2.1 timeout 60s, 192.0.2.9 timeout 1s }\n\
             flush set inet palisade banned6\n\
             add element inet palisade banned6 { 2001:db8::/64 timeout 1s }\n"
        );
        let none = "flush set inet palisade banned4\nflush set inet palisade banned6\n";
        assert_eq!(to_text(&BTreeMap::new(), 1_000), none);
    }
}
