//! Kernel functions of support vector machines.

use crate::Dtype;
use crate::attributes::Attributes;
use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, bad_model, trap, unsupported};
use crate::kernels::{Matrix, multiply, vectorised};
use crate::math::{exp, tanh};
use crate::ops::ml::Rows;
use crate::ops::product_cost::reserve_products;

#[derive(Clone, Copy, PartialEq, Debug)]
enum KernelKind {
    Linear,
    Polynomial,
    Radial,
    Sigmoid,
}

/// The support vectors, and the kernel function with its parameters.
pub(super) struct SvmKernel {
    kind: KernelKind,
    gamma: f32,
    added: f32,
    degree: f32,
    /// The transposed support vectors: [feature, vector].
    vectors: Vec<f32>,
    pub(super) count: usize,
}

/// Price of one kernel value (one row and one support vector), in addition to the dot product.
const KERNEL_MILLIFUEL: u64 = 10_000;

impl SvmKernel {
    /// Reads the kernel's attributes. `vectors` are the support vectors, with the shape `[count, features]`.
    pub(super) fn of(attributes: &Attributes, vectors: &[f32], count: usize) -> Result<Self> {
        let kind = match attributes.text("kernel_type").unwrap_or("LINEAR") {
            "LINEAR" => KernelKind::Linear,
            "POLY" => KernelKind::Polynomial,
            "RBF" => KernelKind::Radial,
            "SIGMOID" => KernelKind::Sigmoid,
            other => return Err(unsupported(format!("the kernel_type {other:?}"))),
        };
        let (gamma, added, degree) = match attributes.float_list("kernel_params") {
            Some([gamma, added, degree]) => (*gamma, *added, *degree),
            _ if kind == KernelKind::Linear => (0.0, 0.0, 0.0),
            _ => return Err(bad_model("kernel_params must have three numbers")),
        };
        if count == 0 || vectors.is_empty() || !vectors.len().is_multiple_of(count) {
            let why = format!("{count} support vectors of {} numbers", vectors.len());
            return Err(bad_model(why));
        }
        let features = vectors.len() / count;
        let transposed = (0..features).flat_map(|feature| (0..count).map(move |at| (at, feature)));
        let vectors = transposed
            .map(|(at, feature)| vectors[at * features + feature])
            .collect();
        Ok(Self {
            kind,
            gamma,
            added,
            degree,
            vectors,
            count,
        })
    }

    /// The kernel's value for every row and vector: [row, vector].
    pub(super) fn values(&self, call: &Call<'_>) -> Result<Vec<f32>> {
        let Rows {
            numbers,
            rows,
            columns,
        } = &Rows::of(call)?;
        if columns.checked_mul(self.count) != Some(self.vectors.len()) {
            let features = self.vectors.len() / self.count;
            return Err(trap(format!(
                "the input has {columns} features, not {features}"
            )));
        }
        let len = rows.saturating_mul(self.count);
        call.reserve_scratch(len, Dtype::F32)?;
        reserve_products(call, Dtype::F32, 1, [*rows, *columns, self.count])?;
        call.charge(len, KERNEL_MILLIFUEL)?;
        let mut values = vec![0.0; len];
        if self.kind == KernelKind::Radial {
            for (row, values) in numbers.chunks(*columns).zip(values.chunks_mut(self.count)) {
                vectorised(
                    #[inline(always)]
                    || self.radial(row, values),
                );
            }
            return Ok(values);
        }
        let vectors = Matrix::new(&self.vectors, *columns, self.count);
        let rows = Matrix::new(numbers, *rows, *columns);
        multiply(rows, vectors, &mut values, call.budget().threads());
        if self.kind != KernelKind::Linear {
            values
                .iter_mut()
                .for_each(|value| *value = self.of_product(*value));
        }
        Ok(values)
    }

    /// `e^(-gamma · |row - vector|²)`, the squares added in the order of the features.
    #[inline(always)]
    fn radial(&self, row: &[f32], values: &mut [f32]) {
        for (x, vectors) in row.iter().zip(self.vectors.chunks(self.count)) {
            for (sum, vector) in values.iter_mut().zip(vectors) {
                let distance = x - vector;
                *sum = distance.mul_add(distance, *sum);
            }
        }
        for value in values {
            *value = exp(-self.gamma * *value);
        }
    }

    fn of_product(&self, product: f32) -> f32 {
        let value = self.gamma * product + self.added;
        match self.kind {
            KernelKind::Sigmoid => tanh(value),
            _ if self.degree == 2.0 => value * value,
            _ if self.degree == 3.0 => value * value * value,
            _ => f32::from_f64(libm::pow(value.into(), self.degree.into())),
        }
    }
}
