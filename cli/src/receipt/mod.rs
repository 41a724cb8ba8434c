//! Offline verification of receipts.

#[cfg(test)]
pub(crate) mod tests;
mod verify;

pub(crate) use api::receipt::{CertifiedHeader, RECEIPT_BYTES_MAX, Receipt};
pub(crate) use verify::{ReceiptChecks, verify};
