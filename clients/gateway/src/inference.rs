//! The Open Inference Protocol v2 over HTTP, with Triton's extension for binary tensors.
//!
//! <https://github.com/kserve/open-inference-protocol>

mod tensors;

use palisade_protocol::job::JobSecret;
use palisade_protocol::limits::OUTPUTS_MAX;
use palisade_protocol::manifest::{DimSpec, InputSpec, OutputSpec};
use palisade_protocol::units::Fuel;
use palisade_sdk::Input;
use serde_json::{Value, json};

use crate::Gateway;
use crate::error::{Refusal, Result};
use crate::fields::Fields;
use crate::payer::{Job, Proven};
use crate::routes::JSON_BYTES_MAX;
use crate::server::{HEADER_LENGTH, Request, Response, too_large};

/// The one version of every model.
pub(crate) const VERSION: &str = "1";

pub(crate) fn server_metadata() -> Response {
    let (name, version) = (env!("CARGO_PKG_NAME"), env!("CARGO_PKG_VERSION"));
    Response::json(
        &json!({ "name": name, "version": version, "extensions": ["binary_tensor_data"] }),
    )
}

pub(crate) fn model_ready(gateway: &Gateway, name: &str) -> Result<Response> {
    gateway.catalog.get(name)?;
    Ok(Response::json(&json!({ "name": name, "ready": true })))
}

/// The lengths of the outputs' axes are known only with a result.
pub(crate) fn model_metadata(gateway: &Gateway, name: &str) -> Result<Response> {
    let manifest = gateway.catalog.manifest(name)?;
    let length = |dim: &DimSpec| match dim {
        DimSpec::Fixed(length) => json!(length),
        _ => json!(-1),
    };
    let input = |input: &InputSpec| {
        let shape: Vec<Value> = input.dims.iter().map(length).collect();
        json!({ "name": input.name, "datatype": tensors::name_of(input.dtype), "shape": shape })
    };
    let output = |output: &OutputSpec| {
        let datatype = output.dtype.map_or("INVALID", tensors::name_of);
        let shape = vec![-1; output.rank.unwrap_or(1).into()];
        json!({ "name": output.name, "datatype": datatype, "shape": shape })
    };
    Ok(Response::json(&json!({
        "name": name,
        "versions": [VERSION],
        "platform": "onnx_onnxv1",
        "inputs": manifest.inputs.iter().map(input).collect::<Vec<_>>(),
        "outputs": manifest.outputs.iter().map(output).collect::<Vec<_>>(),
    })))
}

pub(crate) fn infer(gateway: &Gateway, name: &str, request: &Request) -> Result<Response> {
    let served = gateway.catalog.get(name)?;
    let (json, mut binary) = split_body(request)?;
    let mut fields = Fields::parse(json)?;
    let id: Option<String> = fields.optional("id")?;
    let mut parameters = fields.object("parameters")?;
    let is_binary: bool = parameters.optional("binary_data_output")?.unwrap_or(false);
    let fuel_limit: Option<u64> = parameters.optional("fuel_limit")?;
    let inputs = fields.objects("inputs")?.into_iter().map(|one| tensors::read(one, &mut binary));
    let inputs = inputs.collect::<Result<Vec<_>>>()?;
    if !binary.is_empty() {
        return Err(Refusal::invalid("inputs", format!("{} bytes belong to none", binary.len())));
    }
    let chosen = fields.objects("outputs")?;
    if chosen.len() > OUTPUTS_MAX {
        return Err(Refusal::invalid("outputs", format!("at most {OUTPUTS_MAX}")));
    }
    let chosen = chosen.into_iter().map(|one| read_output(one, is_binary));
    let (outputs, as_binary): (Vec<String>, Vec<bool>) = chosen.collect::<Result<_>>()?;
    // KServe's client repeats the name of the path.
    fields.optional::<String>("model_name")?;
    parameters.finish().and(fields.finish())?;

    let (input, params) = (Input::new(&served.model.manifest, inputs)?, gateway.payer.params()?);
    input.check_size(&params)?;
    served.model.check_outputs(&outputs)?;
    let fuel_limit = fuel_limit.map(|fuel| Fuel(fuel).rounded_up());
    if fuel_limit.is_some_and(|fuel| fuel == Fuel::ZERO || fuel > params.job_fuel_max) {
        let why = format!("must be between 1 and {}", params.job_fuel_max);
        return Err(Refusal::invalid("parameters.fuel_limit", why));
    }
    let proven = gateway.payer.run(&request.key, &served, |salt| {
        let input = input.with_secret(&JobSecret(salt.derive("job 0")));
        Ok(vec![Job { input, outputs, fuel_limit, note: None }])
    })?;
    let job = proven[0].id.to_string();
    let head = json!({
        "model_name": name,
        "model_version": VERSION,
        "id": id.as_ref().unwrap_or(&job),
        "parameters": { "job": job, "model_root": served.model.root().to_string() },
    });
    Ok(respond(head, &proven[0], |at| as_binary.get(at).copied().unwrap_or(is_binary)))
}

/// The JSON of a request, and the elements of its binary tensors.
fn split_body(request: &Request) -> Result<(&[u8], &[u8])> {
    let length = request.json_length.as_ref().map_or(Ok(request.body.len()), |text| text.parse());
    let parts = length.ok().and_then(|length| request.body.split_at_checked(length));
    match parts {
        Some((json, _)) if json.len() > JSON_BYTES_MAX => Err(too_large(JSON_BYTES_MAX)),
        Some(parts) => Ok(parts),
        None => Err(Refusal::invalid(HEADER_LENGTH, "is no length within the body")),
    }
}

/// The name of a requested output, and whether it is wanted in binary.
fn read_output(mut fields: Fields, default: bool) -> Result<(String, bool)> {
    let mut parameters = fields.object("parameters")?;
    let output = (fields.required("name")?, parameters.optional("binary_data")?.unwrap_or(default));
    parameters.finish().and(fields.finish()).map(|()| output)
}

fn respond(mut answer: Value, proven: &Proven, is_binary: impl Fn(usize) -> bool) -> Response {
    let (mut outputs, mut binary) = (Vec::new(), None::<Vec<u8>>);
    for (at, tensor) in proven.outputs.iter().enumerate() {
        let datatype = tensors::name_of(tensor.dtype);
        let mut output = json!({ "name": tensor.name, "datatype": datatype, "shape": tensor.dims });
        if is_binary(at) {
            output["parameters"] = json!({ "binary_data_size": tensor.elements.len() });
            binary.get_or_insert_default().extend(&tensor.elements);
        } else {
            output["data"] = tensors::to_json(tensor.dtype, &tensor.elements);
        }
        outputs.push(output);
    }
    answer["outputs"] = outputs.into();
    let mut response = Response::json(&answer).of_job(proven.id);
    if let Some(binary) = binary {
        (response.content_type, response.json_length) =
            ("application/octet-stream", Some(response.body.len()));
        response.body.extend(binary);
    }
    response
}
