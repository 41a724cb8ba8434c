//! Committee size for `palisade job submit`: validates `--seats` and checks that the chain has
//! enough validators. A seat is one validator's place in the committee that runs a job.

use anyhow::Result;
use api::validators::ValidatorState;
use api::{ErrorCode, Problem, refuse};
use protocol::digest::Address;
use protocol::params::Params;

use super::limits::HELP;

/// Returns the `wanted` number of seats, by default the chain's minimum `params.k`. Fails if the
/// ledger would reject that number.
pub(super) fn seat_count(params: &Params, wanted: Option<u16>) -> Result<u16> {
    let max = params.committee_size_max();
    match wanted {
        Some(k) if k < params.k || u64::from(k) > max => {
            let text = format!("--seats {k}: {} to {max} allowed", params.k);
            Err(Problem::new(ErrorCode::Usage, text).hint(HELP).into())
        }
        wanted => Ok(wanted.unwrap_or(params.k)),
    }
}

/// Rejects a job of `k` seats if there are too few active validators besides the client's own: its
/// price would stay locked until it expires. The ledger has further conditions, such as free stake,
/// so a job that passes may still expire. `validators` has the operator and state of each.
pub(super) fn check_enough_validators(
    params: &Params,
    k: u16,
    client: &Address,
    validators: impl IntoIterator<Item = (Address, ValidatorState)>,
) -> Result<()> {
    let eligible = validators
        .into_iter()
        .filter(|(operator, state)| *state == ValidatorState::Active && operator != client);
    let (active, needed) = (eligible.count() as u64, params.candidates_min(k));
    if active < needed {
        refuse!(
            ErrorCode::JobTooFewValidators,
            "{k} seats need {needed} active validators besides your own, there are {active}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seat_counts_outside_the_ledgers_bounds_are_rejected() {
        let (local, network) = (Params::local(), Params::network());
        for (params, wanted, expected) in [
            (&local, None, 3),
            (&local, Some(3), 3),
            (&local, Some(16), 16),
            (&network, None, 5),
            (&network, Some(50), 50),
        ] {
            assert_eq!(seat_count(params, wanted).unwrap(), expected);
        }
        for (params, wanted, range) in [
            (&local, 0, "3 to 16"),
            (&local, 2, "3 to 16"),
            (&local, 17, "3 to 16"),
            (&network, 4, "5 to 50"),
            (&network, 51, "5 to 50"),
        ] {
            let refused = seat_count(params, Some(wanted)).unwrap_err();
            let refused = refused.downcast::<Problem>().unwrap();
            assert_eq!(refused.code, ErrorCode::Usage);
            assert_eq!(refused.detail, format!("--seats {wanted}: {range} allowed"));
        }
    }

    #[test]
    fn too_few_validators_are_rejected_with_the_numbers() {
        let client = Address([7; 20]);
        use ValidatorState::{Active, Jailed};
        let rows = [
            (Address([1; 20]), Active),
            (Address([2; 20]), Active),
            (Address([3; 20]), Jailed),
            (Address([4; 20]), Active),
            (client, Active),
        ];
        let params = Params::local();
        assert!(check_enough_validators(&params, 3, &client, rows).is_ok());
        assert!(check_enough_validators(&params, 4, &Address([8; 20]), rows).is_ok());
        let refused = check_enough_validators(&params, 4, &client, rows).unwrap_err();
        let refused = refused.downcast::<Problem>().unwrap();
        assert_eq!(refused.code, ErrorCode::JobTooFewValidators);
        assert!(refused.detail.ends_with("need 4 active validators besides your own, there are 3"));
    }
}
