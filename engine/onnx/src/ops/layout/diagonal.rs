//! Operators on the diagonals of matrices: `EyeLike` and `Trilu`.

use crate::call::{Call, to_i64, to_usize};
use crate::convert::Number;
use crate::dtype::{ANY, BOOL, NUMBERS};
use crate::error::{Result, trap};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::tensor::{Element, by_dtype, by_type, unshared};
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("EyeLike", eye_like)
        .since(9)
        .types(NUMBERS.union(BOOL))
        .attributes(&[attribute("dtype", Kind::Int), attribute("k", Kind::Int)]),
    operator("Trilu", trilu)
        .since(14)
        .types(ANY)
        .inputs(1, 2)
        .attributes(&[attribute("upper", Kind::Int)]),
];

/// Price of finding the diagonal in a row.
const ROW_MILLIFUEL: u64 = 4_000;

fn eye_like(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let dtype = call.dtype("dtype")?.unwrap_or(input.dtype());
    if dtype == Dtype::Bool {
        return eye(call, true);
    }
    by_dtype!(dtype, numbers, T => eye(call, <T as Number>::from_i64(1)))
}

/// A matrix of the input's shape with `one` on diagonal `k` and zeros elsewhere. Diagonal 0 is the
/// main diagonal; a positive `k` lies above it.
fn eye<T: Element>(call: &Call<'_>, one: T) -> Result<Vec<Tensor>> {
    let dims = call.input(0)?.dims();
    let &[_, columns] = dims else {
        return Err(trap(format!("expected rank 2, got shape {dims:?}")));
    };
    let mut out = vec![T::default(); call.reserve_output(dims, T::DTYPE)?];
    let k = call.int("k").unwrap_or(0);
    for (row, elements) in out.chunks_exact_mut(columns.max(1)).enumerate() {
        let column = usize::try_from(to_i64(row)?.saturating_add(k));
        if let Some(element) = column.ok().and_then(|column| elements.get_mut(column)) {
            *element = one.clone();
        }
    }
    Ok(vec![Tensor::new(dims, out)?])
}

/// The column in which diagonal `k` crosses `row`, clamped to `0..=columns`.
fn column(row: usize, k: i64, columns: usize) -> Result<usize> {
    to_usize(to_i64(row)?.saturating_add(k).clamp(0, to_i64(columns)?))
}

/// Keeps the upper or lower triangle of each matrix, bounded by diagonal `k`, and zeroes the rest.
fn trilu(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let k = match call.optional(1) {
        Some(_) => call.scalar(1)?,
        None => 0,
    };
    let upper = call.flag("upper", true);
    let input = call.take(0)?;
    call.reserve_copies(input.dims(), &input)?;
    let &[.., rows, columns] = input.dims() else {
        return Err(trap(format!(
            "the input must have rank 2 or more, got shape {:?}",
            input.dims()
        )));
    };
    call.charge(input.len() / columns.max(1), ROW_MILLIFUEL)?;
    let (dims, data) = input.into_parts();
    by_type!(data, any, elements => {
        let mut elements = unshared(elements);
        for (row, elements) in elements.chunks_exact_mut(columns.max(1)).enumerate() {
            let row = row % rows;
            // The diagonal itself is kept.
            let cleared = match upper {
                true => &mut elements[..column(row, k, columns)?],
                false => &mut elements[column(row, k.saturating_add(1), columns)?..],
            };
            cleared.fill(Default::default());
        }
        Ok(vec![Tensor::new(dims, elements)?])
    })
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    #[test]
    fn k_may_lie_outside_the_matrix() {
        let all = [1, 2, 3, 4, 5, 6];
        let none = [0; 6];
        let cases = [
            (0, [1, 0, 0, 0, 1, 0], [1, 2, 3, 0, 5, 6], [1, 0, 0, 4, 5, 0]),
            (-1, [0, 0, 0, 1, 0, 0], all, [0, 0, 0, 4, 0, 0]),
            (2, [0, 0, 1, 0, 0, 0], [0, 0, 3, 0, 0, 0], all),
            (-2, none, all, none),
            (i64::MAX, none, none, all),
            (i64::MIN, none, all, none),
        ];
        for (k, eye, upper, lower) in cases {
            let input = || tensor(&[2, 3], all);
            let triangle = |is_upper: i64| {
                node("Trilu").int("upper", is_upper).output(&[input(), Tensor::scalar(k)])
            };
            assert_eq!(node("EyeLike").int("k", k).output(&[input()]), tensor(&[2, 3], eye), "{k}");
            assert_eq!(triangle(1), tensor(&[2, 3], upper), "{k}");
            assert_eq!(triangle(0), tensor(&[2, 3], lower), "{k}");
        }
    }

    #[test]
    fn only_matrices_have_diagonals() {
        for operator in ["EyeLike", "Trilu"] {
            let error = node(operator).run(vec![Some(tensor(&[3], [0_u8; 3]))]).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Trap);
            let empty = tensor::<u8>(&[1 << 40, 0], []);
            assert!(node(operator).output(&[empty]).is_empty());
        }
        let input = tensor(&[1, 1], [0_u8]);
        assert_eq!(node("EyeLike").int("dtype", 9).output(&[input]), tensor(&[1, 1], [true]));
    }
}
