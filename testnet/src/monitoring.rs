//! Writes the Prometheus configuration for `palisade testnet up --monitoring`.

use anyhow::Result;
use serde::Serialize;

use crate::error;
use crate::files::{Endpoint, Endpoints, NetDir, write_atomically};
use crate::supervisor::{PoolProcessReport, PoolRole};

/// The alert rules that operators use. They apply to a testnet unchanged.
const RULES: &str = include_str!("../../deploy/prometheus/alerts.yml");
/// The node to whose page of runbooks the shipped rules link.
const RULES_NODE: &str = "http://127.0.0.1:8645";
/// Content of `prometheus.yml`. It scrapes what [`write_targets`] lists.
const CONFIG: &str = "# Written by `palisade testnet up --monitoring`.
global: { scrape_interval: 5s, evaluation_interval: 5s }
rule_files: [alerts.yml]
scrape_configs:
  - { job_name: palisade, file_sd_configs: [{ files: [targets.json] }] }
";
/// The last job of [`CONFIG`], for the testnet's gateway.
const OWN_GATEWAY: &str = "  - job_name: palisade-gateway
    authorization: { credentials_file: ../nodes/gateway/token }
    file_sd_configs: [{ files: [gateway.json] }]
";
/// The last job if the user starts the gateway.
const OTHER_GATEWAY: &str = "  # palisade gateway --metrics 127.0.0.1:9615
  - { job_name: palisade-gateway, static_configs: [{ targets: ['127.0.0.1:9615'] }] }
";

/// Writes the configuration and the alert rules into the folder of a testnet. Returns the command
/// that starts Prometheus with them. The alerts link to the runbooks of the first node.
///
/// # Errors
/// A `Problem` with the path if a file cannot be written.
pub(crate) fn write_prometheus_config(dir: &NetDir, endpoints: &Endpoints) -> Result<String> {
    let folder = dir.file("monitoring");
    let config = folder.join("prometheus.yml");
    let rules = RULES.replace(RULES_NODE, &endpoints.api);
    let gateway = if endpoints.gateway.is_some() { OWN_GATEWAY } else { OTHER_GATEWAY };
    for (path, text) in [(&config, [CONFIG, gateway].concat()), (&folder.join("alerts.yml"), rules)]
    {
        write_atomically(path, text.as_bytes()).map_err(error::from_io)?;
    }
    Ok(format!(
        "prometheus --config.file={} --storage.tsdb.path={}",
        config.display(),
        folder.join("data").display()
    ))
}

/// Writes the addresses at which nodes and workers serve their metrics now, if the testnet has a Prometheus
/// configuration. A running Prometheus notices the change.
///
/// # Errors
/// A `Problem` with the path if the file cannot be written.
pub(crate) fn write_targets(dir: &NetDir, endpoints: &Endpoints) -> Result<()> {
    if !dir.file("monitoring").exists() {
        return Ok(());
    }
    let gateway = endpoints.gateway.as_ref().map(|gateway| TargetGroup {
        labels: Labels { instance: &gateway.name, job: "palisade-gateway" },
        targets: [gateway.url.trim_start_matches("http://").to_owned()],
    });
    dir.write("monitoring/gateway.json", &gateway.as_slice()).map_err(error::from_io)?;
    let workers = endpoints.pool_processes.iter().filter(|member| member.role == PoolRole::Worker);
    let targets: Vec<TargetGroup<'_>> =
        endpoints.nodes.iter().map(target).chain(workers.map(worker_target)).collect();
    dir.write("monitoring/targets.json", &targets).map_err(error::from_io)
}

/// An entry of Prometheus' file-based service discovery.
#[derive(Serialize)]
struct TargetGroup<'a> {
    labels: Labels<'a>,
    targets: [String; 1],
}

#[derive(Serialize)]
struct Labels<'a> {
    /// Name of the node or worker, which dashboards show.
    instance: &'a str,
    job: &'static str,
}

fn target(node: &Endpoint) -> TargetGroup<'_> {
    let address = node.metrics.trim_start_matches("http://");
    let address = address.trim_end_matches("/metrics");
    TargetGroup {
        labels: Labels { instance: &node.name, job: "palisade" },
        targets: [address.to_owned()],
    }
}

fn worker_target(worker: &PoolProcessReport) -> TargetGroup<'_> {
    let labels = Labels { instance: &worker.name, job: "palisade-worker" };
    TargetGroup { labels, targets: [worker.address.to_string()] }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn endpoints(metrics: &str) -> Endpoints {
        let node = Endpoint {
            name: "alice".to_owned(),
            pid: None,
            running: false,
            validator: String::new(),
            peer_id: String::new(),
            api: String::new(),
            metrics: metrics.to_owned(),
            p2p: String::new(),
            byzantine: None,
        };
        Endpoints {
            schema: String::new(),
            name: "n".to_owned(),
            chain_name: String::new(),
            chain_id: String::new(),
            supervisor_pid: 1,
            api: String::new(),
            folder: String::new(),
            gateway: None,
            nodes: vec![node],
            pool_processes: Vec::new(),
        }
    }

    #[test]
    fn prometheus_finds_the_nodes_after_each_start() {
        let folder = tempfile::tempdir().unwrap();
        let dir = NetDir::at(folder.path());
        write_targets(&dir, &endpoints("http://127.0.0.1:9464/metrics")).unwrap();
        assert!(!dir.file("monitoring").exists(), "monitoring is off");

        let command = write_prometheus_config(&dir, &endpoints("")).unwrap();
        let path = dir.file("monitoring").join("prometheus.yml");
        assert!(command.contains(&format!("--config.file={} ", path.display())));
        let labels = json!({ "instance": "alice", "job": "palisade" });
        for port in [9464, 41234] {
            let metrics = format!("http://127.0.0.1:{port}/metrics");
            write_targets(&dir, &endpoints(&metrics)).unwrap();
            let address = format!("127.0.0.1:{port}");
            assert_eq!(
                dir.read::<Value>("monitoring/targets.json").unwrap(),
                Some(json!([{ "targets": [address], "labels": labels }]))
            );
        }
    }
}
