//! Collects the validation results of all parts of a gossip message. Each transaction in a bundle
//! is a part and is verified separately; any other message has one part.
//!
//! Peers penalize a node for every invalid message that it forwards. So [`super::forwarding`]
//! forwards a message unchanged only if all its parts are valid and new, and otherwise forwards
//! only the parts that are.

use std::collections::HashMap;
use std::time::Duration;

use libp2p::gossipsub::MessageId;

/// A message that has parts without a validation result.
#[derive(Debug, Default)]
struct PendingMessage {
    received_at: Duration,
    parts_left: usize,
    /// Parts that are valid and new.
    forwardable: Vec<Vec<u8>>,
    /// Whether any part must not be forwarded, for example because it is invalid or a duplicate.
    has_excluded_part: bool,
}

/// A message whose parts all have a validation result.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ValidatedMessage {
    pub(super) received_at: Duration,
    /// Parts that are valid and new.
    pub(super) forwardable: Vec<Vec<u8>>,
    pub(super) is_fully_forwardable: bool,
}

/// Messages that are being verified. Entries need no timeout, because every part gets a result.
#[derive(Debug, Default)]
pub(super) struct PendingMessages(HashMap<MessageId, PendingMessage>);

impl PendingMessages {
    pub(super) fn add(&mut self, id: &MessageId, part_count: usize, received_at: Duration) {
        let message =
            PendingMessage { received_at, parts_left: part_count, ..PendingMessage::default() };
        self.0.insert(id.clone(), message);
    }

    pub(super) fn contains(&self, id: &MessageId) -> bool {
        self.0.contains_key(id)
    }

    /// Records the result of one part: `forwardable` holds its bytes if it is valid and new.
    /// Returns the message once its last part is recorded.
    pub(super) fn finish_part(
        &mut self,
        id: &MessageId,
        forwardable: Option<Vec<u8>>,
    ) -> Option<ValidatedMessage> {
        let message = self.0.get_mut(id)?;
        message.parts_left = message.parts_left.saturating_sub(1);
        match forwardable {
            Some(bytes) => message.forwardable.push(bytes),
            None => message.has_excluded_part = true,
        }
        if message.parts_left > 0 {
            return None;
        }
        self.0.remove(id).map(|message| ValidatedMessage {
            received_at: message.received_at,
            forwardable: message.forwardable,
            is_fully_forwardable: !message.has_excluded_part,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECEIVED_AT: Duration = Duration::from_secs(7);

    fn validated(parts: &[Option<u8>]) -> ValidatedMessage {
        let mut pending = PendingMessages::default();
        let id = MessageId::new(b"m");
        pending.add(&id, parts.len(), RECEIVED_AT);
        let finish = |pending: &mut PendingMessages, part: &Option<u8>| {
            pending.finish_part(&id, part.map(|byte| vec![byte]))
        };
        let (last, earlier) = parts.split_last().unwrap();
        for part in earlier {
            assert!(finish(&mut pending, part).is_none(), "too early");
        }
        let validated = finish(&mut pending, last).unwrap();
        assert!(pending.0.is_empty());
        validated
    }

    #[test]
    fn one_excluded_part_prevents_forwarding_the_whole_message() {
        for (parts, forwardable, is_fully_forwardable) in [
            (&[Some(1)][..], &[1][..], true),
            (&[None], &[], false),
            (&[Some(1), Some(2)], &[1, 2], true),
            (&[None, Some(2), None], &[2], false),
            (&[Some(1), Some(2), None], &[1, 2], false),
            (&[None, None], &[], false),
        ] {
            let expected = ValidatedMessage {
                received_at: RECEIVED_AT,
                forwardable: forwardable.iter().map(|byte| vec![*byte]).collect(),
                is_fully_forwardable,
            };
            assert_eq!(validated(parts), expected, "{parts:?}");
        }
    }

    #[test]
    fn results_for_unknown_messages_are_ignored() {
        let mut pending = PendingMessages::default();
        assert!(pending.finish_part(&MessageId::new(b"m"), None).is_none());
    }
}
