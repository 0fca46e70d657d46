//! Holds the storage's table against a naive model, on rows in memory.

mod damage;
mod migration;
mod model;
mod support;
