//! [`CallOrigin`]: decides whether an attempt continues the call that the database has under its key, or begins a
//! new one. "Paying once" in `docs/design/clients.md` has the reasons.

use std::time::Duration;

use palisade_protocol::digest::sha256;
use palisade_protocol::units::TimeMs;
use palisade_records::{self as records, CallEnd, Claim, Persistence, StoredCall};
use palisade_requests::{Card, Prompt};

use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::timing::in_ms;

/// The random bytes and the time from which the requests of a call are built. Retries reuse them, so that
/// they build the same requests.
#[derive(Clone, Copy, Default)]
pub(crate) struct Salt {
    random: [u8; 32],
    /// When the call first arrived. A chat template may put this into the prompt.
    pub(crate) unix_seconds: u64,
}

/// The values that the first attempt at a call chose, and that its retries reuse.
#[derive(Clone, Copy)]
pub(super) struct CallOrigin {
    pub(super) call: records::Call,
    pub(super) storage: Persistence,
}

/// What the earlier attempts at a call have left in the database. It is empty for a new call.
#[derive(Clone, Default)]
pub(super) struct CallHistory {
    pub(super) end: Option<CallEnd>,
    /// The oldest is first.
    pub(super) claims: Vec<Claim>,
}

/// When and how an attempt has arrived.
#[derive(Clone, Copy)]
pub(super) struct Arrival {
    pub(super) time: TimeMs,
    pub(super) is_marked_retry: bool,
}

impl Salt {
    /// Random bytes that reveal nothing about those for another purpose.
    pub(crate) fn derive(&self, purpose: &str) -> [u8; 32] {
        sha256(&[&self.random, purpose.as_bytes()].concat()).0
    }
}

impl CallOrigin {
    pub(super) const fn salt(&self) -> Salt {
        Salt { random: self.call.salt, unix_seconds: self.call.created.0 / 1_000 }
    }

    /// Takes over the origin of `stored` and returns its history, if the attempt is a retry of it.
    ///
    /// # Errors
    /// If an `Idempotency-Key` belongs to another call, or to one whose answer is gone.
    pub(super) fn join(
        &mut self,
        stored: Option<StoredCall>,
        arrival: Arrival,
        retry_window: Duration,
    ) -> Result<CallHistory> {
        let (call, end, claims) = match stored {
            Some(StoredCall::Known { call, end, claims }) => (call, end, claims),
            // A key promises that the call is paid for once, and an erasure does not end that promise.
            Some(StoredCall::Erased) if self.call.is_idempotent => return Err(self.answer_gone()),
            Some(StoredCall::Erased) | None => return Ok(CallHistory::default()),
        };
        if call.fingerprint != self.call.fingerprint {
            let text = "this Idempotency-Key was used with another route, body or model; send a new \
                        key for each new request";
            return Err(HttpRefusal::new(RefusalCode::IdempotencyKeyReused, text));
        }
        // `call == self.call` holds when this attempt reads the database again after it has joined or
        // stored the call.
        if call.is_idempotent || call == self.call || arrival.is_retry(end, retry_window) {
            self.call = call;
            // The first job decides where the answers are, even if this replica has another default for
            // `store`.
            self.storage = claims.first().map_or(self.storage, |claim| claim.storage);
            return Ok(CallHistory { end, claims });
        }
        Ok(CallHistory::default())
    }

    pub(super) fn answer_gone(&self) -> HttpRefusal {
        let (code, why) = match self.storage {
            Persistence::Stored => {
                (RefusalCode::Erased, "was erased or has expired, or nobody collected it in time")
            }
            Persistence::Unstored => (RefusalCode::AnswerNotStored, "was not stored"),
        };
        let advice = "send it with a new Idempotency-Key to pay for a new job";
        HttpRefusal::new(code, format!("the answer to this request {why}; {advice}"))
    }
}

impl Arrival {
    /// Whether it is a retry of an equal call without an `Idempotency-Key`.
    fn is_retry(self, end: Option<CallEnd>, window: Duration) -> bool {
        let is_within_window = |at: TimeMs| self.time < at.saturating_add(TimeMs(in_ms(window)));
        match end {
            // Nobody has received an answer or a paid failure yet.
            None => true,
            Some(CallEnd::Failed(at)) => is_within_window(at),
            // A proxy may have lost the answer, which only the client can know.
            Some(CallEnd::Delivered(at)) if self.is_marked_retry => is_within_window(at),
            // An equal request that arrives after the answer asks for a new one.
            Some(CallEnd::Delivered(at)) => self.time < at,
        }
    }
}

/// Gives a chat the day of the call's first attempt, if its template needs a date and it has none.
pub(super) fn add_date(prompt: &mut Prompt, card: &Card, salt: &Salt) {
    if let Prompt::Chat(chat) = prompt
        && card.chat.is_some_and(|features| features.reads_date)
    {
        chat.date.get_or_insert(format!(
            "{:.10}",
            palisade_clock::timestamp::rfc3339(salt.unix_seconds)
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(2);
    const KEYLESS: records::Call = records::Call {
        key: [0; 32],
        is_idempotent: false,
        fingerprint: [1; 32],
        salt: [2; 32],
        created: TimeMs(0),
    };
    const KEYED: records::Call = records::Call { is_idempotent: true, ..KEYLESS };
    const DELIVERED: Option<CallEnd> = Some(CallEnd::Delivered(TimeMs(1_000)));
    const FAILED: Option<CallEnd> = Some(CallEnd::Failed(TimeMs(1_000)));

    fn known(call: records::Call, end: Option<CallEnd>) -> StoredCall {
        StoredCall::Known { call, end, claims: Vec::new() }
    }

    /// Whether an attempt that is like `call`, but has its own salt, joins what is stored.
    fn joins(
        call: records::Call,
        stored: StoredCall,
        arrival: Arrival,
    ) -> Result<bool, RefusalCode> {
        let own = records::Call { salt: [3; 32], ..call };
        let mut origin = CallOrigin { call: own, storage: Persistence::Stored };
        origin.join(Some(stored), arrival, WINDOW).map_err(|refusal| refusal.code)?;
        Ok(origin.call == call)
    }

    #[test]
    fn without_a_key_only_an_early_or_marked_request_is_a_retry() {
        for (end, unix_ms, is_marked_retry, is_retry) in [
            (None, 9_000, false, true),
            (DELIVERED, 999, false, true),
            (DELIVERED, 1_000, false, false),
            (DELIVERED, 2_999, true, true),
            (DELIVERED, 3_000, true, false),
            (FAILED, 2_999, false, true),
            (FAILED, 3_000, true, false),
        ] {
            let arrival = Arrival { time: TimeMs(unix_ms), is_marked_retry };
            assert_eq!(joins(KEYLESS, known(KEYLESS, end), arrival), Ok(is_retry), "at {unix_ms}");
        }
    }

    #[test]
    fn a_key_never_begins_a_second_call() {
        let late = Arrival { time: TimeMs(u64::MAX), is_marked_retry: false };
        for end in [DELIVERED, FAILED] {
            assert_eq!(joins(KEYED, known(KEYED, end), late), Ok(true));
        }
        let other = records::Call { fingerprint: [4; 32], ..KEYED };
        assert_eq!(joins(KEYED, known(other, None), late), Err(RefusalCode::IdempotencyKeyReused));
        assert_eq!(joins(KEYED, StoredCall::Erased, late), Err(RefusalCode::Erased));
    }
}
