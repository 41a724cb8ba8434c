//! Effects of the staking actor: publishes the validator's state, updates the admitted validators,
//! writes audit records and sends heartbeats.

use palisade_metrics::{IntCounter, IntCounterVec, IntGaugeVec, Registry};
use palisade_net::{NetHandle, PassIssuers, ValidatorIdentity};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Offence;
use palisade_protocol::tx::{TxBody, UnavailableReason};
use tokio::sync::watch;

use crate::audit::{AuditTrail, actor_id};
use crate::network::{admitted, passes};
use crate::snapshot::ChainSnapshot;
use crate::staking::workflow::{Intent, OwnValidatorStatus};
use crate::submitter::Submitter;

#[derive(Clone, Debug)]
pub(crate) struct StakingMetrics {
    state: IntGaugeVec,
    contradicted: IntCounter,
    slashes: IntCounterVec,
}

impl StakingMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let offences = Vec::from_iter(Offence::ALL.iter().map(|offence| offence.name()));
        Ok(Self {
            state: registry.gauges(
                "palisade_validator_state",
                "1 for the current state of this node's validator",
                &[("state", &[])],
            )?,
            contradicted: registry.counter(
                "palisade_seats_contradicted_total",
                "Slashes held against this validator, because a final answer differs from its attestation",
            )?,
            slashes: registry.counters(
                "palisade_slashing_slashes_total",
                "Slashes of any validator in committed blocks",
                &[("offence", &offences), ("self", &["true", "false"])],
            )?,
        })
    }
}

#[derive(Debug)]
pub(crate) struct StakingEffects {
    pub(crate) submitter: Submitter,
    pub(crate) net: NetHandle,
    /// The validators that the network was last told to admit.
    pub(crate) admitted: Vec<ValidatorIdentity>,
    /// The keys whose passes it was last told to accept.
    pub(crate) pass_issuers: PassIssuers,
    pub(crate) status_sender: watch::Sender<OwnValidatorStatus>,
    pub(crate) audit: AuditTrail,
    pub(crate) metrics: StakingMetrics,
}

impl StakingEffects {
    /// Returns the validator that has registered this node's consensus key.
    pub(crate) fn own_validator(&self, snapshot: &ChainSnapshot) -> Option<ValidatorId> {
        self.submitter.keys.validator(&snapshot.state)
    }

    pub(crate) fn perform(&self, intent: Intent, snapshot: &ChainSnapshot) {
        match intent {
            Intent::Publish(status) => self.publish(status),
            Intent::Activate => self.activate(snapshot),
            Intent::ActivationBlocked(problem) => {
                let hint = if problem == UnavailableReason::NoWorkers {
                    "this validator gets voting power only when a worker is ready: start `palisade node worker`; if one runs, read its log"
                } else {
                    "this validator gets voting power only when its host can run jobs: see `palisade status --why`"
                };
                tracing::warn!(reason = problem.name(), hint, "validator_activation_blocked");
            }
            Intent::Contradicted { job, until } => {
                self.metrics.contradicted.inc();
                tracing::error!(%job, slash_held_until = %until, "attestation_contradicted");
            }
            Intent::Removed => {
                let reason = "this validator's member was expelled, got another account, or has lost the right to validate";
                let hint = "the node stops its jobs and only follows the chain; its stake unbonds; see `palisade member list`";
                tracing::error!(height = %snapshot.height, reason, hint, "validator_removed");
            }
            Intent::Audit { action, body } => {
                let subject =
                    self.own_validator(snapshot).map(|own| own.to_text()).unwrap_or_default();
                self.audit.record("staking", action, subject, body);
            }
            Intent::Slashed { offence, own } => {
                let own = if own { "true" } else { "false" };
                self.metrics.slashes.with_label_values(&[offence.name(), own]).inc();
            }
            Intent::SaveHeight(height) => {
                self.audit.save_processed_height(actor_id::STAKING, height)
            }
        }
    }

    /// Tells the network which validators are admitted, if that has changed. If its command queue is
    /// full, the next block repeats the attempt.
    pub(crate) fn admit(&mut self, snapshot: &ChainSnapshot) {
        let admitted = admitted::identities(&snapshot.state);
        if admitted == self.admitted {
            return;
        }
        match self.net.set_validators(admitted.clone()) {
            Ok(()) => self.admitted = admitted,
            Err(error) => tracing::warn!(%error, "admit_failed"),
        }
    }

    /// As [`Self::admit`], for the keys that may issue passes.
    pub(crate) fn update_pass_issuers(&mut self, snapshot: &ChainSnapshot) {
        let issuers = passes::issuers(&snapshot.state);
        let Some(issuers) = issuers.filter(|issuers| *issuers != self.pass_issuers) else { return };
        match self.net.set_pass_issuers(issuers.clone()) {
            Ok(()) => self.pass_issuers = issuers,
            Err(error) => tracing::warn!(%error, "admit_failed"),
        }
    }

    fn activate(&self, snapshot: &ChainSnapshot) {
        let Some((key, message, complete)) = self.submitter.keys.heartbeat(snapshot) else {
            return;
        };
        let submitter = self.submitter.clone();
        let height = snapshot.height;
        // Without a signature, the workflow asks again at a later block.
        key.request(&self.submitter.chain, message, move |signed| {
            if let Ok(signature) = signed {
                tracing::info!(%height, "validator_activation_sent");
                submitter.submit(TxBody::Activate(complete(signature)), height);
            }
        });
    }

    fn publish(&self, status: OwnValidatorStatus) {
        self.metrics.state.reset();
        self.metrics.state.with_label_values(&[status.state.name()]).set(1);
        self.status_sender.send_replace(status);
    }
}
