//! Sets `cfg(node)` if the binary contains the node, which needs Linux. Elsewhere it has only the client's
//! commands. `RUSTFLAGS='--cfg client_only'` builds that binary on Linux too.

use std::env::var;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(node)");
    if var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux")
        && var("CARGO_CFG_CLIENT_ONLY").is_err()
    {
        println!("cargo::rustc-cfg=node");
    }
}
