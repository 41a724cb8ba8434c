//! Explorer pages for the ONNX models that this node stores.

use api::models::{ModelDetails, ModelList};
use maud::{Markup, html};

use super::format::{Id, Link, Text};
use super::table::{cell, fields, next_page_link, table};

/// Renders one page of the model list.
pub(crate) fn list(list: &ModelList) -> Markup {
    let rows = list.models.iter().map(|model| {
        [
            cell("name", &model.name),
            cell("model", Link("/models/", model.root)),
            cell("kind", Text(model.kind)),
            cell("licence", &model.licence),
            cell("size", model.size),
        ]
    });
    let empty = html! {
        "This node has no model: " code { "palisade model put FILE" } " uploads one."
    };
    html! { (table("model-rows", rows, empty)) (next_page_link(list.after)) }
}

/// Renders one model with its input and output tensors.
pub(crate) fn show(details: &ModelDetails) -> Markup {
    let model = &details.model;
    let inputs = details.inputs.iter().map(|input| {
        let dims: Vec<String> = input.dims.iter().map(|dim| format!("\"{dim}\"")).collect();
        let dims = format!("[{}]", dims.join(","));
        [cell("name", &input.name), cell("dtype", Text(input.dtype)), cell("dims", dims)]
    });
    let outputs = details.outputs.iter().map(|output| {
        [
            cell("name", &output.name),
            cell("dtype", output.dtype.map(Text)),
            cell("rank", output.rank),
        ]
    });
    html! {
        (fields(&[
            cell("name", &model.name),
            cell("id", Id(model.root)),
            cell("kind", Text(model.kind)),
            cell("licence", &model.licence),
            cell("size", model.size),
            cell("sha256", Id(model.sha256)),
        ]))
        h2 { "Inputs" }
        (table("inputs", inputs, "None."))
        h2 { "Outputs" }
        (table("outputs", outputs, "None."))
    }
}
