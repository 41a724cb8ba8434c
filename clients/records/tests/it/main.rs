//! One suite for both databases. `cargo test` runs it against SQLite. The tests whose names end in
//! `postgres` start a real server, and run in `.ci/run privileged`.

#[macro_use]
mod harness;

mod access_log;
mod backup;
mod cases;
mod copy;
mod damage;
mod erasure;
mod expiry;
mod full_disk;
mod import;
mod installation;
mod journal;
mod layout;
mod learner;
mod lender;
mod location;
mod migration;
mod once;
mod pooler;
mod releases;
mod retention;
mod search;
mod server;
mod tables;
mod tokens;
mod totals;
mod uncollected;
mod vacuum;
