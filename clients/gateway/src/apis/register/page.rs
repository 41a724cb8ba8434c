//! The files of the register. They are the same for everybody and hold no record, so they need no token.
//!
//! All links are relative, so that a proxy can put the gateway under a prefix.

use palisade_http::header::{ACCEPT, AUTHORIZATION};
use palisade_http::{Method, RequestHead};

use crate::shared::error::{HttpRefusal, RefusalCode};
use crate::shared::response::HttpResponse;

/// Where a gateway serves the register.
pub const REGISTER_PATH: &str = "/register";

const PAGE: &str = include_str!("../../../../web/register/index.html");
const STYLE: &str = include_str!("../../../../web/register/register.css");
const SCRIPT: &str = include_str!("../../../../web/register/register.js");
/// The register shows a proof with the verifier's own script and style sheet.
const VERIFIER: &str = include_str!("../../../../web/verify.html");

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
/// Markup from a request could neither run nor call another host, even if it reached the document.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      form-action 'self'; img-src data:; frame-ancestors 'none'; base-uri 'none'; \
                      require-trusted-types-for 'script'";

/// The answer to a request for a file of the register; `None` for any other request. `path` has no
/// repeated or trailing slashes.
pub(crate) fn respond(http: &RequestHead, path: &str) -> Option<HttpResponse> {
    if !matches!(http.method, Method::GET | Method::HEAD) {
        return None;
    }
    let (content_type, text) = match path {
        REGISTER_PATH if http.uri.path() == REGISTER_PATH => (HTML, PAGE),
        // After a trailing slash, the page's relative links would lead nowhere.
        "/" | REGISTER_PATH => {
            let redirect = HttpResponse::new(HTML, Vec::new()).with_status(303);
            return Some(redirect.with_header("location", link_from(http.uri.path())));
        }
        "/register/register.css" => (CSS, STYLE),
        "/register/register.js" => (JAVASCRIPT, SCRIPT),
        "/register/verifier.css" => (CSS, part_of_verifier("style")?),
        "/register/verifier.js" => (JAVASCRIPT, part_of_verifier("script")?),
        _ => return None,
    };
    Some(file(content_type, text))
}

/// Whether a person has opened this address, or sent a form to it. No browser adds a token by itself.
pub(crate) fn is_navigation(http: &RequestHead) -> bool {
    let accepted = http.headers.get(ACCEPT).map(|value| value.as_bytes()).unwrap_or_default();
    accepted.starts_with(b"text/html") && !http.headers.contains_key(AUTHORIZATION)
}

/// A refusal for a person. It does not have the message, which may quote the request.
pub(crate) fn refuse(http: &RequestHead, refusal: &HttpRefusal) -> HttpResponse {
    let link = link_from(http.uri.path());
    let reason = match refusal.code {
        RefusalCode::InvalidApiKey => "You are not signed in, or your token was revoked.",
        RefusalCode::WrongRole => "Your token does not allow this.",
        RefusalCode::CrossSite => "Another site has sent you here. Nothing was done.",
        _ if refusal.is_temporary() => "The records cannot be read at the moment. Try again later.",
        _ => "The gateway could not do this.",
    };
    let text = format!(
        "<!doctype html><html lang=\"en\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>Decisions</title><main><h1>Decisions</h1><p>{reason} ({})</p>\
         <p><a href=\"{link}\">Open the register</a></p></main></html>\n",
        refusal.code.name()
    );
    let mut response = file(HTML, &text).with_status(refusal.status());
    if refusal.code == RefusalCode::InvalidApiKey {
        response = response.with_header("www-authenticate", "Bearer");
        // After a form, the reader must learn that the download has failed.
        if http.method == Method::GET {
            response = response.with_header("refresh", format!("0; url={link}"));
        }
    }
    response
}

fn file(content_type: &'static str, text: &str) -> HttpResponse {
    HttpResponse::new(content_type, text.into())
        .uncached()
        .with_header("content-security-policy", POLICY)
        .with_header("cross-origin-opener-policy", "same-origin")
        .with_header("referrer-policy", "no-referrer")
}

/// The address of the register, relative to a path. It has nothing of the path but its depth.
fn link_from(path: &str) -> String {
    let depth = path.matches('/').count().saturating_sub(1);
    "../".repeat(depth) + REGISTER_PATH.trim_start_matches('/')
}

/// The content of the verifier's only element with this tag.
fn part_of_verifier(tag: &str) -> Option<&'static str> {
    let (_, rest) = VERIFIER.split_once(&format!("<{tag}>"))?;
    Some(rest.split_once(&format!("</{tag}>"))?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verifier_gives_its_script_and_its_style_sheet() {
        assert!(part_of_verifier("script").unwrap().contains("function viewProof("));
        assert!(part_of_verifier("style").unwrap().contains("@media print"));
    }

    #[test]
    fn a_link_leads_to_the_register_from_any_depth_and_never_to_another_host() {
        assert_eq!(link_from("/"), "register");
        assert_eq!(link_from("/register/"), "../register");
        assert_eq!(link_from("//evil.example/v1"), "../../register");
    }
}
