//! Tests of the binary: exit codes, files, and a node that is the only validator of its chain.
//!
//! Each test has its own directory, and listens on loopback with ports chosen by the kernel.

mod administration;
mod alerts;
mod audit_verification;
mod authorization;
mod certificate_expiry;
mod command_help;
mod completions_and_man_pages;
mod configuration;
mod consensus_key_transfer;
mod container_hardening;
mod disk_full;
mod doctor;
mod false_answers;
mod firewall;
mod first_block;
mod genesis_commands;
mod history_routes;
mod home_and_port_conflicts;
mod init;
mod interrupted_watch;
mod job_proofs;
mod key_files;
mod large_successor;
mod long_chains;
mod lying_node;
mod malformed_requests;
mod manifest_uploads;
mod many_models;
mod model_run;
mod output_directory;
mod pages;
mod request_signatures;
mod roles;
mod sandbox_run;
mod stdout_full;
mod terminal;
mod testnet_disk_full;
mod testnet_init;
mod testnet_names;
mod text_requests;
mod tls;
mod upgrade_trial;
mod verify;
