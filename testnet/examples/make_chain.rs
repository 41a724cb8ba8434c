//! Writes a long chain into the home of a testnet node, without running consensus:
//!
//! ```text
//! palisade testnet up --files-only net --nodes 1 --genesis-time-ms 1700000000000
//! cargo run --release -p palisade-testnet --example make_chain -- --net net --node alice --blocks 100000
//! palisade --home net/nodes/alice node run
//! ```
//! The block times are spread evenly from the genesis time to now.
#![forbid(unsafe_code)]

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use palisade_fixtures::generated_chain;
use palisade_testnet::files::NetDir;

/// Write a long, valid chain into the home of a node that has none.
#[derive(Parser)]
struct Args {
    /// Folder of a testnet with development keys, from `palisade testnet up --files-only`.
    #[arg(long)]
    net: PathBuf,
    /// Name of the node whose home gets the chain.
    #[arg(long, default_value = "alice")]
    node: String,
    /// Number of blocks to write.
    #[arg(long)]
    blocks: u64,
    /// Number of accounts to create.
    #[arg(long, default_value_t = 0)]
    accounts: u64,
}

fn main() -> Result<()> {
    let args = Args::parse();
    let net = NetDir::at(args.net);
    generated_chain::make(&net, &args.node, args.blocks, args.accounts)
}
