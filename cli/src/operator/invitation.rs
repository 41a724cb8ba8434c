//! Prints a new invitation.

use anyhow::Result;
use palisade_api::Exit;
use palisade_api::status::Status;
use palisade_operating::invitation;
use serde::Serialize;

use crate::context::Context;

#[derive(Serialize)]
struct Invited {
    schema: &'static str,
    invitation: String,
}

/// See [`invitation::issue`].
pub(crate) fn print(context: &Context, status: &Status, addresses: &[String]) -> Result<Exit> {
    let invitation = invitation::issue(context.host(), status, addresses)?;
    let document = Invited { schema: "palisade.invitation/1", invitation: invitation.to_string() };
    context.output.document(&document, || invitation.to_string());
    if invitation.key.is_some() {
        context.output.notice(
            "Keep this line secret: whoever has it can read the chain's blocks for three weeks.",
        );
    }
    context.output.progress("next: send this line to the newcomer, who runs palisade join LINE");
    Ok(Exit::Ok)
}
