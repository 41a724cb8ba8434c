# Rules over the metrics of nodes (job `palisade`) and workers (job `palisade-worker`). Every alert
# has a runbook, and a test checks that the metrics exist. Levels: docs/security/incidents.md.
groups:
  - name: palisade
    rules:
      - alert: PalisadeHalted
        expr: 'max_over_time(palisade_halted{reason!="upgrade"}[1h]) > 0'
        labels: { incident_level: INC-1, severity: page }
        annotations:
          summary: "A node halted: {{ $labels.reason }}"
          impact: "It signs nothing until a person has looked."
          runbook_url: docs/operations/runbooks.md#halted
      - alert: PalisadeSupplyInvariantBroken
        expr: palisade_economy_supply_invariant_ok == 0
        labels: { incident_level: INC-1, severity: page }
        annotations:
          summary: "The ledger's compartments no longer sum to the supply"
          impact: "Money appeared or vanished; nothing this chain says about balances can be trusted."
          runbook_url: docs/operations/runbooks.md#supply-invariant-broken
      - alert: PalisadeAuditWriteFailed
        expr: increase(palisade_audit_write_failures_total[10m]) > 0
        labels: { incident_level: INC-1, severity: page }
        annotations:
          summary: "An audit record could not be written"
          impact: "The node stops with 76; what it did last may be unrecorded."
          runbook_url: docs/operations/runbooks.md#audit-write-failed
      - alert: PalisadeAuditGap
        expr: palisade_audit_gaps > min_over_time(palisade_audit_gaps[1d])
        labels: { incident_level: INC-1, severity: page }
        annotations:
          summary: "The audit log lacks records that were anchored on the chain"
          impact: "Somebody may have removed their traces from this host."
          runbook_url: docs/operations/runbooks.md#audit-gap
      - alert: PalisadeConsensusStalled
        expr: palisade_consensus_commit_age_seconds > clamp_min(20 * palisade_chain_block_time_seconds, 60)
        for: 1m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "No block for twenty block times"
          impact: "No payment settles, no job starts."
          runbook_url: docs/operations/runbooks.md#consensus-stalled
      - alert: PalisadeChainTimeAhead
        expr: palisade_chain_time_ahead_seconds > 5
        for: 1m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "The chain's time is ahead of this clock"
          impact: "No period of the chain ends until the clocks have caught up."
          runbook_url: docs/operations/runbooks.md#chain-time-ahead
      - alert: PalisadeNodeDown
        expr: 'up{job="palisade"} == 0'
        for: 3m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "A node does not answer its scrape"
          impact: "It may be missing votes and seats."
          runbook_url: docs/operations/runbooks.md#node-down
      - alert: PalisadeOwnValidatorSlashed
        expr: 'increase(palisade_slashing_slashes_total{self="true"}[10m]) > 0'
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "Our validator was slashed for {{ $labels.offence }}"
          impact: "Stake is gone; after a double vote the key is finished."
          runbook_url: docs/operations/runbooks.md#own-validator-slashed
      - alert: PalisadeSandboxClosed
        expr: 'palisade_check_ok{scope="seats",check="sandbox"} == 0'
        for: 1m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "The sandbox's self-test fails"
          impact: "The node votes and takes no seats."
          runbook_url: docs/operations/runbooks.md#sandbox-closed
      - alert: PalisadeValidatorJailed
        expr: 'palisade_validator_state{state=~"jailed|tombstoned"} == 1'
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "Our validator is {{ $labels.state }}"
          impact: "No votes, no seats, no income."
          runbook_url: docs/operations/runbooks.md#validator-jailed
      - alert: PalisadeOnlineStakeLow
        expr: 'palisade_consensus_online_stake_ratio < 0.75 unless on(job, instance) palisade_chain_info{role="seed"}'
        for: 2m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "Less than three quarters of the power recently signed a commit or built a block"
          impact: "At two thirds the chain stops."
          runbook_url: docs/operations/runbooks.md#online-stake-low
      - alert: PalisadeStakeJailedHigh
        expr: 'palisade_staking_stake_upal{state="jailed"} / ignoring(state) sum without(state) (palisade_staking_stake_upal) > 0.1'
        for: 1m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "More than a tenth of the stake is jailed"
          impact: "The margin against faults shrinks."
          runbook_url: docs/operations/runbooks.md#stake-jailed-high
      - alert: PalisadeSlashHeld
        expr: palisade_validator_held_slash_upal > 0 or increase(palisade_seats_contradicted_total[10m]) > 0
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "Our validator has a held slash"
          impact: "It gets no seats. The operator loses stake when the hold ends, and for double signing the delegators do too."
          runbook_url: docs/operations/runbooks.md#slash-held
      - alert: PalisadeUpgradeUnprepared
        expr: palisade_upgrade_unprepared == 1
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "An upgrade has passed, and this node is not prepared"
          impact: "The node stops at the upgrade's height."
          runbook_url: docs/operations/runbooks.md#upgrade-unprepared
      - alert: PalisadeJobsPaused
        expr: palisade_governance_paused == 1
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "New jobs are paused"
          impact: "The guardian or the validators suspect an incident."
          runbook_url: docs/operations/runbooks.md#jobs-paused
      - alert: PalisadeNotConforming
        expr: 'palisade_check_ok{scope="seats",check="conformance"} == 0'
        for: 1m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "The engine fails the conformance vectors"
          impact: "The node votes and takes no seats."
          runbook_url: docs/operations/runbooks.md#not-conforming
      - alert: PalisadeSignerFailing
        expr: palisade_remote_signer_up == 0
        for: 1m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "The remote signer refuses, or cannot be reached"
          impact: "The validator does not vote."
          runbook_url: docs/operations/runbooks.md#signer-failing
      - alert: PalisadeBrokerUnreachable
        expr: palisade_pool_broker_connected == 0
        for: 2m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "The node is not connected to its broker"
          impact: "It votes, but runs no jobs."
          runbook_url: docs/operations/runbooks.md#broker-unreachable
      - alert: PalisadeNoWorkers
        expr: palisade_pool_workers == 0 and palisade_pool_broker_connected == 1
        for: 2m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "The node has no worker that it can use"
          impact: "It votes, but runs no jobs."
          runbook_url: docs/operations/runbooks.md#no-workers
      - alert: PalisadeNoPeers
        expr: sum without(direction) (palisade_p2p_peers) == 0 unless palisade_p2p_peers_wanted == 0
        for: 2m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "No peers"
          impact: "The node neither votes nor receives blocks."
          runbook_url: docs/operations/runbooks.md#no-peers
      - alert: PalisadeStorageFull
        expr: palisade_storage_disk_free_bytes / palisade_storage_disk_size_bytes < 0.05
        for: 1m
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "Less than 5 % of the disk is free"
          impact: "Below storage.reserve the node takes no jobs; a failed write ends the node (76)."
          runbook_url: docs/operations/runbooks.md#storage-full
      - alert: PalisadeHandlersPanic
        expr: increase(palisade_http_panics_total[10m]) > 0
        labels: { incident_level: INC-2, severity: page }
        annotations:
          summary: "A request made its handler panic"
          impact: "Somebody may be trying to; the request was answered with 500."
          runbook_url: docs/operations/runbooks.md#handlers-panic
      - alert: PalisadeNotEarning
        expr: 'min without(check) (palisade_check_ok{scope=~"votes|seats"}) == 0'
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "This node cannot earn ({{ $labels.scope }})"
          impact: "Stake lies idle."
          runbook_url: docs/operations/runbooks.md#not-earning
      - alert: PalisadeMissedSignatures
        expr: increase(palisade_consensus_missed_signatures_total[10m]) > 5
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Blocks are committed before this validator has voted"
          impact: "Its votes do not count towards the quorum, so the chain tolerates fewer other faults."
          runbook_url: docs/operations/runbooks.md#missed-signatures
      - alert: PalisadeProposalAwaitsVote
        expr: palisade_governance_proposals_to_vote > 0
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "An open proposal lacks our vote"
          impact: "It may be decided without us."
          runbook_url: docs/operations/runbooks.md#proposal-awaits-vote
      - alert: PalisadeVotingPowerHigh
        expr: palisade_staking_largest_power_ratio > 1 / 3
        for: 5m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "One validator has more than a third of the voting power"
          impact: "It can stop the chain, and the guarantees for blocks and results depend on its honesty."
          runbook_url: docs/operations/runbooks.md#voting-power-high
      - alert: PalisadePeerSlashHeld
        expr: palisade_slashing_held > 0 unless palisade_validator_held_slash_upal > 0
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Another validator has a held slash"
          impact: "If the engine is at fault, it must be cancelled before the hold ends."
          runbook_url: docs/operations/runbooks.md#peer-slash-held
      - alert: PalisadePeerSlashed
        expr: 'increase(palisade_slashing_slashes_total{self="false"}[10m]) > 0'
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Another validator was slashed for {{ $labels.offence }}"
          impact: "None for this node."
          runbook_url: docs/operations/runbooks.md#peer-slashed
      - alert: PalisadeJobsContested
        expr: 'increase(palisade_jobs_total{stage="contested"}[1h]) > 0'
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Validators attested different results of a job"
          impact: "A validator is byzantine, or a model gives different results on different hosts."
          runbook_url: docs/operations/runbooks.md#jobs-contested
      - alert: PalisadeJobsFailing
        expr: 'sum without(outcome) (increase(palisade_jobs_settled_total{outcome=~"failed|expired"}[1h])) / sum without(outcome) (increase(palisade_jobs_settled_total[1h])) > 0.05'
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "More than one job in twenty ends without a result"
          impact: "Inputs are missing, runs are aborted, or too few validators are available."
          runbook_url: docs/operations/runbooks.md#jobs-failing
      - alert: PalisadeValidatorSilent
        expr: 'increase(palisade_seats_total{outcome="missed"}[1h]) > 2.5'
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Our validator keeps missing seats"
          impact: "Each miss delays a job, and keeps the validator out of first calls until its next report."
          runbook_url: docs/operations/runbooks.md#validator-silent
      - alert: PalisadeQueueFull
        expr: 'avg_over_time(palisade_jobs_queued[10m]) / ignoring(lane) group_left palisade_jobs_queued_max > 0.9'
        for: 5m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "The queue of the {{ $labels.lane }} lane is nearly full"
          impact: "Jobs without a priority fee wait long, or are refused or displaced."
          runbook_url: docs/operations/runbooks.md#queue-full
      - alert: PalisadePriorityFeeHigh
        expr: 'palisade_jobs_suggested_priority_fee_upal > 1000000'
        for: 30m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Going first in the {{ $labels.lane }} lane costs more than 1 PAL per billion fuel"
          impact: "Clients must outbid others at many times the usual price of a job."
          runbook_url: docs/operations/runbooks.md#priority-fee-high
      - alert: PalisadeRegistryFilling
        expr: 'palisade_registry_leased_bytes / palisade_registry_capacity_bytes > 0.75'
        for: 30m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "The model registry is more than three quarters full"
          impact: "Rent is over 16 times its base price, which clients refuse by default above 5 PAL."
          runbook_url: docs/operations/runbooks.md#registry-filling
      - alert: PalisadeValidatorUnavailable
        expr: 'palisade_validator_availability{state!="available"} == 1'
        for: 30m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Our validator has been unavailable for half an hour: {{ $labels.state }}"
          impact: "It votes, but earns nothing from jobs, and the others do its work."
          runbook_url: docs/operations/runbooks.md#validator-unavailable
      - alert: PalisadeWorkerDown
        expr: 'up{job="palisade-worker"} == 0 or palisade_worker_ready == 0'
        for: 20m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "A worker is down or takes no jobs"
          impact: "The validator has less capacity."
          runbook_url: docs/operations/runbooks.md#worker-down
      - alert: PalisadeWorkerRefused
        expr: increase(palisade_pool_refusals_total[5m]) > 0
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "The node keeps refusing a worker: {{ $labels.reason }}"
          impact: "That worker is misconfigured or faulty."
          runbook_url: docs/operations/runbooks.md#worker-refused
      - alert: PalisadePoolBacklog
        expr: palisade_pool_oldest_ticket_seconds > 60
        for: 15m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Seats wait more than a minute for a worker"
          impact: "Jobs are slow, and late seats are not paid."
          runbook_url: docs/operations/runbooks.md#pool-backlog
      - alert: PalisadePoolRedeliveries
        expr: increase(palisade_pool_redeliveries_total[10m]) / increase(palisade_pool_claims_total[10m]) > 0.05
        for: 15m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "More than one run in twenty is started again"
          impact: "Work is done twice, and a seat is declined after three attempts."
          runbook_url: docs/operations/runbooks.md#pool-redeliveries
      - alert: PalisadePoolCertificateExpiring
        expr: (palisade_pool_certificate_expiry_timestamp_seconds > 0 or palisade_worker_certificate_expiry_timestamp_seconds > 0) - time() < 30 * 86400
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "A certificate of the pool expires within 30 days"
          impact: "Once it has expired, its holder cannot connect."
          runbook_url: docs/operations/runbooks.md#pool-certificate-expiring
      - alert: PalisadeCertificateExpiring
        expr: (palisade_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "The certificate {{ $labels.certificate }} expires within 14 days"
          impact: "Once it has expired, clients cannot connect to the API."
          runbook_url: docs/operations/runbooks.md#certificate-expiring
      - alert: PalisadeRateLimitSurge
        expr: sum without(scope) (rate(palisade_p2p_rate_limited_total[5m])) > 50
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Peers are over their quotas"
          impact: "The node is being flooded; blocks are still finalised."
          runbook_url: docs/operations/runbooks.md#rate-limit-surge
      - alert: PalisadeInvalidMessageSurge
        expr: 'sum without(topic, direction, outcome) (rate(palisade_p2p_messages_total{outcome=~"rejected|malformed"}[5m])) > 1'
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Peers send what does not verify"
          impact: "Hostile or broken peers."
          runbook_url: docs/operations/runbooks.md#invalid-message-surge
      - alert: PalisadeSandboxKillSurge
        expr: 'sum without(outcome) (rate(palisade_sandbox_executions_total{outcome!="exited"}[10m])) / sum without(outcome) (rate(palisade_sandbox_executions_total[10m])) > 0.2'
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "One job in five is killed"
          impact: "Hostile models, or limits that this host does not reach in time."
          runbook_url: docs/operations/runbooks.md#sandbox-kill-surge
      - alert: PalisadeMailboxBacklog
        expr: palisade_actor_mailbox_depth / palisade_actor_mailbox_capacity > 0.8
        for: 2m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "The mailbox of {{ $labels.actor }} is nearly full"
          impact: "A full vital mailbox ends the node (69)."
          runbook_url: docs/operations/runbooks.md#mailbox-backlog
      - alert: PalisadeFewPeers
        expr: sum without(direction) (palisade_p2p_peers) < palisade_p2p_peers_wanted
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Too few peers, or a sentry is not connected"
          impact: "One more loss may cut it off."
          runbook_url: docs/operations/runbooks.md#few-peers
      - alert: PalisadeValidatorLinksUnstable
        expr: 'sum without(reason) (increase(palisade_p2p_validator_disconnects_total{reason="unstable"}[5m])) > 2'
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Connections to validators keep breaking"
          impact: "Votes arrive late, and blocks may slow down."
          runbook_url: docs/operations/runbooks.md#validator-links-unstable
      - alert: PalisadeValidatorPenalized
        expr: 'sum without(reason) (increase(palisade_p2p_validator_penalties_total[10m])) > 0'
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "A validator or sentry sent invalid messages"
          impact: "It is faulty, or runs an incompatible release."
          runbook_url: docs/operations/runbooks.md#validator-penalized
      - alert: PalisadeDiskFilling
        expr: palisade_storage_disk_free_bytes / palisade_storage_disk_size_bytes < 0.15
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "Less than 15 % of the disk is free"
          impact: "StorageFull comes next."
          runbook_url: docs/operations/runbooks.md#disk-filling
      - alert: PalisadeModelsMissing
        expr: palisade_leased_models{state="missing"} > 0
        for: 1h
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "This validator lacks models that are ready"
          impact: "It is left out of the first calls of their jobs."
          runbook_url: docs/operations/runbooks.md#models-missing
      - alert: PalisadeThrottled
        expr: sum without(route) (rate(palisade_http_throttled_total[5m])) > 5
        for: 10m
        labels: { incident_level: INC-3, severity: ticket }
        annotations:
          summary: "The API turns requests away"
          impact: "Clients see 429."
          runbook_url: docs/operations/runbooks.md#throttled
      - alert: PalisadeVersionSkew
        expr: count(count by (version) (palisade_build_info)) > 1
        for: 1h
        labels: { incident_level: INC-4, severity: notice }
        annotations:
          summary: "Nodes run different releases"
          impact: "Fine while rolling out, not for long."
          runbook_url: docs/operations/runbooks.md#version-skew
      - alert: PalisadeClockSkew
        expr: 'palisade_check_ok{scope="votes",check="clock"} == 0'
        for: 5m
        labels: { incident_level: INC-4, severity: notice }
        annotations:
          summary: "The clock is off"
          impact: "Proposals are refused as too early or too late."
          runbook_url: docs/operations/runbooks.md#clock-skew
      - alert: PalisadeHistoryIncomplete
        expr: palisade_history_tiles_missing > 0 and delta(palisade_history_tiles_missing[10m]) >= 0
        for: 30m
        labels: { incident_level: INC-4, severity: notice }
        annotations:
          summary: "Tiles of the history are missing, and no peer supplies them"
          impact: "This node cannot give the paths of some old proofs."
          runbook_url: docs/operations/runbooks.md#history-incomplete
      - alert: PalisadeWatchdog
        expr: vector(1)
        labels: { incident_level: INC-4, severity: notice }
        annotations:
          summary: "Always firing: if it stops, alerting itself is broken"
          impact: "None."
          runbook_url: docs/operations/runbooks.md#watchdog
