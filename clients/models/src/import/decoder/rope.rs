//! Rotary position embeddings (Su et al., 2021), with the scalings of `transformers`.
//!
//! A model stores only the frequencies, and each run computes the cosines and sines of its own positions.
//! The arithmetic is in f32, as in `transformers`, and uses `libm`, which gives the same bits on all hosts.

use std::f32::consts::TAU;

use libm::{logf, powf};
use palisade_sdk::Result;

use super::architecture::positive;
use super::family::DecoderFamily;
use crate::import::config::Config;
use crate::import::graph::{Builder, F32, int};

const ORIGINAL_POSITIONS: &str = "original_max_position_embeddings";
const PARTIAL: &str = "partial_rotary_factor";

pub(super) struct Rope {
    /// Radians per position, for each rotated pair of a head's elements.
    frequencies: Vec<f32>,
    /// Multiplies cosines and sines.
    amplitude: f32,
    /// The number of positions for which both are valid.
    pub(super) positions: usize,
}

impl Rope {
    /// The model's RoPE, and that of the layers with a window if they have their own.
    pub(super) fn read(
        config: &Config,
        family: &DecoderFamily,
        head_size: usize,
    ) -> Result<(Self, Option<Self>)> {
        let scaling = section(config, "rope_scaling")?;
        let parameters = section(config, "rope_parameters")?;
        let nested = |kind| parameters.as_ref().map_or(Ok(None), |all| section(all, kind));
        let full = nested("full_attention")?;
        let sliding = nested("sliding_attention")?;
        let is_nested = full.is_some() || sliding.is_some();
        let is_ambiguous = is_nested && scaling.is_some();
        if is_ambiguous || parameters.is_some() && is_nested != family.sliding_rope_theta.is_some()
        {
            return Err(config.refuse("rope_parameters"));
        }
        let read = |own: Option<Config>, theta_key, default| {
            let theta = positive(config, theta_key)?.unwrap_or(default);
            Self::new(config, own.as_ref(), family, theta, head_size)
        };
        let main = if is_nested { full } else { scaling.or(parameters) };
        let sliding =
            family.sliding_rope_theta.map(|theta| read(sliding, "rope_local_base_freq", theta));
        Ok((read(main, "rope_theta", family.rope_theta)?, sliding.transpose()?))
    }

    /// `own` is the section of `config` with the parameters, which override `theta`.
    fn new(
        config: &Config,
        own: Option<&Config>,
        family: &DecoderFamily,
        theta: f32,
        head_size: usize,
    ) -> Result<Self> {
        let theta = own.map_or(Ok(None), |own| positive(own, "rope_theta"))?.unwrap_or(theta);
        let holder = own.filter(|own| !own.raw()[PARTIAL].is_null()).unwrap_or(config);
        let part = holder.get::<f64>(PARTIAL)?.unwrap_or(1.0);
        let rotated = (2..=head_size)
            .step_by(2)
            .find(|count| *count as f64 == (head_size as f64 * part).floor())
            .filter(|count| *count == head_size || family.has_phi_rope)
            .ok_or_else(|| holder.refuse(PARTIAL))?;
        let frequency = |element: usize| 1.0 / powf(theta, element as f32 / rotated as f32);
        let mut rope = Self {
            frequencies: (0..rotated).step_by(2).map(frequency).collect(),
            amplitude: 1.0,
            positions: config.size_or("max_position_embeddings", family.positions)?,
        };
        if let Some(own) = own {
            let original = match family.has_phi_rope {
                true => family.positions,
                false => own.size_or(ORIGINAL_POSITIONS, rope.positions)?,
            };
            let original = match family.sliding_rope_theta {
                Some(_) => original,
                None => config.size_or(ORIGINAL_POSITIONS, original)?,
            };
            rope.scale(own, family, theta, original)?;
        }
        Ok(rope)
    }

    /// `original` is the context with which the model was first trained.
    fn scale(
        &mut self,
        own: &Config,
        family: &DecoderFamily,
        theta: f32,
        original: usize,
    ) -> Result<()> {
        let key = if own.raw()["rope_type"].is_null() { "type" } else { "rope_type" };
        let required = |key| positive(own, key)?.ok_or_else(|| own.refuse(key));
        let factor = positive(own, "factor")?.unwrap_or(self.positions as f32 / original as f32);
        match (own.get::<String>(key)?.as_deref(), family.has_phi_rope) {
            // Dynamic scaling begins only beyond `max_position_embeddings`.
            (None | Some("default" | "dynamic"), _) => {}
            (Some("longrope"), _) | (Some("su" | "yarn"), true) => {
                self.long_rope(own, factor, original)?;
            }
            (Some("linear"), _) => self.slow_down(required("factor")?, |_, _| 1.0),
            (Some("llama3"), _) => {
                let low = required("low_freq_factor")?;
                let high = required("high_freq_factor")?;
                if high < low {
                    return Err(own.refuse("high_freq_factor"));
                }
                self.slow_down(required("factor")?, |_, frequency| {
                    (high - original as f32 * frequency / TAU) / (high - low)
                });
            }
            (Some("yarn"), false) => {
                // `transformers` does not read this from the section of a layer type.
                if family.sliding_rope_theta.is_some() {
                    own.only("truncate", true)?;
                }
                self.yarn(own, factor, theta, original)?;
            }
            _ => return Err(own.refuse(key)),
        }
        // The bits of a NaN, and so the root, would depend on the host.
        match self.frequencies.iter().chain([&self.amplitude]).all(|value| value.is_finite()) {
            true => Ok(()),
            false => Err(own.refuse(key)),
        }
    }

    /// Divides a share of each frequency by `factor`. `share(pair, frequency)` is clamped to `[0, 1]`.
    fn slow_down(&mut self, factor: f32, share: impl Fn(f32, f32) -> f32) {
        for (pair, frequency) in self.frequencies.iter_mut().enumerate() {
            let share = share(pair as f32, *frequency).clamp(0.0, 1.0);
            *frequency = *frequency / factor * share + *frequency * (1.0 - share);
        }
    }

    /// YaRN (Peng et al., 2023).
    fn yarn(&mut self, own: &Config, factor: f32, theta: f32, original: usize) -> Result<()> {
        let nonzero = |key| own.get::<f32>(key).map(|value| value.filter(|value| *value != 0.0));
        let pairs = self.frequencies.len() as f32;
        let pair_with = |turns: f32| pairs * logf(original as f32 / (turns * TAU)) / logf(theta);
        let mut low = pair_with(nonzero("beta_fast")?.unwrap_or(32.0));
        let mut high = pair_with(nonzero("beta_slow")?.unwrap_or(1.0));
        if own.get("truncate")?.unwrap_or(true) {
            low = low.floor();
            high = high.ceil();
        }
        let low = low.max(0.0);
        let high = high.min(2.0 * pairs - 1.0);
        let span = if low == high { 0.001 } else { high - low };
        self.slow_down(factor, |pair, _| (pair - low) / span);
        let gain = |weight: f32| 1.0 + 0.1 * weight * logf(factor.max(1.0));
        let weights = nonzero("mscale")?.zip(nonzero("mscale_all_dim")?);
        let implied = weights.map_or(gain(1.0), |(above, below)| gain(above) / gain(below));
        self.amplitude = positive(own, "attention_factor")?.unwrap_or(implied);
        Ok(())
    }

    /// LongRoPE (Ding et al., 2024) with its factors for short texts. A longer text would change the
    /// angles of tokens that are already in the cache, so the context ends at the original length.
    fn long_rope(&mut self, own: &Config, factor: f32, original: usize) -> Result<()> {
        let divisors: Vec<f32> = own.require("short_factor")?;
        if divisors.len() != self.frequencies.len() {
            return Err(own.refuse("short_factor"));
        }
        for (frequency, divisor) in self.frequencies.iter_mut().zip(divisors) {
            *frequency /= divisor;
        }
        let implied = (1.0 + logf(factor.max(1.0)) / logf(original as f32)).sqrt();
        self.amplitude = positive(own, "attention_factor")?.unwrap_or(implied);
        self.positions = self.positions.min(original);
        Ok(())
    }

    /// Cosines and sines, f32 `[tokens, pairs]`, up to the second of two bounds, which are i64 `[1]`. Those
    /// before the first are not read, and are zeros. They end with the context, so a run beyond it traps.
    pub(super) fn tables(&self, builder: &mut Builder, bounds: [&str; 2]) -> [String; 2] {
        let [one, most] = [1, self.positions as i64].map(|value| builder.scalar(value));
        let [start, end] = bounds.map(|bound| builder.reshape(bound, &[]));
        let end = builder.apply("Min", &[&end, &most]);
        let positions = builder.apply("Range", &[&start, &end, &one]);
        let positions = builder.cast(&positions, F32);
        let column = builder.reshape(&positions, &[-1, 1]);
        let bytes = self.frequencies.iter().flat_map(|value| value.to_le_bytes()).collect();
        let frequencies = builder.constant(F32, &[self.frequencies.len() as i64], bytes);
        let angles = builder.apply("Mul", &[&column, &frequencies]);
        let amplitude = builder.float(self.amplitude);
        let pairs = builder.ints(&[self.frequencies.len() as i64]);
        let shape = builder.apply_with("Concat", &[bounds[0], &pairs], &[int("axis", 0)]);
        let zeros = builder.apply("ConstantOfShape", &[&shape]);
        ["Cos", "Sin"].map(|function| {
            let table = builder.apply(function, &[&angles]);
            let table = builder.apply("Mul", &[&table, &amplitude]);
            builder.apply_with("Concat", &[&zeros, &table], &[int("axis", 0)])
        })
    }
}

/// `None` if the section is missing, `null` or empty.
fn section(config: &Config, key: &str) -> Result<Option<Config>> {
    let entries = config.get::<serde_json::Map<_, _>>(key)?;
    Ok(entries.filter(|entries| !entries.is_empty()).and_then(|_| config.section(key)))
}
