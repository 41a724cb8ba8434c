//! [`ApiRequest`], which `dispatch` passes to a route handler after all checks, and query parsing.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

use palisade_api::{ErrorCode, Problem};
use palisade_http::ConnectionHandle;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use super::access::roles::Caller;

/// The largest number in a query. The OpenAPI document declares these numbers as `int64`.
const QUERY_NUMBER_MAX: u64 = i64::MAX.unsigned_abs();
/// A parsed parameter needs a hundred bytes, however short it is.
const QUERY_PARAMETERS_MAX: usize = 16;
/// Rows of a page of a list, without and with `?limit`.
const PAGE_ROWS_DEFAULT: u64 = 20;
const PAGE_ROWS_MAX: usize = 100;

/// A validated request, as route handlers get it.
#[derive(Clone, Debug)]
pub(crate) struct ApiRequest {
    /// Path and query, as they were sent.
    pub(crate) target: String,
    /// Values of the `{}` segments of the route's path, in order.
    pub(crate) path_params: Vec<String>,
    pub(crate) query: BTreeMap<String, String>,
    /// The body, at most [`Route::body_max`](super::routes::Route) bytes.
    pub(crate) body: Vec<u8>,
    /// The `Last-Event-ID` header: the last event that a resuming reader of `/v1/events` has seen.
    pub(crate) last_event_id: Option<String>,
    /// The header with which a client authorises the download of an output.
    pub(crate) output_grant: Option<String>,
    /// Whether the `Accept` header asks for the canonical binary encoding instead of JSON.
    pub(crate) wants_bytes: bool,
    pub(crate) caller: Caller,
    /// The address under which the request is rate-limited. `None` on the unix socket.
    pub(crate) client: Option<IpAddr>,
    /// The connection of the request. `None` on the unix socket.
    pub(crate) connection: Option<ConnectionHandle>,
}

impl ApiRequest {
    /// The text of a `{}` segment; empty if there is none with this index.
    pub(crate) fn path_param(&self, index: usize) -> &str {
        self.path_params.get(index).map_or("", String::as_str)
    }

    /// Parses a `{}` segment. If that fails, the problem has `error_code`, such as `job.unknown`.
    pub(crate) fn parse_param<T: FromStr>(
        &self,
        index: usize,
        error_code: ErrorCode,
    ) -> Result<T, Problem> {
        self.path_param(index).parse().map_err(|_| Problem::new(error_code, self.path_param(index)))
    }

    /// Parses a number in the query, from 0 to 2^63 - 1. Returns `default` if `key` is missing.
    pub(crate) fn query_number(&self, key: &str, default: u64) -> Result<u64, Problem> {
        let Some(text) = self.query.get(key) else {
            return Ok(default);
        };
        let number = text.parse::<u64>().ok();
        let number = number.filter(|number| *number <= QUERY_NUMBER_MAX);
        number.ok_or_else(|| {
            let text = format!("?{key}={text} is not a number from 0 to {QUERY_NUMBER_MAX}");
            Problem::new(ErrorCode::ApiBadRequest, text)
        })
    }

    /// As [`Self::query_number`], for a number without a default.
    pub(crate) fn required_number(&self, key: &str) -> Result<u64, Problem> {
        if !self.query.contains_key(key) {
            return Err(Problem::new(ErrorCode::ApiBadRequest, format!("?{key} is missing")));
        }
        self.query_number(key, 0)
    }

    /// Number of rows to list: `?limit`, clamped to between 1 and [`PAGE_ROWS_MAX`].
    pub(crate) fn page_limit(&self) -> Result<usize, Problem> {
        let limit = self.query_number("limit", PAGE_ROWS_DEFAULT)?;
        Ok(usize::try_from(limit).unwrap_or(PAGE_ROWS_MAX).clamp(1, PAGE_ROWS_MAX))
    }

    /// Parses the body as JSON.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        serde_json::from_slice(&self.body)
            .map_err(|error| Problem::new(ErrorCode::ApiBadRequest, format!("body: {error}")))
    }
}

/// Parses a query string such as `a=1&b=2%2C3`.
pub(crate) fn parse_query(text: &str) -> Result<BTreeMap<String, String>, Problem> {
    let pairs = text.split('&').filter(|pair| !pair.is_empty());
    if pairs.clone().count() > QUERY_PARAMETERS_MAX {
        let text = format!("at most {QUERY_PARAMETERS_MAX} parameters are allowed in a query");
        return Err(Problem::new(ErrorCode::ApiBadRequest, text));
    }
    pairs
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .map(|(key, value)| Ok((percent_decode(key)?, percent_decode(value)?)))
        .collect()
}

/// Decodes `%XX` escapes. Fails if an escape is malformed or the result is not UTF-8.
fn percent_decode(text: &str) -> Result<String, Problem> {
    // `percent_decode_str` leaves malformed escapes unchanged, so they are detected here.
    let is_escape = |after_percent: &str| {
        let digits = after_percent.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    };
    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if text.split('%').skip(1).all(is_escape) => Ok(decoded.into_owned()),
        _ => {
            let detail = format!("the query has invalid percent-encoding: {text}");
            Err(Problem::new(ErrorCode::ApiBadRequest, detail))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_percent_decoded() {
        let query = parse_query("topics=jobs%2cchain&&%61=%C3%A4+1&b").unwrap();
        let pairs = query.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let expected = [("a", "ä+1"), ("b", ""), ("topics", "jobs,chain")];
        assert!(pairs.eq(expected), "{query:?}");
        for bad in ["a=%", "a=1%2", "a=%zz", "%%41=1", "a=%ff", &"a&".repeat(17)] {
            assert_eq!(parse_query(bad).unwrap_err().code, ErrorCode::ApiBadRequest);
        }
    }
}
