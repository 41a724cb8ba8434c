//! What a client and its clones remember. The modules above [`Client`](crate::Client) fill it in.

pub(crate) mod accounts;
pub(crate) mod fuel;
pub(crate) mod notices;
pub(crate) mod recomputer;
pub(crate) mod trust;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{OnceLock, Weak};

use palisade_api::jobs::JobPrice;
use palisade_clock::Deadline;
use palisade_protocol::digest::{Address, Digest};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::params::Params;
use palisade_protocol::units::Fuel;
use parking_lot::Mutex;

use self::fuel::FuelPolicy;
use crate::error::Result;

/// The checkpoints that the last verified headers prove. The jobs of one block share theirs, so its light block
/// is decoded and verified only once.
pub(crate) type Certified = Mutex<VecDeque<Checkpoint>>;

/// The models that jobs can name, and when each needs another look. The key is the root, with the account if
/// its jobs need a deposit.
pub(crate) type ReadyModels = Mutex<BTreeMap<(Digest, Option<Address>), Deadline>>;

/// Prices by fuel limit, root of the model and length of the input.
pub(crate) type Prices = Mutex<BTreeMap<(Fuel, Digest, u64), (JobPrice, Deadline)>>;

/// What a client remembers from one job to the next.
#[derive(Debug, Default)]
pub(crate) struct Preparations {
    pub(crate) prices: Prices,
    pub(crate) fuel: FuelPolicy,
}

#[derive(Debug, Default)]
pub(crate) struct KnownParams {
    /// The last verified parameters, and until when they are used.
    pub(crate) last: Mutex<Option<(Params, Deadline)>>,
    /// All threads that find those too old share one request, and its error.
    pub(crate) asking: Mutex<Weak<OnceLock<Result<Params>>>>,
}

/// What a client has learnt about members.
#[derive(Debug, Default)]
pub(crate) struct KnownMembers {
    /// The client's own accounts that belong to a member, as a node has said.
    pub(crate) accounts: Mutex<BTreeSet<Address>>,
}
