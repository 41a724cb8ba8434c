# promtool test rules deploy/prometheus/alerts_days_test.yml
# The cases that last for days. At the interval of alerts_test.yml, they would take minutes.
rule_files: [alerts.yml]
evaluation_interval: 30m
tests:
  # A day has 288 samples. The first four spend 2880 a day, and the others 288.
  - name: GatewayRunningDry
    interval: 5m
    input_series:
      - { series: 'palisade_gateway_balance_upal{instance="a"}', values: 69120-10x1152 }
      - { series: 'palisade_gateway_balance_upal{instance="a",job="topped-up"}', values: 20000-10x863 60000-10x288 }
      - { series: 'palisade_gateway_balance_upal{instance="a",job="restarted"}', values: 69120-10x500 NaN NaN NaN NaN NaN NaN _x30 63750-10x615 }
      - { series: 'palisade_gateway_balance_upal{instance="refilled"}', values: 20000-10x863 900000-10x288 }
      - { series: 'palisade_gateway_balance_upal{instance="rich"}', values: 20000-1x1152 }
      - { series: 'palisade_gateway_balance_upal{instance="deposit"}', values: 900000-1x863 20000-1x288 }
      - { series: 'palisade_gateway_balance_upal{instance="fresh"}', values: _x576 900000x12 20000-1x563 }
    promql_expr_test:
      - expr: max without(alertstate, severity, incident_level) (max_over_time(ALERTS{alertstate="firing"}[4d]))
        eval_time: 4d
        exp_samples:
          - { labels: '{alertname="PalisadeGatewayRunningDry",instance="a"}', value: 1 }
          - { labels: '{alertname="PalisadeGatewayRunningDry",instance="a",job="topped-up"}', value: 1 }
          - { labels: '{alertname="PalisadeGatewayRunningDry",instance="a",job="restarted"}', value: 1 }
      - expr: ALERTS{instance="a",job=""}
        eval_time: 3d
        exp_samples: []
    alert_rule_test:
      - alertname: PalisadeGatewayRunningDry
        eval_time: 4d
        exp_alerts:
          - exp_labels: { severity: warning, incident_level: INC-3, instance: a }
            exp_annotations:
              summary: A gateway's wallet will be empty within a month.
              description: "At its present rate, the balance of a lasts 20 more days. A grant needs a vote, so ask for it now."
              runbook_url: http://127.0.0.1:8645/runbooks#gateway-running-dry
          - exp_labels: { severity: warning, incident_level: INC-3, instance: a, job: topped-up }
            exp_annotations:
              summary: A gateway's wallet will be empty within a month.
              description: "At its present rate, the balance of a lasts 20 more days. A grant needs a vote, so ask for it now."
              runbook_url: http://127.0.0.1:8645/runbooks#gateway-running-dry
          - exp_labels: { severity: warning, incident_level: INC-3, instance: a, job: restarted }
            exp_annotations:
              summary: A gateway's wallet will be empty within a month.
              description: "At its present rate, the balance of a lasts 20 more days. A grant needs a vote, so ask for it now."
              runbook_url: http://127.0.0.1:8645/runbooks#gateway-running-dry
