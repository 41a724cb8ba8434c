//! Integration tests of the ledger: they apply blocks and check the resulting states, events and
//! errors. `world`, `founders` and `seats` contain the shared helpers; every other module tests
//! one domain or fault.

mod account;
mod activation;
mod admission;
mod anchors;
mod availability;
mod beacon;
mod block;
mod capacity;
mod evidence;
mod founders;
mod fuzz;
mod growth;
mod hostile;
mod jobs;
mod leaves;
mod legal;
mod oracle;
mod payout;
mod root;
mod rotation;
mod seats;
mod selection;
mod sets;
mod slashing;
mod staking;
mod successor;
mod world;
