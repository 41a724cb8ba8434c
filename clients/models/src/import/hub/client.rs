//! [`Hub`]: requests to Hugging Face or a mirror.
//!
//! `HF_ENDPOINT`, `HF_HOME`, `HF_HUB_CACHE` and `HF_TOKEN` mean what they do for `huggingface_hub`.

use std::path::PathBuf;
use std::time::Duration;
use std::{env, fmt, fs};

use palisade_api::{ErrorCode, Problem, printable};
use palisade_keystore::file::xdg_dir;
use palisade_sdk::{Result, Tls};
use serde::de::DeserializeOwned;
use ureq::http::Response;
use ureq::{Agent, Body};
use url::Url;

use crate::import::json::{self, SETTINGS_MEMORY_MAX};

const ENDPOINT: &str = "https://huggingface.co";
const REDIRECTS_MAX: usize = 10;
const PAGE_BYTES_MAX: u64 = 8 << 20;
/// A download that takes longer continues with another request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

/// A server, and the folder that caches its files.
pub(crate) struct Hub {
    pub(super) cache: PathBuf,
    endpoint: String,
    token: Option<String>,
    agent: Agent,
}

impl Hub {
    pub(crate) fn from_environment() -> Result<Self> {
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        let default_home = || xdg_dir("XDG_CACHE_HOME", ".cache").join("huggingface");
        let home = variable("HF_HOME").map_or_else(default_home, PathBuf::from);
        Self::new(
            variable("HF_ENDPOINT").as_deref().unwrap_or(ENDPOINT),
            variable("HF_HUB_CACHE").map_or_else(|| home.join("hub"), PathBuf::from),
            variable("HF_TOKEN").or_else(|| fs::read_to_string(home.join("token")).ok()),
        )
    }

    pub(super) fn new(endpoint: &str, cache: PathBuf, token: Option<String>) -> Result<Self> {
        let config = Agent::config_builder()
            .tls_config(Tls::default().for_ureq()?)
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_connect(Some(Duration::from_secs(30)))
            .timeout_recv_response(Some(RESPONSE_TIMEOUT))
            .timeout_recv_body(Some(RESPONSE_TIMEOUT))
            .build();
        let endpoint = endpoint.trim_end_matches('/').to_owned();
        Ok(Self { cache, endpoint, token, agent: config.into() })
    }

    pub(crate) fn anonymous(self) -> Self {
        Self { token: None, ..self }
    }

    /// Requests JSON. Also returns the query string of the next page, if there is one.
    pub(super) fn page<T: DeserializeOwned>(&self, path: &str) -> Result<(T, Option<String>)> {
        let response = self.get(path, 0)?;
        let next = header(&response, "link").and_then(|links| {
            let next = links.split(',').find(|link| link.contains("rel=\"next\""))?;
            Some(next.split_once('?')?.1.split_once('>')?.0.to_owned())
        });
        let bytes = response.into_body().into_with_config().limit(PAGE_BYTES_MAX).read_to_vec();
        let bytes = bytes.map_err(|error| self.failure(path, &error))?;
        let page = json::parse(&bytes, SETTINGS_MEMORY_MAX);
        Ok((page.map_err(|error| self.failure(path, &error))?, next))
    }

    /// Requests `path` from the byte `offset` on. A server may ignore the offset.
    ///
    /// Large files redirect to other servers. Redirects are followed here, so that the token goes only
    /// to the scheme, host and port of the endpoint.
    pub(super) fn get(&self, path: &str, offset: u64) -> Result<Response<Body>> {
        let first = Url::parse(&format!("{}/{path}", self.endpoint));
        let first = first.map_err(|error| self.failure(path, &error))?;
        let mut url = first.clone();
        for _ in 0..=REDIRECTS_MAX {
            let mut request = self.agent.get(url.as_str());
            if let Some(token) = self.token.as_ref().filter(|_| url.origin() == first.origin()) {
                request = request.header("authorization", format!("Bearer {}", token.trim()));
            }
            if offset > 0 {
                request = request.header("range", format!("bytes={offset}-"));
            }
            let response = request.call().map_err(|error| self.failure(path, &error))?;
            if !response.status().is_redirection() {
                return self.check_status(path, response);
            }
            url = header(&response, "location")
                .and_then(|location| url.join(location).ok())
                .filter(|next| ["https", url.scheme()].contains(&next.scheme()))
                .ok_or_else(|| self.failure(path, &"an invalid or insecure redirect"))?;
        }
        Err(self.failure(path, &"too many redirects"))
    }

    fn check_status(&self, path: &str, response: Response<Body>) -> Result<Response<Body>> {
        let url = format!("{}/{path}", self.endpoint);
        match (response.status().as_u16(), header(&response, "x-error-code")) {
            (200 | 206, _) => Ok(response),
            (_, Some("GatedRepo")) => Err(gated(&url)),
            (status @ (401 | 403 | 404), _) => Err(Problem::new(
                ErrorCode::ModelUnknown,
                format!(
                    "Hugging Face has no such model, or it is private ({url}: status {status})"
                ),
            )
            .hint(
                "Check the name and the revision. A private or gated repository needs HF_TOKEN.",
            )),
            (status, _) => Err(self.failure(path, &format!("status {status}"))),
        }
    }

    /// The error for a request that may succeed another time.
    pub(super) fn failure(&self, path: &str, error: &dyn fmt::Display) -> Problem {
        let text = printable(&format!("{}/{path}: {:.400}", self.endpoint, error.to_string()));
        let problem = Problem::new(ErrorCode::ApiUnreachable, text).hint(
            "Try again, or set HF_ENDPOINT to a mirror. A download continues where it stopped.",
        );
        Problem { title: "The download failed".to_owned(), ..problem }
    }

    /// The error for an answer that is not what was asked for.
    pub(super) fn mismatch(&self, answer: &str) -> Problem {
        let text = printable(&format!("{} answered with {answer}", self.endpoint));
        let problem = Problem::new(ErrorCode::ModelRefused, text)
            .hint("Check --revision, and unset HF_ENDPOINT or set it to a mirror that you trust.");
        Problem { title: "The download is not the requested commit".to_owned(), ..problem }
    }
}

pub(super) fn header<'r>(response: &'r Response<Body>, name: &str) -> Option<&'r str> {
    response.headers().get(name)?.to_str().ok()
}

pub(super) fn gated(what: &str) -> Problem {
    let text = format!("{what} is gated: its publisher must grant you access");
    let problem = Problem::new(ErrorCode::ModelUnknown, text).hint(
        "Accept the terms on the model's page at Hugging Face, set HF_TOKEN to an access token of \
         that account, and repeat the command.",
    );
    Problem { title: "The repository is gated".to_owned(), ..problem }
}
