//! Describes what guards a consensus key: its remote signer, or its sign-state.

use std::net::SocketAddr;

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::{KeyRole, file};
use palisade_node::keys::remote;
use palisade_node::keys::rotation::find_next;
use palisade_protocol::signing::SignPoint;
use palisade_signer_link::wire::SignerInfo;
use palisade_storage::sign::export::SignStateExport;
use serde::Serialize;

use crate::context::Context;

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

/// Shows the keys of the connected signer, and the last height that it has signed.
pub(crate) fn show_status(context: &Context) -> Result<Exit> {
    let keys = context.home.keys_dir();
    let endpoint = remote::endpoint(&keys)?.ok_or_else(|| {
        Problem::new(ErrorCode::SignerUnreachable, "no signer is connected")
            .hint("palisade node signer IP:PORT --identity HEX")
    })?;
    let status = remote::status(&context.home, endpoint)?;
    if let Err(problem) = remote::check(&keys, &status) {
        let next = find_next(&keys, KeyRole::Consensus)?.map(|it| it.public()).transpose()?;
        let has_next_key = next.is_some_and(|key| status.keys.contains(&key));
        if problem.code != ErrorCode::KeyUnknown || !has_next_key {
            return Err(problem.into());
        }
        context.output.progress("warning: the signer lacks the current key, so the validator does not vote until the rotation takes effect");
    }
    print(context, endpoint.address, &status)?;
    Ok(Exit::Ok)
}

pub(crate) fn print(context: &Context, address: SocketAddr, status: &SignerInfo) -> Result<()> {
    let folder = context.home.keys_dir();
    let current = file::list(&folder)?.into_iter().find(|key| key.label.role == KeyRole::Consensus);
    let next = find_next(&folder, KeyRole::Consensus)?;
    let current = current.map(|file| file.label.public_key);
    let next = next.map(|file| file.label.public_key);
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
        text += "\nnext: palisade keys new --node";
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

/// Describes the last-signed watermark, including the round if the height is not finished.
pub(crate) fn describe_sign_state(export: &SignStateExport) -> String {
    let point = export.point;
    let round = match point == SignPoint::end_of(point.height) {
        true => String::new(),
        false => format!(" round {}", point.round),
    };
    format!(
        "nothing up to height {}{round} may be signed; {} recent attestations",
        point.height,
        export.attestations.len()
    )
}
