//! Generic data structures.

pub(crate) mod sorted_map;
