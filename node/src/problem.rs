//! Conversions of the errors of the node's libraries to a [`Problem`].

use palisade_api::{ErrorCode, Exit, Problem};
use palisade_sandbox::SandboxError;
use palisade_storage::sign::state::SignStateError;

/// Converts an error from opening the sandbox. The code is `sandbox.tier_too_low` if the host lacks
/// an isolation layer, such as namespaces.
pub fn from_sandbox_error(error: &SandboxError) -> Problem {
    match error {
        SandboxError::Tier { .. } => Problem::new(ErrorCode::SandboxTierTooLow, error),
        _ => Problem::new(ErrorCode::CheckSandbox, error),
    }
}

/// Converts a sign-state error to a [`Problem`]. A sign-state without any valid slot counts as
/// missing, so its hint suggests `node sign-state --init-at`. Errors without a code of their own, such as a
/// damaged log or a newer file format, become `storage.failed` but keep their exit code.
pub fn from_sign_state_error(error: SignStateError) -> Problem {
    let exit = error.exit().and_then(|exit| Exit::from_code(exit.code()));
    let code = match (&error, exit) {
        (SignStateError::Exists { .. }, _) => ErrorCode::SignStateExists,
        (SignStateError::OtherKey { .. }, _) => ErrorCode::SignStateOtherKey,
        (_, Some(Exit::Config)) => ErrorCode::ConfigChain,
        (_, Some(Exit::SignState)) => ErrorCode::SignStateMissing,
        _ => ErrorCode::StorageFailed,
    };
    let problem = Problem::new(code, error);
    match exit {
        Some(exit) => problem.exit(exit),
        None => problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_of_the_ledger_is_known() {
        for code in palisade_ledger::TxError::CODES {
            assert!(ErrorCode::find(code).is_some(), "{code}");
        }
        for rule in ErrorCode::LEDGER_RULES {
            assert!(palisade_ledger::TxError::CODES.contains(&rule.as_str()), "{rule}");
        }
    }

    #[test]
    fn a_missing_permission_is_not_a_failed_write() {
        let failed = |kind: std::io::ErrorKind| {
            let error = palisade_storage::home::HomeError::Io {
                action: "open",
                path: "run/lock".into(),
                source: kind.into(),
            };
            Problem::from_storage_error(&error).code
        };
        assert_eq!(failed(std::io::ErrorKind::PermissionDenied), ErrorCode::StorageDenied);
        assert_eq!(failed(std::io::ErrorKind::StorageFull), ErrorCode::StorageFailed);
    }

    #[test]
    fn missing_isolation_layer_has_its_own_code() {
        let code = |error| from_sandbox_error(&error).code;
        let missing =
            SandboxError::Tier { tier: "no-namespaces".to_owned(), missing: vec!["namespaces"] };
        assert_eq!(code(missing), ErrorCode::SandboxTierTooLow);
        assert_eq!(code(SandboxError::Untested), ErrorCode::CheckSandbox);
    }
}
