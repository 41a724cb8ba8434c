//! `palisade member invite`: prints one line with all that a new node needs.

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, refuse};

use crate::context::Context;
use crate::operator::invitation;

#[derive(clap::Args, Debug)]
pub(crate) struct InviteArgs {
    /// Address at which the newcomer reaches this node; can be repeated. By default its sentries, or the
    /// addresses that it announces or listens on.
    #[arg(long, value_name = "HOST:PORT")]
    address: Vec<String>,
}

pub(crate) fn run(context: &Context, args: &InviteArgs) -> Result<Exit> {
    if context.global.api.is_some() {
        refuse!(ErrorCode::Usage, "an invitation is made on the node's host: leave out --api");
    }
    // A firm that has lost its host needs an invitation most while the chain has stopped without it.
    let status = context.node_client()?.transport.wait_until_caught_up()?;
    invitation::print(context, &status, &args.address)
}
