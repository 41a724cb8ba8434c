//! Hashes what the standard library says about each code point, for `src/conformance.rs`.
//!
//! The script is built by the same compiler as the crate, so it has the same Unicode tables.

fn main() {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    // FNV-1a is enough: this has to notice an update, and no attacker chooses the tables.
    let mut add = |text: String| {
        let mut bytes = text.as_bytes();
        while let [byte, rest @ ..] = bytes {
            hash = (hash ^ *byte as u64).wrapping_mul(0x100_0000_01b3);
            bytes = rest;
        }
    };
    let all = String::from_iter('\0'..=char::MAX);
    add(all.to_uppercase());
    let mut classes = String::new();
    let mut contexts = String::new();
    for one in all.chars() {
        let cases = one.is_lowercase() as u8 | (one.is_uppercase() as u8) << 1;
        let words = one.is_alphabetic() as u8 | (one.is_numeric() as u8) << 1;
        let others = one.is_whitespace() as u8 | (one.is_control() as u8) << 1;
        classes.push((cases | words << 2 | others << 4) as char);
        // Two private tables decide whether a sigma is at the end of a word.
        contexts.push(one);
        contexts.push_str("Σ a");
        contexts.push(one);
        contexts.push_str("Σ ");
    }
    add(classes);
    add(contexts.to_lowercase());
    println!("cargo::rustc-env=STD_UNICODE_HASH={hash:016x}");
    println!("cargo::rerun-if-changed=build.rs");
}
