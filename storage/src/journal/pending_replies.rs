//! Replies that a thread holds back until their data is synced to disk.

use super::requests::JournalReply;
use crate::request::JournalError;

/// Replies that wait for the sync of one file, each with its value.
pub(crate) struct PendingReplies<T> {
    replies: Vec<(JournalReply<T>, T)>,
}

impl<T> PendingReplies<T> {
    pub(crate) const fn new() -> Self {
        Self { replies: Vec::new() }
    }

    pub(crate) fn push(&mut self, reply: JournalReply<T>, value: T) {
        self.replies.push((reply, value));
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    /// Sends all replies. The error type is not `Clone`, so after a failure the first reply gets
    /// the error and the others get its text in [`JournalError::Group`].
    pub(crate) fn send(self, outcome: Result<(), JournalError>) {
        match outcome {
            Ok(()) => self.replies.into_iter().for_each(|(reply, value)| reply(Ok(value))),
            Err(error) => {
                let text = error.to_string();
                let mut error = Some(error);
                for (reply, _) in self.replies {
                    let group_error = || JournalError::Group(text.clone());
                    reply(Err(error.take().unwrap_or_else(group_error)));
                }
            }
        }
    }
}
