//! Reads metrics from a node's Prometheus endpoint, for tests that run real nodes.

/// Fetches `url` and sums all series of the metric `palisade_{name}` that have these labels.
pub(crate) fn metric(url: &str, name: &str, labels: &[(&str, &str)]) -> f64 {
    let mut response = ureq::get(url).call().unwrap();
    let page = response.body_mut().read_to_string().unwrap();
    let labels: Vec<String> =
        labels.iter().map(|(label, value)| format!("{label}=\"{value}\"")).collect();
    let values = page.lines().filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        let rest = series.strip_prefix("palisade_")?.strip_prefix(name)?;
        let is_match = (rest.is_empty() || rest.starts_with('{'))
            && labels.iter().all(|label| rest.contains(label));
        is_match.then(|| value.parse::<f64>().unwrap())
    });
    values.sum()
}
