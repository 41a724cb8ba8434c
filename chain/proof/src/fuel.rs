//! The formula in a model's card from which clients compute a fuel limit without running the model.

use bincode::{Decode, Encode};
use palisade_primitives::limits::FUEL_STEP;
use palisade_primitives::manifest::InputTensor;
use palisade_primitives::units::Fuel;

/// A polynomial in the lengths of the axes of a job's inputs. A card without a formula has no terms.
///
/// It is the word of the model's author, and validators do not check it. A client must keep the value
/// within its own price limit, and a job can still run out of fuel.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct FuelFormula {
    pub terms: Vec<FuelTerm>,
}

/// The product of a coefficient and the lengths of some axes. An axis that is named twice is squared.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct FuelTerm {
    pub coefficient: u64,
    pub axes: Vec<InputAxis>,
}

/// An axis of an input. Both are counted from 0, and the inputs are in the model's order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct InputAxis {
    pub input: u8,
    pub axis: u8,
}

impl FuelFormula {
    /// The fuel limit for a job with these inputs: a multiple of [`FUEL_STEP`], which may be more than a
    /// chain allows. `None` if the value is 0 or exceeds a `u64`, or if the inputs lack one of the axes.
    #[must_use]
    pub fn limit(&self, inputs: &[InputTensor]) -> Option<Fuel> {
        self.limit_with(|InputAxis { input, axis }| {
            inputs.get(usize::from(input))?.dims.get(usize::from(axis)).copied()
        })
    }

    /// As [`Self::limit`], for inputs of which only the length of each axis is known.
    pub fn limit_with(&self, length: impl Fn(InputAxis) -> Option<u64>) -> Option<Fuel> {
        let mut sum = 0_u64;
        for FuelTerm { coefficient, axes } in &self.terms {
            let multiply = |product: u64, axis| Some(product.saturating_mul(length(axis)?));
            sum = sum.saturating_add(axes.iter().copied().try_fold(*coefficient, multiply)?);
        }
        sum.checked_next_multiple_of(FUEL_STEP).filter(|fuel| *fuel > 0).map(Fuel)
    }
}

#[cfg(test)]
mod tests {
    use palisade_primitives::tensor::Dtype;

    use super::*;

    /// The limit for one input of the shape `[3, 10, 0]`.
    fn limit(terms: &[(u64, &[(u8, u8)])]) -> Option<Fuel> {
        let terms = terms.iter().map(|&(coefficient, axes)| FuelTerm {
            coefficient,
            axes: axes.iter().map(|&(input, axis)| InputAxis { input, axis }).collect(),
        });
        let input =
            InputTensor { name: "x".into(), dtype: Dtype::I64, dims: vec![3, 10, 0], offset: 32 };
        FuelFormula { terms: terms.collect() }.limit(&[input])
    }

    #[test]
    fn the_limit_is_the_sum_of_the_products_rounded_up() {
        let square = (1_000, &[(0, 0), (0, 1), (0, 1)][..]);
        assert_eq!(limit(&[square]), Some(Fuel(300_000)));
        assert_eq!(limit(&[(1, &[]), square]), Some(Fuel(400_000)));
        assert_eq!(limit(&[(u64::MAX, &[(0, 1), (0, 2)]), square]), Some(Fuel(300_000)));
    }

    #[test]
    fn a_formula_that_does_not_fit_the_inputs_gives_no_limit() {
        assert_eq!(limit(&[]), None);
        assert_eq!(limit(&[(5, &[(0, 2)])]), None);
        assert_eq!(limit(&[(5, &[]), (5, &[(1, 0)])]), None);
        assert_eq!(limit(&[(5, &[]), (5, &[(0, 3)])]), None);
        assert_eq!(limit(&[(1, &[(0, 1); 20])]), None);
        assert_eq!(limit(&[(1 << 63, &[]), (1 << 63, &[]), (5, &[])]), None);
    }
}
