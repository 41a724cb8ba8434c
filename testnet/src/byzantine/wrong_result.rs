//! Byzantine profiles that commit to and reveal a wrong job result.
//!
//! If the members of a job's committee disagree, the job is escalated: every validator runs it, and
//! the validators whose result differs from the two-thirds majority are slashed.

use actors::byzantine::{ByzantineProfile, SeatResult};
use protocol::job::{Outcome, SeatRef};
use protocol::result::root_of_blob;

/// Falsifies the result of every successful run, as a committee member and in an escalation.
#[derive(Debug)]
pub(super) struct WrongResult;

impl ByzantineProfile for WrongResult {
    fn name(&self) -> &'static str {
        "wrong-result"
    }

    fn result(&self, _: &SeatRef, _: u16, result: SeatResult) -> SeatResult {
        falsify(result)
    }
}

/// Is honest as a committee member, but falsifies its result when it joins an escalation, to
/// support a faulty committee member.
#[derive(Debug)]
pub(super) struct WrongEscalationVote;

impl ByzantineProfile for WrongEscalationVote {
    fn name(&self) -> &'static str {
        "wrong-juror"
    }

    fn result(&self, seat: &SeatRef, committee_size: u16, result: SeatResult) -> SeatResult {
        // The validators that join an escalation get the seat numbers after those of the committee.
        let is_committee_member = seat.seat < committee_size;
        if is_committee_member {
            return result;
        }
        falsify(result)
    }
}

/// Flips one bit of the output and recomputes its root. The result is consistent, so only
/// a comparison with the results of other validators shows that it is wrong.
fn falsify(mut result: SeatResult) -> SeatResult {
    if result.outcome != Outcome::Ok {
        return result;
    }
    if let Some(last) = result.output.last_mut() {
        *last ^= 1;
    }
    if let Ok(root) = root_of_blob(&result.output) {
        result.result_root = root;
    }
    result
}
