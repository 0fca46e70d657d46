//! Fault injection for the backends' tests and for the simulation.

#[cfg_attr(
    not(test),
    allow(dead_code, reason = "the simulation uses only a part")
)]
pub(crate) mod fault_disk;
#[cfg(test)]
pub(crate) mod power_cut;
