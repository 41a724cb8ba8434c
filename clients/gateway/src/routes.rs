//! All routes, and those handlers that belong to neither protocol.

use palisade_proof::Proof;
use palisade_protocol::limits::INPUT_BYTES_MAX;
use percent_encoding::percent_decode_str;
use serde_json::json;

use crate::error::{Refusal, Result};
use crate::server::{Request, Response};
use crate::{Gateway, inference, openai};

/// The most JSON in a request. Decoded, it takes up to sixteen times as much memory.
pub(crate) const JSON_BYTES_MAX: usize = 16 << 20;

/// What a path asks for. The texts are the name of a model, or the id of a job.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Models,
    Model(String),
    Embeddings,
    Chat,
    Completions,
    Proof(String),
    Metrics,
    Live,
    Ready,
    ServerMetadata,
    ModelMetadata(String),
    ModelReady(String),
    Infer(String),
}

impl Route {
    pub(crate) fn of(path: &str) -> Result<Self> {
        // Clients send the slash of a model's name as it is, or as %2F.
        let path = percent_decode_str(path).decode_utf8_lossy();
        Self::at(path.trim_end_matches('/'))
            .ok_or_else(|| Refusal::new(404, "unknown_url", format!("no route {path:.100}")))
    }

    fn at(path: &str) -> Option<Self> {
        let after = |prefix| path.strip_prefix(prefix).map(str::to_owned);
        Some(match path {
            "/v1/models" => Self::Models,
            "/v1/embeddings" => Self::Embeddings,
            "/v1/chat/completions" => Self::Chat,
            "/v1/completions" => Self::Completions,
            "/metrics" => Self::Metrics,
            "/v2" => Self::ServerMetadata,
            "/v2/health/live" => Self::Live,
            "/v2/health/ready" => Self::Ready,
            // Triton's own extensions.
            _ if ["/config", "/stats"].iter().any(|end| path.ends_with(end)) => return None,
            _ => (after("/v1/models/").map(Self::Model))
                .or_else(|| after("/v1/proofs/").map(Self::Proof))
                .or_else(|| path.strip_prefix("/v2/models/").map(Self::of_model))?,
        })
    }

    /// A path below `/v2/models/`. Every model has one version.
    fn of_model(path: &str) -> Self {
        let name = |path: &str| {
            let version = format!("/versions/{}", inference::VERSION);
            path.strip_suffix(&version).unwrap_or(path).to_owned()
        };
        match path.rsplit_once('/') {
            Some((model, "infer")) => Self::Infer(name(model)),
            Some((model, "ready")) => Self::ModelReady(name(model)),
            _ => Self::ModelMetadata(name(path)),
        }
    }

    /// The label in metrics.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Models | Self::Model(_) => "models",
            Self::Embeddings => "embeddings",
            Self::Chat => "chat",
            Self::Completions => "completions",
            Self::Proof(_) => "proofs",
            Self::Metrics => "metrics",
            Self::Live | Self::Ready => "health",
            Self::ServerMetadata | Self::ModelMetadata(_) | Self::ModelReady(_) => "metadata",
            Self::Infer(_) => "infer",
        }
    }

    /// Whether it needs no token, because orchestrators send none with their probes.
    pub(crate) fn is_public(&self) -> bool {
        matches!(self, Self::Live | Self::Ready)
    }

    pub(crate) fn method(&self) -> &'static str {
        if self.body_bytes_max() > 0 { "POST" } else { "GET" }
    }

    pub(crate) fn body_bytes_max(&self) -> usize {
        match self {
            Self::Embeddings | Self::Chat | Self::Completions => JSON_BYTES_MAX,
            Self::Infer(_) => usize::try_from(INPUT_BYTES_MAX).unwrap_or(0) + (1 << 20),
            _ => 0,
        }
    }

    pub(crate) fn answer(&self, gateway: &Gateway, request: &Request) -> Result<Response> {
        match self {
            Self::Models => Ok(openai::models(gateway)),
            Self::Model(name) => openai::model(gateway, name),
            Self::Embeddings => openai::embeddings(gateway, request),
            Self::Chat => openai::chat(gateway, request),
            Self::Completions => openai::completions(gateway, request),
            Self::Proof(job) => Ok(Response::new(
                "application/json",
                proof(gateway, job, &request.query)?.to_bytes(),
            )),
            Self::Metrics => {
                gateway.payer.update_metrics();
                Ok(Response::new(prometheus::TEXT_FORMAT, gateway.metrics.to_text().into_bytes()))
            }
            Self::Live => Ok(Response::json(&json!({ "live": true }))),
            Self::Ready if gateway.payer.is_ready() => {
                Ok(Response::json(&json!({ "ready": true })))
            }
            Self::Ready => Err(Refusal::new(503, "not_ready", "no node is in sync with the chain")),
            Self::ServerMetadata => Ok(inference::server_metadata()),
            Self::ModelMetadata(name) => inference::model_metadata(gateway, name),
            Self::ModelReady(name) => inference::model_ready(gateway, name),
            Self::Infer(name) => inference::infer(gateway, name, request),
        }
    }
}

/// The proof of a job. Its input and note are in it only on request.
fn proof(gateway: &Gateway, job: &str, query: &str) -> Result<Proof> {
    let stored = gateway.payer.proof(job)?;
    let disclosed = match query {
        "" | "input=false" => stored.without_input(),
        "input=true" => stored,
        _ => return Err(Refusal::invalid("input", "the query is input=true or input=false")),
    };
    Ok(gateway.catalog.add_vocabulary(disclosed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_models_have_slashes_and_an_optional_version() {
        let name = || "org/name".to_owned();
        for (path, expected) in [
            ("/v1/models/org%2Fname", Ok(Route::Model(name()))),
            ("/v2/models/org/name", Ok(Route::ModelMetadata(name()))),
            ("/v2/models/org/name/versions/1/ready", Ok(Route::ModelReady(name()))),
            ("/v2/models/org%2Fname/infer", Ok(Route::Infer(name()))),
            ("/v1/responses", Err(404)),
        ] {
            assert_eq!(Route::of(path).map_err(|refusal| refusal.status), expected);
        }
    }
}
