//! The sandbox in which a node runs models.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::{names, schema_tag};

schema_tag!(SandboxSchema = "palisade.sandbox/1");

names! {
    /// A layer of isolation that a host may lack.
    pub enum SandboxLayer {
        Cgroup = "cgroup",
        LandlockAbi = "landlock-abi",
        Namespaces = "namespaces",
    }
}

/// Isolation of jobs on a node, and how its runs ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Sandbox {
    #[schema(inline)]
    pub schema: SandboxSchema,
    /// `full`, or the layers that this host lacks.
    pub tier: String,
    /// Whether the sandbox can run jobs.
    pub open: bool,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub closed_because: Option<String>,
    /// Whether the processor can run models.
    pub runs_models: bool,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub unfit_because: Option<String>,
    /// Missing layers that the operator accepts.
    pub waived: Vec<SandboxLayer>,
    /// Whether the node is draining, so that it takes no new jobs.
    pub quiet: bool,
    /// Jobs that the node can run at a time.
    pub slots: usize,
    pub running: u64,
    /// Runs since the node started, by outcome.
    pub ended: BTreeMap<String, u64>,
    /// Runs that the sandbox has killed, by the limit that they exceeded.
    pub kills: BTreeMap<String, u64>,
}
