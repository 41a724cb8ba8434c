//! Tells the user when a command waits for a node that does not answer.
//!
//! A frozen node accepts connections, so the command's own requests block until their timeout and are
//! then repeated. Its last progress text would suggest all that time that the job advances.

use std::sync::{Arc, Weak};
use std::time::Duration;

use palisade_sdk::Transport;
use palisade_terminal::Task;
use parking_lot::Mutex;

/// Pause between two checks of the node.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A node that takes longer is reported. No request of the command is given up for that.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// Holds a task while the node does not answer.
type OutageIndicator = Mutex<Option<Task>>;

/// Checks the current node on another thread, until this is dropped.
pub(crate) struct NodeWatch {
    /// The thread has only a weak reference, so the task leaves the screen when the command ends.
    _waiting: Arc<OutageIndicator>,
}

impl NodeWatch {
    pub(crate) fn start(transport: &Transport) -> Self {
        let waiting: Arc<OutageIndicator> = Arc::default();
        let shared = Arc::downgrade(&waiting);
        let transport = transport.clone();
        std::thread::spawn(move || {
            while shared.strong_count() > 0 {
                std::thread::sleep(CHECK_INTERVAL);
                check_node(&transport, ANSWER_TIME_MAX, &shared);
            }
        });
        Self { _waiting: waiting }
    }
}

/// Shows the task if the node does not answer within `limit`, and removes it otherwise.
fn check_node(transport: &Transport, limit: Duration, waiting: &Weak<OutageIndicator>) {
    let url = transport.url();
    let has_answered = transport.answers_within(limit);
    let Some(waiting) = waiting.upgrade() else {
        return;
    };
    let mut task = waiting.lock();
    if has_answered {
        *task = None;
    } else {
        let task = task.get_or_insert_with(|| Task::new("waiting for the node"));
        task.detail(format!("{url} does not answer"));
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use palisade_sdk::TransportOptions;
    use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain};

    use super::*;

    #[test]
    fn a_frozen_node_is_reported_until_a_node_answers() {
        let waiting: Arc<OutageIndicator> = Arc::default();
        let is_reported = |url: &str, limit: Duration| {
            let transport = Transport::new(&[url], TransportOptions::default()).unwrap();
            check_node(&transport, limit, &Arc::downgrade(&waiting));
            waiting.lock().is_some()
        };
        // As for a stopped process, the kernel accepts connections that nobody reads.
        let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
        let frozen_url = format!("http://{}", frozen.local_addr().unwrap());
        assert!(is_reported(&frozen_url, Duration::from_millis(50)));
        let node = FakeNode::start(&SharedChain::default());
        assert!(!is_reported(&node.url, Duration::from_secs(60)));
    }
}
