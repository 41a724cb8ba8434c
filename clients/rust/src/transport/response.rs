//! Reads and parses the responses of nodes for `Transport`. A node is not trusted, so bodies have a
//! size limit and error texts are escaped. A malformed response has no error code of its own, and
//! is reported as `api.bad_request`.

use std::io::Read as _;

use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_protocol::codec::{Canonical, decode_canonical};
use palisade_protocol::limits::OUTPUT_BYTES_MAX;
use serde::de::DeserializeOwned;
use ureq::{Body, http};

use crate::error::Result;

/// Maximum size of a response. The outputs of jobs are the largest.
pub(super) const RESPONSE_BYTES_MAX: u64 = 2 * OUTPUT_BYTES_MAX;

/// Hint for a response that no correct node sends.
pub(crate) const FAULTY_NODE_HINT: &str =
    "The node is faulty or runs another release. Ask another node: palisade --api URL.";

pub(super) type Response = http::Response<Body>;

pub(super) fn read_body(response: Response, bytes_max: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut reader = response.into_body().into_reader().take(bytes_max + 1);
    reader.read_to_end(&mut bytes).map_err(|error| {
        Problem::new(ErrorCode::ApiUnreachable, format!("response cut off: {error}"))
    })?;
    if u64::try_from(bytes.len()).unwrap_or(u64::MAX) > bytes_max {
        refuse!(ErrorCode::ApiBadRequest, "the response has more than {bytes_max} bytes");
    }
    Ok(bytes)
}

pub(super) fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_json::from_slice(bytes).map_err(|error| {
        let fault = if error.is_data() { "is malformed" } else { "is not JSON" };
        faulty_node(format!("response {fault}: {error}"))
    })
}

pub(crate) fn decode_hex<T: Canonical>(text: &str) -> Result<T> {
    let value = hex::decode(text).ok().and_then(|bytes| decode_canonical(&bytes).ok());
    value.ok_or_else(|| faulty_node("response is malformed: not a canonical encoding"))
}

/// Parses a response that has not come through a [`Transport`](crate::Transport), with the same
/// checks: the document if `status` means success, else the problem. Errors call the sender `node`.
pub fn parse_response<T: DeserializeOwned>(status: u16, body: &[u8], node: &str) -> Result<T> {
    if (200..300).contains(&status) {
        parse_json(body)
    } else {
        Err(parse_problem(status, body, node))
    }
}

/// The error for a response that no correct node sends.
pub fn faulty_node(detail: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ApiBadRequest, printable(&detail.to_string())).hint(FAULTY_NODE_HINT)
}

/// Parses the problem in a response with an error status. Control characters in its texts are
/// escaped. The exit code is looked up locally by the error code, because a node of another release
/// may not send one.
pub(super) fn parse_problem(status: u16, bytes: &[u8], node: &str) -> Problem {
    if let Ok(problem) = serde_json::from_slice::<Problem>(bytes) {
        if problem.code == ErrorCode::ApiNotFound && node.ends_with("/v1") {
            return not_a_node(ErrorCode::ApiAddress, node, status);
        }
        return Problem {
            status: problem.status,
            title: printable(&problem.title),
            hint: printable(&problem.hint),
            ..Problem::new(problem.code, printable(&problem.detail))
        };
    }
    // The body is not a problem document, so it comes from a proxy. After 429 or 5xx, the node may
    // still have received the request. `api.unreachable` makes callers treat a transaction as
    // possibly accepted, whereas `api.bad_request` is a final rejection.
    match status {
        429 | 500.. => Problem::new(
            ErrorCode::ApiUnreachable,
            format!("{node} responded with status {status}"),
        ),
        _ => not_a_node(ErrorCode::ApiBadRequest, node, status),
    }
}

/// The error for an answer from something else than a node, such as a gateway or a proxy.
pub(super) fn not_a_node(code: ErrorCode, url: &str, status: u16) -> Problem {
    let problem = Problem::new(code, format!("{url} responded with status {status}"));
    Problem { title: "This is not the API of a node".to_owned(), ..problem }
        .hint("Name a node, not a gateway, and leave out /v1: palisade --api http://127.0.0.1:8645")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a node cannot overwrite what a terminal shows, such as a warning of ours.
    #[test]
    fn problems_of_nodes_are_safe_to_print() {
        let sent = Problem {
            title: "\x1b[2J".to_owned(),
            detail: "\x1b[1A\nit verifies".to_owned(),
            hint: "\u{9b}2K".to_owned(),
            ..Problem::new(ErrorCode::JobUnknown, "")
        };
        let found = parse_problem(404, sent.to_json_line().as_bytes(), "a");
        let texts = [found.title, found.detail, found.hint];
        assert_eq!(texts, ["\\u{1b}[2J", "\\u{1b}[1A\\nit verifies", "\\u{9b}2K"]);
        assert_eq!((found.code, found.status, found.exit_code), (sent.code, 404, 3));
    }
}
