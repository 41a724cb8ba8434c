//! Tracks which heights the chain index covers. A node that prunes blocks, or has joined from a
//! snapshot, reports this range so that clients do not mistake "not found here" for "never
//! happened".

use palisade_api::txs::Heights;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::units::Height;

use super::{ChainHistory, index_problem};

impl ChainHistory {
    /// The heights whose blocks are all in the index now.
    pub(crate) fn covers(&self) -> Result<Heights, Problem> {
        let through = self.indexed_height();
        let from = self.index().complete_from(self.first_height()).map_err(index_problem)?;
        Ok(Heights { from, through })
    }

    /// Runs a query, and returns the heights that were in the index during all of it.
    pub(crate) fn query_with_coverage<T>(
        &self,
        query: impl FnOnce(Heights) -> Result<T, Problem>,
    ) -> Result<(T, Heights), Problem> {
        let before = self.covers()?;
        let found = query(before)?;
        // Pruning may have removed rows during the query. Blocks that were indexed meanwhile may
        // not have been read.
        Ok((found, Heights { from: before.from.max(self.first_height()), ..before }))
    }

    /// The error for an id that the index lacks.
    pub(crate) fn not_indexed(&self, code: ErrorCode, id: impl std::fmt::Display) -> Problem {
        match self.covers() {
            Ok(covers) => not_found_in(covers, code, id),
            Err(problem) => problem,
        }
    }
}

fn not_found_in(covers: Heights, code: ErrorCode, id: impl std::fmt::Display) -> Problem {
    if covers.from <= Height(1) {
        return Problem::new(code, format!("{id} is not in {covers}"));
    }
    Problem::new(code, format!("{id} is not in {covers}, and this node lacks the earlier ones"))
        .hint("If it is older, ask a node that keeps all blocks: palisade --api URL. A saved proof needs no such node.")
}
