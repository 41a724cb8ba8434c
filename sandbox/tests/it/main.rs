//! Integration tests of the sandbox with real launchers, jobs and attacks. Each module covers one
//! feature or kind of fault, except the helper module `setup`.
//!
//! Tests that are not ignored use the strongest sandbox of the host, and every profile that it can
//! run. The others state what they need, and fail without it.

mod attack_suite;
mod bad_programs;
mod bad_specs;
mod bombs;
mod canaries;
mod cpu_hidden;
mod degraded;
mod dynamic;
mod garbage;
mod inputs;
mod killed;
mod layers;
mod leftovers;
mod outcomes;
mod pid_namespaces;
mod scratch;
mod setup;
mod shared_files;
mod spares;
mod stages;
mod starved;
mod streams;
mod template;
mod tools;
