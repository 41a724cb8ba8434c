//! `palisade signer …`: connects a node to a remote signer.

use std::net::SocketAddr;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::{KeyRole, file};
use palisade_node::keys::remote;
use palisade_node::keys::rotation::find_next;
use palisade_signer_link::SignerEndpoint;
use palisade_signer_link::tls::Identity;
use palisade_signer_link::wire::SignerInfo;
use serde::Serialize;

use super::Context;

#[derive(Subcommand, Debug)]
pub(crate) enum SignerCommand {
    /// Print this node's identity, which the signer must list. It is created at the first use.
    Identity,
    /// Check that a signer accepts this node, and use it from the node's next start on.
    ///
    /// `palisade keys init` and `palisade validator rotate` then take the consensus key from the signer.
    Connect {
        /// Address on which the signer listens.
        #[arg(value_name = "IP:PORT")]
        address: SocketAddr,
        /// What `palisade-signer identity` prints on the signer's host.
        #[arg(long, value_name = "HEX")]
        identity: Identity,
    },
    /// Show the keys of the signer, and the last height that it has signed.
    Status,
}

#[derive(Serialize)]
struct OwnIdentity {
    schema: &'static str,
    identity: Identity,
}

#[derive(Serialize)]
struct SignerStatus {
    schema: &'static str,
    address: SocketAddr,
    chain_id: Option<String>,
    height: u64,
    keys: Vec<String>,
    /// Whether the node's current consensus key is among `keys`.
    in_use: bool,
}

pub(crate) fn run(context: &Context, command: &SignerCommand) -> Result<Exit> {
    let home = &context.home;
    let keys = context.home.keys_dir();
    match *command {
        SignerCommand::Identity => {
            let identity = remote::tls_key(&keys)?.identity();
            let document = OwnIdentity { schema: "palisade.signer-identity/1", identity };
            context.output.document(&document, || identity.to_string());
        }
        SignerCommand::Connect { address, identity } => {
            let endpoint = SignerEndpoint { address, identity };
            let status = remote::status(home, endpoint)?;
            remote::save_endpoint(&keys, &endpoint)?;
            print(context, address, &status)?;
            if home.api_file().exists() {
                context
                    .output
                    .progress("note: the running node uses this signer only after a restart");
            }
        }
        SignerCommand::Status => {
            let endpoint = remote::endpoint(&keys)?.ok_or_else(|| {
                Problem::new(ErrorCode::SignerUnreachable, "no signer is connected")
                    .hint("palisade signer connect IP:PORT --identity HEX")
            })?;
            let status = remote::status(home, endpoint)?;
            if let Err(problem) = remote::check(&keys, &status) {
                let next =
                    find_next(&keys, KeyRole::Consensus)?.map(|it| it.public()).transpose()?;
                if problem.code != ErrorCode::KeyUnknown
                    || !next.is_some_and(|key| status.keys.contains(&key))
                {
                    return Err(problem.into());
                }
                context.output.progress("warning: the signer lacks the current key, so the validator does not vote until the rotation takes effect");
            }
            print(context, endpoint.address, &status)?;
        }
    }
    Ok(Exit::Ok)
}

fn print(context: &Context, address: SocketAddr, status: &SignerInfo) -> Result<()> {
    let folder = context.home.keys_dir();
    let current = file::list(&folder)?.into_iter().find(|key| key.label.role == KeyRole::Consensus);
    let next = find_next(&folder, KeyRole::Consensus)?;
    let [current, next] = [current, next].map(|file| file.map(|file| file.label.public_key));
    let keys: Vec<String> = status.keys.iter().map(ToString::to_string).collect();
    let mut text = format!("signer {address}, watermark at height {}", status.height);
    for key in &keys {
        let role = [(&current, " current"), (&next, " next")]
            .into_iter()
            .find(|(it, _)| it.as_ref() == Some(key));
        text += &format!("\nkey {key}{}", role.map_or("", |(_, name)| name));
    }
    let in_use = current.as_ref().is_some_and(|key| keys.contains(key));
    if current.is_none() {
        text += "\nnext: palisade keys init";
    } else if !in_use && next.is_none() {
        text += "\nnext: after a restart of the node, palisade validator rotate --role consensus moves the validator to a key of this signer";
    }
    let chain_id = status.chain.map(|chain| chain.to_string());
    let height = status.height.0;
    let document = SignerStatus {
        schema: "palisade.signer-status/1",
        address,
        chain_id,
        height,
        keys,
        in_use,
    };
    context.output.document(&document, || text);
    Ok(())
}
