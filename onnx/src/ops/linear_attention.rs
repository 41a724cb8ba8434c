//! `LinearAttention`: instead of a KV cache, each head keeps a state matrix `S`, `[key size, value size]`, which every
//! token updates. The output for a token is `scale · Sᵀ · query`.

use super::causal_conv::add_scaled;
use super::fused_attention::{heads_of, scale};
use super::heads::count;
use super::normalize::in_f32;
use crate::call::Call;
use crate::convert::{Number, narrow};
use crate::dtype::Types;
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised;
use crate::math::exp;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::{Dtype, Tensor};

pub(super) const OPERATORS: &[Operator] = &[
    ATTENTION.since(27),
    // The earlier `com.microsoft` version of the same operator.
    ATTENTION.microsoft(),
];

const ATTENTION: Operator = operator("LinearAttention", attention)
    .types(Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]))
    .inputs(3, 6)
    .outputs(3)
    .attributes(&[
        // Ignored: a hint on how many tokens to compute together, which does not change the result.
        attribute("chunk_size", Kind::Int),
        attribute("kv_num_heads", Kind::Int),
        attribute("q_num_heads", Kind::Int),
        attribute("scale", Kind::Float),
        attribute("update_rule", Kind::String),
        attribute("v_num_heads", Kind::Int).since(29),
    ]);

/// Prices per token and head; and per row and per element of the state matrix, for each pass over it.
const TOKEN_MILLIFUEL: u64 = 40_000;
const ROW_MILLIFUEL: u64 = 8_000;
const ELEMENT_MILLIFUEL: u64 = 200;

/// Computes in f32. The state outputs have the type of `past_state`, or that of the query if it is absent.
fn attention(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let given = call.optional(3).map(Tensor::dtype);
    let dtype = given.unwrap_or(call.input(0)?.dtype());
    let mut outputs = in_f32(call, 0, attend)?;
    for matrices in outputs.iter_mut().skip(1) {
        call.reserve_scratch(matrices.len(), dtype)?;
        *matrices = narrow(matrices.clone(), dtype)?;
    }
    Ok(outputs)
}

/// An input of `[batch, length, heads · size]`.
struct Rows<'a> {
    elements: &'a [f32],
    length: usize,
    heads: usize,
    size: usize,
}

impl<'a> Rows<'a> {
    fn new(call: &'a Call<'_>, at: usize, heads: usize) -> Result<Self> {
        let (given, query) = (call.input(at)?.dims(), call.input(0)?.dims());
        let misfit = || trap(format!("{heads} heads of {given:?} do not fit {query:?}"));
        let (&[batch, length, width], &[batches, tokens, _]) = (given, query) else {
            return Err(misfit());
        };
        if [batch, length] != [batches, tokens] || width == 0 || !width.is_multiple_of(heads) {
            return Err(misfit());
        }
        Ok(Self {
            elements: call.elements(at)?,
            length,
            heads,
            size: width / heads,
        })
    }

    /// The vector for a token and for head `head` out of `all`. If this input has fewer than `all` heads, each of them
    /// is shared by equally many adjacent heads.
    fn of(&self, [batch, token, head]: [usize; 3], all: usize) -> &'a [f32] {
        let own = head * self.heads / all;
        let row = (batch * self.length + token) * self.heads + own;
        &self.elements[row * self.size..][..self.size]
    }
}

/// The inputs that have a value for each token.
struct Tokens<'a> {
    query: Rows<'a>,
    key: Rows<'a>,
    value: Rows<'a>,
    /// The logarithm of the decay factor: one for the whole state matrix, or one for each of its rows.
    decay: Option<Rows<'a>>,
    /// The update rate β of the delta rule: `S += key ⊗ β · (value - Sᵀ · key)`. Without it, `S += key ⊗ value`.
    rate: Option<Rows<'a>>,
}

impl<'a> Tokens<'a> {
    fn new(call: &'a Call<'_>) -> Result<Self> {
        let queries = heads_of(call, "q_num_heads")?;
        let keys = heads_of(call, "kv_num_heads")?;
        let values = count(call, "v_num_heads")?.unwrap_or(keys);
        let (decays, corrects) = match call.text("update_rule").unwrap_or("gated_delta") {
            "linear" => (false, false),
            "gated" => (true, false),
            "delta" => (false, true),
            "gated_delta" => (true, true),
            rule => return Err(unsupported(format!("the update_rule {rule:?}"))),
        };
        // A single rate may be shared by all heads.
        let rates = call.optional(5).and_then(|rate| rate.dims().last());
        let rates = if rates == Some(&1) { 1 } else { values };
        let tokens = Self {
            query: Rows::new(call, 0, queries)?,
            key: Rows::new(call, 1, keys)?,
            value: Rows::new(call, 2, values)?,
            decay: decays.then(|| Rows::new(call, 4, values)).transpose()?,
            rate: corrects.then(|| Rows::new(call, 5, rates)).transpose()?,
        };
        let size = tokens.key.size;
        let width = |rows: &Option<Rows<'_>>| rows.as_ref().map_or(1, |rows| rows.size);
        let fits = queries.is_multiple_of(keys)
            && values.is_multiple_of(keys)
            && (queries == keys || values == keys)
            && tokens.query.size == size
            && [1, size].contains(&width(&tokens.decay))
            && width(&tokens.rate) == 1;
        let misfit = || trap("the heads do not fit each other");
        fits.then_some(tokens).ok_or_else(misfit)
    }

    /// Decays and updates a head's state matrix. `token` is `[batch, token, head]`; `change` is scratch space with the
    /// length of a value.
    #[inline(always)]
    fn apply(&self, token: [usize; 3], matrix: &mut [f32], change: &mut [f32]) {
        let (heads, columns) = (self.value.heads, change.len());
        if let Some(decay) = &self.decay {
            let decay = decay.of(token, heads).iter().cycle();
            for (row, decay) in matrix.chunks_exact_mut(columns).zip(decay) {
                let factor = exp(*decay);
                row.iter_mut().for_each(|x| *x *= factor);
            }
        }
        let key = self.key.of(token, heads);
        change.fill(0.0);
        let mut rate = 1.0;
        if let Some(rates) = &self.rate {
            add_rows(change, matrix, key);
            rate = rates.of(token, heads)[0];
        }
        for (change, value) in change.iter_mut().zip(self.value.of(token, heads)) {
            *change = rate * (*value - *change);
        }
        for (row, key) in matrix.chunks_exact_mut(columns).zip(key) {
            add_scaled(row, change, *key);
        }
    }
}

/// `sums += matrixᵀ · factors`, accumulated row by row.
#[inline(always)]
fn add_rows(sums: &mut [f32], matrix: &[f32], factors: &[f32]) {
    for (row, factor) in matrix.chunks_exact(sums.len()).zip(factors) {
        add_scaled(sums, row, *factor);
    }
}

/// Returns the output, the state after the last token and, if the third output is used, the state after each token.
fn attend(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let tokens = Tokens::new(call)?;
    let (batch, length) = (call.input(0)?.dims()[0], tokens.query.length);
    let (heads, rows, columns) = (tokens.value.heads, tokens.key.size, tokens.value.size);
    // Several queries can share a matrix, or several matrices a query.
    let outputs = heads.max(tokens.query.heads);
    let each = outputs / heads;
    let count = batch.saturating_mul(length).saturating_mul(heads);
    call.charge(count, TOKEN_MILLIFUEL)?;
    let uses = 1 + each + tokens.decay.iter().len() + tokens.rate.iter().len();
    let used_rows = count.saturating_mul(uses).saturating_mul(rows);
    call.charge(used_rows, ROW_MILLIFUEL)?;
    call.charge(used_rows.saturating_mul(columns), ELEMENT_MILLIFUEL)?;
    let dims = [batch, length, outputs.saturating_mul(columns)];
    let mut out = vec![0.0; call.reserve_output(&dims, Dtype::F32)?];
    let state_dims = [batch, heads, rows, columns];
    let kept = call.reserve_output(&state_dims, Dtype::F32)?;
    let mut state = match call.optional(3) {
        Some(past) if past.dims() == state_dims => past.elements::<f32>()?.to_vec(),
        Some(_) => return Err(trap(format!("past_state is not of {state_dims:?}"))),
        None => vec![0.0; kept],
    };
    let all_dims = [batch, length, heads, rows, columns];
    let mut all = Vec::new();
    if call.is_output_used(2) {
        all.resize(call.reserve_output(&all_dims, Dtype::F32)?, 0.0);
    }
    let scale = scale(call).unwrap_or(Number::from_f64(1.0 / (rows as f64).sqrt()));
    call.reserve_scratch(columns, Dtype::F32)?;
    let mut change = vec![0.0; columns];
    let size = rows.saturating_mul(columns);
    for (at, matrix) in state.chunks_exact_mut(size).enumerate() {
        let (batch, head) = (at / heads, at % heads);
        for token in 0..length {
            vectorised(
                #[inline(always)]
                || tokens.apply([batch, token, head], matrix, &mut change),
            );
            let place = batch * length + token;
            if let Some(after) = all.chunks_exact_mut(size).nth(place * heads + head) {
                after.copy_from_slice(matrix);
            }
            for output in head * each..(head + 1) * each {
                let query = tokens.query.of([batch, token, output], outputs);
                let sums = &mut out[(place * outputs + output) * columns..][..columns];
                vectorised(
                    #[inline(always)]
                    || {
                        add_rows(sums, matrix, query);
                        sums.iter_mut().for_each(|sum| *sum *= scale);
                    },
                );
            }
        }
    }
    let mut outputs = vec![Tensor::new(dims, out)?, Tensor::new(state_dims, state)?];
    if call.is_output_used(2) {
        outputs.push(Tensor::new(all_dims, all)?);
    }
    Ok(outputs)
}

#[cfg(test)]
mod tests {
    use crate::testing::{Case, node, tensor};
    use crate::{ErrorKind, Tensor};

    fn attention(rule: &str, [queries, keys, values]: [i64; 3]) -> Case {
        let case = node("LinearAttention").text("update_rule", rule);
        let case = case.int("q_num_heads", queries).int("kv_num_heads", keys);
        case.int("v_num_heads", values).float("scale", 1.0)
    }

    /// An input for two tokens.
    fn tokens(elements: &[f32]) -> Option<Tensor> {
        Some(tensor(&[1, 2, elements.len() / 2], elements))
    }

    #[test]
    fn each_rule_changes_the_matrix_otherwise() {
        for (rule, matrices) in [
            ("linear", [1.0_f32, 2.0, 7.0, 10.0]),
            ("gated", [1.0, 2.0, 6.0, 8.0]),
            ("delta", [0.5, 1.0, 2.5, 3.0]),
            ("gated_delta", [0.5, 1.0, 3.0, 4.0]),
        ] {
            let inputs = vec![
                tokens(&[1.0, 2.0, 3.0, 4.0]),
                tokens(&[1.0, 2.0]),
                tokens(&[1.0, 2.0, 3.0, 4.0]),
                None,
                // The second token forgets the first.
                tokens(&[0.0, f32::NEG_INFINITY]),
                tokens(&[0.5, 0.5]),
            ];
            let case = attention(rule, [2, 1, 0]).outputs(3);
            let outputs = case.run(inputs).unwrap();
            let [a, b, c, d] = matrices;
            let expected = [a, b, 2.0 * a, 2.0 * b, 3.0 * c, 3.0 * d, 4.0 * c, 4.0 * d];
            assert_eq!(outputs[0], tensor(&[1, 2, 4], expected), "{rule}");
            assert_eq!(outputs[1], tensor(&[1, 1, 1, 2], [c, d]), "{rule}");
            assert_eq!(outputs[2], tensor(&[1, 2, 1, 1, 2], matrices), "{rule}");
        }
    }

    #[test]
    fn a_later_run_goes_on_with_the_matrices() {
        let run = |elements: [f32; 2], matrices| {
            let input = Some(tensor(&[1, 1, 2], elements));
            let [query, key, value] = std::array::from_fn(|_| input.clone());
            let rate = Some(tensor(&[1, 1, 1], [0.5_f32]));
            let case = attention("delta", [1, 1, 2]).outputs(2);
            let outputs = case.run(vec![query, key, value, matrices, None, rate]);
            <[Tensor; 2]>::try_from(outputs.unwrap()).unwrap()
        };
        let [output, matrices] = run([1.0, 2.0], None);
        assert_eq!(output, tensor(&[1, 1, 2], [2.5_f32, 5.0]));
        let [output, matrices] = run([3.0, 4.0], Some(matrices));
        assert_eq!(output, tensor(&[1, 1, 2], [-25.75_f32, -76.5]));
        let expected = [-3.25_f32, -4.0, -9.5, -12.0];
        assert_eq!(matrices, tensor(&[1, 2, 2, 1], expected));
    }

    #[test]
    fn heads_that_do_not_fit_end_the_run() {
        let run = |heads: [i64; 3]| {
            let [query, key, value] = std::array::from_fn(|_| tokens(&[1.0; 24]));
            let ended = attention("linear", heads).run(vec![query, key, value]);
            ended.map_err(|error| error.kind)
        };
        assert!(run([2, 2, 4]).is_ok());
        for heads in [[4, 2, 0], [2, 4, 0], [4, 4, 2], [4, 2, 4], [5, 5, 0]] {
            assert_eq!(run(heads), Err(ErrorKind::Trap), "{heads:?}");
        }
    }
}
