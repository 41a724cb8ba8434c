//! The configuration file of `nats-server`, version 2.9 or later.

use std::net::SocketAddr;

use super::authority::BROKER_FILE;
use super::identity::NODE_URI;
use super::{PoolMember, WorkerName};
use crate::subjects::{self, REQUESTS, STREAM, TICKETS};

/// Renders the file for workers with these names and enrollment numbers.
pub(super) fn render<'a>(
    listen: SocketAddr,
    workers: impl Iterator<Item = (&'a WorkerName, u32)>,
) -> String {
    let mut users = node_user();
    users.extend(workers.map(|(name, enrollment)| worker_user(name, enrollment)));
    format!(
        r#"# `palisade node pool` overwrites this file.
# Run `nats-server -c nats.conf` in this folder, and send it SIGHUP after a change.
# Do not pass --store_dir: version 2.9 then refuses to reload, and revoked workers keep their access.
listen: "{listen}"

# Tracing would write the inputs and outputs of jobs to the log.
debug: false
trace: false

max_payload: 1MB
max_subscriptions: 1024
ping_interval: "5s"
ping_max: 3

# The queue holds only tickets, and the node refills it after a restart.
jetstream {{
  max_memory_store: 128MB
  max_file_store: 0
}}

tls {{
  ca_file: "{BROKER_FILE}"
  cert_file: "{BROKER_FILE}"
  key_file: "{BROKER_FILE}"
  verify_and_map: true
  timeout: 5
}}

# A user is the URI in a certificate. A certificate that is not listed is refused.
authorization {{
  timeout: 10
  users: [
{users}  ]
}}
"#
    )
}

fn node_user() -> String {
    let publish = [TICKETS.to_owned(), subjects::inbox(">"), "$JS.API.>".to_owned()];
    user(NODE_URI, &publish, &[REQUESTS.to_owned(), inboxes_of(&PoolMember::Node)])
}

/// A worker may send requests under its own name, and pull and acknowledge tickets.
fn worker_user(name: &WorkerName, enrollment: u32) -> String {
    let publish = [
        subjects::request(name.as_str()),
        format!("$JS.API.CONSUMER.INFO.{STREAM}.*"),
        format!("$JS.API.CONSUMER.MSG.NEXT.{STREAM}.*"),
        // The rest of this subject differs between versions of the broker, which has no other stream.
        "$JS.ACK.>".to_owned(),
    ];
    user(&name.uri(enrollment), &publish, &[inboxes_of(&PoolMember::Worker(name.clone()))])
}

fn inboxes_of(member: &PoolMember) -> String {
    format!("{}.>", member.inbox())
}

fn user(uri: &str, publish: &[String], subscribe: &[String]) -> String {
    format!(
        r#"    {{
      user: "{uri}"
      permissions {{
        publish: {publish:?}
        subscribe: {subscribe:?}
      }}
    }}
"#
    )
}
