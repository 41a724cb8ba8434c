//! The operator table as text, so that scripts can compare it with the ONNX standard.

use std::fmt;

use crate::Dtype;
use crate::operator::{AttributeSpec, Domain, Operator, VARIADIC};
use crate::ops::FAMILIES;

/// The supported operators, one line for each row of the table.
///
/// A line has seven tab-separated fields: domain, name, operator sets, number of inputs, maximum
/// number of outputs, types of the first input, and attributes as `name:kind:operator sets`. Ranges
/// are written `first-last`, and an upper bound is empty if there is none. Lists are
/// comma-separated. The type `sequence` means that any input may be a sequence.
///
/// ```
/// let table = palisade_onnx::operators();
/// assert!(table.lines().any(|row| row.starts_with("ai.onnx\tRelu\t7-")));
/// ```
#[must_use]
pub fn operators() -> String {
    let rows = FAMILIES.iter().copied().flatten();
    rows.map(|row| format!("{row}\n")).collect()
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let domain = match self.domain {
            Domain::Onnx => "ai.onnx",
            Domain::Ml => "ai.onnx.ml",
            Domain::Microsoft => "com.microsoft",
        };
        let (first, last) = self.opsets;
        let min_inputs = self.inputs.0;
        let max_inputs = upper_bound(self.inputs.1);
        let name = self.name;
        let outputs = upper_bound(self.outputs);
        write!(f, "{domain}\t{name}\t{first}-{last}\t{min_inputs}-{max_inputs}\t{outputs}\t")?;
        let types = Dtype::ALL.into_iter().chain([Dtype::Sequence]);
        f.write_str(&comma_separated(types.filter(|dtype| self.takes(*dtype))))?;
        write!(f, "\t{}", comma_separated(self.attributes))
    }
}

impl fmt::Display for AttributeSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, last) = self.opsets;
        write!(f, "{}:{:?}:{first}-", self.name, self.kind)?;
        if last == i64::MAX {
            return Ok(());
        }
        write!(f, "{last}")
    }
}

/// Formats a maximum count; the text is empty if the count is unlimited.
fn upper_bound(max: usize) -> String {
    match max {
        VARIADIC => String::new(),
        max => max.to_string(),
    }
}

fn comma_separated(items: impl IntoIterator<Item = impl fmt::Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(",")
}
