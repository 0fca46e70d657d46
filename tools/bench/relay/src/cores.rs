//! CPU affinity: the first available core runs the server, and the second runs the load generator.

use anyhow::{Context, Result};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use std::sync::OnceLock;

/// The CPU cores to pin a process to. On a single-core machine, all variants mean that core.
#[derive(Clone, Copy)]
pub enum Cores {
    Server,
    Generator,
    All,
}

/// Restricts the calling thread, and the processes that it starts from now on, to `cores`.
pub fn pin(cores: Cores) -> Result<()> {
    // Read once: after the first call, the kernel reports only the pinned cores.
    static AVAILABLE: OnceLock<nix::Result<Vec<usize>>> = OnceLock::new();
    let available = AVAILABLE.get_or_init(current).clone();
    let available = available.context("cannot read the CPU affinity")?;
    let chosen = match cores {
        Cores::Server => &available[..1],
        Cores::Generator => available.get(1..2).unwrap_or(&available),
        Cores::All => &available,
    };
    let mut set = CpuSet::new();
    for &core in chosen {
        set.set(core)?;
    }
    sched_setaffinity(Pid::from_raw(0), &set).context("cannot set the CPU affinity")
}

/// The cores on which the calling thread may run.
fn current() -> nix::Result<Vec<usize>> {
    let set = sched_getaffinity(Pid::from_raw(0))?;
    let allowed = |core: &usize| set.is_set(*core) == Ok(true);
    Ok((0..CpuSet::count()).filter(allowed).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_generator_and_server_are_pinned_to_different_cores() {
        let all = current().unwrap();
        let pinned = |cores| pin(cores).map(|()| current().unwrap()).unwrap();
        assert_eq!(pinned(Cores::Server), [all[0]]);
        assert_eq!(pinned(Cores::Generator), [*all.get(1).unwrap_or(&all[0])]);
        assert_eq!(pinned(Cores::All), all);
    }
}
