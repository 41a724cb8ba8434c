//! Protection against cross-site request forgery (CSRF).
//!
//! A web page can make a browser send a `POST` with a simple content type, such as `text/plain`, to
//! any site without a CORS preflight request. Such a request can do harm even if the page cannot
//! read the response. Other content types need a preflight (`OPTIONS`), which no route answers.
//!
//! The API therefore rejects simple content types, and state-changing requests whose `Origin` or
//! `Sec-Fetch-Site` header indicates another site. Only browsers send these two headers.

use palisade_api::endpoints::Method;
use palisade_api::{ErrorCode, Problem};
use palisade_http::header::{CONTENT_TYPE, HeaderMap, HeaderName, ORIGIN};

use crate::server::routes::Route;

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
/// Content types that a browser sends across sites only after a preflight request.
const PREFLIGHTED_TYPES: [&str; 2] = ["application/json", "application/octet-stream"];

/// Rejects a state-changing request from a page of another site. `host` is its `Host` header.
pub(crate) fn check_origin(route: &Route, headers: &HeaderMap, host: &str) -> Result<(), Problem> {
    // A `GET` changes nothing, and the browser keeps its response from the other site.
    if route.method == Method::GET {
        return Ok(());
    }
    let header = |name: &HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    if let Some(origin) = header(&ORIGIN) {
        let authority =
            ["http://", "https://"].iter().find_map(|scheme| origin.strip_prefix(scheme));
        // This also rejects `Origin: null`, which browsers send for sandboxed frames.
        if !authority.is_some_and(|authority| authority.eq_ignore_ascii_case(host)) {
            return Err(Problem::new(ErrorCode::ApiCrossSite, format!("Origin {origin:?}")));
        }
    }
    match header(&FETCH_SITE) {
        // `none` means that the user started the request, for example from the address bar.
        None | Some("same-origin" | "none") => Ok(()),
        Some(site) => {
            let text = format!("Sec-Fetch-Site {site:?}");
            Err(Problem::new(ErrorCode::ApiCrossSite, text))
        }
    }
}

/// Requires exactly one `Content-Type` header, with one of the [`PREFLIGHTED_TYPES`].
pub(crate) fn check_content_type(headers: &HeaderMap) -> Result<(), Problem> {
    let mut values = headers.get_all(CONTENT_TYPE).iter();
    let first = values.next();
    let second = values.next();
    let text = first.map_or("", |value| value.to_str().unwrap_or("?"));
    let media_type = text.split(';').next().unwrap_or_default().trim();
    let is_preflighted = PREFLIGHTED_TYPES.iter().any(|name| name.eq_ignore_ascii_case(media_type));
    if is_preflighted && second.is_none() {
        return Ok(());
    }
    let text = format!("{text:?}, allowed: {}", PREFLIGHTED_TYPES.join(", "));
    Err(Problem::new(ErrorCode::ApiContentType, text))
}

#[cfg(test)]
mod tests {
    use palisade_http::header::HeaderValue;

    use super::*;
    use crate::server::routes::{ListenerKind, RouteMatch, find_route};

    fn headers(pairs: &[(&HeaderName, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append((*name).clone(), HeaderValue::from_str(value).unwrap());
        }
        headers
    }

    fn route(method: &str, path: &str) -> &'static Route {
        match find_route(ListenerKind::Public, method, path) {
            RouteMatch::Route(route, _) => route,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn cross_site_changes_are_rejected() {
        let post = route("POST", "/v1/faucet");
        let allowed = |pairs: &[(&HeaderName, &str)]| {
            check_origin(post, &headers(pairs), "localhost:8645").map_err(|problem| problem.code)
        };
        let same_origin: [&[(&HeaderName, &str)]; 4] = [
            &[],
            &[(&ORIGIN, "http://localhost:8645")],
            &[(&ORIGIN, "https://LocalHost:8645"), (&FETCH_SITE, "same-origin")],
            &[(&FETCH_SITE, "none")],
        ];
        for pairs in same_origin {
            assert_eq!(allowed(pairs), Ok(()), "{pairs:?}");
        }
        for pairs in [
            (&ORIGIN, "null"),
            (&ORIGIN, ""),
            (&ORIGIN, "http://evil.example"),
            (&ORIGIN, "http://localhost"),
            (&ORIGIN, "http://localhost:8645.evil.example"),
            (&ORIGIN, "http://localhost:3000"),
            (&FETCH_SITE, "cross-site"),
            (&FETCH_SITE, "same-site"),
            (&FETCH_SITE, ""),
        ] {
            let refused = allowed(&[pairs]).unwrap_err();
            assert_eq!(refused, ErrorCode::ApiCrossSite, "{pairs:?}");
        }
        let foreign = headers(&[(&ORIGIN, "http://evil.example")]);
        assert!(check_origin(route("GET", "/v1/status"), &foreign, "localhost:8645").is_ok());
    }

    #[test]
    fn simple_content_types_are_rejected() {
        for content_type in
            ["application/json", "Application/JSON; charset=utf-8", "application/octet-stream"]
        {
            assert!(check_content_type(&headers(&[(&CONTENT_TYPE, content_type)])).is_ok());
        }
        for simple in [
            "text/plain",
            "text/plain;application/json",
            "application/x-www-form-urlencoded",
            "multipart/form-data; boundary=application/json",
            "",
            "application/jsonx",
        ] {
            let refused = check_content_type(&headers(&[(&CONTENT_TYPE, simple)])).unwrap_err();
            assert_eq!(refused.code, ErrorCode::ApiContentType, "{simple}");
        }
        assert!(check_content_type(&HeaderMap::new()).is_err());
        let two = [(&CONTENT_TYPE, "application/json"), (&CONTENT_TYPE, "text/plain")];
        assert!(check_content_type(&headers(&two)).is_err());
    }
}
