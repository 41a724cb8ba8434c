//! `palisade node run`: runs a node in the foreground until a signal or a fatal error stops it.
//! The node itself is in `crate::run`.

use std::sync::Mutex;

use anyhow::Result;
use clap::Subcommand;

use super::Context;
use crate::exit::Exit;
use crate::run::{self, InheritedSockets, RunOptions};

#[derive(Subcommand, Debug)]
pub(crate) enum NodeCommand {
    /// Run the node in the foreground until SIGTERM or SIGINT.
    Run {
        /// Id of the parent process; the node exits when that process exits.
        #[arg(long, value_name = "PID", hide = true)]
        die_with: Option<u32>,
    },
}

/// Sockets inherited from the service manager, taken before any other file is opened.
static INHERITED_SOCKETS: Mutex<Option<InheritedSockets>> = Mutex::new(None);

/// Takes ownership of the inherited sockets (systemd socket activation). They are identified by
/// descriptor number, so `main` calls this before the process opens any file.
pub(crate) fn take_sockets() {
    if let Ok(mut sockets) = INHERITED_SOCKETS.lock() {
        *sockets = Some(run::inherited_sockets());
    }
}

pub(crate) fn run(context: &Context, command: &NodeCommand) -> Result<Exit> {
    let NodeCommand::Run { die_with } = command;
    // Limit the freed memory that the allocator retains. A failure only costs memory.
    let _succeeded = crate::heap::keep_small();
    let sockets =
        INHERITED_SOCKETS.lock().ok().and_then(|mut sockets| sockets.take()).unwrap_or_default();
    run::run(context, RunOptions { inherited_sockets: sockets, die_with: *die_with })
}
