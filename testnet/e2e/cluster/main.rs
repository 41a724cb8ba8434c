//! End-to-end tests with real node processes, driven through the command line and the public API.
//!
//! Every test has its own directory and testnet, which is always stopped at the end. Tests run side by
//! side. They wait for conditions instead of sleeping, and check exact error codes and
//! amounts.
//!
//! Most modules test one scenario or kind of fault. What they share is in `palisade_fixtures`.
#![forbid(unsafe_code)]

mod allow_degraded;
mod availability;
mod blame;
mod byzantine;
mod byzantine_forgeries;
mod byzantine_minority;
mod byzantine_pace;
mod byzantine_seats;
mod byzantine_slow_files;
mod commits;
mod consortium;
mod crash;
mod damage;
mod development;
mod evidence;
mod extra_node;
mod first_use;
mod found_a_network;
mod founders;
mod full_queue;
mod hostile;
mod hosts;
mod invalid_input;
mod job_files;
mod jobs;
mod joining;
mod leaving;
mod leftovers;
mod link_faults;
mod lost_founder;
mod member_commands;
mod missed_turns;
mod missing_statements;
mod model_distribution;
mod operator_key;
mod outages;
mod parallel_payments;
mod preserved_files;
mod private_data;
mod queries;
mod recovery;
mod rejected_jobs;
mod rewards;
mod rotation;
mod taken_addresses;
mod voting_power;
mod workers;
