//! [`FuelPolicy`]: the fuel that earlier jobs have used.

use std::collections::VecDeque;

use palisade_protocol::digest::Digest;
use palisade_protocol::units::Fuel;
use parking_lot::Mutex;

/// The dimensions of each input of the largest request, after the number of requests.
pub(crate) type Shapes = Vec<Vec<u64>>;

/// The root of a model, and the outputs that the first request chooses.
pub(crate) type ModelKey = (Digest, Vec<String>);

/// What a client has learnt about the fuel of its models.
#[derive(Debug, Default)]
pub(crate) struct FuelPolicy(pub(crate) Mutex<VecDeque<(ModelKey, FuelHistory)>>);

#[derive(Debug, Default)]
pub(crate) struct FuelHistory {
    pub(crate) used: VecDeque<(Shapes, Fuel)>,
    /// By how much recent texts have exceeded their estimated tokens.
    pub(crate) extra_tokens_percent: u64,
}
