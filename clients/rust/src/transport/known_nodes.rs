//! The list of nodes that a `Transport` may use, with round-robin failover.

use std::sync::atomic::{AtomicUsize, Ordering};

use api::{ErrorCode, Problem};

/// URLs of nodes. Requests go to the current node until a caller advances to the next.
#[derive(Debug)]
pub(super) struct KnownNodes {
    urls: Vec<String>,
    current: AtomicUsize,
}

impl KnownNodes {
    /// Starts with the first node as the current one.
    ///
    /// # Errors
    /// If `urls` is empty, or a URL does not start with `http://` or `https://`.
    pub(super) fn new(urls: &[impl AsRef<str>]) -> Result<Self, Problem> {
        let urls = urls.iter().map(|url| url.as_ref().trim_end_matches('/').to_owned());
        let urls: Vec<String> = urls.collect();
        let is_url = |url: &String| url.starts_with("http://") || url.starts_with("https://");
        if urls.is_empty() || !urls.iter().all(is_url) {
            return Err(Problem::new(ErrorCode::ApiAddress, urls.join(",")));
        }
        Ok(Self { urls, current: AtomicUsize::new(0) })
    }

    pub(super) fn count(&self) -> usize {
        self.urls.len()
    }

    pub(super) fn any_uses_tls(&self) -> bool {
        self.urls.iter().any(|url| url.starts_with("https://"))
    }

    /// URL of the current node.
    pub(super) fn current(&self) -> &str {
        let current = self.current.load(Ordering::Relaxed) % self.urls.len();
        self.urls.get(current).map_or("", String::as_str)
    }

    /// Makes the next node the current one; the first follows the last.
    pub(super) fn advance(&self) {
        self.current.fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_asked_in_turn() {
        let nodes = |text: &str| {
            let urls: Vec<String> = text.split(',').map(str::to_owned).collect();
            KnownNodes::new(&urls)
        };
        let known = nodes("http://a/,https://b").unwrap();
        assert_eq!((known.count(), known.any_uses_tls()), (2, true));
        for expected in ["http://a", "https://b", "http://a"] {
            assert_eq!(known.current(), expected);
            known.advance();
        }
        for wrong in ["", "a:8645", "http://a,b"] {
            assert_eq!(nodes(wrong).unwrap_err().code, ErrorCode::ApiAddress, "{wrong}");
        }
    }
}
