//! Signs the votes and proposals of a node: at once, or through a remote signer with the production guard.
//! Until the network is stable, that signer loses requests and replies, as when it is killed before or
//! after it has stored a signature.

use palisade_consensus::Input;
use palisade_protocol::digest::Digest;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::signed::{Message as _, Signed};
use palisade_protocol::signing::Signable;
use palisade_protocol::units::TimeMs;

use super::{ProcessEvent, World};
use crate::app::{App, Violation};
use crate::time::Micros;

const LOSS_PERMILLE: u64 = 50;
/// What a slow HSM needs for a signature.
const DELAY_MAX: Micros = Micros::from_ms(140);

impl<A: App> World<A> {
    /// Checks invariant W: a message is signed only when it is durable.
    pub(super) fn sign(&mut self, node: usize, message: Signable) {
        let Some(state) = self.nodes.get_mut(node) else { return };
        let Some(mark) = message.mark(&state.chain) else { return };
        if state.last_signed.is_none_or(|durable| durable.point < mark.point) {
            let text = format!("n{node} signs at {} before its WAL is durable", mark.point);
            return self.fail(Violation::new("W", text));
        }
        let member = self.plan.member_of(node);
        let serial = state.app.as_ref().map_or(0, App::key_serial);
        let mut keys = (0..=serial).rev().map(|serial| self.keys.consensus(member, serial));
        let Some(key) = keys.find(|key| key.public() == message.signer()) else { return };
        let signature = key.sign(&mark.digest);
        let mut delay = Micros(0);
        // A remote signer refuses the second vote of a node without its log, and O3 would go untested.
        if self.plan.has_remote_signer(node) && !InjectedFault::LostWal.is_active() {
            let is_stable = self.now >= self.plan.gst;
            let mut is_lost = || !is_stable && self.rng.chance_permille(LOSS_PERMILLE);
            match state.guard.admit(Digest::ZERO, mark, TimeMs(self.now.0 / 1_000)) {
                Ok(admitted) if !is_lost() => state.guard = admitted.signed(signature),
                _ => return,
            }
            if is_lost() {
                return;
            }
            delay =
                Micros(self.rng.below(if is_stable { self.plan.sync_max.0 } else { DELAY_MAX.0 }));
        }
        let input = Input::Signed(Signed { message, signature });
        self.schedule(node, delay, ProcessEvent::Input(Box::new(input)));
    }
}
