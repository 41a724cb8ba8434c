# One case a rule: what fires it, and with which words. promtool test rules deploy/prometheus/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: Halted
    interval: 1m
    input_series:
      - { series: 'palisade_halted{job="palisade",instance="alice",reason="sign_state"}', values: '0 0 1 1 1' }
    alert_rule_test:
      - eval_time: 4m
        alertname: PalisadeHalted
        exp_alerts:
          - exp_labels: {"incident_level": "INC-1", "severity": "page", "job": "palisade", "instance": "alice", "reason": "sign_state"}
            exp_annotations:
              summary: "A node halted: sign_state"
              impact: "It signs nothing until a person has looked."
              runbook_url: "docs/operations/runbooks.md#halted"
  - name: SupplyInvariantBroken
    interval: 1m
    input_series:
      - { series: 'palisade_economy_supply_invariant_ok{job="palisade",instance="alice"}', values: '1 1 0 0' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadeSupplyInvariantBroken
        exp_alerts:
          - exp_labels: {"incident_level": "INC-1", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "The ledger's compartments no longer sum to the supply"
              impact: "Money appeared or vanished; nothing this chain says about balances can be trusted."
              runbook_url: "docs/operations/runbooks.md#supply-invariant-broken"
  - name: AuditWriteFailed
    interval: 1m
    input_series:
      - { series: 'palisade_audit_write_failures_total{job="palisade",instance="alice"}', values: '0 0 1 1' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadeAuditWriteFailed
        exp_alerts:
          - exp_labels: {"incident_level": "INC-1", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "An audit record could not be written"
              impact: "The node stops with 76; what it did last may be unrecorded."
              runbook_url: "docs/operations/runbooks.md#audit-write-failed"
  - name: AuditGap
    interval: 1m
    input_series:
      - { series: 'palisade_audit_gaps{job="palisade",instance="alice"}', values: '0 0 1 1' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadeAuditGap
        exp_alerts:
          - exp_labels: {"incident_level": "INC-1", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "The audit log lacks records that were anchored on the chain"
              impact: "Somebody may have removed their traces from this host."
              runbook_url: "docs/operations/runbooks.md#audit-gap"
  - name: ConsensusStalled
    interval: 1m
    input_series:
      - { series: 'palisade_consensus_commit_age_seconds{job="palisade",instance="alice"}', values: '0+60x20' }
      - { series: 'palisade_chain_block_time_seconds{job="palisade",instance="alice"}', values: '0.5x20' }
    alert_rule_test:
      - eval_time: 5m
        alertname: PalisadeConsensusStalled
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "No block for twenty block times"
              impact: "No payment settles, no job starts."
              runbook_url: "docs/operations/runbooks.md#consensus-stalled"
  - name: ChainTimeAhead
    interval: 1m
    input_series:
      - { series: 'palisade_chain_time_ahead_seconds{job="palisade",instance="alice"}', values: '600-60x9' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadeChainTimeAhead
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "The chain's time is ahead of this clock"
              impact: "No period of the chain ends until the clocks have caught up."
              runbook_url: "docs/operations/runbooks.md#chain-time-ahead"
  - name: NodeDown
    interval: 1m
    input_series:
      - { series: 'up{job="palisade",instance="alice"}', values: '0x10' }
    alert_rule_test:
      - eval_time: 5m
        alertname: PalisadeNodeDown
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "A node does not answer its scrape"
              impact: "It may be missing votes and seats."
              runbook_url: "docs/operations/runbooks.md#node-down"
  - name: OwnValidatorSlashed
    interval: 1m
    input_series:
      - { series: 'palisade_slashing_slashes_total{job="palisade",instance="alice",offence="wrong_result",self="true"}', values: '0 0 1 1' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadeOwnValidatorSlashed
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice", "offence": "wrong_result", "self": "true"}
            exp_annotations:
              summary: "Our validator was slashed for wrong_result"
              impact: "Stake is gone; after a double vote the key is finished."
              runbook_url: "docs/operations/runbooks.md#own-validator-slashed"
  - name: SandboxClosed
    interval: 1m
    input_series:
      - { series: 'palisade_check_ok{job="palisade",instance="alice",scope="seats",check="sandbox"}', values: '0x10' }
    alert_rule_test:
      - eval_time: 5m
        alertname: PalisadeSandboxClosed
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice", "scope": "seats", "check": "sandbox"}
            exp_annotations:
              summary: "The sandbox's self-test fails"
              impact: "The node votes and takes no seats."
              runbook_url: "docs/operations/runbooks.md#sandbox-closed"
  - name: ValidatorJailed
    interval: 1m
    input_series:
      - { series: 'palisade_validator_state{job="palisade",instance="alice",state="jailed"}', values: '0 1 1' }
    alert_rule_test:
      - eval_time: 2m
        alertname: PalisadeValidatorJailed
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice", "state": "jailed"}
            exp_annotations:
              summary: "Our validator is jailed"
              impact: "No votes, no seats, no income."
              runbook_url: "docs/operations/runbooks.md#validator-jailed"
  - name: OnlineStakeLow
    interval: 1m
    input_series:
      - { series: 'palisade_consensus_online_stake_ratio{job="palisade",instance="alice"}', values: '0.7x10' }
    alert_rule_test:
      - eval_time: 5m
        alertname: PalisadeOnlineStakeLow
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Less than three quarters of the power recently signed a commit or built a block"
              impact: "At two thirds the chain stops."
              runbook_url: "docs/operations/runbooks.md#online-stake-low"
  - name: StakeJailedHigh
    interval: 1m
    input_series:
      - { series: 'palisade_staking_stake_upal{job="palisade",instance="alice",state="jailed"}', values: '20x10' }
      - { series: 'palisade_staking_stake_upal{job="palisade",instance="alice",state="active"}', values: '80x10' }
    alert_rule_test:
      - eval_time: 5m
        alertname: PalisadeStakeJailedHigh
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "More than a tenth of the stake is jailed"
              impact: "The margin against faults shrinks."
              runbook_url: "docs/operations/runbooks.md#stake-jailed-high"
  - name: SlashHeld
    interval: 1m
    input_series:
      - { series: 'palisade_validator_held_slash_upal{job="palisade",instance="alice"}', values: '0 0 500 500' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadeSlashHeld
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Our validator has a held slash"
              impact: "It gets no seats. The operator loses stake when the hold ends, and for double signing the delegators do too."
              runbook_url: "docs/operations/runbooks.md#slash-held"
  - name: UpgradeUnprepared
    interval: 1m
    input_series:
      - { series: 'palisade_upgrade_unprepared{job="palisade",instance="alice"}', values: '0 0 1 1' }
    alert_rule_test:
      - { eval_time: 1m, alertname: PalisadeUpgradeUnprepared, exp_alerts: [] }
      - eval_time: 3m
        alertname: PalisadeUpgradeUnprepared
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "An upgrade has passed, and this node is not prepared"
              impact: "The node stops at the upgrade's height."
              runbook_url: "docs/operations/runbooks.md#upgrade-unprepared"
  - name: JobsPaused
    interval: 1m
    input_series:
      - { series: 'palisade_governance_paused{job="palisade",instance="alice"}', values: '0 0 1 1' }
    alert_rule_test:
      - { eval_time: 1m, alertname: PalisadeJobsPaused, exp_alerts: [] }
      - eval_time: 3m
        alertname: PalisadeJobsPaused
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "New jobs are paused"
              impact: "The guardian or the validators suspect an incident."
              runbook_url: "docs/operations/runbooks.md#jobs-paused"
  - name: NotConforming
    interval: 1m
    input_series:
      - { series: 'palisade_check_ok{job="palisade",instance="alice",scope="seats",check="conformance"}', values: '0x10' }
    alert_rule_test:
      - eval_time: 5m
        alertname: PalisadeNotConforming
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice", "scope": "seats", "check": "conformance"}
            exp_annotations:
              summary: "The engine fails the conformance vectors"
              impact: "The node votes and takes no seats."
              runbook_url: "docs/operations/runbooks.md#not-conforming"
  - name: SignerFailing
    interval: 1m
    input_series:
      - { series: 'palisade_remote_signer_up{job="palisade",instance="alice"}', values: '1 0 0 0' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadeSignerFailing
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "The remote signer refuses, or cannot be reached"
              impact: "The validator does not vote."
              runbook_url: "docs/operations/runbooks.md#signer-failing"
  - name: BrokerUnreachable
    interval: 1m
    input_series:
      - { series: 'palisade_pool_broker_connected{job="palisade",instance="alice"}', values: '1 0x5' }
    alert_rule_test:
      - eval_time: 4m
        alertname: PalisadeBrokerUnreachable
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "The node is not connected to its broker"
              impact: "It votes, but runs no jobs."
              runbook_url: "docs/operations/runbooks.md#broker-unreachable"
  - name: NoWorkers
    interval: 1m
    input_series:
      - { series: 'palisade_pool_workers{job="palisade",instance="alice"}', values: '2 0x5' }
      - { series: 'palisade_pool_broker_connected{job="palisade",instance="alice"}', values: '1x6' }
      - { series: 'palisade_pool_workers{job="palisade",instance="bob"}', values: '0x6' }
      - { series: 'palisade_pool_broker_connected{job="palisade",instance="bob"}', values: '0x6' }
    alert_rule_test:
      - eval_time: 4m
        alertname: PalisadeNoWorkers
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "The node has no worker that it can use"
              impact: "It votes, but runs no jobs."
              runbook_url: "docs/operations/runbooks.md#no-workers"
  - name: NoPeers
    interval: 1m
    input_series:
      - { series: 'palisade_p2p_peers{job="palisade",instance="alice",direction="inbound"}', values: '0x10' }
      - { series: 'palisade_p2p_peers{job="palisade",instance="alice",direction="outbound"}', values: '0x10' }
    alert_rule_test:
      - eval_time: 5m
        alertname: PalisadeNoPeers
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "No peers"
              impact: "The node neither votes nor receives blocks."
              runbook_url: "docs/operations/runbooks.md#no-peers"
  - name: StorageFull
    interval: 1m
    input_series:
      - { series: 'palisade_storage_disk_free_bytes{job="palisade",instance="alice"}', values: '4x10' }
      - { series: 'palisade_storage_disk_size_bytes{job="palisade",instance="alice"}', values: '100x10' }
    alert_rule_test:
      - eval_time: 5m
        alertname: PalisadeStorageFull
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Less than 5 % of the disk is free"
              impact: "Below storage.reserve the node takes no jobs; a failed write ends the node (76)."
              runbook_url: "docs/operations/runbooks.md#storage-full"
  - name: HandlersPanic
    interval: 1m
    input_series:
      - { series: 'palisade_http_panics_total{job="palisade",instance="alice"}', values: '0 0 1 1' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadeHandlersPanic
        exp_alerts:
          - exp_labels: {"incident_level": "INC-2", "severity": "page", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "A request made its handler panic"
              impact: "Somebody may be trying to; the request was answered with 500."
              runbook_url: "docs/operations/runbooks.md#handlers-panic"
  - name: NotEarning
    interval: 1m
    input_series:
      - { series: 'palisade_check_ok{job="palisade",instance="alice",scope="votes",check="sync"}', values: '0x20' }
      - { series: 'palisade_check_ok{job="palisade",instance="alice",scope="votes",check="keys"}', values: '1x20' }
    alert_rule_test:
      - eval_time: 15m
        alertname: PalisadeNotEarning
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "scope": "votes"}
            exp_annotations:
              summary: "This node cannot earn (votes)"
              impact: "Stake lies idle."
              runbook_url: "docs/operations/runbooks.md#not-earning"
  - name: MissedSignatures
    interval: 1m
    input_series:
      - { series: 'palisade_consensus_missed_signatures_total{job="palisade",instance="alice"}', values: '0+2x10' }
    alert_rule_test:
      - eval_time: 10m
        alertname: PalisadeMissedSignatures
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Blocks are committed before this validator has voted"
              impact: "Its votes do not count towards the quorum, so the chain tolerates fewer other faults."
              runbook_url: "docs/operations/runbooks.md#missed-signatures"
  - name: ProposalAwaitsVote
    interval: 1m
    input_series:
      - { series: 'palisade_governance_proposals_to_vote{job="palisade",instance="alice"}', values: '0 0 1 1' }
    alert_rule_test:
      - { eval_time: 1m, alertname: PalisadeProposalAwaitsVote, exp_alerts: [] }
      - eval_time: 3m
        alertname: PalisadeProposalAwaitsVote
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "An open proposal lacks our vote"
              impact: "It may be decided without us."
              runbook_url: "docs/operations/runbooks.md#proposal-awaits-vote"
  - name: VotingPowerHigh
    interval: 1m
    input_series:
      - { series: 'palisade_staking_largest_power_ratio{job="palisade",instance="above"}', values: '0.34x10' }
      - { series: 'palisade_staking_largest_power_ratio{job="palisade",instance="three-equal"}', values: '0.3333333333333333x10' }
    alert_rule_test:
      - eval_time: 8m
        alertname: PalisadeVotingPowerHigh
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "above"}
            exp_annotations:
              summary: "One validator has more than a third of the voting power"
              impact: "It can stop the chain, and the guarantees for blocks and results depend on its honesty."
              runbook_url: "docs/operations/runbooks.md#voting-power-high"
  - name: PeerSlashHeld
    interval: 1m
    input_series:
      - { series: 'palisade_slashing_held{job="palisade",instance="alice"}', values: '0 0 1 1' }
      - { series: 'palisade_validator_held_slash_upal{job="palisade",instance="alice"}', values: '0 0 0 0' }
    alert_rule_test:
      - { eval_time: 1m, alertname: PalisadePeerSlashHeld, exp_alerts: [] }
      - eval_time: 3m
        alertname: PalisadePeerSlashHeld
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Another validator has a held slash"
              impact: "If the engine is at fault, it must be cancelled before the hold ends."
              runbook_url: "docs/operations/runbooks.md#peer-slash-held"
  - name: PeerSlashed
    interval: 1m
    input_series:
      - { series: 'palisade_slashing_slashes_total{job="palisade",instance="alice",offence="double_vote",self="false"}', values: '0 0 1 1' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadePeerSlashed
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "offence": "double_vote", "self": "false"}
            exp_annotations:
              summary: "Another validator was slashed for double_vote"
              impact: "None for this node."
              runbook_url: "docs/operations/runbooks.md#peer-slashed"
  - name: JobsContested
    interval: 1m
    input_series:
      - { series: 'palisade_jobs_total{job="palisade",instance="alice",stage="contested"}', values: '0 0 1 1' }
    alert_rule_test:
      - eval_time: 3m
        alertname: PalisadeJobsContested
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "stage": "contested"}
            exp_annotations:
              summary: "Validators attested different results of a job"
              impact: "A validator is byzantine, or a model gives different results on different hosts."
              runbook_url: "docs/operations/runbooks.md#jobs-contested"
  - name: JobsFailing
    interval: 1m
    input_series:
      - { series: 'palisade_jobs_settled_total{job="palisade",instance="alice",outcome="failed"}', values: '0+1x60' }
      - { series: 'palisade_jobs_settled_total{job="palisade",instance="alice",outcome="settled"}', values: '0+9x60' }
    alert_rule_test:
      - eval_time: 60m
        alertname: PalisadeJobsFailing
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "More than one job in twenty ends without a result"
              impact: "Inputs are missing, runs are aborted, or too few validators are available."
              runbook_url: "docs/operations/runbooks.md#jobs-failing"
  - name: ValidatorSilent
    interval: 1m
    input_series:
      - { series: 'palisade_seats_total{job="palisade",instance="alice",outcome="missed"}', values: '0x20 1x10 2x10 3x20' }
    alert_rule_test:
      - eval_time: 60m
        alertname: PalisadeValidatorSilent
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "outcome": "missed"}
            exp_annotations:
              summary: "Our validator keeps missing seats"
              impact: "Each miss delays a job, and keeps the validator out of first calls until its next report."
              runbook_url: "docs/operations/runbooks.md#validator-silent"
  - name: QueueFull
    interval: 1m
    input_series:
      - { series: 'palisade_jobs_queued{job="palisade",instance="alice",lane="short"}', values: '2000x60' }
      - { series: 'palisade_jobs_queued_max{job="palisade",instance="alice"}', values: '2048x60' }
    alert_rule_test:
      - eval_time: 60m
        alertname: PalisadeQueueFull
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "lane": "short"}
            exp_annotations:
              summary: "The queue of the short lane is nearly full"
              impact: "Jobs without a priority fee wait long, or are refused or displaced."
              runbook_url: "docs/operations/runbooks.md#queue-full"
  - name: PriorityFeeHigh
    interval: 1m
    input_series:
      - { series: 'palisade_jobs_suggested_priority_fee_upal{job="palisade",instance="alice",lane="short"}', values: '2000000x60' }
    alert_rule_test:
      - eval_time: 60m
        alertname: PalisadePriorityFeeHigh
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "lane": "short"}
            exp_annotations:
              summary: "Going first in the short lane costs more than 1 PAL per billion fuel"
              impact: "Clients must outbid others at many times the usual price of a job."
              runbook_url: "docs/operations/runbooks.md#priority-fee-high"
  - name: RegistryFilling
    interval: 1m
    input_series:
      - { series: 'palisade_registry_leased_bytes{job="palisade",instance="alice"}', values: '80x60' }
      - { series: 'palisade_registry_capacity_bytes{job="palisade",instance="alice"}', values: '100x60' }
    alert_rule_test:
      - eval_time: 60m
        alertname: PalisadeRegistryFilling
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "The model registry is more than three quarters full"
              impact: "Rent is over 16 times its base price, which clients refuse by default above 5 PAL."
              runbook_url: "docs/operations/runbooks.md#registry-filling"
  - name: ValidatorUnavailable
    interval: 1m
    input_series:
      - { series: 'palisade_validator_availability{job="palisade",instance="alice",state="drained"}', values: '1x40' }
    alert_rule_test:
      - eval_time: 35m
        alertname: PalisadeValidatorUnavailable
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "state": "drained"}
            exp_annotations:
              summary: "Our validator has been unavailable for half an hour: drained"
              impact: "It votes, but earns nothing from jobs, and the others do its work."
              runbook_url: "docs/operations/runbooks.md#validator-unavailable"
  - name: WorkerDown
    interval: 1m
    input_series:
      - { series: 'up{job="palisade-worker",instance="worker-1"}', values: '0x25' }
      - { series: 'up{job="palisade-worker",instance="worker-2"}', values: '1x25' }
      - { series: 'palisade_worker_ready{job="palisade-worker",instance="worker-2"}', values: '0x25' }
    alert_rule_test:
      - eval_time: 21m
        alertname: PalisadeWorkerDown
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade-worker", "instance": "worker-1"}
            exp_annotations:
              summary: "A worker is down or takes no jobs"
              impact: "The validator has less capacity."
              runbook_url: "docs/operations/runbooks.md#worker-down"
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade-worker", "instance": "worker-2"}
            exp_annotations:
              summary: "A worker is down or takes no jobs"
              impact: "The validator has less capacity."
              runbook_url: "docs/operations/runbooks.md#worker-down"
  - name: WorkerRefused
    interval: 1m
    input_series:
      - { series: 'palisade_pool_refusals_total{job="palisade",instance="alice",reason="other_release"}', values: '0+5x20' }
    alert_rule_test:
      - eval_time: 15m
        alertname: PalisadeWorkerRefused
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "reason": "other_release"}
            exp_annotations:
              summary: "The node keeps refusing a worker: other_release"
              impact: "That worker is misconfigured or faulty."
              runbook_url: "docs/operations/runbooks.md#worker-refused"
  - name: PoolBacklog
    interval: 1m
    input_series:
      - { series: 'palisade_pool_oldest_ticket_seconds{job="palisade",instance="alice"}', values: '90x20' }
    alert_rule_test:
      - eval_time: 16m
        alertname: PalisadePoolBacklog
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Seats wait more than a minute for a worker"
              impact: "Jobs are slow, and late seats are not paid."
              runbook_url: "docs/operations/runbooks.md#pool-backlog"
  - name: PoolRedeliveries
    interval: 1m
    input_series:
      - { series: 'palisade_pool_redeliveries_total{job="palisade",instance="alice"}', values: '0+10x30' }
      - { series: 'palisade_pool_claims_total{job="palisade",instance="alice"}', values: '0+100x30' }
    alert_rule_test:
      - eval_time: 20m
        alertname: PalisadePoolRedeliveries
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "More than one run in twenty is started again"
              impact: "Work is done twice, and a seat is declined after three attempts."
              runbook_url: "docs/operations/runbooks.md#pool-redeliveries"
  - name: PoolCertificateExpiring
    interval: 1m
    input_series:
      - { series: 'palisade_pool_certificate_expiry_timestamp_seconds{job="palisade",instance="alice"}', values: '2500000x15' }
      - { series: 'palisade_worker_certificate_expiry_timestamp_seconds{job="palisade-worker",instance="worker-1"}', values: '2500000x15' }
      - { series: 'palisade_pool_certificate_expiry_timestamp_seconds{job="palisade",instance="bob"}', values: '0x15' }
    alert_rule_test:
      - eval_time: 11m
        alertname: PalisadePoolCertificateExpiring
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "A certificate of the pool expires within 30 days"
              impact: "Once it has expired, its holder cannot connect."
              runbook_url: "docs/operations/runbooks.md#pool-certificate-expiring"
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade-worker", "instance": "worker-1"}
            exp_annotations:
              summary: "A certificate of the pool expires within 30 days"
              impact: "Once it has expired, its holder cannot connect."
              runbook_url: "docs/operations/runbooks.md#pool-certificate-expiring"
  - name: RateLimitSurge
    interval: 1m
    input_series:
      - { series: 'palisade_p2p_rate_limited_total{job="palisade",instance="alice",scope="relayer"}', values: '0+6000x30' }
    alert_rule_test:
      - eval_time: 25m
        alertname: PalisadeRateLimitSurge
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Peers are over their quotas"
              impact: "The node is being flooded; blocks are still finalised."
              runbook_url: "docs/operations/runbooks.md#rate-limit-surge"
  - name: InvalidMessageSurge
    interval: 1m
    input_series:
      - { series: 'palisade_p2p_messages_total{job="palisade",instance="alice",topic="cons",direction="inbound",outcome="malformed"}', values: '0+600x30' }
    alert_rule_test:
      - eval_time: 25m
        alertname: PalisadeInvalidMessageSurge
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Peers send what does not verify"
              impact: "Hostile or broken peers."
              runbook_url: "docs/operations/runbooks.md#invalid-message-surge"
  - name: SandboxKillSurge
    interval: 1m
    input_series:
      - { series: 'palisade_sandbox_executions_total{job="palisade",instance="alice",outcome="wall_timeout"}', values: '0+5x40' }
      - { series: 'palisade_sandbox_executions_total{job="palisade",instance="alice",outcome="exited"}', values: '0+5x40' }
    alert_rule_test:
      - eval_time: 30m
        alertname: PalisadeSandboxKillSurge
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "One job in five is killed"
              impact: "Hostile models, or limits that this host does not reach in time."
              runbook_url: "docs/operations/runbooks.md#sandbox-kill-surge"
  - name: MailboxBacklog
    interval: 1m
    input_series:
      - { series: 'palisade_actor_mailbox_depth{job="palisade",instance="alice",actor="mempool"}', values: '90x10' }
      - { series: 'palisade_actor_mailbox_capacity{job="palisade",instance="alice",actor="mempool"}', values: '100x10' }
    alert_rule_test:
      - eval_time: 5m
        alertname: PalisadeMailboxBacklog
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "actor": "mempool"}
            exp_annotations:
              summary: "The mailbox of mempool is nearly full"
              impact: "A full vital mailbox ends the node (69)."
              runbook_url: "docs/operations/runbooks.md#mailbox-backlog"
  - name: CertificateExpiring
    interval: 1m
    input_series:
      - { series: 'palisade_certificate_expiry_timestamp_seconds{job="palisade",instance="alice",certificate="api"}', values: '1200000x15' }
      - { series: 'palisade_certificate_expiry_timestamp_seconds{job="palisade",instance="alice",certificate="authority"}', values: '1300000x15' }
      - { series: 'palisade_certificate_expiry_timestamp_seconds{job="palisade",instance="alice",certificate="auditor"}', values: '0x15' }
    alert_rule_test:
      - eval_time: 11m
        alertname: PalisadeCertificateExpiring
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "certificate": "api"}
            exp_annotations:
              summary: "The certificate api expires within 14 days"
              impact: "Once it has expired, clients cannot connect to the API."
              runbook_url: "docs/operations/runbooks.md#certificate-expiring"
  - name: FewPeers
    interval: 1m
    input_series:
      - { series: 'palisade_p2p_peers{job="palisade",instance="alice",direction="inbound"}', values: '1x20' }
      - { series: 'palisade_p2p_peers{job="palisade",instance="alice",direction="outbound"}', values: '1x20' }
      - { series: 'palisade_p2p_peers_wanted{job="palisade",instance="alice"}', values: '3x20' }
      - { series: 'palisade_p2p_peers{job="palisade",instance="behind-sentries",direction="outbound"}', values: '2x20' }
      - { series: 'palisade_p2p_peers_wanted{job="palisade",instance="behind-sentries"}', values: '2x20' }
    alert_rule_test:
      - eval_time: 15m
        alertname: PalisadeFewPeers
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Too few peers, or a sentry is not connected"
              impact: "One more loss may cut it off."
              runbook_url: "docs/operations/runbooks.md#few-peers"
  - name: ValidatorLinksUnstable
    interval: 1m
    input_series:
      - { series: 'palisade_p2p_validator_disconnects_total{job="palisade",instance="alice",reason="unstable"}', values: '0+2x20' }
      # Bob sees a rolling restart of a large set, in which some nodes restart twice.
      - { series: 'palisade_p2p_validator_disconnects_total{job="palisade",instance="bob",reason="closed"}', values: '0+3x20' }
      - { series: 'palisade_p2p_validator_disconnects_total{job="palisade",instance="bob",reason="unstable"}', values: '0x11 4x8' }
    alert_rule_test:
      - eval_time: 15m
        alertname: PalisadeValidatorLinksUnstable
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Connections to validators keep breaking"
              impact: "Votes arrive late, and blocks may slow down."
              runbook_url: "docs/operations/runbooks.md#validator-links-unstable"
  - name: ValidatorPenalized
    interval: 1m
    input_series:
      - { series: 'palisade_p2p_validator_penalties_total{job="palisade",instance="alice",reason="bad_signature"}', values: '0x11 1x8' }
      - { series: 'palisade_p2p_validator_penalties_total{job="palisade",instance="bob",reason="bad_signature"}', values: '0x20' }
    alert_rule_test:
      - eval_time: 15m
        alertname: PalisadeValidatorPenalized
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "A validator or sentry sent invalid messages"
              impact: "It is faulty, or runs an incompatible release."
              runbook_url: "docs/operations/runbooks.md#validator-penalized"
  - name: DiskFilling
    interval: 1m
    input_series:
      - { series: 'palisade_storage_disk_free_bytes{job="palisade",instance="alice"}', values: '10x20' }
      - { series: 'palisade_storage_disk_size_bytes{job="palisade",instance="alice"}', values: '100x20' }
    alert_rule_test:
      - eval_time: 15m
        alertname: PalisadeDiskFilling
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Less than 15 % of the disk is free"
              impact: "StorageFull comes next."
              runbook_url: "docs/operations/runbooks.md#disk-filling"
  - name: ModelsMissing
    interval: 1m
    input_series:
      - { series: 'palisade_leased_models{job="palisade",instance="alice",state="missing"}', values: '1x70' }
      - { series: 'palisade_leased_models{job="palisade",instance="bob",state="pending"}', values: '9x70' }
    alert_rule_test:
      - eval_time: 65m
        alertname: PalisadeModelsMissing
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice", "state": "missing"}
            exp_annotations:
              summary: "This validator lacks models that are ready"
              impact: "It is left out of the first calls of their jobs."
              runbook_url: "docs/operations/runbooks.md#models-missing"
  - name: Throttled
    interval: 1m
    input_series:
      - { series: 'palisade_http_throttled_total{job="palisade",instance="alice",route="/v1/tx"}', values: '0+600x30' }
    alert_rule_test:
      - eval_time: 25m
        alertname: PalisadeThrottled
        exp_alerts:
          - exp_labels: {"incident_level": "INC-3", "severity": "ticket", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "The API turns requests away"
              impact: "Clients see 429."
              runbook_url: "docs/operations/runbooks.md#throttled"
  - name: VersionSkew
    interval: 1m
    input_series:
      - { series: 'palisade_build_info{job="palisade",instance="alice",version="0.1.0"}', values: '1x90' }
      - { series: 'palisade_build_info{job="palisade",instance="bob",version="0.2.0"}', values: '1x90' }
    alert_rule_test:
      - eval_time: 80m
        alertname: PalisadeVersionSkew
        exp_alerts:
          - exp_labels: {"incident_level": "INC-4", "severity": "notice"}
            exp_annotations:
              summary: "Nodes run different releases"
              impact: "Fine while rolling out, not for long."
              runbook_url: "docs/operations/runbooks.md#version-skew"
  - name: ClockSkew
    interval: 1m
    input_series:
      - { series: 'palisade_check_ok{job="palisade",instance="alice",scope="votes",check="clock"}', values: '0x10' }
    alert_rule_test:
      - eval_time: 8m
        alertname: PalisadeClockSkew
        exp_alerts:
          - exp_labels: {"incident_level": "INC-4", "severity": "notice", "job": "palisade", "instance": "alice", "scope": "votes", "check": "clock"}
            exp_annotations:
              summary: "The clock is off"
              impact: "Proposals are refused as too early or too late."
              runbook_url: "docs/operations/runbooks.md#clock-skew"
  - name: HistoryIncomplete
    interval: 1m
    input_series:
      - { series: 'palisade_history_tiles_missing{job="palisade",instance="alice"}', values: '3x40' }
      - { series: 'palisade_history_tiles_missing{job="palisade",instance="bob"}', values: '900-10x40' }
    alert_rule_test:
      - eval_time: 40m
        alertname: PalisadeHistoryIncomplete
        exp_alerts:
          - exp_labels: {"incident_level": "INC-4", "severity": "notice", "job": "palisade", "instance": "alice"}
            exp_annotations:
              summary: "Tiles of the history are missing, and no peer supplies them"
              impact: "This node cannot give the paths of some old proofs."
              runbook_url: docs/operations/runbooks.md#history-incomplete
  - name: Watchdog
    interval: 1m
    input_series: []
    alert_rule_test:
      - eval_time: 1m
        alertname: PalisadeWatchdog
        exp_alerts:
          - exp_labels: {"incident_level": "INC-4", "severity": "notice"}
            exp_annotations:
              summary: "Always firing: if it stops, alerting itself is broken"
              impact: "None."
              runbook_url: "docs/operations/runbooks.md#watchdog"
  # A healthy node: nothing fires but the dead man's switch.
  - name: healthy
    interval: 1m
    input_series:
      - { series: 'up{job="palisade",instance="alice"}', values: '1x60' }
      - { series: 'palisade_halted{job="palisade",instance="alice",reason="sign_state"}', values: '0x60' }
      - { series: 'palisade_economy_supply_invariant_ok{job="palisade",instance="alice"}', values: '1x60' }
      - { series: 'palisade_audit_write_failures_total{job="palisade",instance="alice"}', values: '0x60' }
      - { series: 'palisade_audit_gaps{job="palisade",instance="alice"}', values: '1x60' }
      - { series: 'palisade_history_tiles_missing{job="palisade",instance="alice"}', values: '0x60' }
      - { series: 'palisade_consensus_commit_age_seconds{job="palisade",instance="alice"}', values: '2x60' }
      - { series: 'palisade_chain_time_ahead_seconds{job="palisade",instance="alice"}', values: '0x60' }
      - { series: 'palisade_chain_block_time_seconds{job="palisade",instance="alice"}', values: '0.5x60' }
      - { series: 'palisade_slashing_slashes_total{job="palisade",instance="alice",offence="wrong_result",self="true"}', values: '0x60' }
      - { series: 'palisade_slashing_slashes_total{job="palisade",instance="alice",offence="wrong_result",self="false"}', values: '3x60' }
      - { series: 'palisade_check_ok{job="palisade",instance="alice",scope="seats",check="sandbox"}', values: '1x60' }
      - { series: 'palisade_check_ok{job="palisade",instance="alice",scope="votes",check="clock"}', values: '1x60' }
      - { series: 'palisade_validator_state{job="palisade",instance="alice",state="active"}', values: '1x60' }
      - { series: 'palisade_validator_state{job="palisade",instance="alice",state="jailed"}', values: '0x60' }
      - { series: 'palisade_consensus_online_stake_ratio{job="palisade",instance="alice"}', values: '1x60' }
      - { series: 'palisade_staking_stake_upal{job="palisade",instance="alice",state="jailed"}', values: '5x60' }
      - { series: 'palisade_staking_stake_upal{job="palisade",instance="alice",state="active"}', values: '95x60' }
      - { series: 'palisade_check_ok{job="palisade",instance="alice",scope="seats",check="conformance"}', values: '1x60' }
      - { series: 'palisade_validator_held_slash_upal{job="palisade",instance="alice"}', values: '0x60' }
      - { series: 'palisade_seats_contradicted_total{job="palisade",instance="alice"}', values: '1x60' }
      - { series: 'palisade_validator_availability{job="palisade",instance="alice",state="available"}', values: '1x60' }
      - { series: 'palisade_validator_availability{job="palisade",instance="alice",state="silent"}', values: '0x60' }
      - { series: 'palisade_seats_total{job="palisade",instance="alice",outcome="missed"}', values: '0x30 1x30' }
      - { series: 'palisade_jobs_queued{job="palisade",instance="alice",lane="short"}', values: '0x56 2048x3' }
      - { series: 'palisade_jobs_queued_max{job="palisade",instance="alice"}', values: '2048x60' }
      - { series: 'palisade_jobs_suggested_priority_fee_upal{job="palisade",instance="alice",lane="short"}', values: '1000x60' }
      - { series: 'palisade_registry_leased_bytes{job="palisade",instance="alice"}', values: '50x60' }
      - { series: 'palisade_registry_capacity_bytes{job="palisade",instance="alice"}', values: '100x60' }
      - { series: 'palisade_jobs_settled_total{job="palisade",instance="alice",outcome="failed"}', values: '0+1x60' }
      - { series: 'palisade_jobs_settled_total{job="palisade",instance="alice",outcome="settled"}', values: '0+99x60' }
      - { series: 'palisade_jobs_total{job="palisade",instance="alice",stage="contested"}', values: '2x60' }
      - { series: 'palisade_jobs_total{job="palisade",instance="alice",stage="queued"}', values: '0+10x60' }
      - { series: 'palisade_p2p_peers{job="palisade",instance="alice",direction="inbound"}', values: '2x60' }
      - { series: 'palisade_p2p_peers{job="palisade",instance="alice",direction="outbound"}', values: '1x60' }
      - { series: 'palisade_storage_disk_free_bytes{job="palisade",instance="alice"}', values: '50x60' }
      - { series: 'palisade_storage_disk_size_bytes{job="palisade",instance="alice"}', values: '100x60' }
      - { series: 'palisade_http_panics_total{job="palisade",instance="alice"}', values: '0x60' }
      - { series: 'palisade_consensus_missed_signatures_total{job="palisade",instance="alice"}', values: '7x60' }
      - { series: 'palisade_p2p_rate_limited_total{job="palisade",instance="alice",scope="relayer"}', values: '0+60x60' }
      - { series: 'palisade_p2p_messages_total{job="palisade",instance="alice",topic="cons",direction="inbound",outcome="malformed"}', values: '0x60' }
      - { series: 'palisade_p2p_messages_total{job="palisade",instance="alice",topic="cons",direction="inbound",outcome="accepted"}', values: '0+6000x60' }
      - { series: 'palisade_sandbox_executions_total{job="palisade",instance="alice",outcome="wall_timeout"}', values: '0+1x60' }
      - { series: 'palisade_sandbox_executions_total{job="palisade",instance="alice",outcome="exited"}', values: '0+9x60' }
      - { series: 'palisade_actor_mailbox_depth{job="palisade",instance="alice",actor="mempool"}', values: '3x60' }
      - { series: 'palisade_actor_mailbox_capacity{job="palisade",instance="alice",actor="mempool"}', values: '100x60' }
      - { series: 'palisade_http_throttled_total{job="palisade",instance="alice",route="/v1/tx"}', values: '0x60' }
      - { series: 'palisade_build_info{job="palisade",instance="alice",version="0.1.0"}', values: '1x60' }
    alert_rule_test:
      - { eval_time: 60m, alertname: PalisadeHalted, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeSupplyInvariantBroken, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeAuditWriteFailed, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeHistoryIncomplete, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeAuditGap, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeConsensusStalled, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeNodeDown, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeOwnValidatorSlashed, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeSandboxClosed, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeValidatorJailed, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeOnlineStakeLow, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeStakeJailedHigh, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeSlashHeld, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeUpgradeUnprepared, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeJobsPaused, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeNotConforming, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeNoPeers, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeStorageFull, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeHandlersPanic, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeNotEarning, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeMissedSignatures, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeProposalAwaitsVote, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadePeerSlashHeld, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadePeerSlashed, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeJobsContested, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeJobsFailing, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeValidatorSilent, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeQueueFull, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadePriorityFeeHigh, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeRegistryFilling, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeValidatorUnavailable, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeRateLimitSurge, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeInvalidMessageSurge, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeSandboxKillSurge, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeMailboxBacklog, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeFewPeers, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeDiskFilling, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeModelsMissing, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeThrottled, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeVersionSkew, exp_alerts: [] }
      - { eval_time: 60m, alertname: PalisadeClockSkew, exp_alerts: [] }
  - name: a pool whose broker and worker restart once
    interval: 1m
    input_series:
      - { series: 'up{job="palisade",instance="alice"}', values: '1x60' }
      - { series: 'up{job="palisade-worker",instance="worker-1"}', values: '1x20 0x5 1x33' }
      - { series: 'palisade_worker_ready{job="palisade-worker",instance="worker-1"}', values: '1x10 0x15 1x33' }
      - { series: 'palisade_pool_broker_connected{job="palisade",instance="alice"}', values: '1x30 0 1x28' }
      - { series: 'palisade_pool_workers{job="palisade",instance="alice"}', values: '2x30 0 0 2x27' }
      - { series: 'palisade_pool_oldest_ticket_seconds{job="palisade",instance="alice"}', values: '0x30 90 0x28' }
      - { series: 'palisade_pool_claims_total{job="palisade",instance="alice"}', values: '0+1x60' }
      - { series: 'palisade_pool_redeliveries_total{job="palisade",instance="alice"}', values: '0x20 2x39' }
      - { series: 'palisade_pool_refusals_total{job="palisade",instance="alice",reason="other_release"}', values: '0x20 9x39' }
      - { series: 'palisade_pool_certificate_expiry_timestamp_seconds{job="palisade",instance="alice"}', values: '31536000x60' }
      - { series: 'palisade_worker_certificate_expiry_timestamp_seconds{job="palisade-worker",instance="worker-1"}', values: '31536000x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
        eval_time: 60m
        exp_samples: [{ labels: '{alertname="PalisadeWatchdog"}', value: 1 }]
