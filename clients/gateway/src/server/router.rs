//! Finds the routes of a request's path.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

use crate::server::route::Route;

/// What a path leads to.
pub(super) struct RouteMatch<'a> {
    /// The path without repeated or trailing slashes.
    pub(super) path: String,
    /// The routes of the first pattern that matches, one for each method.
    pub(super) routes: Vec<&'a Route>,
    /// The parameters in that pattern, with their decoded values.
    pub(super) parameters: Vec<(&'static str, String)>,
}

pub(super) fn find<'a>(all: &'a [Route], path: &str) -> RouteMatch<'a> {
    let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
    let path = format!("/{}", segments.join("/"));
    let decoded = percent_decode_str(&path).decode_utf8_lossy();
    // Most patterns differ from the path before their first parameter.
    let mut likely = all.iter().filter(|route| decoded.starts_with(route.prefix()));
    let found = likely.find_map(|route| Some((route.pattern, capture(route.pattern, &segments)?)));
    let (pattern, parameters) = found.unwrap_or_default();
    let routes = all.iter().filter(|route| route.pattern == pattern).collect();
    RouteMatch { path, routes, parameters }
}

/// The parameters of a pattern; `None` if the segments of a path do not match it.
fn capture(pattern: &'static str, mut segments: &[&str]) -> Option<Vec<(&'static str, String)>> {
    let extra_segments = segments.len().checked_sub(pattern.matches('/').count())?;
    let mut parameters = Vec::new();
    for part in pattern.split('/').skip(1) {
        let count = if part.contains(":.+}") { 1 + extra_segments } else { 1 };
        let text = match segments.split_off(..count)? {
            [segment] => Cow::Borrowed(*segment),
            several => Cow::Owned(several.join("/")),
        };
        // Clients send the slash of a model's name as it is, or as %2F.
        let value = percent_decode_str(&text).decode_utf8_lossy();
        match part.strip_prefix('{').and_then(|rest| rest.split([':', '}']).next()) {
            Some(name) => {
                let (_, suffix) = part.split_once('}')?;
                parameters.push((name, value.strip_suffix(suffix)?.to_owned()));
            }
            None if part == value => {}
            None => return None,
        }
    }
    segments.is_empty().then_some(parameters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_a_model_may_contain_slashes() {
        let all = crate::server::routes::all();
        for (path, pattern, value) in [
            ("/v2/models/a/b/infer", "/v2/models/{model:.+}/infer", "a/b"),
            ("//v2/models/a%2Fb/infer/", "/v2/models/{model:.+}/infer", "a/b"),
            ("/v2/models/infer", "/v2/models/{model:.+}", "infer"),
            ("/v1/models/a/b:predict", "/v1/models/{model:.+}:predict", "a/b"),
            ("/v1/proofs/a", "/v1/proofs/{id}", "a"),
        ] {
            let target = find(&all, path);
            assert_eq!((target.routes[0].pattern, &*target.parameters[0].1), (pattern, value));
        }
        for path in ["/", "*", "/v1/proofs/a/b", "/v2/health/live/a", "/v2%2Fhealth/live"] {
            assert!(find(&all, path).routes.is_empty(), "{path}");
        }
    }

    #[test]
    fn only_probes_and_metrics_answer_head() {
        let all = crate::server::routes::all();
        let with_head = all.iter().filter(|route| route.methods().any(|it| it == "HEAD"));
        let patterns: Vec<_> = with_head.map(|route| route.pattern).collect();
        assert_eq!(
            patterns,
            ["/v2/health/live", "/v2/health/ready", "/v2/models/{model:.+}/ready", "/metrics"]
        );
    }
}
