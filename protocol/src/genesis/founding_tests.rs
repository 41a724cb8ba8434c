//! Tests of building a genesis from a rules file and the founders' signed entries (like `gentx` in
//! Cosmos): all founders get the same genesis, and nobody can forge another's entry.

use super::*;
use crate::tx::HostKeys;
use crate::vrf::VrfSecretKey;

const CHAIN_NAME: &str = "aurora-1";

fn secret(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32]).unwrap()
}

fn registration(chain_name: &str, seed: u8, consensus_key: &SecretKey) -> RegisterValidator {
    let keys = HostKeys {
        consensus: consensus_key,
        session: &secret(seed + 100),
        vrf: &VrfSecretKey::from_bytes(&[seed; 32]),
    };
    let bond = Amount::pal(10_000);
    registrant(chain_name, &secret(seed)).register(
        // A moniker may contain combining characters and a no-break space.
        format!("Zu\u{308}rich\u{a0}{seed}"),
        "16Uiu2HAm".to_owned(),
        bond,
        keys,
    )
}

fn entry_of(seed: u8) -> Vec<u8> {
    let body = registration(CHAIN_NAME, seed, &secret(seed + 50));
    sign_entry(CHAIN_NAME, body, &secret(seed)).to_bytes()
}

fn founders(count: u8) -> Vec<GenesisValidator> {
    let read = |seed| verify_entry(CHAIN_NAME, &entry_of(seed)).unwrap();
    (1..=count).map(read).collect()
}

fn rules_of(params: &Params) -> String {
    rules_template(CHAIN_NAME, TimeMs(1_800_000_000_000), params)
}

#[test]
fn the_same_founders_make_the_same_chain_in_any_order() {
    let rules = rules_of(&Params::network());
    let mut founders = founders(10);
    let genesis = build_genesis(rules.as_bytes(), founders.clone()).unwrap();
    founders.reverse();
    let other = build_genesis(rules.as_bytes(), founders).unwrap();
    assert_eq!(genesis, other);
    assert_eq!(genesis.params, Params::network());
    assert_eq!(genesis.supply(), Ok(Amount::pal(10 * 10_100)));
    assert!(!genesis.is_local());
}

/// Each parameter in the template has a comment, and the example account works when uncommented.
#[test]
fn rules_template_is_commented_and_accepts_accounts() {
    let text = rules_of(&Params::network());
    for line in text.lines().filter(|line| line.contains(" = ")) {
        let above = text.split(line).next().unwrap().lines().last();
        let is_explained = above.is_some_and(|above| above.starts_with("# "));
        let is_self_explanatory = line.starts_with("chain_name") || line.starts_with("features");
        assert!(is_explained || is_self_explanatory || line.starts_with('#'), "{line}");
    }
    assert!(!text.contains("[`"), "the template contains a rustdoc link");
    let treasury = text.replace("\n# [[account]]", "\n[[account]]");
    let address = secret(77).public().address().to_string();
    let treasury = treasury.replace("# address = \"pal1...\"", &format!("address = {address:?}"));
    let treasury = treasury.replace("# balance = 1000000", "balance = 5");
    let genesis = build_genesis(treasury.as_bytes(), founders(10)).unwrap();
    assert_eq!(genesis.supply(), Ok(Amount(10 * 10_100_000_000 + 5)));
}

#[test]
fn too_few_founders_get_a_smaller_committee_suggested() {
    // The number of founders, and the suggested `k` and `eligible_per_seat`.
    for (count, fitting) in [(9, (4, 2)), (7, (3, 2)), (5, (3, 1)), (2, (2, 1))] {
        let result = build_genesis(rules_of(&Params::network()).as_bytes(), founders(count));
        let Err(FoundingError::Committee { fitting: Some(params), needed: 10, .. }) = result else {
            panic!("{count} founders: {result:?}");
        };
        assert_eq!((params.k, params.eligible_per_seat), fitting);
        let rules = rules_of(&params);
        assert!(build_genesis(rules.as_bytes(), founders(count)).is_ok());
    }
    let alone = build_genesis(rules_of(&Params::network()).as_bytes(), founders(1));
    assert!(matches!(alone, Err(FoundingError::Committee { fitting: None, .. })));
}

#[test]
fn entries_are_refused_for_each_reason() {
    let mut changed = entry_of(1);
    changed[60] ^= 1;
    assert!(verify_entry(CHAIN_NAME, &changed).is_err());
    assert!(matches!(verify_entry("aurora-2", &entry_of(1)), Err(EntryError::Signature(_))));
    assert!(matches!(verify_entry(CHAIN_NAME, &[1; 20]), Err(EntryError::Malformed(_))));
    // The entry is signed for this chain, but its proofs of possession are for another chain.
    let other_chain = registration("aurora-2", 1, &secret(51));
    let replayed = sign_entry(CHAIN_NAME, other_chain, &secret(1));
    assert_eq!(verify_entry(CHAIN_NAME, &replayed.to_bytes()), Err(EntryError::Possession));
    let mut unbond =
        sign_entry(CHAIN_NAME, registration(CHAIN_NAME, 1, &secret(51)), &secret(1)).message;
    unbond.body = TxBody::Unbond(crate::tx::Unbond { amount: Amount(1) });
    let chain = ChainId::of_genesis(CHAIN_NAME.as_bytes());
    let unbond = Signed::sign(unbond, &secret(1), &chain);
    assert_eq!(verify_entry(CHAIN_NAME, &unbond.to_bytes()), Err(EntryError::Kind("unbond")));
}

/// Otherwise the author of the rules could add a validator that has signed no entry.
#[test]
fn rules_with_validators_are_refused() {
    let rules = rules_of(&Params::network());
    let genesis = build_genesis(rules.as_bytes(), founders(10)).unwrap();
    assert!(matches!(
        read_rules(genesis.to_toml().as_bytes()),
        Err(GenesisError::Value { key: "validator", .. })
    ));
}

/// Entries are signed with the hash of the chain's name as their chain id. A name is never a valid
/// genesis, so no real chain has this id, and an entry cannot be replayed as a transaction.
#[test]
fn chain_name_and_rules_do_not_parse_as_a_genesis() {
    assert!(Genesis::parse(CHAIN_NAME.as_bytes()).is_err());
    assert!(Genesis::parse(rules_of(&Params::network()).as_bytes()).is_err());
}
