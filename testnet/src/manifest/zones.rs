//! The section `[zones]` of a manifest, which simulates latency between groups of nodes.
//!
//! `eu = { us = "80ms" }` delays the links from nodes in `eu` to nodes in `us`. It also applies to
//! the opposite direction, unless that direction has its own entry.

use super::{Manifest, ManifestError, invalid_value};
use crate::plan::{Isolation, LinkDelay};
use crate::supervisor::delay_ms;

impl Manifest {
    /// Returns the delay of every directed link for which `[zones]` has an entry.
    ///
    /// # Errors
    /// [`ManifestError`] if a node's zone or a link's delay is invalid.
    pub(crate) fn link_delays(&self) -> Result<Vec<LinkDelay>, ManifestError> {
        if !self.zones.is_empty() && self.mode != Isolation::Netns {
            return Err(invalid_value("zones", "zones need `mode = \"netns\"`"));
        }
        let mut delays = Vec::new();
        for (from, sender) in &self.node {
            let Some(zone) = &sender.zone else { continue };
            let mut rows = self.zones.values();
            if !self.zones.contains_key(zone) && !rows.any(|row| row.contains_key(zone)) {
                let reason = format!("no zone `{zone}` in [zones]");
                return Err(invalid_value(format!("node.{from}.zone"), reason));
            }
            for (to, receiver) in self.node.iter().filter(|(to, _)| *to != from) {
                let between = |a: &String, b: &String| self.zones.get(a)?.get(b).cloned();
                let to_zone = receiver.zone.as_ref();
                let delay = to_zone
                    .and_then(|to_zone| between(zone, to_zone).or_else(|| between(to_zone, zone)));
                let Some(text) = delay else { continue };
                let ms = delay_ms(&text).map_err(|reason| invalid_value("zones", reason))?;
                delays.push(LinkDelay { from: from.clone(), to: to.clone(), ms });
            }
        }
        Ok(delays)
    }
}
