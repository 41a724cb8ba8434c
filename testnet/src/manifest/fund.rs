//! The section `[genesis.fund]` of a manifest: balances at genesis.
//!
//! A key is an address or the name of a development account: `client-0`, `operator-alice`, `faucet`
//! and so on.

use palisade_protocol::digest::Address;
use palisade_protocol::units::Amount;

use super::{Manifest, ManifestError, amount, invalid_value};

impl Manifest {
    /// The balance of a development account at genesis, if the manifest contains it.
    ///
    /// # Errors
    /// [`ManifestError`] if the value is not an amount.
    pub(crate) fn funded_balance(&self, name: &str) -> Result<Option<Amount>, ManifestError> {
        let text = self.genesis.fund.get(name);
        text.map(|text| fund_amount(name, text)).transpose()
    }

    /// The accounts that the manifest funds by address.
    ///
    /// # Errors
    /// As [`Self::funded_balance`].
    pub(crate) fn funded_addresses(&self) -> Result<Vec<(Address, Amount)>, ManifestError> {
        let by_address = self.genesis.fund.iter().filter_map(|(name, text)| {
            let address = name.parse().ok()?;
            Some(fund_amount(name, text).map(|amount| (address, amount)))
        });
        by_address.collect()
    }

    pub(super) fn check_fund(&self) -> Result<(), ManifestError> {
        let clients = (0..crate::setup::CLIENTS).map(|index| format!("client-{index}"));
        let operators = self.node.keys().map(|name| format!("operator-{name}"));
        let known: Vec<String> = clients.chain(operators).chain(["faucet".to_owned()]).collect();
        for (name, text) in &self.genesis.fund {
            if !known.contains(name) && name.parse::<Address>().is_err() {
                let near = crate::expect::nearest(name, known.iter().map(String::as_str));
                let hint =
                    near.map_or_else(String::new, |near| format!(", did you mean `{near}`?"));
                let reason = format!("neither a development account nor an address{hint}");
                return Err(invalid_value(format!("genesis.fund.{name}"), reason));
            }
            fund_amount(name, text)?;
        }
        Ok(())
    }
}

fn fund_amount(name: &str, text: &str) -> Result<Amount, ManifestError> {
    let reason = || format!("`{text}` is not an amount such as \"1000 PAL\"");
    amount(text).ok_or_else(|| invalid_value(format!("genesis.fund.{name}"), reason()))
}
