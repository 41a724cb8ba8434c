# For the Compose file's profile `monitoring`; on a host, take the job and the rules.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [/etc/prometheus/alerts.yml]
scrape_configs:
  - job_name: palisade
    static_configs:
      - targets: ["10.77.2.11:9464", "10.77.2.12:9464", "10.77.2.13:9464", "10.77.2.14:9464"]
  - job_name: palisade-gateway
    static_configs:
      - targets: ["10.77.2.15:9615"]
  # With the profile `workers`, this name has one address for each replica.
  - job_name: palisade-worker
    dns_sd_configs:
      - { names: [worker.], type: A, port: 9616, refresh_interval: 15s }
