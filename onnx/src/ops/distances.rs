//! `CDist`: pairwise distances between points. skl2onnx emits it for nearest neighbours and Gaussian processes.

use super::expansion::{Expansion, int};
use crate::attributes::Attributes;
use crate::error::{Result, unsupported};
use crate::operator::{Kind, Operator, attribute, expanded};
use crate::proto;

pub(super) const OPERATORS: &[Operator] = &[expanded("CDist", distances)
    .inputs(2, 2)
    .attributes(&[attribute("metric", Kind::String)])];

/// The distance of each row of the first matrix from each row of the second.
fn distances(node: &proto::Node, attributes: &Attributes) -> Result<proto::Function> {
    let reduction = match attributes.text("metric").unwrap_or("sqeuclidean") {
        "euclidean" => "ReduceL2",
        "sqeuclidean" => "ReduceSumSquare",
        other => return Err(unsupported(format!("the metric {other:?}"))),
    };
    let mut body = Expansion::default();
    body.add_ints(&[1], "second");
    body.add_ints(&[2], "third");
    body.add("Unsqueeze", "a second", "points", &[]);
    body.add("Sub", "points b", "differences", &[]);
    let flat = int("keepdims", 0);
    body.add(reduction, "differences third", "y", &[flat]);
    Ok(body.replacing(node, "a b", "y"))
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn each_point_has_its_distance_from_each_other() {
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
