//! Keys derived from a mnemonic: BIP-39 seeds and the BIP-32 path of each role.

use bip32::{ChildNumber, XPrv};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::keys::SecretKey;
use zeroize::Zeroizing;

use super::KeyRole;

/// Returns the BIP-44 path of a role's key, with coin type 1, which SLIP-44 assigns to testnets.
/// Returns `None` for hot keys, those with which the node itself signs. They are never derived from
/// a mnemonic, so that restoring a backup cannot create a second signer.
pub fn derivation_path(role: KeyRole, index: u32) -> Option<String> {
    let account = match role {
        KeyRole::Wallet => 0,
        KeyRole::Operator => 1,
        KeyRole::Consensus | KeyRole::Session | KeyRole::Peer => return None,
    };
    Some(format!("m/44'/1'/{account}'/0/{index}"))
}

/// Derives a role's key from a mnemonic.
pub fn derive(phrase: &str, role: KeyRole, index: u32) -> Result<SecretKey, Problem> {
    let invalid = |text: String| Problem::new(ErrorCode::KeyMnemonic, text);
    // With a probability of 2^-127 a path yields no key; BIP-32 then requires the next index.
    let no_key = || invalid("this path yields no key; use the next index".to_owned());
    let words = bip39::Mnemonic::parse_in(bip39::Language::English, phrase.trim())
        .map_err(|error| invalid(error.to_string()))?;
    let path = derivation_path(role, index)
        .ok_or_else(|| invalid(format!("{role} keys are never derived from a mnemonic")))?;
    let seed = Zeroizing::new(words.to_seed(""));
    let mut key = XPrv::new(&seed[..]).map_err(|_| no_key())?;
    for step in path.split('/').skip(1) {
        let step: ChildNumber =
            step.parse().map_err(|_| invalid(format!("index {index} is too large")))?;
        key = key.derive_child(step).map_err(|_| no_key())?;
    }
    SecretKey::from_bytes(&Zeroizing::new(key.to_bytes())).map_err(|_| no_key())
}

/// Generates a mnemonic of 24 words.
pub fn generate() -> Result<Zeroizing<String>, Problem> {
    let entropy = Zeroizing::new(crate::format::random::<32>()?);
    bip39::Mnemonic::from_entropy_in(bip39::Language::English, entropy.as_ref())
        .map(|words| Zeroizing::new(words.to_string()))
        .map_err(|error| Problem::new(ErrorCode::KeyMnemonic, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HARDENED: u32 = ChildNumber::HARDENED_FLAG;

    /// Derives along `steps` and returns the private key and the chain code in hexadecimal.
    fn derive_path(seed: &str, steps: &[u32]) -> String {
        let mut key = XPrv::new(&hex::decode(seed).unwrap()).unwrap();
        for step in steps {
            key = key.derive_child(ChildNumber(*step)).unwrap();
        }
        let code = hex::encode(key.attrs().chain_code);
        format!("{} {code}", hex::encode(key.to_bytes()))
    }

    /// BIP-32's test vectors 1 and 2; the keys are the payloads of their published `xprv` texts.
    #[test]
    fn bip32_test_vectors() {
        let one = "000102030405060708090a0b0c0d0e0f";
        let two = "fffcf9f6f3f0edeae7e4e1dedbd8d5d2cfccc9c6c3c0bdbab7b4b1aeaba8a5a29f9c999693908d8a8784817e7b7875726f6c696663605d5a5754514e4b484542";
        let h = HARDENED;
        let cases: &[(&str, &[u32], &str)] = &[
            (
                one,
                &[],
                "e8f32e723decf4051aefac8e2c93c9c5b214313817cdb01a1494b917c8436b35 873dff81c02f525623fd1fe5167eac3a55a049de3d314bb42ee227ffed37d508",
            ),
            (
                one,
                &[h],
                "edb2e14f9ee77d26dd93b4ecede8d16ed408ce149b6cd80b0715a2d911a0afea 47fdacbd0f1097043b78c63c20c34ef4ed9a111d980047ad16282c7ae6236141",
            ),
            (
                one,
                &[h, 1],
                "3c6cb8d0f6a264c91ea8b5030fadaa8e538b020f0a387421a12de9319dc93368 2a7857631386ba23dacac34180dd1983734e444fdbf774041578e9b6adb37c19",
            ),
            (
                one,
                &[h, 1, h + 2, 2, 1_000_000_000],
                "471b76e389e528d6de6d816857e012c5455051cad6660850e58372a6c3e6e7c8 c783e67b921d2beb8f6b389cc646d7263b4145701dadd2161548a8b078e65e9e",
            ),
            (
                two,
                &[],
                "4b03d6fc340455b363f51020ad3ecca4f0850280cf436c70c727923f6db46c3e 60499f801b896d83179a4374aeb7822aaeaceaa0db1f85ee3e904c4defbd9689",
            ),
            (
                two,
                &[0],
                "abe74a98f6c7eabee0428f53798f0ab8aa1bd37873999041703c742f15ac7e1e f0909affaa7ee7abe5dd4e100598d4dc53cd709d5a5c2cac40e7412f232f7c9c",
            ),
            (
                two,
                &[0, h + 2_147_483_647, 1, h + 2_147_483_646, 2],
                "bb7d39bdb83ecf58f2fd82b6d918341cbef428661ef01ab97c28a4842125ac23 9452b549be8cea3ecb7a84bec10dcfd94afe4d129ebfd3b3cb58eedf394ed271",
            ),
        ];
        for (seed, steps, expected) in cases {
            assert_eq!(&derive_path(seed, steps), expected, "{steps:?}");
        }
    }

    /// BIP-39's vector for `legal winner …` with the passphrase `TREZOR`, and a wrong checksum.
    #[test]
    fn bip39_test_vector() {
        let phrase = "legal winner thank year wave sausage worth useful legal winner thank yellow";
        let words = bip39::Mnemonic::parse_in(bip39::Language::English, phrase).unwrap();
        assert_eq!(
            hex::encode(words.to_seed("TREZOR")),
            "2e8905819b8723fe2c1d161860e5ee1830318dbf49a83bd451cfb8440c28bd6fa457fe1296106559a3c80937a1c1069be3a3a5bd381ee6260e8d9739fce1f607"
        );
        let wrong = phrase.replace("yellow", "year");
        assert_eq!(derive(&wrong, KeyRole::Wallet, 0).unwrap_err().code, ErrorCode::KeyMnemonic);
    }

    #[test]
    fn hot_keys_are_not_derived() {
        let phrase = super::super::dev::MNEMONIC;
        assert!(derive(phrase, KeyRole::Consensus, 0).is_err());
        assert!(derive(phrase, KeyRole::Wallet, HARDENED).is_err());
        let wallet = derive(phrase, KeyRole::Wallet, 0).unwrap();
        let operator = derive(phrase, KeyRole::Operator, 0).unwrap();
        assert_ne!(wallet.public(), operator.public());
        assert_eq!(derivation_path(KeyRole::Operator, 3).as_deref(), Some("m/44'/1'/1'/0/3"));
    }

    #[test]
    fn new_mnemonics_have_24_words() {
        let a = generate().unwrap();
        let b = generate().unwrap();
        assert_eq!(a.split(' ').count(), 24);
        assert_ne!(*a, *b);
        derive(&a, KeyRole::Wallet, 0).unwrap();
    }
}
