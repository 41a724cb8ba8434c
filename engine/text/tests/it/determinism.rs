//! Goal: every process gives the same bytes and fuel. The CI stage `text` also compares architectures.

use std::process::Command;

use palisade_text::conformance_lines;
use palisade_text::fuzz::FuzzCase;

fn check(arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_text-check")).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn hostile_cases_give_the_same_bytes_in_another_process_and_order() {
    let output = check(&["fuzz", "0", "599"]);
    for seed in (0..600).rev() {
        assert!(
            output.contains(&format!("{seed} {} ", FuzzCase::hostile(seed).run().digest)),
            "{seed}"
        );
    }
    for code in ["ok", "refused", "fuel_exhausted", "memory_exceeded", "template_failed"] {
        assert!(output.contains(code), "no case gives {code}");
    }
    assert!(output.ends_with(&(conformance_lines().join("\n") + "\n")));
}

#[test]
fn the_conformance_lines_have_the_unicode_tables_of_this_build() {
    let line = format!("text/unicode/crates {}", check(&["unicode"]).trim());
    assert!(conformance_lines().contains(&line), "{line}: other tables need a new engine version");
}

#[test]
fn no_conformance_vector_ends_early() {
    for (name, case) in palisade_text::fuzz::vectors() {
        let codes = case.run().codes;
        assert!(codes.iter().all(|code| code == "ok"), "{name}: {codes:?}");
    }
}
