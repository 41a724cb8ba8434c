//! Tests of the pool's certificates, and of what a real `nats-server` allows with them.

mod authority;
mod connection;
mod fixture;
mod permissions;
