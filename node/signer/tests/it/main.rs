//! Tests of the binary over real connections, with key files. If `PALISADE_SIGNER` names a dynamically linked
//! build, as in the stage `signer`, they test that one with SoftHSM.

mod fixture;
mod recovery;
mod requests;
mod token;
