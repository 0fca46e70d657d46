//! Divides `--memory` among the things that clients can make a relay allocate. `docs/relay/memory.md` lists the shares.

use driftwood_net::connection::BufferBudget;
use driftwood_sync::MemoryLimits;

/// The default for `--memory` if the platform does not report the machine's memory.
const FALLBACK_BYTES: u64 = 4 << 30;

pub(crate) const TOTAL_BYTES_MIN: u64 = 64 << 20;

/// The memory that a resource limit counts although an idle relay does not use it, rounded up.
const RESERVED_BYTES: u64 = 63 << 20;

pub(crate) const USER_BYTES_MIN: u64 = 4 << 20;

/// On a large machine, a document's decoded size is limited to the greater of this and
/// [`DECODED_PER_STORED_BYTE`] times `--max-document-bytes`, so that clients can still open it.
const DECODED_BYTES: u64 = 384 << 20;
const DECODED_PER_STORED_BYTE: u64 = 8;

/// The memory that a plain HTTP connection may take.
pub(crate) const HTTP_CONNECTION_BYTES: u64 = 64 << 10;

/// The minimum number of blocking threads, for document merges and file operations. One more is allowed per
/// [`BYTES_PER_STREAM`] of memory, up to Tokio's default.
const BLOCKING_THREADS_MIN: u64 = 16;
const BLOCKING_THREADS_MAX: u64 = 512;

/// The buffer limit allows at most one streamed response per this many bytes of `--memory`. Each such response occupies
/// a thread.
const BYTES_PER_STREAM: u64 = 16 << 20;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Memory {
    pub(crate) total: u64,
    pub(crate) limits: MemoryLimits,
}

impl Memory {
    /// `total` defaults to the memory that the process can get.
    pub(crate) fn new(total: Option<u64>, user: Option<u64>, document_bytes: u64) -> Self {
        let total = total.or_else(available).unwrap_or(FALLBACK_BYTES);
        let total = usable(total, resource_limit()).max(TOTAL_BYTES_MIN);
        let mut limits = MemoryLimits::for_total(total);
        let decoded_max = DECODED_BYTES.max(document_bytes * DECODED_PER_STORED_BYTE);
        limits.decoded_bytes = limits.decoded_bytes.min(decoded_max);
        limits.user_bytes = user.unwrap_or(limits.user_bytes);
        Self { total, limits }
    }

    /// Returns the memory budget for buffers. Without authentication there are no users, so only the total limit applies.
    pub(crate) fn buffers(&self, has_users: bool) -> BufferBudget {
        let total = self.total / 4;
        let user = if has_users {
            self.limits.user_bytes
        } else {
            total
        };
        BufferBudget::new(user, total)
    }

    /// How many bytes may be queued for the store before the relay stops reading from its clients.
    pub(crate) fn unstored_bytes(&self) -> usize {
        (self.total / 32).min(32 << 20) as usize
    }

    pub(crate) fn blocking_threads(&self) -> usize {
        (BLOCKING_THREADS_MIN + self.total / BYTES_PER_STREAM).min(BLOCKING_THREADS_MAX) as usize
    }

    /// The limit on connections that have not been upgraded to WebSocket.
    pub(crate) fn http_connections(&self) -> usize {
        usize::try_from(self.total / 8 / HTTP_CONNECTION_BYTES).unwrap_or(usize::MAX)
    }
}

/// The least of the machine's memory, the limits of the process's control groups, and its resource limits.
#[cfg(target_os = "linux")]
pub(crate) fn available() -> Option<u64> {
    let files = limit_in_files(|path| std::fs::read_to_string(path).ok());
    resource_limit().into_iter().chain(files).min()
}

/// The lower of `ulimit -d` and `ulimit -v`.
#[cfg(target_os = "linux")]
fn resource_limit() -> Option<u64> {
    use rustix::process::{Resource, getrlimit};
    let limits = [Resource::Data, Resource::As].map(|it| getrlimit(it).current);
    limits.into_iter().flatten().min()
}

#[cfg(not(target_os = "linux"))]
fn resource_limit() -> Option<u64> {
    None
}

/// Lowers `total` under a small resource limit, which also counts thread stacks. A total above that limit is the operator's choice.
fn usable(total: u64, resource_limit: Option<u64>) -> u64 {
    let limit = resource_limit.filter(|&it| total <= it);
    // The largest build and its overhead take three quarters of the total.
    limit.map_or(total, |it| {
        total.min((it.saturating_sub(RESERVED_BYTES) / 3).saturating_mul(4))
    })
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn available() -> Option<u64> {
    None
}

#[cfg(any(target_os = "linux", test))]
fn limit_in_files(read: impl Fn(&str) -> Option<String>) -> Option<u64> {
    let machine = read("/proc/meminfo").and_then(|text| {
        let line = text.lines().find_map(|it| it.strip_prefix("MemTotal:"))?;
        Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
    });
    let mut limits = Vec::from_iter(machine);
    for line in read("/proc/self/cgroup").unwrap_or_default().lines() {
        let (root, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, controllers, group] if controllers.split(',').any(|it| it == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group)
            }
            _ => continue,
        };
        // The memory limit of every ancestor cgroup applies too. Include the root, because a container sees its own cgroup
        // there.
        let ends = group.match_indices('/').map(|(end, _)| end);
        for end in ends.chain([group.len()]) {
            let text = read(&format!("{root}{}/{file}", &group[..end]));
            limits.extend(text.and_then(|it| it.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        let machine = [("/proc/meminfo", "MemTotal:        8388608 kB\n")];
        limit_in_files(|path| {
            let found = machine.iter().chain(files).find(|(it, _)| *it == path);
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn only_a_small_resource_limit_lowers_the_total() {
        let usable_mib = |total: u64, limit: u64| usable(total << 20, Some(limit << 20)) >> 20;
        let totals = [(160, 160), (256, 256), (128, 512), (1024, 192)];
        let totals = totals.map(|(total, limit)| usable_mib(total, limit));
        assert_eq!(totals, [129, 256, 128, 1024]);
    }

    #[test]
    fn lowest_cgroup_memory_limit_becomes_the_default() {
        assert_eq!(limit(&[]), Some(8 << 30));
        let service = [
            ("/proc/self/cgroup", "0::/system.slice/relay.service\n"),
            (
                "/sys/fs/cgroup/system.slice/relay.service/memory.max",
                "max\n",
            ),
            ("/sys/fs/cgroup/system.slice/memory.max", "1073741824\n"),
        ];
        assert_eq!(limit(&service), Some(1 << 30));
        let container = [
            ("/proc/self/cgroup", "0::/\n"),
            ("/sys/fs/cgroup/memory.max", "536870912\n"),
        ];
        assert_eq!(limit(&container), Some(512 << 20));
        let version_1 = [
            (
                "/proc/self/cgroup",
                "5:cpu,cpuacct:/docker/a\n4:memory:/docker/a\n",
            ),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "268435456\n"),
        ];
        assert_eq!(limit(&version_1), Some(256 << 20));
    }
}
