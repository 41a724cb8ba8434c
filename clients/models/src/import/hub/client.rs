//! [`Hub`]: requests to Hugging Face or a mirror.

use std::time::Duration;
use std::{env, fmt};

use palisade_api::{ErrorCode, Problem, printable};
use palisade_sdk::http::{self, Proxies};
use palisade_sdk::{Result, Tls};
use palisade_terminal::Task;
use serde::de::DeserializeOwned;
use ureq::http::Response;
use ureq::{Agent, Body};
use url::Url;

use super::backoff::{self, PAUSE_MAX, RETRIED_STATUSES, RETRIES_MAX};
use super::settings::{HubSettings, Token};
use crate::import::json::{self, SETTINGS_MEMORY_MAX};

const REDIRECTS_MAX: usize = 10;
const PAGE_BYTES_MAX: u64 = 8 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// A download that takes longer continues with another request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

/// A server, and the folder that caches its files.
pub(crate) struct Hub {
    pub(super) settings: HubSettings,
    agent: Agent,
}

impl Hub {
    pub(crate) fn from_environment() -> Result<Self> {
        Self::new(HubSettings::read(|name| env::var(name).ok()))
    }

    pub(super) fn new(settings: HubSettings) -> Result<Self> {
        let config = Agent::config_builder()
            .tls_config(Tls::default().for_ureq()?)
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(None)
            .timeout_recv_response(Some(RESPONSE_TIMEOUT))
            .timeout_recv_body(Some(RESPONSE_TIMEOUT))
            .timeout_per_read(settings.read_timeout)
            .build();
        Ok(Self { settings, agent: http::agent(config, Proxies::for_downloads(), CONNECT_TIMEOUT) })
    }

    pub(crate) fn anonymous(mut self) -> Self {
        self.settings.token = Token::None;
        self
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

    /// Requests `path` from the byte `offset` on. A server may ignore the offset. If it is busy, this waits for as
    /// long as it asks.
    pub(super) fn get(&self, path: &str, offset: u64) -> Result<Response<Body>> {
        let mut retries = 0;
        loop {
            let response = self.follow_redirects(path, offset)?;
            let status = response.status().as_u16();
            if !RETRIED_STATUSES.contains(&status) {
                return self.check_status(path, response);
            }
            let pause =
                backoff::pause(status, response.headers(), retries, palisade_clock::file_time());
            if retries == RETRIES_MAX || pause > PAUSE_MAX {
                return Err(self.busy(path, status, pause));
            }
            drop(response);
            let _task = Task::new(format!(
                "waiting {} s after status {status} from the hub",
                pause.as_secs()
            ));
            std::thread::sleep(pause);
            retries += 1;
        }
    }

    /// Large files redirect to other servers. Redirects are followed here, so that the token goes only
    /// to the scheme, host and port of the endpoint.
    fn follow_redirects(&self, path: &str, offset: u64) -> Result<Response<Body>> {
        let first = Url::parse(&format!("{}/{path}", self.settings.endpoint));
        let first = first.map_err(|error| self.failure(path, &error))?;
        let mut url = first.clone();
        for _ in 0..=REDIRECTS_MAX {
            let mut request = self.agent.get(url.as_str());
            if let Token::Some(token) = &self.settings.token
                && url.origin() == first.origin()
            {
                request = request.header("authorization", format!("Bearer {token}"));
            }
            if offset > 0 {
                request = request.header("range", format!("bytes={offset}-"));
            }
            let response =
                request.call().map_err(|error| self.failure(path, &http::describe(&error)))?;
            if !response.status().is_redirection() {
                return Ok(response);
            }
            url = header(&response, "location")
                .and_then(|location| url.join(location).ok())
                .filter(|next| ["https", url.scheme()].contains(&next.scheme()))
                .ok_or_else(|| self.failure(path, &"an invalid or insecure redirect"))?;
        }
        Err(self.failure(path, &"too many redirects"))
    }

    fn check_status(&self, path: &str, response: Response<Body>) -> Result<Response<Body>> {
        let url = format!("{}/{path}", self.settings.endpoint);
        match (response.status().as_u16(), header(&response, "x-error-code")) {
            (200 | 206, _) => Ok(response),
            (_, Some("GatedRepo")) => Err(self.gated(&url)),
            (status @ (401 | 403 | 404), _) => Err(Problem::new(
                ErrorCode::ModelUnknown,
                format!(
                    "Hugging Face has no such model, or it is private ({url}: status {status})"
                ),
            )
            .hint(self.with_token_advice(
                "Check the name and the revision. A private or gated repository needs HF_TOKEN.",
            ))),
            (status, _) => Err(self.failure(path, &format!("status {status}"))),
        }
    }

    /// The error for a request that may succeed another time.
    pub(super) fn failure(&self, path: &str, error: &dyn fmt::Display) -> Problem {
        let text =
            printable(&format!("{}/{path}: {:.400}", self.settings.endpoint, error.to_string()));
        let problem = Problem::new(ErrorCode::ApiUnreachable, text).hint(
            "Try again, or set HF_ENDPOINT to a mirror. A download continues where it stopped.",
        );
        Problem { title: "The download failed".to_owned(), ..problem }
    }

    /// Its code differs from that of [`Self::failure`], so that the request is not repeated yet again.
    fn busy(&self, path: &str, status: u16, pause: Duration) -> Problem {
        let text = printable(&format!("{}/{path}: status {status}", self.settings.endpoint));
        let again =
            format!("Try again in {} s. A download continues where it stopped.", pause.as_secs());
        match status {
            429 => {
                let hint = format!("{again} With HF_TOKEN, the limits of Hugging Face are higher.");
                Problem::new(ErrorCode::ApiRate, text).hint(self.with_token_advice(&hint))
            }
            _ => Problem {
                title: "The download failed".to_owned(),
                ..Problem::new(ErrorCode::ApiOverloaded, text).hint(again)
            },
        }
    }

    pub(super) fn gated(&self, what: &str) -> Problem {
        let text = format!("{what} is gated: its publisher must grant you access");
        let problem = Problem::new(ErrorCode::ModelUnknown, text).hint(self.with_token_advice(
            "Accept the terms on the model's page at Hugging Face, set HF_TOKEN to an access token of \
             that account, and repeat the command.",
        ));
        Problem { title: "The repository is gated".to_owned(), ..problem }
    }

    fn with_token_advice(&self, hint: &str) -> String {
        match self.settings.token {
            Token::Disabled => {
                format!("{hint} No token is sent while HF_HUB_DISABLE_IMPLICIT_TOKEN is set.")
            }
            _ => hint.to_owned(),
        }
    }

    /// The error for an answer that is not what was asked for.
    pub(super) fn mismatch(&self, answer: &str) -> Problem {
        let text = printable(&format!("{} answered with {answer}", self.settings.endpoint));
        let problem = Problem::new(ErrorCode::ModelRefused, text)
            .hint("Check --revision, and unset HF_ENDPOINT or set it to a mirror that you trust.");
        Problem { title: "The download is not the requested commit".to_owned(), ..problem }
    }
}

pub(super) fn header<'r>(response: &'r Response<Body>, name: &str) -> Option<&'r str> {
    response.headers().get(name)?.to_str().ok()
}
