//! Opens models and registers them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_protocol::manifest::{DimSpec, InputSpec};
use palisade_protocol::names::ListingName;
use palisade_protocol::units::Amount;
use palisade_requests::Card;
use palisade_sdk::{LeaseOrder, Model, Registration};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::require_private;
use crate::Gateway;
use crate::catalog::Served;
use crate::error::{Code, Refusal, Result};
use crate::inference::datatype::name_of;
use crate::options::Mode;
use crate::payer::DAY_SECONDS;
use crate::request::HttpRequest;
use crate::response::HttpResponse;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ModelSource {
    /// The name, listing or root of a served model. A private gateway also takes the root of any
    /// registered model.
    name: Option<String>,
    /// An ONNX file on the machine of a private gateway.
    path: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct OpenedModel<'a> {
    name: &'a str,
    root: String,
    /// The listing that it was opened by, which jobs then name in place of its root.
    listing: Option<&'a str>,
    task: String,
    /// Null for a model that takes only tensors.
    #[schema(value_type = Option<Object>)]
    card: Option<&'a Card>,
    inputs: Vec<ModelInput<'a>>,
    outputs: Vec<&'a str>,
}

#[derive(Serialize, ToSchema)]
struct ModelInput<'a> {
    name: &'a str,
    datatype: &'static str,
    /// The type as requests name it, such as `f32`.
    dtype: &'static str,
    /// The length of each axis, or null where it varies. Null if the model declares no shape.
    shape: Option<Vec<Option<u64>>>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LeaseRequest {
    /// The root or listing of an opened model.
    model: String,
    /// How many days from now the lease should last. The default is the chain's shortest lease.
    days: Option<u32>,
    /// The most rent to pay, in upal. The default is 5 PAL, or 16 times the rent in an empty
    /// registry if that is more.
    max_rent: Option<u64>,
}

/// A registration as a node reports it. It is not proven.
#[derive(Serialize, ToSchema)]
struct LeaseResponse {
    /// What this request has paid with the transaction's fee, in upal.
    rent: u64,
    /// The end of the lease, as Unix time.
    until_ms: u64,
}

/// Open a model
#[utoipa::path(post, path = "/client/models", tag = "Python package", request_body = ModelSource,
    responses((status = 200, description = "Jobs can now name its root", body = OpenedModel)))]
pub(crate) fn open_model(
    gateway: &Gateway,
    _: &HttpRequest,
    source: ModelSource,
) -> Result<HttpResponse> {
    let served = match (source.name, source.path) {
        (Some(name), None) => open_named(gateway, &name)?,
        (None, Some(path)) => open_file(gateway, Path::new(&path))?,
        _ => return Err(Refusal::invalid("name", "give either this or path")),
    };
    let manifest = &served.model.manifest;
    Ok(HttpResponse::json(&OpenedModel {
        name: &manifest.name,
        root: manifest.root().to_string(),
        listing: served.model.listing.as_ref().map(ListingName::as_str),
        task: served.task().to_string(),
        card: served.card.as_ref(),
        inputs: manifest.inputs.iter().map(describe).collect(),
        outputs: manifest.outputs.iter().map(|output| output.name.as_str()).collect(),
    }))
}

/// Register a model
///
/// Only a private gateway does this. It is safe to repeat, because only added time is charged.
#[utoipa::path(post, path = "/client/leases", tag = "Python package", request_body = LeaseRequest,
    responses((status = 200, description = "Validators hold the model", body = LeaseResponse)))]
pub(crate) fn push_model(
    gateway: &Gateway,
    _: &HttpRequest,
    body: LeaseRequest,
) -> Result<HttpResponse> {
    require_private(gateway, "pay rent in advance", "palisade model push NAME")?;
    let (client, wallet) = (gateway.payer.client(), gateway.payer.wallet());
    let served = gateway.catalog.get(&body.model)?;
    let order = LeaseOrder {
        duration: body.days.map(|days| Duration::from_secs(u64::from(days) * DAY_SECONDS)),
        max_rent: body.max_rent.map(Amount),
    };
    let Registration { rent, tx, .. } = client.push_model(wallet, &served.model, order)?;
    let rent = rent.saturating_add(tx.map_or(Amount::ZERO, |tx| tx.fee)).0;
    let until_ms =
        client.wait_until_ready(wallet, &served.model)?.until_ms.map_or(0, |time| time.0);
    Ok(HttpResponse::json(&LeaseResponse { rent, until_ms }))
}

fn open_named(gateway: &Gateway, name: &str) -> Result<Arc<Served>> {
    match (gateway.catalog.get(name), name.parse(), gateway.mode) {
        (Err(refusal), Ok(root), Mode::Private) if refusal.code == Code::ModelNotFound => {
            match Model::registered(gateway.payer.client().transport(), &root) {
                Err(problem) if problem.code == ErrorCode::ModelUnknown => {
                    let text = format!("no node knows a model with the root {root}");
                    Err(Refusal {
                        hint: Some(problem.hint),
                        ..Refusal::new(Code::ModelNotFound, text)
                    })
                }
                model => Ok(gateway.catalog.add(model?)),
            }
        }
        (served, ..) => served,
    }
}

/// The file is hashed each time, because it may have changed. The engine checks each model once.
fn open_file(gateway: &Gateway, path: &Path) -> Result<Arc<Served>> {
    require_private(gateway, "read files", "palisade model import FILE")?;
    let model = Model::read(path)?;
    if gateway.catalog.added(&model.root()).is_none() {
        gateway.trials.check(&model)?;
    }
    Ok(gateway.catalog.add(model))
}

fn describe(input: &InputSpec) -> ModelInput<'_> {
    let length = |dim: &DimSpec| match dim {
        DimSpec::Fixed(length) => Some(*length),
        DimSpec::UpTo(_) | DimSpec::Any => None,
    };
    let has_shape = !input.dims.contains(&DimSpec::Any);
    let shape = has_shape.then(|| input.dims.iter().map(length).collect());
    ModelInput {
        name: &input.name,
        datatype: name_of(input.dtype),
        dtype: input.dtype.name(),
        shape,
    }
}
