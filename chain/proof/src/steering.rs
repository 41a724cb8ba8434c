//! [`Steering`]: the signs that a client influenced a generated answer.
//!
//! A sender can withhold any part of a proof, and a client can give any input an odd form. So each sign
//! is read from as few tensors as possible, whether or not the job can be shown as text.

use palisade_primitives::tensor::Dtype;
use serde::Serialize;

use crate::card::ports;
use crate::proof::{Proof, Tensor};
use crate::tensors::{find, floats, integers, named};

/// How many of the generated tokens were less likely than the model's own choice.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Overridden {
    pub count: usize,
    /// The number of all generated tokens.
    pub total: usize,
}

/// The disclosed parts of a job that may have generated text. What is withheld is empty.
#[derive(Default)]
pub(crate) struct Steering<'a> {
    inputs: &'a [Tensor],
    outputs: &'a [Tensor],
    end_tokens: Option<Vec<u32>>,
}

impl<'a> Steering<'a> {
    pub(crate) fn of(proof: &'a Proof) -> Self {
        if !proof.may_be_text() || proof.statement().output_root().is_none() {
            return Self::default();
        }
        let mut end_tokens = proof.card().map(|card| card.end_tokens);
        end_tokens.iter_mut().for_each(|ids| ids.sort_unstable());
        let [inputs, outputs] = [proof.inputs(), proof.outputs()].map(Option::unwrap_or_default);
        Self { inputs, outputs, end_tokens }
    }

    pub(crate) fn is_sampled(&self) -> bool {
        is_sampled(self.inputs)
    }

    pub(crate) fn is_constrained(&self) -> bool {
        let automaton = [ports::TOKEN_CLASSES, ports::TRANSITIONS];
        let mut tensors = automaton.iter().filter_map(|name| named(self.inputs, name));
        tensors.any(|tensor| tensor.dims.iter().any(|length| *length > 0))
    }

    /// Whether tokens of the prompt got a log-probability.
    pub(crate) fn is_scored(&self) -> bool {
        let logprobs = find(self.outputs, ports::LOGPROBS, Dtype::F32);
        logprobs.zip(self.tokens()).is_some_and(|((_, [rows]), (_, [count]))| rows > count)
    }

    pub(crate) fn has_written(&self) -> bool {
        self.tokens().is_some_and(|(_, [count])| count > 0)
    }

    /// `None` if the outputs do not show it.
    pub(crate) fn overridden(&self) -> Option<Overridden> {
        let (_, [total]) = self.tokens()?;
        let (logprobs, [rows]) = find(self.outputs, ports::LOGPROBS, Dtype::F32)?;
        let (top, [_, columns]) = find(self.outputs, ports::TOP_LOGPROBS, Dtype::F32)
            .filter(|(_, [top_rows, columns])| *top_rows == rows && *columns > 0)?;
        let pairs = floats(logprobs).zip(floats(top).step_by(columns));
        let written = pairs.skip(rows.checked_sub(total)?);
        Some(Overridden { count: written.filter(|(own, best)| own < best).count(), total })
    }

    /// A job that only scores a text has no answer to cut off.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.ends().is_some_and(|ends| !ends.last().copied().unwrap_or(self.is_scored()))
    }

    pub(crate) fn is_past_end(&self) -> bool {
        self.ends().is_some_and(|ends| ends.iter().rev().skip(1).any(|is_end| *is_end))
    }

    /// For each generated token, whether it is an end token.
    fn ends(&self) -> Option<Vec<bool>> {
        let end_tokens = self.end_tokens.as_ref()?;
        let is_end = |id| u32::try_from(id).is_ok_and(|id| end_tokens.binary_search(&id).is_ok());
        Some(integers(self.tokens()?.0).map(is_end).collect())
    }

    fn tokens(&self) -> Option<(&Tensor, [usize; 1])> {
        find(self.outputs, ports::TOKENS, Dtype::I64)
    }
}

/// Whether the temperature or a random number is anything but zero, NaN included.
pub(crate) fn is_sampled(inputs: &[Tensor]) -> bool {
    let tensors =
        [ports::TEMPERATURE, ports::RANDOM].map(|name| find::<1>(inputs, name, Dtype::F32));
    tensors.iter().flatten().flat_map(|(tensor, _)| floats(tensor)).any(|number| number != 0.0)
}
