//! Shows the node's preview of a staking transaction before it is signed or sent.

use anyhow::Result;
use palisade_api::stake_preview::StakePreview;
#[cfg(node)]
use palisade_api::stake_preview::StakePreviewRequest;
use palisade_api::{ErrorCode, Exit, printable};
use palisade_protocol::digest::Address;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::Amount;

#[cfg(node)]
use super::sender::SendingAccount;
use crate::client::node_client::NodeClient;
use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct ForceArgs {
    /// Change stake even if that would stop the chain, or if the new stake would earn nothing.
    #[arg(long)]
    force: bool,
}

impl ForceArgs {
    /// Checks a transaction that a command has built. One that is signed offline is checked when it is sent.
    #[cfg(node)]
    pub(crate) fn check(
        &self,
        context: &Context,
        node: &NodeClient,
        sender: &SendingAccount<'_>,
        body: &TxBody,
    ) -> Result<()> {
        if self.force || sender.wallet().is_none() {
            show(context, node, sender.address(), body);
        } else {
            print(context, &node.transport.check_stake(sender.address(), body)?);
        }
        Ok(())
    }

    /// Checks a transaction of any kind that was signed elsewhere.
    pub(crate) fn check_signed(
        &self,
        context: &Context,
        node: &NodeClient,
        signer: Address,
        body: &TxBody,
    ) -> Result<()> {
        if self.force || !body.kind().has_preview() {
            return Ok(());
        }
        match node.transport.check_stake(signer, body) {
            Ok(preview) => print(context, &preview),
            Err(problem)
                if matches!(
                    problem.code,
                    ErrorCode::QuorumAtRisk | ErrorCode::StakingEarnsNothing
                ) =>
            {
                return Err(problem.into());
            }
            // The ledger may refuse it because a block has it already, which sending it will show.
            Err(problem) if problem.code.info().exit == Exit::Rejected => {}
            Err(problem) => return Err(problem.into()),
        }
        Ok(())
    }
}

/// Prints the preview, and refuses nothing.
#[cfg(node)]
pub(crate) fn show(context: &Context, node: &NodeClient, sender: Address, body: &TxBody) {
    let request = StakePreviewRequest { sender, body: body.clone(), since: None };
    match node.transport.stake_preview(&request) {
        Ok(preview) => print(context, &preview),
        Err(problem) => {
            context.output.notice(&format!("warning: no preview: {}", printable(&problem.detail)))
        }
    }
}

fn print(context: &Context, preview: &StakePreview) {
    let percent = Amount(100).share(preview.power.0, preview.total_power.0);
    context.output.progress(&format!("this validator would hold {percent} % of the power"));
    for warning in &preview.warnings {
        context.output.notice(&format!("warning: {}", printable(warning)));
    }
}
