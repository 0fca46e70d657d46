//! Random schedules in which replicas edit, reload, and exchange, lose and repeat deltas. Each replica is compared with
//! the model along the way.

mod calls;
mod changes;
mod checks;
mod exchange;
mod fork;
mod hunt;
mod rng;
mod seeds;
mod shapes;
mod shrink;
mod steps;
mod world;

pub(crate) use hunt::{Failure, Task, hold_panics, hunt, quietly};
pub(crate) use shrink::shrink;
pub(crate) use steps::{Schedule, Step};
#[allow(unused_imports, reason = "wasm runs them one by one")]
pub(crate) use world::{Care, run};
