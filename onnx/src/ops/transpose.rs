//! `Transpose`, `DepthToSpace` and `SpaceToDepth`.

use crate::Tensor;
use crate::call::{Call, to_usize};
use crate::dtype::ANY;
use crate::error::{Result, bad_model, trap, unsupported};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::view;
use crate::shape::{joined, strides};

pub(super) const OPERATORS: &[Operator] = &[
    operator("Transpose", transpose)
        .types(ANY)
        .millifuel_per_write(500)
        .attributes(&[attribute("perm", Kind::Ints)]),
    operator("DepthToSpace", depth_to_space)
        .types(ANY)
        .millifuel_per_write(500)
        .attributes(&[
            attribute("blocksize", Kind::Int),
            attribute("mode", Kind::String).since(11),
        ]),
    operator("SpaceToDepth", space_to_depth)
        .types(ANY)
        .millifuel_per_write(500)
        .attributes(&[
            attribute("blocksize", Kind::Int),
            attribute("mode", Kind::String).since(28),
        ]),
];

fn transpose(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let rank = call.input(0)?.rank();
    let order = match call.short_int_list("perm")? {
        Some(order) => order
            .iter()
            .map(|at| to_usize(*at))
            .collect::<Result<_>>()?,
        None => (0..rank).rev().collect::<Vec<_>>(),
    };
    let mut sorted = order.clone();
    sorted.sort_unstable();
    if !sorted.into_iter().eq(0..rank) {
        return Err(trap(format!(
            "perm {order:?} is not a permutation of {rank} axes"
        )));
    }
    let dims = call.input(0)?.dims().to_vec();
    let to = order.iter().map(|at| dims[*at]).collect();
    rearranged(call, &dims, &order, to)
}

/// Reshapes the first input to `dims`, permutes the axes, and reshapes the result to `to`.
fn rearranged(
    call: &mut Call<'_>,
    dims: &[usize],
    order: &[usize],
    to: Vec<usize>,
) -> Result<Vec<Tensor>> {
    let (lengths, steps) = (order.iter().map(|at| dims[*at]), strides(dims));
    let lengths: Vec<usize> = lengths.collect();
    let steps: Vec<usize> = order.iter().map(|at| steps[*at]).collect();
    if lengths.contains(&0) || matches!(joined(&lengths, [&steps]).1.as_slice(), [[0 | 1]]) {
        // The tensor is empty or only axes of length 1 move, so the elements keep their order.
        let input = call.take(0)?;
        call.reserve_output(&to, input.dtype())?;
        return Ok(vec![input.reshaped(to)?]);
    }
    let output = view::copy_strided(call, call.input(0)?, &lengths, 0, &steps)?;
    Ok(vec![output.reshaped(to)?])
}

/// The dimensions of the image and the block size.
fn image(call: &Call<'_>) -> Result<([usize; 4], usize)> {
    let dims = call.input(0)?.dims();
    let image = dims.try_into();
    let image =
        image.map_err(|_| trap(format!("an input of {dims:?} is not a batch of images")))?;
    let side = call
        .int("blocksize")
        .ok_or_else(|| bad_model("blocksize is missing"))?;
    match to_usize(side)? {
        0 => Err(trap("blocksize is 0")),
        side => Ok((image, side)),
    }
}

fn depth_to_space(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let ([batch, channels, height, width], side) = image(call)?;
    let depth = side.checked_mul(side).and_then(|area| {
        let even = channels.is_multiple_of(area);
        even.then(|| channels / area)
    });
    let depth = depth.ok_or_else(|| {
        trap(format!(
            "{channels} channels do not divide into blocks of {side} by {side}"
        ))
    })?;
    let to = vec![
        batch,
        depth,
        height.saturating_mul(side),
        width.saturating_mul(side),
    ];
    match call.text("mode").unwrap_or("DCR") {
        "DCR" => {
            let dims = [batch, side, side, depth, height, width];
            rearranged(call, &dims, &[0, 3, 4, 1, 5, 2], to)
        }
        "CRD" => {
            let dims = [batch, depth, side, side, height, width];
            rearranged(call, &dims, &[0, 1, 4, 2, 5, 3], to)
        }
        mode => Err(unsupported(format!("the mode {mode:?}"))),
    }
}

fn space_to_depth(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let ([batch, channels, height, width], side) = image(call)?;
    if !height.is_multiple_of(side) || !width.is_multiple_of(side) {
        return Err(trap(format!(
            "{height} by {width} pixels do not divide into blocks of {side} by {side}"
        )));
    }
    let dims = [batch, channels, height / side, side, width / side, side];
    let depth = channels.saturating_mul(side).saturating_mul(side);
    let to = vec![batch, depth, height / side, width / side];
    let order = match call.text("mode").unwrap_or("DCR") {
        "DCR" => [0, 3, 5, 1, 2, 4],
        "CRD" => [0, 1, 3, 5, 2, 4],
        mode => return Err(unsupported(format!("the mode {mode:?}"))),
    };
    rearranged(call, &dims, &order, to)
}

#[cfg(test)]
mod tests {
    use crate::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn blocks_can_stay_with_their_channel() {
        let image = tensor(&[1, 2, 2, 2], (0..8).collect::<Vec<u8>>());
        let moved = |mode: &str| {
            let case = node("SpaceToDepth").int("blocksize", 2).text("mode", mode);
            let output = case.output(std::slice::from_ref(&image));
            output.elements::<u8>().unwrap().to_vec()
        };
        assert_eq!(moved("DCR"), [0, 4, 1, 5, 2, 6, 3, 7]);
        assert_eq!(moved("CRD"), [0, 1, 2, 3, 4, 5, 6, 7]);
    }

    #[test]
    fn an_order_names_every_axis_once() {
        for order in [&[0, 0][..], &[0], &[0, 2], &[-1, 0], &[0, 1, 2]] {
            let input = tensor(&[2, 3], [0_u8; 6]);
            let refused = node("Transpose").ints("perm", order).run(vec![Some(input)]);
            assert_eq!(refused.unwrap_err().kind, ErrorKind::Trap, "{order:?}");
        }
    }

    #[test]
    fn blocks_must_fit() {
        let image = || vec![Some(tensor(&[1, 4, 2, 3], [0_u8; 24]))];
        for side in [0, -1, 3, i64::MAX] {
            for operator in ["DepthToSpace", "SpaceToDepth"] {
                let refused = node(operator).int("blocksize", side).run(image());
                assert_eq!(
                    refused.unwrap_err().kind,
                    ErrorKind::Trap,
                    "{operator} {side}"
                );
            }
        }
    }
}
