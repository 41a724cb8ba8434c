//! One suite for both databases. `cargo test` runs it against SQLite. The tests whose names end in
//! `postgres` start a real server, and run in `.ci/run privileged`.

#[macro_use]
mod harness;

mod access_log;
mod cases;
mod damage;
mod erasure;
mod full_disk;
mod journal;
mod lender;
mod location;
mod once;
mod releases;
mod retention;
mod search;
mod server;
mod tokens;
mod totals;
