//! Integration tests of the simulator, with a few seeds for each layer and fault profile. CI
//! (`.ci/run`) runs thousands of seeds with the release binary.

mod agreement;
mod arguments;
mod collusion;
mod consortium;
mod ledger;
