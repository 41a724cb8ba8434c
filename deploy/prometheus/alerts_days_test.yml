# promtool test rules deploy/prometheus/alerts_days_test.yml
# The cases that last for days. At the interval of alerts_test.yml, they would take minutes.
rule_files: [alerts.yml]
evaluation_interval: 30m
tests:
  # A day has 288 samples. The first two spend 2880 a day, and the others 288.
  - name: GatewayRunningDry
    interval: 5m
    input_series:
      - { series: 'palisade_gateway_balance_upal{instance="steady"}', values: 60480-10x288 }
      - { series: 'palisade_gateway_balance_upal{instance="restarted"}', values: 60480-10x100 NaN NaN NaN NaN NaN NaN _x30 59110-10x151 }
      - { series: 'palisade_gateway_balance_upal{instance="rich"}', values: 20000-1x288 }
      - { series: 'palisade_gateway_balance_upal{instance="transfer"}', values: 900000-1x143 20000-1x144 }
      - { series: 'palisade_gateway_balance_upal{instance="fresh"}', values: _x180 900000x12 20000-1x95 }
    promql_expr_test:
      - expr: max by(instance) (max_over_time(ALERTS{alertstate="firing"}[1d]))
        eval_time: 1d
        exp_samples:
          - { labels: '{instance="steady"}', value: 1 }
          - { labels: '{instance="restarted"}', value: 1 }
  # A day has 48 samples. There is a batch of 10000 at noon of the first and the eighth day, but "once" has
  # only the first.
  - name: GatewayRunningDry with weekly batches
    interval: 30m
    input_series:
      - { series: 'palisade_gateway_spent_today_upal{instance="weekly"}', values: 0x23 10000x23 0x311 10000x23 0x287 }
      - { series: 'palisade_gateway_balance_upal{instance="weekly"}', values: 54000x23 44000x335 34000x311 }
      - { series: 'palisade_gateway_spent_today_upal{instance="topped-up"}', values: 0x23 10000x23 0x311 10000x23 0x287 }
      - { series: 'palisade_gateway_balance_upal{instance="topped-up"}', values: 35000x23 25000x335 15000x47 34000x263 }
      - { series: 'palisade_gateway_spent_today_upal{instance="refilled"}', values: 0x23 10000x23 0x311 10000x23 0x287 }
      - { series: 'palisade_gateway_balance_upal{instance="refilled"}', values: 35000x23 25000x335 15000x47 900000x263 }
      - { series: 'palisade_gateway_spent_today_upal{instance="once"}', values: 0x23 10000x23 0x623 }
      - { series: 'palisade_gateway_balance_upal{instance="once"}', values: 45000x23 35000x647 }
    alert_rule_test:
      - alertname: PalisadeGatewayRunningDry
        eval_time: 12d12h
        exp_alerts:
          - exp_labels: { severity: warning, incident_level: INC-3, instance: weekly }
            exp_annotations:
              summary: A gateway's wallet will be empty within a month.
              description: "At its present rate, the balance of weekly lasts 24 more days. A grant needs a vote, so ask for it now."
              runbook_url: http://127.0.0.1:8645/runbooks#gateway-running-dry
          - exp_labels: { severity: warning, incident_level: INC-3, instance: topped-up }
            exp_annotations:
              summary: A gateway's wallet will be empty within a month.
              description: "At its present rate, the balance of topped-up lasts 24 more days. A grant needs a vote, so ask for it now."
              runbook_url: http://127.0.0.1:8645/runbooks#gateway-running-dry
  # A day has 48 samples. "weekly" has its second backup after seven days.
  - name: BackupStale
    interval: 30m
    input_series:
      - { series: 'palisade_backup_timestamp_seconds{instance="stopped"}', values: 0x47 86400x480 }
      - { series: 'palisade_backup_timestamp_seconds{instance="weekly"}', values: 0x47 86400x335 691200x144 }
      - { series: 'palisade_backup_timestamp_seconds{instance="never"}', values: 0x528 }
    alert_rule_test:
      - { alertname: PalisadeBackupStale, eval_time: 9d, exp_alerts: [] }
      - alertname: PalisadeBackupStale
        eval_time: 10d
        exp_alerts:
          - exp_labels: { severity: warning, incident_level: INC-3, instance: stopped }
            exp_annotations:
              summary: A node's backups have stopped.
              description: "The last backup of stopped is 9d 0h 0m 0s old."
              runbook_url: http://127.0.0.1:8645/runbooks#backup-stale
