//! The list of nodes that a `Transport` may use, with round-robin failover.

use std::collections::{BTreeMap, BTreeSet};

use palisade_api::{ErrorCode, Problem};
use parking_lot::Mutex;
use ureq::http::Uri;

/// URLs of nodes. Requests go to the current node until a caller leaves it.
#[derive(Debug)]
pub(super) struct KnownNodes {
    urls: Vec<String>,
    choice: Mutex<Choice>,
    /// The id that the node at each URL has last announced, which signed requests repeat.
    ids: Mutex<BTreeMap<String, String>>,
}

#[derive(Debug, Default)]
struct Choice {
    current: usize,
    /// The nodes that have stopped answering. The current one is never among them.
    left: BTreeSet<usize>,
}

impl KnownNodes {
    /// Starts with the first node as the current one.
    ///
    /// # Errors
    /// If `urls` is empty, or a URL is not a valid one of HTTP or HTTPS.
    pub(super) fn new(urls: &[impl AsRef<str>]) -> Result<Self, Problem> {
        let urls = urls.iter().map(|url| url.as_ref().trim_end_matches('/').to_owned());
        let urls: Vec<String> = urls.collect();
        if urls.is_empty() {
            return Err(Problem::new(ErrorCode::ApiAddress, "no URL is given"));
        }
        for url in &urls {
            check_url(url)
                .map_err(|why| Problem::new(ErrorCode::ApiAddress, format!("{url:?} {why}")))?;
        }
        Ok(Self { urls, choice: Mutex::default(), ids: Mutex::default() })
    }

    pub(super) fn count(&self) -> usize {
        self.urls.len()
    }

    pub(super) fn any_uses_tls(&self) -> bool {
        self.urls.iter().any(|url| url.starts_with("https://"))
    }

    /// Position of the current node in the list.
    pub(super) fn current(&self) -> usize {
        self.choice.lock().current
    }

    /// URL of the node at a position; the first node follows the last.
    pub(super) fn url(&self, position: usize) -> &str {
        self.urls.get(position % self.urls.len()).map_or("", String::as_str)
    }

    /// The id of the node at `url`. Before its first response, this is a placeholder, which the node
    /// refuses with a response that has the id.
    pub(super) fn id(&self, url: &str) -> String {
        let ids = self.ids.lock();
        ids.get(url).map_or("unknown", String::as_str).to_owned()
    }

    pub(super) fn set_id(&self, url: &str, id: &str) {
        let mut ids = self.ids.lock();
        ids.insert(url.to_owned(), id.to_owned());
    }

    pub(super) fn select(&self, position: usize) {
        let mut choice = self.choice.lock();
        if !choice.left.contains(&position) {
            choice.current = position;
        }
    }

    /// Makes the next node the current one, if the node at `position` still is. So several threads
    /// that see the same node fail move on by one node, not by one each.
    pub(super) fn fail_over(&self, position: usize) {
        let mut choice = self.choice.lock();
        if choice.current == position {
            let mut next = (1..self.count()).map(|steps| (position + steps) % self.count());
            choice.current = next.find(|next| !choice.left.contains(next)).unwrap_or(position);
        }
    }

    /// Passes over a node until it is readmitted. If it is the current one, `other` takes its place. Returns
    /// `false`, and changes nothing, if that one was left too.
    pub(super) fn leave(&self, position: usize, other: usize) -> bool {
        let mut choice = self.choice.lock();
        if choice.left.contains(&other) {
            return false;
        }
        choice.left.insert(position);
        if choice.current == position {
            choice.current = other;
        }
        true
    }

    pub(super) fn readmit(&self, position: usize) {
        self.choice.lock().left.remove(&position);
    }

    pub(super) fn is_left(&self, position: usize) -> bool {
        self.choice.lock().left.contains(&position)
    }
}

fn check_url(url: &str) -> Result<(), &'static str> {
    if !url.starts_with("http://") && !url.starts_with("https://") {
        return Err("does not begin with http:// or https://");
    }
    let uri: Uri = url.parse().map_err(|_| "is malformed")?;
    // ureq would connect to the default port instead of an invalid one.
    match uri.authority() {
        Some(it) if it.port().is_none() && !it.as_str().ends_with(it.host()) => {
            Err("has an invalid port")
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_was_left_is_not_chosen() {
        let known = KnownNodes::new(&["http://a", "http://b", "http://c"]).unwrap();
        assert!(known.leave(0, 2));
        assert!(!known.leave(2, 0));
        known.select(0);
        assert_eq!(known.current(), 2);
        known.fail_over(2);
        assert_eq!(known.current(), 1);
        known.readmit(0);
        known.select(0);
        assert_eq!(known.current(), 0);
    }

    #[test]
    fn nodes_are_asked_in_turn() {
        let nodes = |text: &str| {
            let urls: Vec<String> = text.split(',').map(str::to_owned).collect();
            KnownNodes::new(&urls)
        };
        let known = nodes("http://a/,https://b").unwrap();
        assert_eq!((known.count(), known.any_uses_tls()), (2, true));
        for expected in ["http://a", "https://b", "http://a"] {
            let current = known.current();
            assert_eq!(known.url(current), expected);
            // Two threads see it fail.
            known.fail_over(current);
            known.fail_over(current);
        }
        for wrong in ["", "a:8645", "http://a,b"] {
            assert_eq!(nodes(wrong).unwrap_err().code, ErrorCode::ApiAddress, "{wrong}");
        }
    }
}
