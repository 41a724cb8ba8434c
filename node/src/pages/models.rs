//! Explorer pages for the ONNX models that this node stores.

use serde_json::Value;

use super::markup::{Html, html};
use super::table::{fields, paginated_table, rows, table};

/// Renders one page of the model list.
pub(crate) fn list(document: &Value) -> Html {
    let columns = "name model=root kind licence size";
    let empty = html!("This node has no model: <code>palisade model put FILE</code> uploads one.");
    paginated_table(("model-rows", "models"), columns, document, &empty)
}

/// Renders one model with its input and output tensors.
pub(crate) fn show(document: &Value) -> Html {
    let (inputs, outputs) = (rows(document, "inputs"), rows(document, "outputs"));
    html!(
        "{}<h2>Inputs</h2>{}<h2>Outputs</h2>{}",
        fields(document, "name id=root kind licence size sha256"),
        table("inputs", "name dtype dims", &inputs, &html!("None.")),
        table("outputs", "name dtype rank", &outputs, &html!("None."))
    )
}
