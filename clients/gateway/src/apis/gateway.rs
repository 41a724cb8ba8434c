//! [`Gateway`]: what a handler can use.

use std::sync::Arc;

use palisade_records::{AnswerWords, Database};
use palisade_sdk::Transport;

use crate::calls::Payer;
use crate::models::catalog::Catalog;
use crate::shared::metrics::Metrics;
use crate::shared::mode::Mode;

/// What all handlers share.
pub(crate) struct Gateway {
    pub(crate) database: Database,
    pub(crate) catalog: Catalog,
    pub(crate) payer: Arc<Payer>,
    /// Held during an erasure.
    pub(crate) erasing: tokio::sync::Mutex<()>,
    /// Held while totals are counted.
    pub(crate) counting: tokio::sync::Mutex<()>,
    /// Each known node, which is locked while it is asked for the checkpoint of a proof.
    pub(crate) checkpoint_nodes: Vec<Arc<tokio::sync::Mutex<Transport>>>,
    pub(crate) answer_words: AnswerWords,
    pub(crate) metrics: Metrics,
    pub(crate) mode: Mode,
}
