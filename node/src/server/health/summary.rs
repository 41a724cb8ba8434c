//! Logs one line a minute about what the node has done, so that its log shows a healthy node too.

use std::sync::Arc;
use std::time::Duration;

use palisade_actors::feed::HeightEvents;
use palisade_api::amount::format_pal;
use palisade_api::jobs::JobStatus;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Event;
use palisade_protocol::units::Amount;

use super::checks::run_checks;
use crate::server::api_state::ApiState;

const INTERVAL: Duration = Duration::from_secs(60);

/// Counts of the events since the last line.
#[derive(Debug, Default)]
struct ActivityCounts {
    txs: u64,
    proposed: u64,
    jobs_succeeded: u64,
    jobs_failed: u64,
    seats_paid: u64,
    seat_rewards: Amount,
}

impl ActivityCounts {
    fn count(&mut self, event: &Event, own: Option<ValidatorId>) {
        match JobStatus::of_event(event) {
            Some((JobStatus::Succeeded, _)) => self.jobs_succeeded += 1,
            Some(_) => self.jobs_failed += 1,
            None => {}
        }
        match *event {
            Event::Block { builder, txs, .. } => {
                self.txs += u64::from(txs);
                self.proposed += u64::from(Some(builder) == own);
            }
            Event::Released { validator, amount, .. } if Some(validator) == own => {
                self.seats_paid += 1;
                self.seat_rewards = self.seat_rewards.saturating_add(amount);
            }
            _ => {}
        }
    }
}

impl ApiState {
    /// Never returns.
    pub(crate) async fn log_summaries(self: Arc<Self>) {
        let mut counted = self.snapshot().height;
        loop {
            let mut activity = ActivityCounts::default();
            let first = counted;
            // The feed holds only the last heights, so it is read often.
            for _ in 0..INTERVAL.as_secs() {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let own = self.validator(&self.snapshot());
                for HeightEvents { height, events } in self.node.feed().after(counted) {
                    events.iter().for_each(|event| activity.count(event, own));
                    counted = height;
                }
            }
            let report = run_checks(&self, &self.snapshot());
            tracing::info!(
                height = counted.0,
                blocks = counted.0 - first.0,
                txs = activity.txs,
                jobs_succeeded = activity.jobs_succeeded,
                jobs_failed = activity.jobs_failed,
                proposed = activity.proposed,
                seats_paid = activity.seats_paid,
                seat_rewards = format_pal(activity.seat_rewards.0),
                peers = self.node.network().peers.len(),
                sync = report.sync.status().name(),
                cannot_earn = report.first_failure().map(tracing::field::display),
                "summary"
            );
        }
    }
}
