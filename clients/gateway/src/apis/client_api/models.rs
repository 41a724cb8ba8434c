//! Opens models, pushes them to the registry, and removes them.

use std::path::Path;
use std::sync::Arc;

use palisade_api::ErrorCode;
use palisade_protocol::manifest::{DimSpec, InputSpec};
use palisade_protocol::names::ListingName;
use palisade_protocol::units::Amount;
use palisade_requests::Card;
use palisade_sdk::{ModelHandle, PushOrder, Registration};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::require_private;
use crate::apis::gateway::Gateway;
use crate::apis::inference::datatype::name_of;
use crate::calls::request::HttpRequest;
use crate::models::catalog::ServedModel;
use crate::shared::blocking::{on_cpu, on_nodes};
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::mode::Mode;
use crate::shared::response::HttpResponse;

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
pub(crate) struct PushRequest {
    /// The root or listing of an opened model.
    model: String,
    /// The most that fee and deposit may be together, in upal. The default is 16 times their sum in an
    /// empty registry, or the chain's `deposit_per_gib` if that is more.
    max_price: Option<u64>,
}

/// What a push has cost, in upal, as a node reports it. It is not proven. Both amounts are zero if the
/// wallet or its member had a deposit already.
#[derive(Serialize, ToSchema)]
struct PushResponse {
    /// The fee for sending the model to the validators, with that of the transaction.
    model_fee: u64,
    /// What is locked until the model is removed or dropped.
    model_deposit: u64,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RemovalRequest {
    /// The model's root. It need not be opened.
    root: String,
}

#[derive(Serialize, ToSchema)]
struct RemovalResponse {
    /// The height of the block that has ended the deposit.
    height: u64,
}

/// Open a model
#[utoipa::path(post, path = "/client/models", tag = "Python package", request_body = ModelSource,
    responses((status = 200, description = "Jobs can now name its root", body = OpenedModel)))]
pub(crate) async fn open_model(
    gateway: &Arc<Gateway>,
    _: &HttpRequest,
    source: ModelSource,
) -> Result<HttpResponse> {
    let served = match (source.name, source.path) {
        (Some(name), None) => open_named(gateway, &name).await?,
        (None, Some(path)) => {
            let gateway = gateway.clone();
            on_cpu(move || open_file(&gateway, Path::new(&path))).await??
        }
        _ => return Err(HttpRefusal::invalid("name", "give either this or path")),
    };
    let manifest = &served.model.manifest;
    Ok(HttpResponse::json(&OpenedModel {
        name: &manifest.name,
        root: served.root.to_string(),
        listing: served.model.listing.as_ref().map(ListingName::as_str),
        task: served.task().to_string(),
        card: served.card.as_ref(),
        inputs: manifest.inputs.iter().map(describe).collect(),
        outputs: manifest.outputs.iter().map(|output| output.name.as_str()).collect(),
    }))
}

/// Push a model
///
/// Only a private gateway does this. It is safe to repeat, because a wallet or member that has a deposit
/// pays nothing.
#[utoipa::path(post, path = "/client/deposits", tag = "Python package", request_body = PushRequest,
    responses((status = 200, description = "Validators hold the model", body = PushResponse)))]
pub(crate) async fn push_model(
    gateway: &Arc<Gateway>,
    _: &HttpRequest,
    body: PushRequest,
) -> Result<HttpResponse> {
    require_private(gateway, "push models in advance", "palisade model push NAME")?;
    let served = gateway.catalog.get(&body.model).await?;
    let order = PushOrder { max_price: body.max_price.map(Amount) };
    let gateway = gateway.clone();
    let push = move || {
        let client = gateway.payer.client();
        let wallet = gateway.payer.wallet();
        let registration = client.push_model(wallet, &served.model, order)?;
        client.wait_until_ready(wallet, &served.model).map(|_| registration)
    };
    let Registration { fee, deposit, tx, .. } = on_nodes(push).await??;
    let model_fee = fee.saturating_add(tx.map_or(Amount::ZERO, |tx| tx.fee)).0;
    Ok(HttpResponse::json(&PushResponse { model_fee, model_deposit: deposit.0 }))
}

/// Remove a model
///
/// Only a private gateway does this. It ends the deposit of the wallet or its member, and withdraws that
/// member's listings of the model. The deposit is returned once no open job depends on it.
#[utoipa::path(post, path = "/client/removals", tag = "Python package", request_body = RemovalRequest,
    responses((status = 200, description = "The deposit has ended", body = RemovalResponse)))]
pub(crate) async fn remove_model(
    gateway: &Arc<Gateway>,
    _: &HttpRequest,
    body: RemovalRequest,
) -> Result<HttpResponse> {
    require_private(gateway, "remove models", "palisade model remove NAME")?;
    let wrong = |_| HttpRefusal::invalid("root", "must have 64 hexadecimal digits");
    let root = body.root.parse().map_err(wrong)?;
    let gateway = gateway.clone();
    let remove = move || gateway.payer.client().remove_model(gateway.payer.wallet(), root);
    let inclusion = on_nodes(remove).await??;
    Ok(HttpResponse::json(&RemovalResponse { height: inclusion.height.0 }))
}

async fn open_named(gateway: &Arc<Gateway>, name: &str) -> Result<Arc<ServedModel>> {
    match (gateway.catalog.get(name).await, name.parse(), gateway.mode) {
        (Err(refusal), Ok(root), Mode::Private) if refusal.code == RefusalCode::ModelNotFound => {
            let transport = gateway.payer.client().transport().clone();
            match on_nodes(move || ModelHandle::registered(&transport, &root)).await? {
                Err(problem) if problem.code == ErrorCode::ModelUnknown => {
                    let text = format!("no node knows a model with the root {root}");
                    Err(HttpRefusal {
                        hint: Some(problem.hint),
                        ..HttpRefusal::new(RefusalCode::ModelNotFound, text)
                    })
                }
                model => Ok(gateway.catalog.add(model?)),
            }
        }
        (served, ..) => served,
    }
}

/// The file is hashed each time, because it may have changed. The engine checks each model once.
fn open_file(gateway: &Gateway, path: &Path) -> Result<Arc<ServedModel>> {
    require_private(gateway, "read files", "palisade model import FILE")?;
    let model = ModelHandle::read(path)?;
    if gateway.catalog.added(&model.root()).is_none() {
        gateway.payer.trials.check(&model)?;
        // The caller is about to send cases, which a job that nobody has collected may have paid for.
        gateway.payer.client().add_local_model(&model);
        // A model can be opened without the database, and the upkeep repeats this and logs its errors.
        drop(gateway.database.answer_locally(gateway.payer.client(), Some(model.root())));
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
