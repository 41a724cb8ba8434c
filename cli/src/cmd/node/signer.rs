//! `palisade node signer`: connects a node to a remote signer.

use std::net::SocketAddr;

use anyhow::Result;
use palisade_api::Exit;
use palisade_node::keys::remote;
use palisade_signer_link::SignerEndpoint;
use palisade_signer_link::tls::Identity;
use serde::Serialize;

use crate::context::Context;
use crate::operator::signer::print;

#[derive(clap::Args, Debug)]
pub(crate) struct SignerArgs {
    /// Address on which the signer listens. Without it, this node's identity is printed.
    #[arg(value_name = "IP:PORT", requires = "identity")]
    address: Option<SocketAddr>,
    /// What `palisade-signer identity` prints on the signer's host.
    #[arg(long, value_name = "HEX", requires = "address")]
    identity: Option<Identity>,
}

#[derive(Serialize)]
struct OwnIdentity {
    schema: &'static str,
    identity: Identity,
}

pub(super) fn run(context: &Context, args: &SignerArgs) -> Result<Exit> {
    match args.address.zip(args.identity) {
        Some((address, identity)) => connect(context, SignerEndpoint { address, identity })?,
        None => {
            let identity = remote::tls_key(&context.home.keys_dir())?.identity();
            let document = OwnIdentity { schema: "palisade.signer-identity/1", identity };
            context.output.document(&document, || identity.to_string());
        }
    }
    Ok(Exit::Ok)
}

fn connect(context: &Context, endpoint: SignerEndpoint) -> Result<()> {
    let home = &context.home;
    let status = remote::status(home, endpoint)?;
    remote::save_endpoint(&home.keys_dir(), &endpoint)?;
    print(context, endpoint.address, &status)?;
    if home.api_file().exists() {
        context.output.progress("note: the running node uses this signer only after a restart");
    }
    Ok(())
}
