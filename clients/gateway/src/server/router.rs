//! [`Router`]: finds the routes of a request's path.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;

use crate::server::route::Route;

/// In a pattern. Clients send the slash of a model's name as it is, or as %2F.
const MODEL_NAME: &str = "{model:.+}";

/// Such a name ends what matchit can match, so the patterns that go on after it share an entry.
pub(super) struct Router(matchit::Router<Vec<Route>>);

/// What a path leads to.
pub(super) struct RouteMatch<'a> {
    /// The path without repeated or trailing slashes.
    pub(super) path: String,
    /// The routes of the first pattern that matches, one for each method.
    pub(super) routes: Vec<&'a Route>,
    /// The decoded value of that pattern's parameter; empty if it has none.
    pub(super) parameter: String,
}

impl Router {
    pub(super) fn new(routes: Vec<Route>) -> Self {
        let mut by_pattern = BTreeMap::<_, Vec<_>>::new();
        for route in routes {
            let pattern = match route.pattern.split_once(MODEL_NAME) {
                Some((start, _)) => format!("{start}{{*model}}"),
                None => route.pattern.to_owned(),
            };
            by_pattern.entry(pattern).or_default().push(route);
        }
        let mut router = matchit::Router::new();
        for (pattern, routes) in by_pattern {
            router.insert(pattern, routes).expect("no patterns conflict");
        }
        Self(router)
    }

    pub(super) fn find(&self, path: &str) -> RouteMatch<'_> {
        let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        let path = format!("/{}", segments.join("/"));
        let found = self.0.at(&path).ok().and_then(|found| {
            let text = found.params.iter().next().map_or("", |(_, text)| text);
            let mut patterns = found.value.iter().map(|route| route.pattern);
            let (pattern, parameter) = patterns.find_map(|it| Some((it, parameter(it, text)?)))?;
            Some((found.value.iter().filter(|it| it.pattern == pattern).collect(), parameter))
        });
        let (routes, parameter) = found.unwrap_or_default();
        RouteMatch { path, routes, parameter }
    }
}

/// The value of a pattern's parameter; `None` unless `text` ends as the pattern does.
fn parameter(pattern: &str, text: &str) -> Option<String> {
    let end = pattern.split_once(MODEL_NAME).map_or("", |(_, end)| end);
    // An encoded slash begins no segment, but a client may encode the colon of `:predict`.
    let (suffix, segments) = end.split_at(end.find('/').unwrap_or(end.len()));
    let value = percent_decode_str(text.strip_suffix(segments)?).decode_utf8_lossy();
    value.strip_suffix(suffix).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_a_model_may_contain_slashes() {
        let router = Router::new(crate::server::routes::all());
        for (path, pattern, value) in [
            ("/v2/models/a/b/infer", "/v2/models/{model:.+}/infer", "a/b"),
            ("//v2/models/a%2Fb/infer/", "/v2/models/{model:.+}/infer", "a/b"),
            ("/v2/models/infer", "/v2/models/{model:.+}", "infer"),
            ("/v1/models/a/b:predict", "/v1/models/{model:.+}:predict", "a/b"),
            ("/v1/models/a%3Apredict", "/v1/models/{model:.+}:predict", "a"),
            ("/v2/models/a%2Finfer", "/v2/models/{model:.+}", "a/infer"),
            ("/models/a/b/rerank", "/models/{model:.+}/rerank", "a/b"),
            ("/v1/proofs/a", "/v1/proofs/{id}", "a"),
            ("/v1/proofs/a/checkpoint", "/v1/proofs/{id}/checkpoint", "a"),
        ] {
            let target = router.find(path);
            assert_eq!((target.routes[0].pattern, &*target.parameter), (pattern, value));
        }
        for path in ["/", "*", "/v1/proofs/a/b", "/v2/health/live/a", "/v2%2Fhealth/live"] {
            assert!(router.find(path).routes.is_empty(), "{path}");
        }
    }

    #[test]
    fn every_route_is_found() {
        let router = Router::new(crate::server::routes::all());
        for route in crate::server::routes::all() {
            let target = router.find(&route.pattern.replace(MODEL_NAME, "a").replace("{id}", "a"));
            let found = target.routes.iter().find(|it| it.method == route.method);
            assert_eq!(found.map(|it| it.pattern), Some(route.pattern));
            assert_eq!(target.parameter, "a".repeat(route.pattern.matches('{').count()));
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
