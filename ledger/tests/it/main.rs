//! Integration tests of the ledger: they apply blocks and check the resulting states, events and
//! errors. `world`, `founders` and `committee` contain the shared helpers; every other module tests
//! one domain or fault.

mod absence;
mod account;
mod activation;
mod admission;
mod beacon;
mod block;
mod capacity;
mod committee;
mod draws;
mod evidence;
mod expiries;
mod founders;
mod fuzz;
mod growth;
mod jobs;
mod leaves;
mod legal;
mod oracle;
mod root;
mod rotation;
mod seats;
mod selection;
mod sets;
mod slashing;
mod staking;
mod world;
