//! The names that node and workers use on the broker. They are the same in every release.
//!
//! | subject | from | carries |
//! |---|---|---|
//! | `seat.<lane>.<job>` | node | a ticket, into the stream |
//! | `ask.<worker>.node` | worker | a request |
//! | `inbox.<worker>.…` | node and broker | replies and pulled tickets |
//!
//! The broker lets a worker publish only under its own name, so the subject authenticates a request.

use palisade_protocol::params::Lane;

use crate::messages::{Ticket, TicketPurpose};

/// The stream of tickets. It has a pull consumer for each lane, named after it.
pub const STREAM: &str = "SEATS";
/// Matches all tickets.
pub const TICKETS: &str = "seat.>";
/// Matches the requests of all workers.
pub const REQUESTS: &str = "ask.*.*";
/// Maximum length of what follows a worker's inbox in a reply address.
const REPLY_SUFFIX_BYTES_MAX: usize = 128;

/// The subject of a ticket. The stream keeps one ticket for each subject, and drops further ones.
#[must_use]
pub fn ticket(ticket: &Ticket) -> String {
    let suffix = match ticket.purpose {
        TicketPurpose::Seat => String::new(),
        TicketPurpose::Trial => "-trial".to_owned(),
        TicketPurpose::Backup(number) => format!("-backup-{number}"),
    };
    format!("seat.{}.{}{suffix}", ticket.lane().name(), ticket.order.job)
}

/// Matches the tickets of a lane.
#[must_use]
pub fn tickets_of(lane: Lane) -> String {
    format!("seat.{}.*", lane.name())
}

/// The subject of a worker's requests.
#[must_use]
pub fn request(worker: &str) -> String {
    format!("ask.{worker}.node")
}

/// The prefix of the subjects on which a member of the pool receives replies.
#[must_use]
pub fn inbox(member: &str) -> String {
    format!("inbox.{member}")
}

/// The name of the worker that sent a request on this subject.
#[must_use]
pub fn requester_name(subject: &str) -> Option<&str> {
    let (worker, _) = subject.strip_prefix("ask.")?.split_once('.')?;
    is_plain(worker).then_some(worker)
}

/// Whether a reply address is in a worker's own inbox. The broker does not check reply addresses, so a
/// worker could otherwise have the node publish to any subject.
#[must_use]
pub fn is_in_inbox(worker: &str, reply: &str) -> bool {
    let rest = reply.strip_prefix(&inbox(worker)).and_then(|rest| rest.strip_prefix('.'));
    // The broker closes the connection of a client that sends a very long subject.
    rest.is_some_and(|rest| rest.len() <= REPLY_SUFFIX_BYTES_MAX && rest.split('.').all(is_plain))
}

fn is_plain(token: &str) -> bool {
    !token.is_empty() && token.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_goes_only_into_the_askers_inbox() {
        assert_eq!(requester_name(&request("a")), Some("a"));
        assert!(is_in_inbox("a", "inbox.a.X1.y2"));
        let long = format!("inbox.a.{}", "x".repeat(4_000));
        let foreign = ["inbox.b.x", "inbox.ab.x", "$JS.API.STREAM.DELETE.SEATS", "seat.long.x"];
        let malformed = ["inbox.a", "inbox.a.", "inbox.a.>", "inbox.a.x y", "inbox.a..x", &long];
        for reply in foreign.into_iter().chain(malformed) {
            assert!(!is_in_inbox("a", reply), "{reply}");
        }
    }
}
