//! `sandbox-testbed`, linked dynamically like a binary from `cargo install --git`. It is not shipped.
//!
//! `.cargo/rustc-wrapper` recognizes this program by its name, and links it that way.
#![forbid(unsafe_code)]

#[path = "sandbox-testbed.rs"]
mod testbed;

fn main() {
    testbed::main();
}
