# promtool test rules deploy/prometheus/alerts_test.yml
# Each case lists all that fires. An instance with another name than `a` is a near miss.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: GatewayFailing
    interval: 1m
    input_series:
      - { series: 'palisade_gateway_requests_total{instance="a",route="chat",outcome="abandoned"}', values: 0+1x40 }
      - { series: 'palisade_gateway_requests_total{instance="a",route="chat",outcome="succeeded"}', values: 0+9x40 }
      - { series: 'palisade_gateway_requests_total{instance="a",route="chat",outcome="unauthorized"}', values: 0+900x40 }
      - { series: 'palisade_gateway_requests_total{instance="a",route="chat",outcome="invalid"}', values: 0+900x40 }
      - { series: 'palisade_gateway_requests_total{route="chat",outcome="internal",instance="once"}', values: 0x30 1x10 }
      - { series: 'palisade_gateway_requests_total{route="chat",outcome="internal",instance="rarely"}', values: 0+1x40 }
      - { series: 'palisade_gateway_requests_total{route="chat",outcome="succeeded",instance="rarely"}', values: 0+99x40 }
    promql_expr_test:
      - expr: &firing sum without(alertstate, severity, incident_level) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeGatewayFailing",instance="a",route="chat",outcome="abandoned"}', value: 1 }
    alert_rule_test:
      - alertname: PalisadeGatewayFailing
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: critical, incident_level: INC-2, instance: "a", route: "chat", outcome: "abandoned" }
            exp_annotations:
              summary: Callers of a gateway get no answer.
              description: "10% of the chat requests to a end as abandoned."
              runbook_url: http://127.0.0.1:8645/runbooks#gateway-failing
  - name: GatewaySlow
    interval: 1m
    input_series:
      - { series: 'palisade_gateway_request_duration_seconds_bucket{instance="a",route="chat",le="60"}', values: 0+8x40 }
      - { series: 'palisade_gateway_request_duration_seconds_bucket{instance="a",route="chat",le="120"}', values: 0+10x40 }
      - { series: 'palisade_gateway_request_duration_seconds_bucket{instance="a",route="chat",le="+Inf"}', values: 0+10x40 }
      - { series: 'palisade_gateway_phase_seconds_sum{instance="a",phase="download"}', values: 0+150x40 }
      - { series: 'palisade_gateway_phase_seconds_sum{instance="a",phase="run"}', values: 0+9x40 }
      - { series: 'palisade_gateway_request_duration_seconds_bucket{route="chat",le="60",instance="rarely"}', values: 0+19x40 }
      - { series: 'palisade_gateway_request_duration_seconds_bucket{route="chat",le="120",instance="rarely"}', values: 0+20x40 }
      - { series: 'palisade_gateway_request_duration_seconds_bucket{route="chat",le="+Inf",instance="rarely"}', values: 0+20x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeGatewaySlow",instance="a",route="chat"}', value: 1 }
    alert_rule_test:
      - alertname: PalisadeGatewaySlow
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, incident_level: INC-3, instance: "a", route: "chat" }
            exp_annotations:
              summary: Callers of a gateway wait more than a minute.
              description: "A tenth of the chat requests to a take over a minute. The gateway's longest phase is download."
              runbook_url: http://127.0.0.1:8645/runbooks#gateway-slow
  - name: GatewayDown
    interval: 1m
    input_series:
      - { series: 'up{instance="a"}', values: 1 0x40 }
      - { series: 'palisade_build_info{instance="a",program="gateway"}', values: 1 stale }
      - { series: 'up{instance="not-palisade"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeGatewayDown",instance="a"}', value: 1 }
  - name: GatewayDatabaseDown
    interval: 1m
    input_series:
      - { series: 'palisade_gateway_database_up{instance="a"}', values: 1x36 0x3 }
      - { series: 'palisade_gateway_database_up{instance="restarting"}', values: 1x39 0 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeGatewayDatabaseDown",instance="a"}', value: 1 }
  - name: GatewayExpiryOverdue
    interval: 1m
    input_series:
      - { series: 'palisade_gateway_overdue{instance="a",kind="records"}', values: 0x20 500x19 }
      - { series: 'palisade_gateway_overdue{instance="a",kind="calls"}', values: 0x20 3x19 }
      - { series: 'palisade_gateway_overdue{instance="briefly-ahead",kind="records"}', values: 0x38 500 500 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeGatewayExpiryOverdue",instance="a"}', value: 1 }
  - name: GatewayWalletShared
    interval: 1m
    input_series:
      - { series: 'palisade_gateway_foreign_nonces{instance="a"}', values: 0x30 1x9 }
      - { series: 'palisade_gateway_foreign_nonces{instance="long-ago"}', values: 3x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeGatewayWalletShared",instance="a"}', value: 1 }
  - name: GatewayNearDailyLimit
    interval: 1m
    input_series:
      - { series: 'palisade_gateway_spent_today_upal{instance="a"}', values: 81x40 }
      - { series: 'palisade_gateway_daily_limit_upal{instance="a"}', values: 100x40 }
      - { series: 'palisade_gateway_spent_today_upal{instance="briefly-locked"}', values: 10x38 95 95 }
      - { series: 'palisade_gateway_daily_limit_upal{instance="briefly-locked"}', values: 100x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeGatewayNearDailyLimit",instance="a"}', value: 1 }
  - name: GatewayBalanceLow
    interval: 1m
    input_series:
      - { series: 'palisade_gateway_balance_upal{instance="a"}', values: 250x40 }
      - { series: 'palisade_gateway_spent_today_upal{instance="a"}', values: 100x5 0x35 }
      - { series: 'palisade_gateway_balance_upal{instance="rich"}', values: 350x40 }
      - { series: 'palisade_gateway_spent_today_upal{instance="rich"}', values: 100x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeGatewayBalanceLow",instance="a"}', value: 1 }
  - name: JobsFailing
    interval: 1m
    input_series:
      - { series: 'palisade_jobs_finished_total{instance="a",status="failed",reason="requests_failed"}', values: 0+1x40 }
      - { series: 'palisade_jobs_finished_total{instance="a",status="failed",reason="cancelled"}', values: 0+4x40 }
      - { series: 'palisade_jobs_finished_total{instance="a",status="succeeded"}', values: 0+5x40 }
      - { series: 'palisade_jobs_finished_total{status="failed",reason="expired",instance="once"}', values: 0x20 1x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeJobsFailing",instance="a",status="failed",reason="requests_failed"}', value: 1 }
  - name: QueueFull
    interval: 1m
    input_series:
      - { series: 'palisade_jobs_queued{instance="a",lane="short"}', values: 2000x40 }
      - { series: 'palisade_jobs_queued{instance="a",lane="long"}', values: 0x36 2048x3 }
      - { series: 'palisade_jobs_queued_max{instance="a"}', values: 2048x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeQueueFull",instance="a",lane="short"}', value: 1 }
  - name: Halted
    interval: 1m
    input_series:
      - { series: 'palisade_halted{instance="a",reason="sign_state"}', values: 0 1 stale }
      - { series: 'palisade_halted{instance="upgraded",reason="upgrade"}', values: 0 1 stale }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeHalted",instance="a",reason="sign_state"}', value: 1 }
  - name: AuditGap
    interval: 1m
    input_series:
      - { series: 'palisade_audit_gaps{instance="a"}', values: 0 1x40 }
      - { series: 'palisade_audit_gaps{instance="old-gap"}', values: 1x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeAuditGap",instance="a"}', value: 1 }
  - name: NodeDown
    interval: 1m
    input_series:
      - { series: 'up{instance="a"}', values: 1 0x40 }
      - { series: 'palisade_build_info{instance="a",program="node"}', values: 1 stale }
      - { series: 'up{instance="not-palisade"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeNodeDown",instance="a"}', value: 1 }
  - name: NodeCannotWork
    interval: 1m
    input_series:
      - { series: 'palisade_check_ok{instance="a",check="broker"}', values: 0x40 }
      - { series: 'palisade_check_ok{instance="a",check="available"}', values: 0x40 }
      - { series: 'palisade_check_ok{instance="restarted",check="workers"}', values: 1x38 0 0 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeNodeCannotWork",instance="a",check="broker"}', value: 1 }
  - name: ValidatorLeft
    interval: 1m
    input_series:
      - { series: 'palisade_validator_left{instance="a"}', values: 1x40 }
      - { series: 'palisade_check_ok{instance="a",check="peers"}', values: 0x40 }
      - { series: 'palisade_remote_signer_up{instance="a"}', values: 0x40 }
      - { series: 'palisade_upgrade_unprepared{instance="a"}', values: 1x40 }
      - { series: 'palisade_consensus_commit_age_seconds{instance="a"}', values: 0+60x40 }
      - { series: 'palisade_chain_block_time_seconds{instance="a"}', values: 1x40 }
      - { series: 'palisade_validator_missing{instance="a",reason="not_voting",impact="chain_stopped"}', values: 1x40 }
      - { series: 'palisade_jobs_available_stake_ratio{instance="a"}', values: 0x40 }
      - { series: 'palisade_jobs_can_run{instance="a"}', values: 0x40 }
      - { series: 'palisade_job_disagreements_total{instance="a"}', values: 0+1x40 }
      - { series: 'palisade_governance_paused{instance="a"}', values: 1x40 }
      - { series: 'palisade_validator_left{instance="slashed"}', values: 1x40 }
      - { series: 'palisade_check_ok{instance="slashed",check="stake"}', values: 0x40 }
      - { series: 'palisade_validator_held_slash_upal{instance="slashed"}', values: 500x40 }
      - { series: 'palisade_validator_left{instance="stopped"}', values: 0x5 1x5 stale }
      - { series: 'palisade_build_info{instance="stopped",program="node"}', values: 1x11 stale }
      - { series: 'up{instance="stopped"}', values: 1x11 0x28 }
      - { series: 'palisade_validator_left{instance="back"}', values: 1x5 0x34 }
      - { series: 'palisade_check_ok{instance="back",check="peers"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeValidatorLeft",instance="a"}', value: 1 }
          - { labels: '{alertname="PalisadeValidatorLeft",instance="slashed"}', value: 1 }
          - { labels: '{alertname="PalisadeSlashHeld",instance="slashed"}', value: 1 }
          - { labels: '{alertname="PalisadeNodeCannotWork",instance="back",check="peers"}', value: 1 }
  - name: SignerFailing
    interval: 1m
    input_series:
      - { series: 'palisade_remote_signer_up{instance="a"}', values: 0x40 }
      - { series: 'palisade_check_ok{instance="a",check="signer"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeSignerFailing",instance="a"}', value: 1 }
  - name: SlashHeld
    interval: 1m
    input_series:
      - { series: 'palisade_validator_held_slash_upal{instance="a"}', values: 500x40 }
      - { series: 'palisade_slashing_held{instance="a"}', values: 1x40 }
      - { series: 'palisade_check_ok{instance="a",check="held_slash"}', values: 0x40 }
      - { series: 'palisade_check_ok{instance="a",check="clock"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeSlashHeld",instance="a"}', value: 1 }
          - { labels: '{alertname="PalisadeCheckFailing",instance="a",check="clock"}', value: 1 }
  - name: UpgradeUnprepared
    interval: 1m
    input_series:
      - { series: 'palisade_upgrade_unprepared{instance="a"}', values: 1x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeUpgradeUnprepared",instance="a"}', value: 1 }
  - name: CheckFailing
    interval: 1m
    input_series:
      - { series: 'palisade_check_ok{instance="a",check="clock"}', values: 0x40 }
      - { series: 'palisade_check_ok{instance="a",check="peers"}', values: 1x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeCheckFailing",instance="a",check="clock"}', value: 1 }
  - name: ValidatorMissingSeats
    interval: 1m
    input_series:
      - { series: 'palisade_seats_total{instance="a",outcome="late"}', values: 0+2x40 }
      - { series: 'palisade_seats_total{instance="a",outcome="attested"}', values: 0+8x40 }
      - { series: 'palisade_seats_total{outcome="missed",instance="rarely"}', values: 0+1x40 }
      - { series: 'palisade_seats_total{outcome="attested",instance="rarely"}', values: 0+99x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeValidatorMissingSeats",instance="a"}', value: 1 }
  - name: ModelsMissing
    interval: 1m
    input_series:
      - { series: 'palisade_registered_models{instance="a",state="missing"}', values: 1x70 }
      - { series: 'palisade_registered_models{instance="a",state="pending"}', values: 9x70 }
    promql_expr_test:
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="PalisadeModelsMissing",instance="a",state="missing"}', value: 1 }
  - name: a lost sentry
    interval: 1m
    input_series:
      - { series: 'palisade_check_ok{instance="a",check="sentries"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeCheckFailing",instance="a",check="sentries"}', value: 1 }
  - name: DiskFilling
    interval: 1m
    input_series:
      - { series: 'palisade_storage_disk_free_bytes{instance="a"}', values: 10x40 }
      - { series: 'palisade_storage_disk_size_bytes{instance="a"}', values: 100x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeDiskFilling",instance="a"}', value: 1 }
  - name: CertificateExpiring
    interval: 1m
    input_series:
      - { series: 'palisade_certificate_expiry_timestamp_seconds{instance="a",certificate="api"}', values: 1200000x40 }
      - { series: 'palisade_certificate_expiry_timestamp_seconds{instance="a",certificate="authority"}', values: 1300000x40 }
      - { series: 'palisade_certificate_expiry_timestamp_seconds{instance="a",certificate="auditor"}', values: 0x40 }
      - { series: 'palisade_pool_certificate_expiry_timestamp_seconds{instance="a"}', values: 1200000x40 }
      - { series: 'palisade_worker_certificate_expiry_timestamp_seconds{instance="a",job="worker"}', values: 1200000x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeCertificateExpiring",instance="a",certificate="api"}', value: 1 }
          - { labels: '{alertname="PalisadeCertificateExpiring",instance="a"}', value: 1 }
          - { labels: '{alertname="PalisadeCertificateExpiring",instance="a",job="worker"}', value: 1 }
  - name: HistoryIncomplete
    interval: 1m
    input_series:
      - { series: 'palisade_history_tiles_missing{instance="a"}', values: 3x40 }
      - { series: 'palisade_history_tiles_missing{instance="fetching"}', values: 900-10x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeHistoryIncomplete",instance="a"}', value: 1 }
  - name: StatementsMissing
    interval: 1m
    input_series:
      - { series: 'palisade_history_statement_gap_blocks{instance="a"}', values: 900x40 }
      - { series: 'palisade_history_statement_gap_blocks{instance="filled"}', values: 900x35 0x5 }
      - { series: 'palisade_history_statement_gap_blocks{instance="fetching"}', values: 900-10x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeStatementsMissing",instance="a"}', value: 1 }
  - name: Causes that exceed the threshold only together
    interval: 1m
    input_series:
      - { series: 'palisade_gateway_requests_total{outcome="succeeded"}', values: 0+92x40 }
      - { series: 'palisade_gateway_requests_total{outcome="abandoned"}', values: 0+4x40 }
      - { series: 'palisade_gateway_requests_total{outcome="unavailable"}', values: 0+4x40 }
      - { series: 'palisade_jobs_finished_total{status="succeeded"}', values: 0+92x40 }
      - { series: 'palisade_jobs_finished_total{status="failed",reason="expired"}', values: 0+4x40 }
      - { series: 'palisade_jobs_finished_total{status="failed",reason="not_attested"}', values: 0+4x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeGatewayFailing",outcome="abandoned"}', value: 1 }
          - { labels: '{alertname="PalisadeGatewayFailing",outcome="unavailable"}', value: 1 }
          - { labels: '{alertname="PalisadeJobsFailing",status="failed",reason="expired"}', value: 1 }
          - { labels: '{alertname="PalisadeJobsFailing",status="failed",reason="not_attested"}', value: 1 }
  - name: WorkerMissingSeats
    interval: 1m
    input_series:
      - { series: 'palisade_pool_worker_healthy{instance="a",worker="slow"}', values: 0x40 }
      - { series: 'palisade_pool_worker_healthy{instance="a",worker="fast"}', values: 1x40 }
      - { series: 'palisade_check_ok{instance="a",check="attested"}', values: 0x40 }
      - { series: 'palisade_check_ok{instance="whole-pool",check="attested"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeWorkerMissingSeats",instance="a",worker="slow"}', value: 1 }
          - { labels: '{alertname="PalisadeCheckFailing",instance="whole-pool",check="attested"}', value: 1 }
    alert_rule_test:
      - alertname: PalisadeWorkerMissingSeats
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, incident_level: INC-3, instance: "a", worker: "slow" }
            exp_annotations:
              summary: A worker does not finish its seats in time.
              description: "The worker slow of a has attested too few of its last 20 seats."
              runbook_url: http://127.0.0.1:8645/runbooks#worker-missing-seats
  - name: WorkerCacheFull
    interval: 1m
    input_series:
      - { series: 'palisade_worker_missing_models{instance="a",reason="disk"}', values: 2x40 }
      - { series: 'palisade_worker_missing_models{instance="a",reason="downloading"}', values: 1x40 }
      - { series: 'palisade_worker_ready{instance="a"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeWorkerCacheFull",instance="a",reason="disk"}', value: 1 }
    alert_rule_test:
      - alertname: PalisadeWorkerCacheFull
        eval_time: 40m
        exp_alerts:
          - exp_labels: { severity: warning, incident_level: INC-3, instance: "a", reason: "disk" }
            exp_annotations:
              summary: A worker has no space for some models.
              description: "a lacks 2 models. The limit is its disk."
              runbook_url: http://127.0.0.1:8645/runbooks#worker-cache-full
  - name: WorkerDown
    interval: 1m
    input_series:
      - { series: 'up{instance="a"}', values: 1 0x40 }
      - { series: 'palisade_build_info{instance="a",program="worker"}', values: 1 stale }
      - { series: 'up{instance="not-palisade"}', values: 0x40 }
      - { series: 'palisade_worker_ready{instance="a",job="cold"}', values: 0x40 }
      - { series: 'palisade_worker_ready{instance="warming"}', values: 1x20 0x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeWorkerDown",instance="a"}', value: 1 }
          - { labels: '{alertname="PalisadeWorkerDown",instance="a",job="cold"}', value: 1 }
  - name: WorkerRefused
    interval: 1m
    input_series:
      - { series: 'palisade_pool_refusals_total{instance="a",reason="other_release"}', values: 0+5x40 }
      - { series: 'palisade_pool_refusals_total{instance="upgraded",reason="other_release"}', values: 0x37 9x3 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeWorkerRefused",instance="a",reason="other_release"}', value: 1 }
  - name: SupplyInvariantBroken
    interval: 1m
    input_series:
      - { series: 'palisade_economy_supply_invariant_ok{instance="a"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeSupplyInvariantBroken",instance="a"}', value: 1 }
  - name: ConsensusStalled
    interval: 1m
    input_series:
      - { series: 'palisade_consensus_commit_age_seconds{instance="a"}', values: 0+60x40 }
      - { series: 'palisade_chain_block_time_seconds{instance="a"}', values: 0.5x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeConsensusStalled",instance="a"}', value: 1 }
  - name: ValidatorMissing
    interval: 1m
    input_series:
      - { series: 'palisade_validator_missing{instance="a",name="dave.example",reason="not_voting",impact="chain_at_risk"}', values: _ 1x39 }
      - { series: 'palisade_validator_missing{instance="a",name="bob.example",reason="none",impact="none"}', values: 0x40 }
      - { series: 'palisade_validator_missing{instance="dials-out",name="bob.example",reason="unreachable",impact="none"}', values: 1x40 }
      - { series: 'palisade_validator_missing{instance="large-open-chain",name="bob.example",reason="not_voting",impact="none"}', values: 1x40 }
      - { series: 'palisade_validator_missing{instance="starting",name="bob.example",reason="unreachable",impact="node_cut_off"}', values: _x40 1 }
      - { series: 'palisade_check_ok{instance="a",check="validators"}', values: 0x40 }
      - { series: 'palisade_jobs_available_stake_ratio{instance="a"}', values: 0.75x40 }
      - { series: 'palisade_jobs_can_run{instance="a"}', values: 1x40 }
      - { series: 'palisade_staking_largest_power_ratio{instance="a"}', values: 0.25x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeValidatorMissing",instance="a",name="dave.example",reason="not_voting",impact="chain_at_risk"}', value: 1 }
    alert_rule_test:
      - alertname: PalisadeValidatorMissing
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, incident_level: INC-2, instance: a, name: dave.example, reason: not_voting, impact: chain_at_risk }
            exp_annotations:
              summary: dave.example does not vote.
              description: dave.example does not vote; one more loss stops the chain. Seen by a.
              runbook_url: http://127.0.0.1:8645/runbooks#validator-missing
  - name: the other impacts of a missing validator
    interval: 1m
    input_series:
      - { series: 'palisade_validator_missing{instance="a",name="bob.example",reason="not_voting",impact="chain_weakened"}', values: 1x2 }
      - { series: 'palisade_validator_missing{instance="a",name="carol.example",reason="not_voting",impact="chain_stopped"}', values: 1x2 }
      - { series: 'palisade_validator_missing{instance="a",name="dave.example",reason="unreachable",impact="node_at_risk"}', values: 1x2 }
      - { series: 'palisade_validator_missing{instance="a",name="erin.example",reason="unreachable",impact="node_cut_off"}', values: 1x2 }
    alert_rule_test:
      - alertname: PalisadeValidatorMissing
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: warning, incident_level: INC-3, instance: a, name: bob.example, reason: not_voting, impact: chain_weakened }
            exp_annotations:
              summary: bob.example does not vote.
              description: bob.example does not vote. Seen by a.
              runbook_url: http://127.0.0.1:8645/runbooks#validator-missing
          - exp_labels: { severity: critical, incident_level: INC-2, instance: a, name: carol.example, reason: not_voting, impact: chain_stopped }
            exp_annotations:
              summary: carol.example does not vote.
              description: carol.example does not vote; the chain has stopped. Seen by a.
              runbook_url: http://127.0.0.1:8645/runbooks#validator-missing
          - exp_labels: { severity: warning, incident_level: INC-3, instance: a, name: dave.example, reason: unreachable, impact: node_at_risk }
            exp_annotations:
              summary: dave.example cannot be reached from here.
              description: dave.example cannot be reached from here; one more loss may cut this node off. Seen by a.
              runbook_url: http://127.0.0.1:8645/runbooks#validator-missing
          - exp_labels: { severity: critical, incident_level: INC-2, instance: a, name: erin.example, reason: unreachable, impact: node_cut_off }
            exp_annotations:
              summary: erin.example cannot be reached from here.
              description: erin.example cannot be reached from here; this node is cut off. Seen by a.
              runbook_url: http://127.0.0.1:8645/runbooks#validator-missing
  - name: JobsCannotRun
    interval: 1m
    input_series:
      - { series: 'palisade_jobs_available_stake_ratio{instance="a"}', values: 0.5x40 }
      - { series: 'palisade_jobs_can_run{instance="a"}', values: 0x40 }
      - { series: 'palisade_jobs_available_stake_ratio{instance="open-chain"}', values: 0.5x40 }
      - { series: 'palisade_jobs_can_run{instance="open-chain"}', values: 1x40 }
      - { series: 'palisade_jobs_available_stake_ratio{instance="restart"}', values: 0.75x37 0.5x3 }
      - { series: 'palisade_jobs_can_run{instance="restart"}', values: 1x37 0x3 }
      - { series: 'palisade_jobs_available_stake_ratio{instance="behind"}', values: _x30 0.5x10 }
      - { series: 'palisade_jobs_can_run{instance="behind"}', values: _x30 0x10 }
      - { series: 'palisade_check_ok{instance="behind",scope="votes",check="sync"}', values: _x30 0x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeJobsCannotRun",instance="a"}', value: 1 }
  - name: JobDisagreement
    interval: 1m
    input_series:
      - { series: 'palisade_job_disagreements_total{instance="a",sides="other"}', values: 0x130 }
      - { series: 'palisade_job_disagreements_total{instance="a",sides="a.example, b.example vs c.example, d.example"}', values: _x120 1x10 }
      - { series: 'palisade_job_disagreements_total{instance="a",sides="a.example vs c.example"}', values: 1x120 2x9 }
      - { series: 'palisade_job_disagreements_total{instance="long-ago",sides="a vs b"}', values: 1x130 }
      - { series: 'palisade_job_disagreements_total{instance="unreachable",sides="a vs b"}', values: 1x60 stale _x18 1x50 }
      - { series: 'up{instance="unreachable"}', values: 1x60 0x18 1x50 }
    promql_expr_test:
      - expr: *firing
        eval_time: 130m
        exp_samples:
          - { labels: '{alertname="PalisadeJobDisagreement",instance="a",sides="a.example, b.example vs c.example, d.example"}', value: 1 }
          - { labels: '{alertname="PalisadeJobDisagreement",instance="a",sides="a.example vs c.example"}', value: 1 }
    alert_rule_test:
      - alertname: PalisadeJobDisagreement
        eval_time: 120m
        exp_alerts:
          - exp_labels: { severity: critical, incident_level: INC-2, instance: "a", sides: "a.example, b.example vs c.example, d.example" }
            exp_annotations:
              summary: Validators have attested different results, and none became final.
              description: "A job has ended in a disagreement: a.example, b.example vs c.example, d.example. Nobody is slashed for it. The log event job_disagreed of a names the job."
              runbook_url: http://127.0.0.1:8645/runbooks#job-disagreement
  - name: JobsPaused
    interval: 1m
    input_series:
      - { series: 'palisade_governance_paused{instance="a"}', values: 1x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeJobsPaused",instance="a"}', value: 1 }
  - name: PeerSlashHeld
    interval: 1m
    input_series:
      - { series: 'palisade_slashing_held{instance="a"}', values: 1x40 }
      - { series: 'palisade_validator_held_slash_upal{instance="a"}', values: 0x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadePeerSlashHeld",instance="a"}', value: 1 }
  - name: ValidatorPenalized
    interval: 1m
    input_series:
      - { series: 'palisade_p2p_validator_penalties_total{instance="a",reason="bad_signature"}', values: 0x35 1x5 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeValidatorPenalized",instance="a",reason="bad_signature"}', value: 1 }
  - name: ProposalAwaitsVote
    interval: 1m
    input_series:
      - { series: 'palisade_governance_proposals_to_vote{instance="a"}', values: 1x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeProposalAwaitsVote",instance="a"}', value: 1 }
  - name: VotingPowerHigh
    interval: 1m
    input_series:
      - { series: 'palisade_staking_largest_power_ratio{instance="a"}', values: 0.34x40 }
      - { series: 'palisade_staking_largest_power_ratio{instance="three-equal"}', values: 0.3333333333333333x40 }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="PalisadeVotingPowerHigh",instance="a"}', value: 1 }
