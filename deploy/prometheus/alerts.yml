# Alerts for Palisade's gateways, nodes and workers: docs/operations/monitoring.md.
# Scrape jobs can have any names. Every node serves the runbooks, so replace the address in the links
# with that of a node which the person on call can reach.
groups:
  - name: palisade-requests
    rules:
      # Requests without a token, or with a mistake, can neither fire this alert nor hide a fault.
      # The threshold applies to all failures together, and each cause then has an alert with its share.
      - alert: PalisadeGatewayFailing
        expr: |
          (increase(palisade_gateway_requests_total{outcome!~"succeeded|invalid|unauthorized"}[15m]) > 0)
          / ignoring(outcome) group_left
          sum without(outcome) (increase(palisade_gateway_requests_total{outcome!~"invalid|unauthorized"}[15m]))
          and ignoring(outcome)
          (sum without(outcome) (increase(palisade_gateway_requests_total{outcome!~"succeeded|invalid|unauthorized"}[15m])) > 2.5)
          / sum without(outcome) (increase(palisade_gateway_requests_total{outcome!~"invalid|unauthorized"}[15m]))
          > 0.05
        for: 5m
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: Callers of a gateway get no answer.
          description: "{{ $value | humanizePercentage }} of the {{ $labels.route }} requests to {{ $labels.instance }} end as {{ $labels.outcome }}."
          runbook_url: http://127.0.0.1:8645/runbooks#gateway-failing
      - alert: PalisadeGatewaySlow
        expr: histogram_quantile(0.9, rate(palisade_gateway_request_duration_seconds_bucket[10m])) > 60
        for: 15m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: Callers of a gateway wait more than a minute.
          description: >-
            A tenth of the {{ $labels.route }} requests to {{ $labels.instance }} take over a minute.
            {{- range printf "topk(1, rate(palisade_gateway_phase_seconds_sum{job=%q,instance=%q}[10m]) > 0)" $labels.job $labels.instance | query }}
            The gateway's longest phase is {{ .Labels.phase }}.{{ end }}
          runbook_url: http://127.0.0.1:8645/runbooks#gateway-slow
      # A target that is down has no metrics, so its earlier ones say which program it is.
      - alert: PalisadeGatewayDown
        expr: up == 0 and on(job, instance) last_over_time(palisade_build_info{program="gateway"}[3d])
        for: 3m
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: A gateway does not answer.
          description: "Prometheus cannot scrape the gateway {{ $labels.instance }}."
          runbook_url: http://127.0.0.1:8645/runbooks#gateway-down
      - alert: PalisadeGatewayDatabaseDown
        expr: palisade_gateway_database_up == 0
        for: 1m
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: A gateway cannot write to its database.
          description: "{{ $labels.instance }} refuses all requests, because it could not record them."
          runbook_url: http://127.0.0.1:8645/runbooks#gateway-database-down
      - alert: PalisadeGatewayExpiryOverdue
        expr: sum without (kind) (palisade_gateway_overdue) > 0
        for: 15m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A gateway keeps data whose period has ended by its clock.
          description: "The database of {{ $labels.instance }} has {{ $value }} overdue records, calls or addresses. Their chain is silent, or the host's clock is ahead."
          runbook_url: http://127.0.0.1:8645/runbooks#gateway-expiry-overdue
      # A gateway that starts with earlier ones has no increase, so each is reported once.
      - alert: PalisadeGatewayWalletShared
        expr: delta(palisade_gateway_foreign_nonces[1h]) > 0
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A gateway's wallet has paid without its database.
          description: "The wallet of {{ $labels.instance }} has sent transactions that its database did not issue. Their decisions are not recorded there."
          runbook_url: http://127.0.0.1:8645/runbooks#gateway-wallet-shared
      - alert: PalisadeGatewayNearDailyLimit
        expr: palisade_gateway_spent_today_upal / palisade_gateway_daily_limit_upal > 0.8
        for: 5m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A gateway has spent most of its daily limit.
          description: "{{ $labels.instance }} has spent {{ $value | humanizePercentage }} of its --daily-limit, at which it refuses requests until midnight UTC."
          runbook_url: http://127.0.0.1:8645/runbooks#gateway-near-daily-limit
      - alert: PalisadeGatewayBalanceLow
        expr: palisade_gateway_balance_upal <= 3 * max_over_time(palisade_gateway_spent_today_upal[1d])
        for: 15m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A gateway's account is running out of money.
          description: "At its recent spending, the balance of {{ $labels.instance }} lasts three days at most."
          runbook_url: http://127.0.0.1:8645/runbooks#gateway-balance-low
      # The first rate is the mean spending of the last seven whole days, which a top-up does not change. The
      # subquery runs at each midnight UTC, and leaves out the day's first hour, in which the gauge is reset.
      # The second rate notices a new steady load sooner: it is the least that the balance has lost in any
      # six hours of the last day. One transfer changes only six of these samples.
      - alert: PalisadeGatewayRunningDry
        expr: |
          palisade_gateway_balance_upal
          / (avg_over_time(max_over_time(palisade_gateway_spent_today_upal[23h])[7d:1d]) > 0)
          < 30
          or
          palisade_gateway_balance_upal
          / (4 * min_over_time(((palisade_gateway_balance_upal offset 6h >= 0) - (palisade_gateway_balance_upal >= 0))[18h:1h]) > 0)
          < 30
          and count_over_time(((palisade_gateway_balance_upal offset 6h >= 0) - (palisade_gateway_balance_upal >= 0))[18h:1h]) >= 12
        for: 1h
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A gateway's wallet will be empty within a month.
          description: "At its present rate, the balance of {{ $labels.instance }} lasts {{ $value | printf \"%.0f\" }} more days. A grant needs a vote, so ask for it now."
          runbook_url: http://127.0.0.1:8645/runbooks#gateway-running-dry
      # Any client can make its own jobs fail, so this pages nobody. Clients raise low limits by themselves.
      - alert: PalisadeJobsFailing
        expr: |
          (increase(palisade_jobs_finished_total{status="failed",reason!~"cancelled|limits_too_low|fuel_exhausted"}[1h]) > 0)
          / ignoring(status, reason) group_left
          sum without(status, reason) (increase(palisade_jobs_finished_total[1h]))
          and ignoring(status, reason)
          (sum without(status, reason) (increase(palisade_jobs_finished_total{status="failed",reason!~"cancelled|limits_too_low|fuel_exhausted"}[1h])) > 2.5)
          / sum without(status, reason) (increase(palisade_jobs_finished_total[1h]))
          > 0.05
        for: 5m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: Jobs are failing.
          description: "{{ $value | humanizePercentage }} of the chain's jobs in the last hour have failed with {{ $labels.reason }}."
          runbook_url: http://127.0.0.1:8645/runbooks#jobs-failing
      - alert: PalisadeQueueFull
        expr: avg_over_time(palisade_jobs_queued[10m]) / ignoring(lane) group_left palisade_jobs_queued_max > 0.9
        for: 5m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: The chain's queue of jobs is nearly full.
          description: "In the {{ $labels.lane }} lane, jobs without a priority fee wait long or are refused."
          runbook_url: http://127.0.0.1:8645/runbooks#queue-full
  - name: palisade-node
    rules:
      - alert: PalisadeHalted
        expr: max_over_time(palisade_halted{reason!="upgrade"}[1h]) > 0
        labels: { severity: critical, incident_level: INC-1 }
        annotations:
          summary: A node has halted.
          description: "{{ $labels.instance }} has halted ({{ $labels.reason }}). Run palisade status on its host, and never delete or restore its sign-state."
          runbook_url: http://127.0.0.1:8645/runbooks#halted
      - alert: PalisadeAuditGap
        expr: palisade_audit_gaps > min_over_time(palisade_audit_gaps[1d])
        labels: { severity: critical, incident_level: INC-1 }
        annotations:
          summary: An audit log lacks records that were anchored on the chain.
          description: "Somebody may have removed their traces from {{ $labels.instance }}."
          runbook_url: http://127.0.0.1:8645/runbooks#audit-gap
      - alert: PalisadeNodeDown
        expr: |
          up == 0 and on(job, instance) last_over_time(palisade_build_info{program="node"}[3d])
          unless on(job, instance) last_over_time(palisade_validator_left[3d]) == 1
        for: 3m
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: A node does not answer.
          description: "Prometheus cannot scrape {{ $labels.instance }}. Run palisade status on its host before you restart it."
          runbook_url: http://127.0.0.1:8645/runbooks#node-down
      - alert: PalisadeNodeCannotWork
        expr: |
          palisade_check_ok{check=~"peers|chain_time|jail|sandbox|conformance|broker|workers|disk"} == 0
          unless on(job, instance) palisade_validator_left == 1
        for: 2m
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: A node cannot vote or cannot run jobs.
          description: "The check {{ $labels.check }} fails on {{ $labels.instance }}. palisade status --why prints the fix."
          runbook_url: http://127.0.0.1:8645/runbooks#node-cannot-work
      - alert: PalisadeSignerFailing
        expr: |
          palisade_remote_signer_up == 0
          unless on(job, instance) palisade_validator_left == 1
        for: 1m
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: A remote signer refuses, or cannot be reached.
          description: "{{ $labels.instance }} does not vote. palisade status --signer names the cause."
          runbook_url: http://127.0.0.1:8645/runbooks#signer-failing
      - alert: PalisadeSlashHeld
        expr: palisade_validator_held_slash_upal > 0 or increase(palisade_seats_contradicted_total[10m]) > 0
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: Our validator is about to be slashed.
          description: "{{ $labels.instance }} has attested a wrong or copied result, or has signed twice. It loses stake when the hold ends."
          runbook_url: http://127.0.0.1:8645/runbooks#slash-held
      - alert: PalisadeUpgradeUnprepared
        expr: |
          palisade_upgrade_unprepared == 1
          unless on(job, instance) palisade_validator_left == 1
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: An upgrade has passed, and a node is not prepared.
          description: "{{ $labels.instance }} stops when the upgrade begins, unless you run palisade node upgrade."
          runbook_url: http://127.0.0.1:8645/runbooks#upgrade-unprepared
      # A firm that has left is paged only about its stake, which can still be slashed. This alert replaces
      # the others, and is not left out itself, because a thief of the operator key can make a validator leave.
      - alert: PalisadeValidatorLeft
        expr: palisade_validator_left == 1
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: Our validator has left, or was removed.
          description: "If that was meant, stop {{ $labels.instance }} and remove it from Prometheus. palisade status says what has happened."
          runbook_url: http://127.0.0.1:8645/runbooks#validator-left
      # The checks that have no alert of their own, unless a more urgent one explains them. A held slash
      # explains no other check, because the validator keeps working.
      - alert: PalisadeCheckFailing
        expr: |
          palisade_check_ok{check!~"held_slash|validators|jobs|model_files"} == 0
          unless (palisade_check_ok{check="attested"} and on(job, instance) palisade_pool_worker_healthy == 0)
          unless ignoring(scope, check)
          palisade_check_ok{check=~"peers|chain_time|jail|sandbox|conformance|broker|workers|disk|signer"} == 0
          unless on(job, instance) palisade_validator_left == 1
        for: 15m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A health check of a node keeps failing.
          description: "The check {{ $labels.check }} fails on {{ $labels.instance }}. palisade status --why prints the fix."
          runbook_url: http://127.0.0.1:8645/runbooks#check-failing
      - alert: PalisadeValidatorMissingSeats
        expr: |
          (sum without(outcome) (increase(palisade_seats_total{outcome=~"late|missed"}[30m])) > 2.5)
          / sum without(outcome) (increase(palisade_seats_total[30m]))
          > 0.1
        for: 5m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: Our validator loses the pay of its seats.
          description: "{{ $labels.instance }} has answered {{ $value | humanizePercentage }} of its seats too late or not at all."
          runbook_url: http://127.0.0.1:8645/runbooks#validator-missing-seats
      - alert: PalisadeModelsMissing
        expr: palisade_registered_models{state="missing"} > 0
        for: 1h
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: Our validator lacks models that the others have.
          description: "{{ $labels.instance }} lacks {{ $value }} models, and is not called first for their jobs."
          runbook_url: http://127.0.0.1:8645/runbooks#models-missing
      - alert: PalisadeDiskFilling
        expr: palisade_storage_disk_free_bytes / palisade_storage_disk_size_bytes < 0.15
        for: 10m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A node's disk is filling up.
          description: "{{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free."
          runbook_url: http://127.0.0.1:8645/runbooks#disk-filling
      - alert: PalisadeCertificateExpiring
        expr: |
          (
            palisade_certificate_expiry_timestamp_seconds > 0
            or palisade_pool_certificate_expiry_timestamp_seconds > 0
            or palisade_worker_certificate_expiry_timestamp_seconds > 0
          ) - time() < 14 * 86400
        for: 10m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A certificate expires within 14 days.
          description: "The {{ or $labels.certificate \"pool\" }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook_url: http://127.0.0.1:8645/runbooks#certificate-expiring
      - alert: PalisadeHistoryIncomplete
        expr: palisade_history_tiles_missing > 0 and delta(palisade_history_tiles_missing[10m]) >= 0
        for: 30m
        labels: { severity: info, incident_level: INC-4 }
        annotations:
          summary: Parts of the history are missing, and no peer supplies them.
          description: "{{ $labels.instance }} cannot give the paths of some old proofs."
          runbook_url: http://127.0.0.1:8645/runbooks#history-incomplete
      - alert: PalisadeStatementsMissing
        expr: palisade_history_statement_gap_blocks > 0 and delta(palisade_history_statement_gap_blocks[10m]) >= 0
        for: 30m
        labels: { severity: info, incident_level: INC-4 }
        annotations:
          summary: Statements that audits need are missing, and no peer supplies them.
          description: "{{ $labels.instance }} cannot serve an audit of a period that includes the gap."
          runbook_url: http://127.0.0.1:8645/runbooks#statements-missing
      # Weekly backups do not fire this, and neither does a node that never had one, such as that of a testnet.
      - alert: PalisadeBackupStale
        expr: time() - (palisade_backup_timestamp_seconds > 0) > 8 * 86400
        for: 1h
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A node's backups have stopped.
          description: "The last backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} old."
          runbook_url: http://127.0.0.1:8645/runbooks#backup-stale
  - name: palisade-workers
    rules:
      - alert: PalisadeWorkerMissingSeats
        expr: palisade_pool_worker_healthy == 0
        for: 5m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A worker does not finish its seats in time.
          description: "The worker {{ $labels.worker }} of {{ $labels.instance }} has attested too few of its last 20 seats."
          runbook_url: http://127.0.0.1:8645/runbooks#worker-missing-seats
      - alert: PalisadeWorkerCacheFull
        expr: palisade_worker_missing_models{reason!="downloading"} > 0
        for: 10m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A worker has no space for some models.
          description: "{{ $labels.instance }} lacks {{ $value }} models. The limit is its {{ $labels.reason }}."
          runbook_url: http://127.0.0.1:8645/runbooks#worker-cache-full
      - alert: PalisadeWorkerDown
        expr: |
          (up == 0 and on(job, instance) last_over_time(palisade_build_info{program="worker"}[3d]))
          or (palisade_worker_ready == 0 unless ignoring(reason) palisade_worker_missing_models{reason!="downloading"} > 0)
        for: 30m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A worker is down or not ready.
          description: "{{ $labels.instance }} has not been ready for half an hour. Its /readyz or its log says why."
          runbook_url: http://127.0.0.1:8645/runbooks#worker-down
      - alert: PalisadeWorkerRefused
        expr: increase(palisade_pool_refusals_total[5m]) > 0
        for: 10m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A node keeps refusing a worker.
          description: "{{ $labels.instance }} refuses a worker: {{ $labels.reason }}. palisade status --why names it."
          runbook_url: http://127.0.0.1:8645/runbooks#worker-refused
  - name: palisade-chain
    rules:
      - alert: PalisadeSupplyInvariantBroken
        expr: palisade_economy_supply_invariant_ok == 0
        labels: { severity: critical, incident_level: INC-1 }
        annotations:
          summary: The ledger's funds do not add up to the supply.
          description: "On {{ $labels.instance }}, money has appeared or vanished. No balance can be trusted."
          runbook_url: http://127.0.0.1:8645/runbooks#supply-invariant-broken
      - alert: PalisadeConsensusStalled
        expr: |
          palisade_consensus_commit_age_seconds > clamp_min(20 * palisade_chain_block_time_seconds, 60)
          unless on(job, instance) palisade_validator_left == 1
        for: 1m
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: No blocks are committed.
          description: "{{ $labels.instance }} has had no block for {{ $value | humanizeDuration }}. No job starts or ends."
          runbook_url: http://127.0.0.1:8645/runbooks#consensus-stalled
      # The node has waited for the vote already, and knows which absences matter. A node that has just
      # started lacks links, so that must have been so half a minute ago too.
      - alert: PalisadeValidatorMissing
        expr: |
          (
            palisade_validator_missing{reason="not_voting",impact!="none"} == 1
            or (palisade_validator_missing{impact!="none"} == 1 and palisade_validator_missing offset 30s == 1)
          )
          unless on(job, instance) palisade_validator_left == 1
        labels:
          severity: '{{ if eq $labels.impact "chain_weakened" "node_at_risk" }}warning{{ else }}critical{{ end }}'
          incident_level: '{{ if eq $labels.impact "chain_weakened" "node_at_risk" }}INC-3{{ else }}INC-2{{ end }}'
        annotations:
          summary: >-
            {{ $labels.name }} {{ if eq $labels.reason "not_voting" }}does not vote{{ else }}cannot be reached from here{{ end }}.
          description: >-
            {{ $labels.name }} {{ if eq $labels.reason "not_voting" }}does not vote{{ else }}cannot be reached from here{{ end }}
            {{- if eq $labels.impact "chain_at_risk" }}; one more loss stops the chain
            {{- else if eq $labels.impact "chain_stopped" }}; the chain has stopped
            {{- else if eq $labels.impact "node_at_risk" }}; one more loss may cut this node off
            {{- else if eq $labels.impact "node_cut_off" }}; this node is cut off
            {{- end }}. Seen by {{ $labels.instance }}.
          runbook_url: http://127.0.0.1:8645/runbooks#validator-missing
      # The node applies the chain's own threshold. One that is not in sync knows only an old state.
      - alert: PalisadeJobsCannotRun
        expr: |
          palisade_jobs_available_stake_ratio
          and palisade_jobs_can_run == 0
          unless ignoring(scope, check) palisade_check_ok{check="sync"} == 0
          unless on(job, instance) palisade_validator_left == 1
        for: 5m
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: Too few validators can run jobs.
          description: "{{ $value | humanizePercentage }} of the voting power is available for jobs, which is too little for a result. palisade chain validators shows who is missing."
          runbook_url: http://127.0.0.1:8645/runbooks#jobs-cannot-run
      # The series of new sides begins at 1, which increase() does not see. It is not new if it was only
      # missing an hour ago because the scrape failed.
      - alert: PalisadeJobDisagreement
        expr: |
          (
            increase(palisade_job_disagreements_total[1h]) > 0
            or (
              palisade_job_disagreements_total > 0
              unless palisade_job_disagreements_total offset 1h
              unless on(job, instance) up offset 1h == 0
            )
          )
          unless on(job, instance) palisade_validator_left == 1
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: Validators have attested different results, and none became final.
          description: "A job has ended in a disagreement: {{ $labels.sides }}. Nobody is slashed for it. The log event job_disagreed of {{ $labels.instance }} names the job."
          runbook_url: http://127.0.0.1:8645/runbooks#job-disagreement
      - alert: PalisadeJobsPaused
        expr: |
          palisade_governance_paused == 1
          unless on(job, instance) palisade_validator_left == 1
        labels: { severity: critical, incident_level: INC-2 }
        annotations:
          summary: New jobs are paused.
          description: "The guardian or the validators suspect an incident. palisade gov show prints until when."
          runbook_url: http://127.0.0.1:8645/runbooks#jobs-paused
      - alert: PalisadePeerSlashHeld
        expr: palisade_slashing_held > 0 unless palisade_validator_held_slash_upal > 0
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: Another validator is about to be slashed.
          description: "If the engine is at fault, the slash must be cancelled before its hold ends."
          runbook_url: http://127.0.0.1:8645/runbooks#peer-slash-held
      # Nodes ban other peers by themselves, but never these.
      - alert: PalisadeValidatorPenalized
        expr: increase(palisade_p2p_validator_penalties_total[10m]) > 0
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: A validator or sentry has sent invalid messages.
          description: "The log event validator_at_fault of {{ $labels.instance }} names the sender and the message that failed the check {{ $labels.reason }}."
          runbook_url: http://127.0.0.1:8645/runbooks#validator-penalized
      - alert: PalisadeProposalAwaitsVote
        expr: palisade_governance_proposals_to_vote > 0
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: An open proposal lacks our vote.
          description: "palisade status on {{ $labels.instance }} names it."
          runbook_url: http://127.0.0.1:8645/runbooks#proposal-awaits-vote
      - alert: PalisadeVotingPowerHigh
        expr: palisade_staking_largest_power_ratio > 1 / 3
        for: 5m
        labels: { severity: warning, incident_level: INC-3 }
        annotations:
          summary: One validator has more than a third of the voting power.
          description: "With {{ $value | humanizePercentage }} it can stop the chain, and blocks depend on its honesty."
          runbook_url: http://127.0.0.1:8645/runbooks#voting-power-high
