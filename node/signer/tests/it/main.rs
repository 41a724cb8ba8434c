//! Tests of the binary over real connections. A static build tests key files. A dynamic one, as in the stage
//! `signer`, runs the same tests with SoftHSM, and those of `token`.

mod fixture;
mod recovery;
mod requests;
#[cfg(not(target_feature = "crt-static"))]
mod token;
