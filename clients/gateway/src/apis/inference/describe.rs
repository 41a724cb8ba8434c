//! The routes that describe the server and its models.

use std::sync::Arc;

use palisade_protocol::manifest::{DimSpec, InputSpec, OutputSpec};
use palisade_protocol::tensor::Tensor;
use palisade_requests::{Card, Column};
use serde::Serialize;
use utoipa::ToSchema;

use super::datatype::name_of;
use super::{VERSION, model_name, table};
use crate::apis::gateway::Gateway;
use crate::calls::request::HttpRequest;
use crate::shared::error::Result;
use crate::shared::response::HttpResponse;

#[derive(Serialize, ToSchema)]
struct ServerMetadata {
    name: &'static str,
    version: &'static str,
    extensions: Vec<&'static str>,
}

#[derive(Serialize, ToSchema)]
struct ModelReady<'a> {
    name: &'a str,
    ready: bool,
}

#[derive(Serialize, ToSchema)]
struct ModelMetadata<'a> {
    name: &'a str,
    versions: Vec<&'static str>,
    platform: &'static str,
    inputs: Vec<TensorMetadata>,
    outputs: Vec<TensorMetadata>,
}

#[derive(Serialize, ToSchema)]
struct TensorMetadata {
    name: String,
    /// The type of the elements, or `INVALID` if the model does not declare it.
    datatype: &'static str,
    /// The size of each axis, or -1 if it varies. The sizes of outputs are known only after a run.
    shape: Vec<i64>,
}

/// Describe the server
#[utoipa::path(get, path = "/v2", tag = "Inference protocol",
    responses((status = 200, description = "Its name and extensions", body = ServerMetadata)))]
pub(crate) async fn server_metadata(_: &Arc<Gateway>, _: &HttpRequest) -> Result<HttpResponse> {
    let name = env!("CARGO_PKG_NAME");
    let version = env!("CARGO_PKG_VERSION");
    Ok(HttpResponse::json(&ServerMetadata {
        name,
        version,
        extensions: vec!["binary_tensor_data"],
    }))
}

/// Check that a model is served
#[utoipa::path(get, path = "/v2/models/{model}/ready", tag = "Inference protocol",
    responses((status = 200, description = "It is served", body = ModelReady)))]
pub(crate) async fn model_ready(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
) -> Result<HttpResponse> {
    let name = model_name(http);
    gateway.catalog.get(name).await?;
    Ok(HttpResponse::json(&ModelReady { name, ready: true }))
}

/// Describe the tensors of a model
#[utoipa::path(get, path = "/v2/models/{model}", tag = "Inference protocol",
    responses((status = 200, description = "Its inputs and outputs", body = ModelMetadata)))]
pub(crate) async fn model_metadata(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
) -> Result<HttpResponse> {
    let name = model_name(http);
    let manifest = gateway.catalog.manifest(name).await?;
    let length = |dim: &DimSpec| match dim {
        DimSpec::Fixed(length) => i64::try_from(*length).unwrap_or(-1),
        _ => -1,
    };
    let input = |InputSpec { name, dtype, dims }| TensorMetadata {
        name,
        datatype: name_of(dtype),
        shape: dims.iter().map(length).collect(),
    };
    let output = |OutputSpec { name, dtype, rank }| TensorMetadata {
        name,
        datatype: dtype.map_or("INVALID", name_of),
        shape: vec![-1; rank.unwrap_or(1).into()],
    };
    let of_column = |column: &Column| TensorMetadata {
        name: column.name.clone(),
        datatype: name_of(table::dtype_of(column)),
        shape: vec![-1],
    };
    let of_rows = |Tensor { name, dtype, dims, .. }| TensorMetadata {
        name,
        datatype: name_of(dtype),
        shape: dims.into_iter().map(|length| i64::try_from(length).unwrap_or(-1)).collect(),
    };
    let (inputs, outputs) = match Card::from_bytes(&manifest.card) {
        Some(Card { table: Some(table), policy, .. }) => (
            table.columns.iter().map(of_column).collect(),
            table::outputs(&table, policy.as_ref(), u64::MAX).into_iter().map(of_rows).collect(),
        ),
        _ => (
            manifest.inputs.into_iter().map(input).collect(),
            manifest.outputs.into_iter().map(output).collect(),
        ),
    };
    let versions = vec![VERSION];
    let platform = "onnx_onnxv1";
    Ok(HttpResponse::json(&ModelMetadata { name, versions, platform, inputs, outputs }))
}
