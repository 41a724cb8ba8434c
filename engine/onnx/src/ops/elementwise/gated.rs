//! `SwiGLU` and `GeGLU`: `activation(gate) · linear`, elementwise.

use super::activation::{run_gelu, run_swish};
use super::arithmetic::multiply;
use super::pairs::combine;
use crate::Tensor;
use crate::call::Call;
use crate::error::{Result, trap};
use crate::operator::{Kind, Operator, OperatorFn, attribute, operator};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("SwiGLU", |call| gated(call, run_swish))
        .since(28)
        .inputs(2, 2)
        .attributes(&[attribute("alpha", Kind::Float)])
        .millifuel_per_write(600),
    operator("GeGLU", |call| gated(call, run_gelu))
        .since(29)
        .inputs(2, 2)
        .attributes(&[attribute("approximate", Kind::String)])
        .millifuel_per_write(800),
];

/// Multiplies the activation of the first input by the second input. The operator's price per element is charged twice:
/// for the activation and for the product.
fn gated(call: &mut Call<'_>, activation: OperatorFn) -> Result<Vec<Tensor>> {
    call.run_widened(|call| {
        let gate = call.input(0)?.dims();
        let linear = call.input(1)?.dims();
        if gate != linear {
            return Err(trap(format!("input shapes {gate:?} and {linear:?} differ")));
        }
        let linear = call.take(1)?;
        let gate = activation(call)?.swap_remove(0);
        call.inputs = vec![Some(gate), Some(linear)];
        // With `None`, the product has the element type of its factors.
        combine(call, None, multiply)
    })
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::f16;
    use crate::testing::{node, tensor};

    #[test]
    fn f16_is_rounded_once_after_the_product() {
        for (operator, gate, linear, expected) in
            [("SwiGLU", -3.8, 3.0, 0xb3fa), ("GeGLU", 1.5, 7.0, 0x48e6)]
        {
            let inputs = [gate, linear].map(|x| tensor(&[1], [f16::from_f32(x)]));
            let output = node(operator).output(&inputs);
            let actual = output.elements::<f16>().unwrap()[0];
            assert_eq!(actual.to_bits(), expected, "{operator}");
        }
    }

    #[test]
    fn shapes_are_not_broadcast() {
        let inputs = [tensor(&[2], [1.0_f32; 2]), tensor(&[1], [1.0_f32])];
        let result = node("SwiGLU").run(inputs.map(Some).into());
        assert_eq!(result.unwrap_err().kind, ErrorKind::Trap);
    }
}
