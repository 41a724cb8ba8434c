//! Tests of `Manifest::parse`: valid testnet manifests round-trip, and the error for an invalid one
//! names the mistake.

use super::*;

const EXAMPLE: &str = r#"
    chain_name = "palisade-local-1"
    [genesis]
    block_time = "250ms"
    features = []
    k = 3
    [genesis.fund]
    client-0 = "1000 PAL"
    [node.alice]
    stake = "1000 PAL"
    [node.bob]
    [node.carol]
    [node.mallory]
    byzantine = [{ profile = "wrong-result", from_height = 10 }]
    [[expect]]
    that = "slashed(mallory, wrong_result) && agree"
    within = "60s"
"#;

#[test]
fn the_example_parses_and_round_trips() {
    let manifest = Manifest::parse(EXAMPLE).unwrap();
    assert_eq!(manifest.names(), ["alice", "bob", "carol", "mallory"]);
    assert_eq!(manifest.params().unwrap().block_interval_ms.0, 250);
    let text = toml::to_string(&manifest).unwrap();
    assert_eq!(Manifest::parse(&text), Ok(manifest));
}

#[test]
fn errors_name_the_mistake() {
    // The error message for `EXAMPLE` with `from` replaced by `to`.
    let error_for =
        |from: &str, to: &str| Manifest::parse(&EXAMPLE.replace(from, to)).unwrap_err().to_string();
    assert!(error_for("wrong-result", "wrong-resul").contains("did you mean `wrong-result`"));
    assert!(error_for("palisade-local-1", "mainnet").contains("palisade-local-"));
    assert!(error_for("stake = \"1000 PAL\"", "stake = \"0 PAL\"").contains("minimum bond"));
    assert!(error_for("[node.bob]", "[node.bob]\nstart_at = 9").contains("third of the stake"));
    assert!(error_for("k = 3", "kk = 3").contains("no such parameter"));
    assert!(error_for("[genesis]", "[genesys]").contains("genesys"));
    assert!(error_for("slashed(mallory", "slashed(malory").contains("did you mean `mallory`"));
    assert!(error_for("\"60s\"", "\"soon\"").contains("is not a duration"));
    let load = "[load]\njobs_per_s = 1\nmodel = \"demo/ecko\"\n[node.bob]";
    assert!(error_for("[node.bob]", load).contains("demo/echo"));
    assert!(
        error_for("\"1000 PAL\"\n    [node.alice]", "\"x\"\n    [node.alice]")
            .contains("genesis.fund.client-0: `x` is not an amount")
    );
    assert!(error_for("client-0 =", "client-O =").contains("did you mean `client-0`"));
    for name in ["Bob", "b/b", "-bob", &"b".repeat(33)] {
        let error = error_for("[node.bob]", &format!("[node.{name:?}]"));
        assert!(error.contains("1 to 32 characters of a-z"), "{error}");
    }
}

const EXAMPLE_WITH_LINK_FAULTS: &str = r#"
    chain_name = "palisade-local-1"
    mode = "netns"
    [zones]
    eu = { us = "80ms" }
    [node.alice]
    zone = "eu"
    [node.bob]
    zone = "us"
    perturb = ["disconnect", { partition = [] }, { delay = "200ms" }, { loss = "5%" }]
    [node.carol]
    [node.mallory]
"#;

#[test]
fn zones_delay_their_links_in_both_directions() {
    let manifest = Manifest::parse(EXAMPLE_WITH_LINK_FAULTS).unwrap();
    let delays = manifest.link_delays().unwrap();
    let rows = delays.iter().map(|link| (&*link.from, &*link.to, link.ms));
    let rows: Vec<(&str, &str, u64)> = rows.collect();
    assert_eq!(rows, [("alice", "bob", 80), ("bob", "alice", 80)]);
    let text = toml::to_string(&manifest).unwrap();
    assert_eq!(Manifest::parse(&text), Ok(manifest));
}

#[test]
fn errors_name_the_invalid_link_setting() {
    for (from, to, reason) in [
        ("\"netns\"", "\"process\"", "link faults need `mode = \"netns\"`"),
        ("\"us\"", "\"asia\"", "node.bob.zone: no zone `asia`"),
        ("\"80ms\"", "\"soon\"", "zones: `soon` is not a delay"),
        ("\"200ms\"", "\"1m\"", "node.bob.perturb: `1m` is not a delay"),
        ("\"5%\"", "\"5\"", "node.bob.perturb: `5` is not a rate"),
        ("[]", "[\"carl\"]", "node.bob.perturb: no node `carl`"),
        ("[]", "[\"carol\"]", "a third of the stake"),
    ] {
        let error = Manifest::parse(&EXAMPLE_WITH_LINK_FAULTS.replace(from, to)).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}
