//! `palisade found`: starts a chain with one member, which then invites the others.

use anyhow::Result;
use palisade_api::Exit;
use palisade_api::amount::parse_amount;
use palisade_operating::founding::{self, FoundOptions};
use palisade_operating::health::WaitOutcome;
use palisade_protocol::governance::MEMBER_FUNDS;
use palisade_protocol::params::Access;
use palisade_protocol::units::Amount;

use crate::context::Context;
use crate::operator::invitation;
use crate::operator::options::{HostArgs, PaceArgs};
use crate::operator::status::print_halt;

#[derive(clap::Args, Debug)]
pub(crate) struct FoundArgs {
    /// Name of the chain: a-z, 0-9 and -.
    chain: String,
    #[command(flatten)]
    host: HostArgs,
    #[command(flatten)]
    pace: PaceArgs,
    /// Let anybody with the money validate, submit jobs and get the weights of models.
    #[arg(long)]
    open: bool,
    /// With --open: your account's money besides its bond. No more is ever created. Without --open, you get
    /// what every member gets, and the rest is in a treasury that only votes can pay from.
    #[arg(
        long,
        value_name = "AMOUNT",
        value_parser = parse_amount,
        default_value = "1000000PAL",
        requires = "open"
    )]
    balance: u64,
}

pub(crate) fn run(context: &Context, args: &FoundArgs) -> Result<Exit> {
    let options = FoundOptions {
        chain_name: args.chain.clone(),
        host: args.host.options(),
        access: if args.open { Access::Open } else { Access::Members },
        block_interval: args.pace.block_interval,
        balance: if args.open { Amount(args.balance) } else { MEMBER_FUNDS },
    };
    match founding::found(context.host(), context.service_manager()?, &options)? {
        WaitOutcome::Reached(status) => invitation::print(context, &status, &[]),
        WaitOutcome::Halted(halt) => Ok(print_halt(context, &halt)),
    }
}
