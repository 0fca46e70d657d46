//! Fault injection for the backends' tests.

pub(crate) mod fault_disk;
pub(crate) mod power_cut;
