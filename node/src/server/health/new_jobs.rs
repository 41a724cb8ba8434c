//! Tells the actors when the operator drains the node, and when disk space runs low. They then set
//! the validator unavailable on the chain. It keeps voting, because the chain needs a quorum.

use std::sync::Arc;
use std::time::Duration;

use palisade_protocol::tx::UnavailableReason;
use palisade_protocol::units::ByteLen;
use palisade_storage::disk;

use crate::server::api_state::ApiState;

/// Interval at which the free space of the disk is checked.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl ApiState {
    /// Starts or ends draining.
    pub(crate) fn set_draining(&self, draining: bool) {
        self.node.set_host_problem(UnavailableReason::Drained, draining);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.node.host_problems().contains(&UnavailableReason::Drained)
    }

    /// Whether draining is complete, so that the node can be stopped without missing a seat.
    pub(crate) fn is_drained(&self) -> bool {
        self.is_draining() && self.node.is_drained()
    }

    /// The free space of the data volume, if it can be determined.
    pub(super) fn free_disk(&self) -> Option<ByteLen> {
        disk::space(&self.host.data).ok().map(|space| space.free)
    }

    /// Polls the free disk space, because a failed write stops the node. Never returns.
    pub(crate) async fn watch_disk(self: Arc<Self>) {
        let reserve = self.config.storage.reserve;
        let mut was_short = false;
        loop {
            let too_little = self.free_disk().filter(|free| free.0 < reserve.0);
            if !was_short && let Some(free) = too_little {
                tracing::warn!(free_bytes = free.0, %reserve, "disk_short");
            }
            was_short = too_little.is_some();
            self.node.set_host_problem(UnavailableReason::DiskShort, was_short);
            tokio::time::sleep(DISK_CHECK_INTERVAL).await;
        }
    }
}
