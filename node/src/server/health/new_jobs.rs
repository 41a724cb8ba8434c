//! Tells the jobs actor whether to accept new jobs. The node declines them while the operator
//! drains it, and while its disk is nearly full.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actors::jobs::workflow::Capacity;
use storage::disk;

use crate::server::api_state::ApiState;

/// Interval at which the free space of the disk is checked.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl ApiState {
    /// Starts or ends draining. A draining node accepts no new jobs, but keeps voting on blocks,
    /// because the chain needs a quorum.
    pub(crate) fn set_draining(&self, draining: bool) {
        self.draining.store(draining, Ordering::SeqCst);
        self.update_capacity();
    }

    /// Polls the free disk space and declines new jobs while the disk is nearly full, because a
    /// failed write stops the node. Never returns.
    pub(crate) async fn watch_disk(self: Arc<Self>) {
        loop {
            // Sent even without a change, because an update is dropped if the mailbox is full.
            self.update_capacity();
            tokio::time::sleep(DISK_CHECK_INTERVAL).await;
        }
    }

    fn update_capacity(&self) {
        let is_closed = self.draining.load(Ordering::SeqCst) || self.is_disk_nearly_full();
        let capacity = if is_closed { Capacity::Closed } else { Capacity::Open };
        self.node.set_capacity(capacity);
    }

    fn is_disk_nearly_full(&self) -> bool {
        disk::space(&self.host.data).is_ok_and(|space| space.free < disk::FREE_SPACE_MIN)
    }
}
