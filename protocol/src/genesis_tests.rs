//! Tests of the genesis file: it round-trips through TOML, and each error names the invalid key or
//! the violated rule.

use super::*;
use crate::keys::SecretKey;
use crate::vrf::VrfSecretKey;

fn public(byte: u8) -> PublicKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap().public()
}

fn genesis() -> Genesis {
    let validator = |byte: u8| GenesisValidator {
        moniker: format!("node \"{byte}\""),
        operator: public(byte).address(),
        consensus_pk: public(byte + 10),
        session_pk: public(byte + 20),
        vrf_pk: VrfSecretKey::from_bytes(&[byte; 32]).public(),
        peer_id: "16Uiu2HAmPLe7Mzm8TsYUubgCAW1aJoeFScxrLj8ppHFivPo97bUZ".to_owned(),
        self_bond: Amount::pal(1_000),
    };
    Genesis {
        chain_id: ChainId::ZERO,
        chain_name: "palisade-local-1".to_owned(),
        time_ms: TimeMs(1_790_000_000_000),
        params: Params { k: 2, ..Params::local() },
        accounts: vec![GenesisAccount { address: public(1).address(), balance: Amount(5) }],
        validators: vec![validator(1), validator(2)],
    }
}

fn parse(text: &str) -> Result<Genesis, GenesisError> {
    Genesis::parse(text.as_bytes())
}

/// Parses the TOML of [`genesis`] with the first `from` replaced by `to`.
fn parse_with(from: &str, to: &str) -> Result<Genesis, GenesisError> {
    let text = genesis().to_toml();
    let changed = text.replacen(from, to, 1);
    assert_ne!(text, changed, "{from} is not in the file");
    parse(&changed)
}

#[test]
fn genesis_round_trips_through_toml() {
    let text = genesis().to_toml();
    let parsed = parse(&text).unwrap();
    assert_eq!(parsed.chain_id, ChainId::of_genesis(text.as_bytes()));
    assert_eq!(Genesis { chain_id: ChainId::ZERO, ..parsed.clone() }, genesis());
    assert_eq!(parsed.to_toml(), text);
    assert_eq!(parsed.supply(), Ok(Amount(2_000 * 1_000_000 + 5)));
    assert!(parsed.is_local());
    let spaced = parse(&format!("{text}\n")).unwrap();
    assert_ne!(spaced.chain_id, parsed.chain_id, "the chain id covers every byte of the file");
}

#[test]
fn missing_and_unknown_keys_are_rejected() {
    let text = genesis().to_toml();
    for line in text.lines().filter(|line| line.contains(" = ")) {
        let without = text.replacen(&format!("{line}\n"), "", 1);
        assert!(parse(&without).is_err(), "accepted without {line}");
    }
    for extra in ["hold = 1\n", "[extra]\n"] {
        assert!(parse(&format!("{extra}{text}")).is_err());
    }
    assert!(parse_with("[params]\n", "[params]\nhold_blocks = 1\n").is_err());
    assert!(parse_with("balance = 5", "balance = 5\ncolour = 1").is_err());
}

#[test]
fn errors_name_the_invalid_value() {
    let feature = parse_with("features = []", "features = [\"beacon\"]");
    assert_eq!(feature, Err(GenesisError::Feature("beacon".to_owned())));
    let windows = parse_with("unbonding_blocks = 800", "unbonding_blocks = 60");
    assert!(matches!(windows, Err(GenesisError::Params(ParamsError::Relation { .. }))));
    let negative = parse_with("unbonding_blocks = 800", "unbonding_blocks = -1");
    assert!(matches!(negative, Err(GenesisError::Params(ParamsError::Value { .. }))));
    let bond = parse_with("self_bond = 1000000000", "self_bond = 1");
    assert!(matches!(bond, Err(GenesisError::Value { key: "self_bond", .. })));
    let supply = parse_with("balance = 5", "balance = 1152921504606846976");
    assert_eq!(supply, Err(GenesisError::Supply));
    let price = parse_with("seat_base = 10000\n", "seat_base = 1000000000\n");
    let rule = "self_bond_min / 2 >= seat bond of the largest job";
    assert!(
        matches!(&price, Err(GenesisError::Params(ParamsError::Relation { rule: found, .. })) if *found == rule)
    );
    let mut expensive = genesis();
    (expensive.params.seat_base.0, expensive.params.seat_bond_multiple) = (1_000_000_000, 0);
    let rule = "supply >= price of the largest job";
    assert!(
        matches!(parse(&expensive.to_toml()), Err(GenesisError::Params(ParamsError::Relation { rule: found, .. })) if found == rule)
    );
    let name = parse_with("palisade-local-1", "Palisade");
    assert!(matches!(name, Err(GenesisError::Value { key: "chain_name", .. })));
    let peer = parse_with("16Uiu2", "0OIl");
    assert!(matches!(peer, Err(GenesisError::Value { key: "peer_id", .. })));
    let moniker = parse_with("'node \"1\"'", "\"\\n\"");
    assert!(matches!(moniker, Err(GenesisError::Value { key: "moniker", .. })));
}

#[test]
fn the_number_of_validators_must_fit_the_parameters() {
    let mut few = genesis();
    few.params.k = 3;
    let rule = "number of validators >= eligible_per_seat * k";
    assert!(
        matches!(parse(&few.to_toml()), Err(GenesisError::Params(ParamsError::Relation { rule: found, .. })) if found == rule)
    );
    let mut many = genesis();
    (many.params.k, many.params.validators_max) = (1, 1);
    assert!(matches!(parse(&many.to_toml()), Err(GenesisError::Value { key: "validator", .. })));
}

#[test]
fn duplicate_addresses_and_keys_are_rejected() {
    let mut twice = genesis();
    twice.accounts.push(twice.accounts[0].clone());
    let key = |result: Result<Genesis, GenesisError>| match result {
        Err(GenesisError::Duplicate { key, .. }) => key,
        other => panic!("{other:?}"),
    };
    assert_eq!(key(parse(&twice.to_toml())), "address");
    let mut twice = genesis();
    twice.validators[1].operator = twice.validators[0].operator;
    assert_eq!(key(parse(&twice.to_toml())), "operator");
    let mut twice = genesis();
    twice.validators[1].session_pk = twice.validators[0].consensus_pk;
    assert_eq!(
        key(parse(&twice.to_toml())),
        "key",
        "a session key must differ from every consensus key"
    );
    let mut twice = genesis();
    twice.validators[1].vrf_pk = twice.validators[0].vrf_pk;
    assert_eq!(key(parse(&twice.to_toml())), "vrf_pk");
}

#[test]
fn non_utf8_and_oversized_files_are_rejected() {
    assert!(matches!(Genesis::parse(&[0xff; 4]), Err(GenesisError::Syntax(_))));
    let long = vec![b' '; GENESIS_BYTES_MAX + 1];
    assert_eq!(Genesis::parse(&long), Err(GenesisError::TooLong { len: long.len() }));
}
