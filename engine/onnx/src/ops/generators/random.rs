//! `RandomNormal`, `RandomUniform` and their `Like` variants, made deterministic. Each number
//! depends only on the node's index in the model, its seed, the position of the element and the
//! number of finished loop iterations, so every run of an input draws the same values.

use std::f64::consts::TAU;

use crate::call::{Call, to_usize};
use crate::convert::cast;
use crate::dtype::{ANY, FLOATS};
use crate::error::{Result, bad_model, unsupported_type};
use crate::operator::{AttributeSpec, Kind, Operator, OperatorFn, attribute, operator};
use crate::{Dtype, Tensor};

const DTYPE: AttributeSpec = attribute("dtype", Kind::Int);
const SEED: AttributeSpec = attribute("seed", Kind::Float);
const SHAPE: AttributeSpec = attribute("shape", Kind::Ints);
const MEAN: AttributeSpec = attribute("mean", Kind::Float);
const SCALE: AttributeSpec = attribute("scale", Kind::Float);
const LOW: AttributeSpec = attribute("low", Kind::Float);
const HIGH: AttributeSpec = attribute("high", Kind::Float);

pub(crate) const OPERATORS: &[Operator] = &[
    random_operator("RandomNormal", normal)
        .inputs(0, 0)
        .attributes(&[DTYPE, SEED, SHAPE, MEAN, SCALE]),
    random_operator("RandomNormalLike", normal).attributes(&[DTYPE, SEED, MEAN, SCALE]),
    random_operator("RandomUniform", uniform)
        .inputs(0, 0)
        .attributes(&[DTYPE, SEED, SHAPE, LOW, HIGH]),
    random_operator("RandomUniformLike", uniform).attributes(&[DTYPE, SEED, LOW, HIGH]),
];

const fn random_operator(name: &'static str, run: OperatorFn) -> Operator {
    operator(name, run).types(ANY).millifuel_per_write(50_000)
}

fn normal(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let [mean, scale] =
        [("mean", 0.0), ("scale", 1.0)].map(|(name, default)| float_attribute(call, name, default));
    draw(call, |stream_seed, at| {
        // Box-Muller transform. `1 - fraction` is never 0, so its logarithm is finite.
        let u1 = 1.0 - fraction(stream_seed, 2 * at);
        let u2 = fraction(stream_seed, 2 * at + 1);
        let radius = (-2.0 * libm::log(u1)).sqrt();
        mean + scale * radius * libm::cos(TAU * u2)
    })
}

fn uniform(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let [low, high] =
        [("low", 0.0), ("high", 1.0)].map(|(name, default)| float_attribute(call, name, default));
    draw(call, |stream_seed, at| low + (high - low) * fraction(stream_seed, at))
}

fn float_attribute(call: &Call<'_>, name: &str, default: f32) -> f64 {
    call.float(name).unwrap_or(default).into()
}

/// Builds the output, with the shape and type from the attributes or the input.
/// `f(stream_seed, index)` computes each element.
fn draw(call: &Call<'_>, f: impl Fn(u64, u64) -> f64) -> Result<Vec<Tensor>> {
    let like = call.optional(0);
    let dims = match (like, call.short_int_list("shape")?) {
        (Some(like), _) => like.dims().to_vec(),
        (None, Some(shape)) => {
            shape.iter().map(|length| to_usize(*length)).collect::<Result<_>>()?
        }
        (None, None) => return Err(bad_model("shape is missing")),
    };
    let to = call.dtype("dtype")?.or(like.map(Tensor::dtype)).unwrap_or(Dtype::F32);
    if !FLOATS.contains(to) {
        return Err(unsupported_type(to));
    }
    let elements = call.reserve_output(&dims, to)?;
    call.reserve_scratch(elements, Dtype::F64)?;
    let stream_seed = stream_seed(call);
    let drawn: Vec<f64> = (0..elements as u64).map(|at| f(stream_seed, at)).collect();
    Ok(vec![cast(Tensor::new(dims, drawn)?, to)?])
}

/// The seed of a node's random stream: the FNV-1a hash of its index, `seed` and the number of
/// finished iterations of all loops. A count of 0 is omitted, so that models without loops keep the
/// numbers they drew before iterations were counted. Node names cannot be used: they are optional,
/// and repeat in every call of a function.
fn stream_seed(call: &Call<'_>) -> u64 {
    let seed = call.float("seed").unwrap_or(0.0).to_bits().to_le_bytes();
    let iterations = Some(call.budget().iterations())
        .filter(|iterations| *iterations > 0)
        .into_iter()
        .flat_map(u64::to_le_bytes);
    let node_index = call.node.number.to_le_bytes().into_iter();
    let bytes = node_index.chain(seed).chain(iterations);
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The `SplitMix64` output at this position of a stream, scaled to `[0, 1)`.
fn fraction(stream_seed: u64, at: u64) -> f64 {
    let state = stream_seed.wrapping_add(at.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    // Keeps the top 53 bits, the precision of an f64.
    ((mixed ^ (mixed >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
}

#[cfg(test)]
mod tests {
    use crate::testing::{graph, model, node, tensor};
    use crate::{Budget, Tensor};

    fn moments(drawn: &Tensor) -> [f32; 2] {
        let numbers = drawn.elements::<f32>().unwrap();
        let mean = |f: fn(f32) -> f32| numbers.iter().map(|x| f(*x)).sum::<f32>() / 10_000.0;
        [mean(|x| x), mean(|x| x * x)]
    }

    #[test]
    fn values_are_reproducible_and_have_the_expected_moments() {
        let like = [tensor(&[100, 100], vec![0_i64; 10_000])];
        let normal = || node("RandomNormalLike").int("dtype", 1);
        let drawn = normal().float("mean", 1.0).float("scale", 2.0).output(&like);
        assert_eq!(drawn.dims(), [100, 100]);
        let [mean, mean_square] = moments(&drawn);
        assert!(
            (mean - 1.0).abs() < 0.1 && (mean_square - 5.0).abs() < 0.3,
            "{mean} {mean_square}"
        );
        assert_eq!(normal().output(&like), normal().output(&like));
        assert_ne!(normal().output(&like), normal().float("seed", 1.0).output(&like));
        let drawn = node("RandomUniform").ints("shape", &[10_000]).output(&[]);
        let [mean, mean_square] = moments(&drawn);
        assert!((mean - 0.5).abs() < 0.02 && (mean_square - 1.0 / 3.0).abs() < 0.02);
        assert_eq!(drawn.elements::<f32>().unwrap()[0], 0.783_100_1);
    }

    #[test]
    fn nodes_without_names_draw_different_numbers() {
        let draw = |to: &str| node("RandomUniformLike").wired("x", to);
        let graph = graph("x", vec![draw("a"), draw("b")], "a b");
        let input = tensor(&[4], [0.0_f32; 4]);
        let run = |model: crate::Model| model.run(vec![input], &mut Budget::new(1 << 30, 1 << 30));
        let outputs = model(graph, Vec::new()).and_then(run).unwrap();
        assert_ne!(outputs[0], outputs[1]);
    }
}
