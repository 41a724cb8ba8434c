//! Compares the kernels with naive reference implementations: on irregular sizes, for every instruction set that the
//! processor has, and for several numbers of threads.

use super::product::{Product, Rows};
use super::{
    AlignedRows, BlockPanels, BlockShape, Filters, Instructions, Lanes, Matrix, Panels, Query,
    QueryTile, Windows, convolve, multiply, slide,
};
use crate::math::{exp, tanh};

const THREADS: [usize; 3] = [1, 2, 7];

/// Pseudo-random numbers from a linear congruential generator. Their sums round, so a different
/// order of additions gives different bits.
fn numbers(count: usize) -> Vec<f32> {
    let mut state = 1_u32;
    let next = || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        f32::from_bits(0x3f00_0000 | state >> 9) - 0.7
    };
    std::iter::repeat_with(next).take(count).collect()
}

/// The reference dot product: fused multiply-adds in ascending order of the index, starting from 0.
fn dot(steps: usize, factors: impl Fn(usize) -> [f32; 2]) -> f32 {
    let factors = (0..steps).map(factors);
    factors.fold(0.0, |sum, [left, right]| left.mul_add(right, sum))
}

/// Computes `left × right` with every instruction set and thread count, each with `right` unpacked
/// and packed in advance. `left` is a stack of two matrices.
fn products(left: Matrix<'_, f32>, right: Matrix<'_, f32>, bias: Option<&[f32]>) -> Vec<Vec<f32>> {
    let elements = left.to_row_major();
    let upper = left.rows / 3;
    let stack = [
        Matrix::new(&elements, upper, left.columns),
        Matrix::new(&elements[upper * left.columns..], left.rows - upper, left.columns),
    ];
    let panels = Panels::new(right);
    let mut products = Vec::new();
    for threads in THREADS {
        for instructions in Instructions::available() {
            for right in [&right as &dyn super::packed::Columns, &panels.as_slice()] {
                let mut out = vec![f32::NAN; left.rows * panels.columns()];
                let product = Product { left: Rows::Matrices(&stack), right, bias };
                product.write(instructions, out.chunks_mut(panels.columns()).collect(), threads);
                products.push(out);
            }
        }
    }
    products
}

#[test]
fn products_match_the_reference() {
    // Rows, inner dimension and columns.
    let sizes = [
        (1, 1, 1),
        (1, 300, 70),
        (2, 17, 33),
        (3, 5, 16),
        (4, 257, 1),
        (5, 0, 20),
        (7, 513, 49),
        (8, 1_100, 17),
        (200, 9, 65),
        (611, 3, 9),
    ];
    for (rows, steps, columns) in sizes {
        let left = numbers(rows * steps);
        let right = numbers(steps * columns);
        let bias = numbers(rows);
        for transposed in [[false, false], [false, true], [true, false]] {
            let side = |data, rows, columns, transposed| match transposed {
                true => Matrix::new(data, columns, rows).transposed(),
                false => Matrix::new(data, rows, columns),
            };
            let left = side(&left, rows, steps, transposed[0]);
            let right = side(&right, steps, columns, transposed[1]);
            let element = |at: usize| {
                let row = at / columns;
                let column = at % columns;
                let factors = |step: usize| {
                    let left = left.data[row * left.row_stride + step * left.column_stride];
                    [left, right.data[step * right.row_stride + column * right.column_stride]]
                };
                dot(steps, factors)
            };
            let expected: Vec<f32> = (0..rows * columns).map(element).collect();
            let mut out = vec![f32::NAN; rows * columns];
            multiply(left, right, &mut out, 1);
            assert_eq!(out, expected, "{rows} x {steps} x {columns}");
            for out in products(left, right, None) {
                assert_eq!(out, expected, "{rows} x {steps} x {columns}");
            }
            let biased: Vec<f32> =
                expected.iter().enumerate().map(|(at, sum)| sum + bias[at / columns]).collect();
            for out in products(left, right, Some(&bias)) {
                assert_eq!(out, biased, "{rows} x {steps} x {columns}");
            }
        }
    }
}

/// The attention of one query, as the module `attention` defines it.
fn attention_of(query: &Query<'_>, tile: &QueryTile<'_>) -> Vec<f32> {
    let QueryTile { keys, values, size, scale, softcap, .. } = *tile;
    let score = |key: usize| {
        let score = dot(size, |at| [query.elements[at], keys[key * size + at]]) * scale;
        let score = if softcap > 0.0 { softcap * tanh(score / softcap) } else { score };
        score + query.bias.get(key).or(query.bias.first()).unwrap_or(&0.0)
    };
    let scores = query.visible.clone().map(score);
    let largest = scores.clone().chain(query.sink).fold(f32::MIN, f32::max);
    let weights: Vec<f32> = scores.map(|score| exp(score - largest)).collect();
    let sink = query.sink.map_or(0.0, |sink| exp(sink - largest));
    let total = weights.iter().fold(sink, |total, weight| total + weight);
    let values = &values[query.visible.start * size..];
    let sum = |at: usize| dot(weights.len(), |key| [weights[key], values[key * size + at]]);
    (0..size).map(|at| if weights.is_empty() { 0.0 } else { sum(at) / total }).collect()
}

#[test]
fn attention_matches_the_reference() {
    const KEYS: usize = 150;
    for (count, size, window, softcap) in
        [(1, 1, 1, 0.0), (3, 64, 130, 0.0), (8, 13, 0, 0.0), (9, 23, 3, 0.5), (16, 32, 101, 2.0)]
    {
        let all = numbers((2 * KEYS + count) * size);
        let (keys, rest) = all.split_at(KEYS * size);
        let (values, elements) = rest.split_at(KEYS * size);
        let query = |at: usize| Query {
            elements: &elements[at * size..][..size],
            visible: at + 2..at + 2 + window,
            bias: &all[..[0, 1, KEYS][at % 3]],
            sink: (at % 2 == 1).then_some(0.3),
        };
        let queries = &(0..count).map(query).collect::<Vec<_>>();
        let tile = QueryTile { queries, keys, values, size, scale: 3.0, softcap };
        let expected: Vec<f32> = queries.iter().flat_map(|it| attention_of(it, &tile)).collect();
        let mut scratch = AlignedRows::new(QueryTile::scratch_rows(window + count - 1, size));
        let mut out = vec![f32::NAN; count * size];
        tile.write(&mut scratch, &mut out);
        assert_eq!(out, expected, "{count} queries of size {size}");
    }
}

#[test]
fn convolutions_match_the_reference() {
    let input = numbers(900);
    // Tap k of window w in line l reads `input[taps[k] + lines[l] + w]`.
    let taps = Vec::from_iter((0..260).map(|at| at * 37 % 301));
    for (lines, width) in
        [(vec![0], 1), (vec![0], 150), (vec![0, 50, 60, 70, 99], 7), (vec![5, 90], 33)]
    {
        let windows = Windows { input: &input, taps: &taps, lines: &lines, width };
        // The last ones are in the lanes, and those of the largest in two blocks.
        for filters in [1, 3, 8, 48, if width == 7 { 528 } else { 16 }] {
            let weights = numbers(filters * taps.len());
            let bias = numbers(filters);
            let count = lines.len() * width;
            let output = |at: usize| {
                let filter = at / count;
                let line = at % count / width;
                let window = at % width;
                let factors = |step: usize| {
                    [weights[filter * taps.len() + step], input[taps[step] + lines[line] + window]]
                };
                dot(taps.len(), factors) + bias[filter]
            };
            let expected: Vec<f32> = (0..filters * count).map(output).collect();
            let matrix = Matrix::new(&weights, filters, taps.len());
            let lanes = Lanes::of(filters, 2, taps.len());
            let packed = Filters::new(matrix, lanes, weights.len());
            for instructions in Instructions::available() {
                for threads in THREADS {
                    let mut out = vec![f32::NAN; filters * count];
                    convolve(instructions, matrix, windows, Some(&bias), &mut out, threads);
                    assert_eq!(out, expected);
                    out.fill(f32::NAN);
                    packed.convolve(instructions, lanes, windows, Some(&bias), &mut out, threads);
                    assert_eq!(out, expected);
                }
                let mut out = vec![f32::NAN; filters * count];
                for (at, out) in out.chunks_exact_mut(count).enumerate() {
                    let weights = &weights[at * taps.len()..][..taps.len()];
                    slide(windows, weights, Some(bias[at]), out);
                }
                assert_eq!(out, expected);
            }
        }
    }
}

#[test]
fn blockwise_products_are_those_of_the_dequantised_weights() {
    // Rows, inner dimension, columns and block size.
    let sizes = [
        (1, 1, 1, 16),
        (1, 300, 70, 32),
        (1, 64, 200, 128),
        (2, 96, 70, 32),
        (1, 48, 40, 16),
        (7, 523, 49, 16),
        (2, 32, 3, 512),
    ];
    for ((rows, steps, columns, block), bits) in
        sizes.iter().flat_map(|size| [2, 4, 8].map(|bits| (*size, bits)))
    {
        let shape = BlockShape { steps, columns, bits, block };
        let bytes = numbers(columns * shape.words() * 4).into_iter().map(|x| x.to_le_bytes()[1]);
        let bytes = bytes.collect::<Vec<_>>();
        let mut scales = numbers(columns * shape.blocks());
        // Scales this small make `blockwise_avx2` leave the first panels to the portable loop.
        scales[..shape.blocks()].iter_mut().for_each(|scale| *scale *= 1e-33);
        let zeros: Vec<f32> = scales.iter().rev().map(|x| 9.0 * x).collect();
        let left = numbers(rows * steps);
        for zeros in [None, Some(&zeros[..])] {
            let weight = |step: usize, column: usize| {
                let bit = column * shape.words() * 32 + step * bits;
                let at = column * shape.blocks() + step / block;
                let number = (bytes[bit / 8] >> (bit % 8)) & (u8::MAX >> (8 - bits));
                let zero = zeros.map_or(f32::from(1_u8 << (bits - 1)), |zeros| zeros[at]);
                (f32::from(number) - zero) * scales[at]
            };
            let element = |at: usize| {
                dot(steps, |step| [left[at / columns * steps + step], weight(step, at % columns)])
            };
            let expected: Vec<f32> = (0..rows * columns).map(element).collect();
            let panels = BlockPanels::new(shape, bytes.clone().into(), &scales, zeros);
            for threads in THREADS {
                let mut out = vec![f32::NAN; rows * columns];
                panels.multiply(
                    &[Matrix::new(&left, rows, steps)],
                    out.chunks_mut(columns).collect(),
                    threads,
                );
                assert_eq!(out, expected, "{shape:?}");
                for instructions in Instructions::available() {
                    let mut out = vec![f32::NAN; columns];
                    panels.multiply_row(instructions, &left[..steps], &mut out, threads);
                    assert_eq!(out, expected[..columns], "{shape:?}");
                }
            }
        }
    }
}
