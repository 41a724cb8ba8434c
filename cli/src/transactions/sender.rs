//! Who signs the transactions of a command: a key of this home, or with `--unsigned` a key on another
//! machine.

use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_home::ChainGenesis;
use palisade_keystore::KeyRole;
use palisade_protocol::digest::Address;
use palisade_protocol::limits::VALID_UNTIL_BLOCKS_MAX;
use palisade_protocol::params::Params;
use palisade_protocol::tx::{Registrant, TxBody};
use palisade_protocol::units::Height;
use palisade_sdk::{Inclusion, SignedTx, Wallet};

use super::included::IncludedTx;
use super::unsigned::UnsignedFile;
use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::output::from_error;

/// The default of `--valid-for`, before it is scaled to the block interval.
const OFFLINE_BLOCKS: u64 = 200_000;
const NAME_THE_SIGNER: &str = "Name the account that will sign: --from ADDRESS.";

#[derive(clap::Args, Debug)]
pub(crate) struct SenderArgs {
    /// Send nothing, and write the transaction to this file, for `palisade account sign` on the machine
    /// that has the key.
    #[arg(long, value_name = "FILE")]
    unsigned: Option<PathBuf>,
    /// With --unsigned: the account that will sign. An operator's commands default to this node's operator.
    #[arg(long, value_name = "ADDRESS", requires = "unsigned")]
    from: Option<Address>,
    /// With --unsigned: number of blocks for which the transaction is valid; by default as many as a busy chain
    /// makes in 28 hours, and at most five times that.
    #[arg(
        long,
        value_name = "BLOCKS",
        requires = "unsigned",
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    valid_for: Option<u64>,
}

/// The number of blocks for which an offline transaction is valid, given the value of `--valid-for`.
fn offline_blocks(params: &Params, valid_for: Option<u64>) -> Result<u64, Problem> {
    let most = params.scaled_blocks(VALID_UNTIL_BLOCKS_MAX);
    let blocks = valid_for.unwrap_or(params.scaled_blocks(OFFLINE_BLOCKS));
    if blocks > most {
        let text = format!("--valid-for {blocks}: this chain allows at most {most} blocks");
        return Err(Problem::new(ErrorCode::Usage, text).hint(format!("Use --valid-for {most}.")));
    }
    Ok(blocks)
}

/// Builds the body of a transaction from its chain, account and nonce.
pub(crate) type BodyFn<'a> = &'a dyn Fn(&Registrant) -> Result<TxBody>;

pub(crate) struct SendingAccount<'a> {
    context: &'a Context,
    node: &'a NodeClient,
    pub(crate) chain: ChainGenesis,
    signer: TxSigner,
}

enum TxSigner {
    Key(Wallet),
    Offline { account: Address, file: PathBuf, valid_until: Height },
}

impl<'a> SendingAccount<'a> {
    /// `key` opens the key that signs without `--unsigned`.
    pub(crate) fn new(
        context: &'a Context,
        node: &'a NodeClient,
        args: &SenderArgs,
        key: impl FnOnce(&ChainGenesis) -> Result<Wallet>,
    ) -> Result<Self> {
        let chain = node.chain()?;
        let signer = match args.unsigned.clone() {
            None => TxSigner::Key(key(&chain)?),
            Some(file) => {
                let blocks = offline_blocks(&chain.genesis.params, args.valid_for)?;
                node.transport.wait_until_ready()?;
                let valid_until = node.client(&chain).height()?.plus(blocks);
                let account = args.from.map_or_else(|| own_operator(context, node), Ok)?;
                TxSigner::Offline { account, file, valid_until }
            }
        };
        Ok(Self { context, node, chain, signer })
    }

    /// Without `--unsigned`, the home's key of this role signs.
    pub(crate) fn with_role(
        context: &'a Context,
        node: &'a NodeClient,
        args: &SenderArgs,
        role: KeyRole,
    ) -> Result<Self> {
        if role == KeyRole::Wallet && args.unsigned.is_some() && args.from.is_none() {
            return Err(Problem::new(ErrorCode::Usage, "any wallet could sign this transaction")
                .hint(NAME_THE_SIGNER)
                .into());
        }
        Self::new(context, node, args, |chain| node.signer(chain, role))
    }

    pub(crate) fn address(&self) -> Address {
        match &self.signer {
            TxSigner::Key(wallet) => wallet.address(),
            TxSigner::Offline { account, .. } => *account,
        }
    }

    /// The key, unless it is offline.
    pub(crate) const fn wallet(&self) -> Option<&Wallet> {
        match &self.signer {
            TxSigner::Key(wallet) => Some(wallet),
            TxSigner::Offline { .. } => None,
        }
    }

    /// The last height of a transaction that is signed offline.
    #[cfg(node)]
    pub(crate) const fn valid_until(&self) -> Option<Height> {
        match &self.signer {
            TxSigner::Key(_) => None,
            TxSigner::Offline { valid_until, .. } => Some(*valid_until),
        }
    }

    /// Sends one transaction, and prints a document of this schema once it is included.
    pub(crate) fn send_one(&self, schema: &'static str, body: &TxBody) -> Result<Exit> {
        self.send(&[&|_| Ok(body.clone())], |tx, included| {
            self.context.output.document(&IncludedTx::new(schema, tx, included), || {
                format!("{} included at height {}", body.kind().name(), included.height)
            });
        })
    }

    /// Sends the transactions one after the other, and has `print` report the last one once it is
    /// included. If the key is offline, writes them to the file instead.
    pub(crate) fn send(
        &self,
        bodies: &[BodyFn<'_>],
        print: impl FnOnce(&SignedTx, &Inclusion),
    ) -> Result<Exit> {
        if let Some((file, path)) = self.unsigned_file(bodies)? {
            return file.write(self.context, path);
        }
        let mut last = None;
        if let TxSigner::Key(wallet) = &self.signer {
            let client = self.node.paying_client(&self.chain, wallet)?;
            for body in bodies {
                let body = |nonce| body(&self.at(nonce)).map_err(|error| from_error(&error));
                last = Some(client.transact(wallet, body)?);
            }
        }
        if let Some((tx, included)) = last {
            print(&tx, &included);
        }
        Ok(Exit::Ok)
    }

    /// With `--unsigned`, the file of these transactions and its path.
    pub(crate) fn unsigned_file(
        &self,
        bodies: &[BodyFn<'_>],
    ) -> Result<Option<(UnsignedFile, &Path)>> {
        let TxSigner::Offline { account, file, valid_until } = &self.signer else {
            return Ok(None);
        };
        let first = self.node.client_with_journal(&self.chain)?.next_nonce(account)?;
        let bodies = (first..).zip(bodies).map(|(nonce, body)| body(&self.at(nonce)));
        let bodies = bodies.collect::<Result<Vec<_>>>()?;
        let name = &self.chain.genesis.chain_name;
        Ok(Some((UnsignedFile::new(name, &self.at(first), *valid_until, &bodies), file)))
    }

    fn at(&self, nonce: u64) -> Registrant {
        Registrant { chain: self.chain.id, operator: self.address(), nonce }
    }
}

#[cfg_attr(not(node), expect(unused_variables, reason = "only a node has a consensus key"))]
pub(crate) fn own_operator(context: &Context, node: &NodeClient) -> Result<Address> {
    #[cfg(node)]
    let own =
        palisade_operating::registration::own_id(&context.home, &node.transport, &node.status()?)?;
    #[cfg(not(node))]
    let own = node.status()?.validator;
    let Some(id) = own else {
        let problem = Problem::new(ErrorCode::Usage, "no validator has this node's keys");
        return Err(problem.hint(NAME_THE_SIGNER).into());
    };
    Ok(node.transport.validator(&id.to_text())?.validator.operator)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::units::TimeMs;

    use super::*;

    #[test]
    fn an_offline_transaction_lasts_as_long_with_fast_blocks() {
        for (interval, default, most) in [(500, 200_000, 1_000_000), (100, 1_000_000, 5_000_000)] {
            let params = Params::network().with_block_interval(TimeMs(interval));
            let blocks = |valid_for| offline_blocks(&params, valid_for).map_err(|error| error.code);
            assert_eq!(blocks(None), Ok(default));
            assert_eq!(blocks(Some(most)), Ok(most));
            assert_eq!(blocks(Some(most + 1)), Err(ErrorCode::Usage));
        }
    }
}
