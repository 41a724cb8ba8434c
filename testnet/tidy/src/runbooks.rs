//! Checks that every alert has a test case and a runbook.

use crate::tree::root;

const RULES: &str = "deploy/prometheus/alerts.yml";
const RUNBOOKS: &str = "docs/operations/runbooks.md";
const CASES: [&str; 2] =
    ["deploy/prometheus/alerts_test.yml", "deploy/prometheus/alerts_days_test.yml"];

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// What follows `prefix` in each line of the rules that begins with it.
fn values_in_rules(prefix: &str) -> Vec<String> {
    let rules = read(RULES);
    let fields = rules.lines().map(|line| line.trim_start().trim_start_matches("- "));
    let values = fields.filter_map(|line| line.strip_prefix(prefix));
    values.map(|text| text.trim().to_owned()).collect()
}

/// `promtool` runs the cases, but does not know whether one is missing.
#[test]
fn every_alert_has_a_test_case() {
    let cases = CASES.map(read).concat();
    for alert in values_in_rules("alert: Palisade") {
        let case = format!("\n  - name: {alert}\n");
        assert!(cases.contains(&case), "{} needs a case named {alert}", CASES[0]);
    }
}

#[test]
fn every_alert_has_a_runbook() {
    let alerts = values_in_rules("alert: Palisade");
    let anchors = values_in_rules("runbook_url: http://127.0.0.1:8645/runbooks#");
    assert_eq!(alerts.len(), anchors.len(), "each rule in {RULES} needs a runbook_url");
    for (alert, anchor) in alerts.iter().zip(&anchors) {
        let name = anchor.replace('-', "");
        assert_eq!(name, alert.to_lowercase(), "an anchor is its alert's name in kebab case");
    }
    let runbooks = read(RUNBOOKS);
    let (_, of_alerts) = runbooks.split_once("\n## Incident response\n").unwrap();
    let sections: Vec<&str> = of_alerts.lines().filter_map(|it| it.strip_prefix("## ")).collect();
    assert_eq!(sections, anchors, "{RUNBOOKS} needs one section for each rule, in their order");
}
