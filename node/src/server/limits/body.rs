//! Reads request bodies within limits on memory and time.
//!
//! `dispatch` checks the declared length ([`content_length`]) and the caller. Only then is memory
//! reserved and the body received ([`read`]).

use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_http::header::{CONTENT_LENGTH, HeaderMap, TRANSFER_ENCODING};
use palisade_http::{ConnectionHandle, IncomingBody, MemoryBudget};
use tokio::time::{Instant, timeout_at};

use crate::server::access::browser;
use crate::server::routes::Route;

/// Time limit for receiving a whole body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time, the client must have sent one KiB for each further second.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const KIB: usize = 1 << 10;

/// Returns the declared length of the body in bytes, after checking the route's size limit and the
/// content type.
pub(crate) fn content_length(route: &Route, headers: &HeaderMap) -> Result<usize, Problem> {
    // Memory is reserved before the body is read, so its length must be known.
    if headers.contains_key(TRANSFER_ENCODING) {
        let text = "Transfer-Encoding is not supported; send a Content-Length";
        return Err(Problem::new(ErrorCode::ApiLengthRequired, text));
    }
    let length = match headers.get(CONTENT_LENGTH) {
        None if route.body_max == 0 => return Ok(0),
        None => return Err(Problem::new(ErrorCode::ApiLengthRequired, "no Content-Length")),
        Some(value) => value.to_str().ok().and_then(|text| text.parse().ok()),
    };
    let length: usize = length
        .ok_or_else(|| Problem::new(ErrorCode::ApiBadRequest, "Content-Length is not a number"))?;
    if length > route.body_max {
        let text = format!("{length} bytes, at most {} allowed", route.body_max);
        return Err(Problem::new(ErrorCode::ApiBodyTooLarge, text));
    }
    if route.body_max > 0 {
        browser::check_content_type(headers)?;
    }
    Ok(length)
}

/// Reserves `length` bytes of `budget`, and reads a body of that length.
pub(crate) async fn read(
    length: usize,
    budget: MemoryBudget,
    body: &mut IncomingBody,
    connection: Option<&ConnectionHandle>,
) -> Result<Vec<u8>, Problem> {
    if length == 0 {
        return Ok(Vec::new());
    }
    if let Some(connection) = connection {
        connection.reserve(budget, length).await?;
    }
    let start = palisade_clock::now();
    let mut bytes = Vec::with_capacity(length);
    while bytes.len() < length {
        // A client that trickles its body loses its reserved memory early, and not only at the
        // timeout.
        let extension = Duration::from_secs(u64::try_from(bytes.len() / KIB).unwrap_or(0));
        let deadline = start + BODY_TIMEOUT.min(GRACE_PERIOD + extension);
        let chunk = match timeout_at(Instant::from_std(deadline), body.next_piece()).await {
            Ok(Ok(Some(chunk))) => chunk,
            Ok(_) => return Err(Problem::new(ErrorCode::ApiBadRequest, "the body ended early")),
            Err(_) => return Err(Problem::new(ErrorCode::ApiTimeout, "the body took too long")),
        };
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use palisade_http::header::{CONTENT_TYPE, HeaderName, HeaderValue};

    use super::*;
    use crate::server::routes::{ListenerKind, RouteMatch, find_route};

    #[test]
    fn bodies_need_a_known_length_and_type() {
        let route = |method: &str, path: &str| match find_route(ListenerKind::Public, method, path)
        {
            RouteMatch::Route(route, _) => route,
            other => panic!("{other:?}"),
        };
        let get = route("GET", "/v1/status");
        let post = route("POST", "/v1/faucet");
        let check = |route: &Route, pairs: &[(HeaderName, &str)]| {
            let mut headers = HeaderMap::new();
            for (name, value) in pairs {
                headers.append(name.clone(), HeaderValue::from_str(value).unwrap());
            }
            content_length(route, &headers).map_err(|problem| problem.code)
        };
        let json = (CONTENT_TYPE, "application/json");
        assert_eq!(check(get, &[]), Ok(0));
        assert_eq!(check(get, &[(CONTENT_LENGTH, "0")]), Ok(0));
        assert_eq!(check(post, &[(CONTENT_LENGTH, "7"), json.clone()]), Ok(7));
        type Headers<'a> = &'a [(HeaderName, &'a str)];
        let refused: [(&Route, Headers<'_>, ErrorCode); 8] = [
            (get, &[(CONTENT_LENGTH, "1")], ErrorCode::ApiBodyTooLarge),
            (get, &[(TRANSFER_ENCODING, "chunked")], ErrorCode::ApiLengthRequired),
            (post, &[(TRANSFER_ENCODING, "chunked")], ErrorCode::ApiLengthRequired),
            (post, &[], ErrorCode::ApiLengthRequired),
            (post, &[(CONTENT_LENGTH, "99999999")], ErrorCode::ApiBodyTooLarge),
            (post, &[(CONTENT_LENGTH, "x")], ErrorCode::ApiBadRequest),
            (post, &[(CONTENT_LENGTH, "7")], ErrorCode::ApiContentType),
            (post, &[(CONTENT_LENGTH, "0")], ErrorCode::ApiContentType),
        ];
        for (route, pairs, code) in refused {
            assert_eq!(check(route, pairs).unwrap_err(), code, "{route:?} {pairs:?}");
        }
    }
}
