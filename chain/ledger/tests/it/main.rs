//! Integration tests of the ledger: they apply blocks and check the resulting states, events and
//! errors. `world`, `founders` and `seats` contain the shared helpers; every other module tests
//! one domain or fault.

mod account;
mod activation;
mod admission;
mod anchors;
mod availability;
mod block;
mod capacity;
mod delegation;
mod downtime;
mod earnings;
mod evidence;
mod founders;
mod full_blocks;
mod fuzz;
mod governance;
mod growth;
mod history;
mod host_memory;
mod hostile;
mod hosts;
mod jobs;
mod leaves;
mod legal;
mod loads;
mod many_delegators;
mod operator;
mod oracle;
mod pause;
mod payout;
mod proposers;
mod queue;
mod registry;
mod root;
mod rotation;
mod seats;
mod selection;
mod sets;
mod shares;
mod slashing;
mod staking;
mod successor;
mod upgrade;
mod voting_power;
mod world;
