//! The sockets that this process inherits from the service manager.

use palisade_node::run::{self, InheritedSockets};
use parking_lot::Mutex;

/// Sockets inherited from the service manager, taken before any other file is opened.
static INHERITED_SOCKETS: Mutex<Option<InheritedSockets>> = Mutex::new(None);

/// Takes ownership of the inherited sockets (systemd socket activation). They are identified by
/// descriptor number, so `main` calls this before the process opens any file.
pub(crate) fn take_sockets() {
    *INHERITED_SOCKETS.lock() = Some(run::inherited_sockets());
}

/// What [`take_sockets`] has found. A second call returns no sockets.
pub(crate) fn inherited_sockets() -> InheritedSockets {
    INHERITED_SOCKETS.lock().take().unwrap_or_default()
}
