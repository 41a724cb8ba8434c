//! Goal: every metric in the alert rules exists.
//! Method: look up the names from the rules in the metrics of a running node. Those of a gateway, a pool
//! or a remote signer need other processes, so they are looked up in the reference, which is generated from the code.

use std::collections::BTreeSet;
use std::time::Duration;

use palisade_fixtures::node::SingleNode;
use palisade_fixtures::paths::read_repo_file;

const RULES: &str = "deploy/prometheus/alerts.yml";

/// The metrics that the rules name.
fn metric_names(rules: &str) -> BTreeSet<String> {
    let words = rules.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    let series = words.filter(|word| word.starts_with("palisade_"));
    series.map(|it| it.trim_end_matches("_bucket").trim_end_matches("_sum").to_owned()).collect()
}

fn is_optional(metric: &str) -> bool {
    ["palisade_gateway_", "palisade_pool_", "palisade_worker_", "palisade_remote_signer_"]
        .iter()
        .any(|it| metric.starts_with(it))
}

#[test]
fn alerts_use_existing_metrics() {
    let (optional, referenced): (Vec<_>, Vec<_>) =
        metric_names(&read_repo_file(RULES)).into_iter().partition(|name| is_optional(name));
    let reference = read_repo_file("docs/reference/metrics.md");
    for name in optional {
        assert!(reference.contains(&format!("`{name}`")), "the reference lacks {name}");
    }
    assert!(referenced.len() > 20, "{referenced:?}");
    let node = SingleNode::start();
    // Some metrics appear only after the first blocks.
    let mut missing = referenced.clone();
    for _ in 0..300 {
        let text = node.scrape();
        missing
            .retain(|name| !text.lines().any(|line| line.starts_with(&format!("# TYPE {name} "))));
        if missing.is_empty() {
            break;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(missing.is_empty(), "the node does not export {missing:?}");
    // A gauge of workers at zero would fire alerts on a node that runs models itself.
    assert_eq!(node.scrape().lines().find(|line| is_optional(line)), None);
    assert_eq!(node.stop(), Some(0));
}
