//! When a request that the hub has turned away is repeated. The numbers are those of `huggingface_hub`.

use std::time::{Duration, SystemTime};

use ureq::http::HeaderMap;

pub(super) const RETRIED_STATUSES: [u16; 6] = [408, 429, 500, 502, 503, 504];
pub(super) const RETRIES_MAX: u32 = 5;
/// The hub's limits have windows of five minutes. Nobody wants a command to sleep for much longer.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(600);
const DOUBLINGS_MAX: u32 = 3;
/// Headers round the time down.
const MARGIN: Duration = Duration::from_secs(1);

/// The pause after a response, to a request that was repeated `retries` times.
pub(super) fn pause(status: u16, headers: &HeaderMap, retries: u32, now: SystemTime) -> Duration {
    let header = |name| Some(headers.get(name)?.to_str().ok()?.trim());
    let reset = header("ratelimit").filter(|_| status == 429).and_then(reset_of_exhausted_limit);
    match reset.or_else(|| retry_after(header("retry-after")?, now)) {
        Some(asked) => asked.saturating_add(MARGIN),
        None => Duration::from_secs(1 << retries.min(DOUBLINGS_MAX)),
    }
}

/// Reads a list of limits such as `"api";r=0;t=55`, which has no request left for 55 seconds.
fn reset_of_exhausted_limit(limits: &str) -> Option<Duration> {
    let reset = |limit: &str| {
        let parameter = |name: &str| {
            let mut pairs = limit.split(';').filter_map(|pair| pair.split_once('='));
            pairs.find(|(own, _)| own.trim() == name)?.1.trim().parse::<u64>().ok()
        };
        parameter("t").filter(|_| parameter("r") == Some(0))
    };
    limits.split(',').filter_map(reset).max().map(Duration::from_secs)
}

/// Reads seconds or a date (RFC 9110).
fn retry_after(value: &str, now: SystemTime) -> Option<Duration> {
    let until_date =
        || Some(httpdate::parse_http_date(value).ok()?.duration_since(now).unwrap_or_default());
    value.parse().ok().map(Duration::from_secs).or_else(until_date)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_is_the_one_that_the_hub_asks_for() {
        for (status, ratelimit, retry_after, retries, seconds) in [
            (429, "\"api\";r=0;t=55", "7", 0, 56),
            (429, "\"a\";r=9;t=99, \"b\" ; r = 0 ; t = 5", "", 0, 6),
            (429, "\"api\";r=3;t=55", "7", 0, 8),
            (503, "\"api\";r=0;t=55", "7", 0, 8),
            (429, "", "Thu, 01 Jan 1970 00:00:30 GMT", 0, 31),
            (429, "", "18446744073709551615", 0, u64::MAX),
            (429, "nonsense", "-1", 0, 1),
            (500, "", "", 2, 4),
            (500, "", "", 4, 8),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("ratelimit", ratelimit.parse().unwrap());
            headers.insert("retry-after", retry_after.parse().unwrap());
            let found = pause(status, &headers, retries, SystemTime::UNIX_EPOCH);
            assert_eq!(found.as_secs(), seconds, "{status} {headers:?}");
        }
    }
}
