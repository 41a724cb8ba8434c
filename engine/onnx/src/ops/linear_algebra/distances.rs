//! `CDist`: pairwise distances between points. skl2onnx emits it for nearest neighbours and Gaussian processes.

use crate::attributes::Attributes;
use crate::error::{Result, unsupported};
use crate::operator::{Kind, Operator, attribute, expanded};
use crate::ops::expansion::{Expansion, int};
use crate::proto;

pub(crate) const OPERATORS: &[Operator] =
    &[expanded("CDist", distances).inputs(2, 2).attributes(&[attribute("metric", Kind::String)])];

/// Expands to the distance of each row of `a`, `[m, d]`, from each row of `b`, `[n, d]`: the
/// broadcast differences `[m, n, d]` are reduced over the last axis.
fn distances(node: &proto::NodeProto, attributes: &Attributes) -> Result<proto::FunctionProto> {
    let reduction = match attributes.text("metric").unwrap_or("sqeuclidean") {
        "euclidean" => "ReduceL2",
        "sqeuclidean" => "ReduceSumSquare",
        other => return Err(unsupported(format!("the metric {other:?}"))),
    };
    let mut body = Expansion::default();
    // The strings are space-separated value names; `second` and `third` are the axes 1 and 2.
    body.add_ints(&[1], "second");
    body.add_ints(&[2], "third");
    body.add("Unsqueeze", "a second", "points", &[]);
    body.add("Sub", "points b", "differences", &[]);
    let drop_axis = int("keepdims", 0);
    body.add(reduction, "differences third", "y", &[drop_axis]);
    Ok(body.replacing(node, "a b", "y"))
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn distances_are_computed_for_all_pairs() {
        let points = tensor(&[2, 2], [0.0_f32, 0.0, 3.0, 0.0]);
        let others = tensor(&[3, 2], [0.0_f32, 4.0, 0.0, 0.0, 3.0, 1.0]);
        let distances = |metric: &str| {
            let case = node("CDist").domain("com.microsoft").text("metric", metric);
            case.output(&[points.clone(), others.clone()])
        };
        let squares = [16.0, 0.0, 10.0, 25.0, 9.0, 1.0_f32];
        assert_eq!(distances("sqeuclidean"), tensor(&[2, 3], squares));
        let roots = squares.map(f32::sqrt);
        assert_eq!(distances("euclidean"), tensor(&[2, 3], roots));
    }
}
