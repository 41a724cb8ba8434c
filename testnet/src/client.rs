//! Client of the public HTTP API.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// Maximum size of a response; a longer one is an error.
const RESPONSE_BYTES_MAX: u64 = 4 << 20;

/// Client for the API of one node.
#[derive(Debug, Clone)]
pub struct ApiClient {
    base: String,
    agent: ureq::Agent,
}

impl ApiClient {
    /// Creates a client for the API at this base URL.
    #[must_use]
    pub fn new(base: impl Into<String>) -> Self {
        let config = ureq::Agent::config_builder()
            .timeout_global(Some(Duration::from_secs(5)))
            .timeout_connect(Some(Duration::from_secs(1)))
            .http_status_as_error(false)
            .build();
        Self { base: base.into(), agent: config.into() }
    }

    #[must_use]
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Requests a path and parses the response as JSON.
    ///
    /// # Errors
    /// If the node does not respond or returns an error status. The error includes the response.
    pub fn get(&self, path: &str) -> Result<Value> {
        let text = self.text(path)?;
        serde_json::from_str(&text).with_context(|| format!("{path} is not JSON"))
    }

    /// Requests a path and returns the response as text.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub fn text(&self, path: &str) -> Result<String> {
        let url = format!("{}{path}", self.base);
        let mut response = self.agent.get(&url).call().with_context(|| url.clone())?;
        let text = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_string()?;
        if response.status().is_success() {
            return Ok(text);
        }
        bail!("{url}: {} {text}", response.status())
    }

    /// Whether a request for this path succeeds.
    #[must_use]
    pub(crate) fn is_success(&self, path: &str) -> bool {
        self.text(path).is_ok()
    }

    /// The last committed height.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub fn height(&self) -> Result<u64> {
        number(&self.get("/v1/status")?, "height")
    }
}

/// Returns the member `key` of a JSON object as a number. It can be a JSON number or a decimal
/// string.
///
/// # Errors
/// If the member is missing or has another type.
pub fn number(value: &Value, key: &str) -> Result<u64> {
    let member = &value[key];
    member
        .as_u64()
        .or_else(|| member.as_str().and_then(|text| text.parse().ok()))
        .with_context(|| format!("`{key}` is not a number in {value}"))
}

/// Returns the member `key` as a string.
///
/// # Errors
/// If the member is missing or has another type.
pub fn text<'a>(value: &'a Value, key: &str) -> Result<&'a str> {
    value[key].as_str().with_context(|| format!("`{key}` is not a string in {value}"))
}

/// Returns the member `key` as a list.
///
/// # Errors
/// If the member is missing or has another type.
pub fn list<'a>(value: &'a Value, key: &str) -> Result<&'a [Value]> {
    let items = value[key].as_array().with_context(|| format!("`{key}` is not a list"))?;
    Ok(items)
}
