//! `LinearAttention`: instead of a KV cache, each head keeps a state matrix `S`, `[key size, value size]`, which every
//! token updates. The output for a token is `scale · Sᵀ · query`.

use super::fused::{heads_of, scale};
use super::heads::count;
use crate::call::Call;
use crate::convert::{Number, narrow};
use crate::dtype::Types;
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised;
use crate::math::exp;
use crate::operator::{AttributeSpec, Kind, Operator, attribute, only_default, operator};
use crate::ops::convolution::causal_conv::add_scaled;
use crate::ops::reduction::normalize::in_f32;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    ATTENTION.since(27).attributes(&[
        CHUNK_SIZE,
        KV_HEADS,
        QUERY_HEADS,
        SCALE,
        UPDATE_RULE,
        attribute("v_num_heads", Kind::Int).since(29),
    ]),
    // The earlier `com.microsoft` version of the same operator.
    ATTENTION.microsoft().attributes(&[
        CHUNK_SIZE,
        KV_HEADS,
        QUERY_HEADS,
        SCALE,
        UPDATE_RULE,
        only_default("state_window", 0),
    ]),
];

/// Ignored: a hint on how many tokens to compute together, which does not change the result.
const CHUNK_SIZE: AttributeSpec = attribute("chunk_size", Kind::Int);
const KV_HEADS: AttributeSpec = attribute("kv_num_heads", Kind::Int);
const QUERY_HEADS: AttributeSpec = attribute("q_num_heads", Kind::Int);
const SCALE: AttributeSpec = attribute("scale", Kind::Float);
const UPDATE_RULE: AttributeSpec = attribute("update_rule", Kind::String);

const ATTENTION: Operator = operator("LinearAttention", attention)
    .types(Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]))
    .inputs(3, 6)
    .outputs(3);

/// Positions of the optional inputs, which follow the query, key and value.
const PAST_STATE: usize = 3;
const DECAY: usize = 4;
const RATE: usize = 5;

/// Fuel price per token and head.
const TOKEN_MILLIFUEL: u64 = 40_000;
/// Fuel prices per row and per element of a state matrix, for each pass over the matrix.
const ROW_MILLIFUEL: u64 = 8_000;
const ELEMENT_MILLIFUEL: u64 = 200;

/// Runs [`attend`] in f32. The first output has the type of the query (input 0). The state outputs
/// have the type of `past_state`, or of the query if there is no `past_state`.
fn attention(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let past_dtype = call.optional(PAST_STATE).map(Tensor::dtype);
    let dtype = past_dtype.unwrap_or(call.input(0)?.dtype());
    let mut outputs = in_f32(call, 0, attend)?;
    for state in outputs.iter_mut().skip(1) {
        call.reserve_scratch(state.len(), dtype)?;
        *state = narrow(state.clone(), dtype)?;
    }
    Ok(outputs)
}

/// An input of shape `[batch, length, heads · size]`: one vector for each token and head.
struct HeadVectors<'a> {
    elements: &'a [f32],
    length: usize,
    heads: usize,
    size: usize,
}

impl<'a> HeadVectors<'a> {
    /// Reads the input at position `at`, which must have the batch size and length of the query.
    fn new(call: &'a Call<'_>, at: usize, heads: usize) -> Result<Self> {
        let dims = call.input(at)?.dims();
        let query = call.input(0)?.dims();
        let mismatch = || {
            trap(format!("shape {dims:?} is invalid for {heads} heads and query shape {query:?}"))
        };
        let (&[batch, length, width], &[query_batch, query_length, _]) = (dims, query) else {
            return Err(mismatch());
        };
        if [batch, length] != [query_batch, query_length]
            || width == 0
            || !width.is_multiple_of(heads)
        {
            return Err(mismatch());
        }
        Ok(Self { elements: call.elements(at)?, length, heads, size: width / heads })
    }

    /// Returns the vector of a token for `head` in `0..total_heads`. If this input has fewer heads,
    /// each of its vectors is shared by `total_heads / self.heads` adjacent heads.
    fn vector(&self, [batch, token, head]: [usize; 3], total_heads: usize) -> &'a [f32] {
        let input_head = head * self.heads / total_heads;
        let row = (batch * self.length + token) * self.heads + input_head;
        &self.elements[row * self.size..][..self.size]
    }
}

/// The inputs that have a value for each token.
struct Tokens<'a> {
    query: HeadVectors<'a>,
    key: HeadVectors<'a>,
    value: HeadVectors<'a>,
    /// The logarithm of the decay factor: one for the whole state matrix, or one for each of its rows.
    decay: Option<HeadVectors<'a>>,
    /// The update rate β of the delta rule: `S += key ⊗ β · (value - Sᵀ · key)`. Without it, `S += key ⊗ value`.
    rate: Option<HeadVectors<'a>>,
}

impl<'a> Tokens<'a> {
    fn new(call: &'a Call<'_>) -> Result<Self> {
        let query_heads = heads_of(call, "q_num_heads")?;
        let key_heads = heads_of(call, "kv_num_heads")?;
        let value_heads = count(call, "v_num_heads")?.unwrap_or(key_heads);
        let (uses_decay, uses_delta_rule) = match call.text("update_rule").unwrap_or("gated_delta")
        {
            "linear" => (false, false),
            "gated" => (true, false),
            "delta" => (false, true),
            "gated_delta" => (true, true),
            rule => return Err(unsupported(format!("the update_rule {rule:?}"))),
        };
        // A single rate may be shared by all heads.
        let rate_heads = call.optional(RATE).and_then(|rate| rate.dims().last());
        let rate_heads = if rate_heads == Some(&1) { 1 } else { value_heads };
        let tokens = Self {
            query: HeadVectors::new(call, 0, query_heads)?,
            key: HeadVectors::new(call, 1, key_heads)?,
            value: HeadVectors::new(call, 2, value_heads)?,
            decay: uses_decay.then(|| HeadVectors::new(call, DECAY, value_heads)).transpose()?,
            rate: uses_delta_rule.then(|| HeadVectors::new(call, RATE, rate_heads)).transpose()?,
        };
        let size = tokens.key.size;
        let vector_size =
            |input: &Option<HeadVectors<'_>>| input.as_ref().map_or(1, |input| input.size);
        // A key head may serve several query heads or several value heads, but not both.
        let fits = query_heads.is_multiple_of(key_heads)
            && value_heads.is_multiple_of(key_heads)
            && (query_heads == key_heads || value_heads == key_heads)
            && tokens.query.size == size
            && [1, size].contains(&vector_size(&tokens.decay))
            && vector_size(&tokens.rate) == 1;
        let mismatch = || trap("the inputs have incompatible head counts or sizes");
        fits.then_some(tokens).ok_or_else(mismatch)
    }

    /// Decays and updates a head's state matrix for one token. `index` is `[batch, token, head]`;
    /// `change` is scratch space for one value vector.
    #[inline(always)]
    fn apply(&self, index: [usize; 3], matrix: &mut [f32], change: &mut [f32]) {
        let heads = self.value.heads;
        let columns = change.len();
        if let Some(decay) = &self.decay {
            let decay = decay.vector(index, heads).iter().cycle();
            for (row, decay) in matrix.chunks_exact_mut(columns).zip(decay) {
                let factor = exp(*decay);
                row.iter_mut().for_each(|x| *x *= factor);
            }
        }
        let key = self.key.vector(index, heads);
        change.fill(0.0);
        let mut rate = 1.0;
        if let Some(rates) = &self.rate {
            add_rows(change, matrix, key);
            rate = rates.vector(index, heads)[0];
        }
        for (change, value) in change.iter_mut().zip(self.value.vector(index, heads)) {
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
    let batch = call.input(0)?.dims()[0];
    let length = tokens.query.length;
    let heads = tokens.value.heads;
    let rows = tokens.key.size;
    let columns = tokens.value.size;
    // Several query heads can share a state matrix, or several matrices can share a query head.
    let output_heads = heads.max(tokens.query.heads);
    let per_state = output_heads / heads;
    let updates = batch.saturating_mul(length).saturating_mul(heads);
    call.charge(updates, TOKEN_MILLIFUEL)?;
    // One pass for the update, one per output head, and one each for the decay and the delta rule.
    let passes = 1 + per_state + tokens.decay.iter().len() + tokens.rate.iter().len();
    let row_visits = updates.saturating_mul(passes).saturating_mul(rows);
    call.charge(row_visits, ROW_MILLIFUEL)?;
    call.charge(row_visits.saturating_mul(columns), ELEMENT_MILLIFUEL)?;
    let dims = [batch, length, output_heads.saturating_mul(columns)];
    let mut out = vec![0.0; call.reserve_output(&dims, Dtype::F32)?];
    let state_dims = [batch, heads, rows, columns];
    let state_len = call.reserve_output(&state_dims, Dtype::F32)?;
    let mut state = match call.optional(PAST_STATE) {
        Some(past) if past.dims() == state_dims => past.elements::<f32>()?.to_vec(),
        Some(_) => return Err(trap(format!("past_state must have shape {state_dims:?}"))),
        None => vec![0.0; state_len],
    };
    let history_dims = [batch, length, heads, rows, columns];
    let mut history = Vec::new();
    if call.is_output_used(2) {
        history.resize(call.reserve_output(&history_dims, Dtype::F32)?, 0.0);
    }
    let scale = scale(call).unwrap_or(Number::from_f64(1.0 / (rows as f64).sqrt()));
    call.reserve_scratch(columns, Dtype::F32)?;
    let mut change = vec![0.0; columns];
    let size = rows.saturating_mul(columns);
    for (at, matrix) in state.chunks_exact_mut(size).enumerate() {
        let batch = at / heads;
        let head = at % heads;
        for token in 0..length {
            vectorised(
                #[inline(always)]
                || tokens.apply([batch, token, head], matrix, &mut change),
            );
            let position = batch * length + token;
            if let Some(snapshot) = history.chunks_exact_mut(size).nth(position * heads + head) {
                snapshot.copy_from_slice(matrix);
            }
            for output in head * per_state..(head + 1) * per_state {
                let query = tokens.query.vector([batch, token, output], output_heads);
                let sums = &mut out[(position * output_heads + output) * columns..][..columns];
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
        outputs.push(Tensor::new(history_dims, history)?);
    }
    Ok(outputs)
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestNode, node, tensor};
    use crate::{ErrorKind, Tensor};

    /// A node with these head counts. `values` = 0 selects the default: as many as `keys`.
    fn attention(rule: &str, [queries, keys, values]: [i64; 3]) -> TestNode {
        let case = node("LinearAttention")
            .text("update_rule", rule)
            .int("q_num_heads", queries)
            .int("kv_num_heads", keys);
        case.int("v_num_heads", values).float("scale", 1.0)
    }

    /// An input for two tokens.
    fn tokens(elements: &[f32]) -> Option<Tensor> {
        Some(tensor(&[1, 2, elements.len() / 2], elements))
    }

    #[test]
    fn each_update_rule_gives_the_expected_state() {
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
                // A log decay of -∞ clears the state before the second token.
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
    fn a_later_run_continues_from_the_returned_state() {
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
    fn mismatched_head_counts_are_rejected() {
        let run = |heads: [i64; 3]| {
            let [query, key, value] = std::array::from_fn(|_| tokens(&[1.0; 24]));
            let result = attention("linear", heads).run(vec![query, key, value]);
            result.map_err(|error| error.kind)
        };
        assert!(run([2, 2, 4]).is_ok());
        for heads in [[4, 2, 0], [2, 4, 0], [4, 4, 2], [4, 2, 4], [5, 5, 0]] {
            assert_eq!(run(heads), Err(ErrorKind::Trap), "{heads:?}");
        }
    }
}
