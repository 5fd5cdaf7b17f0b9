//! Reads the CPU time and memory usage of this process, and its memory limit.

use std::path::Path;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Returns the user and system CPU time of all threads.
pub fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

/// Returns the resident memory in bytes, or `None` if `/proc` is not readable. See proc_pid_status(5).
pub fn resident_bytes() -> Option<i64> {
    bytes_in(&std::fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")?.try_into().ok()
}

/// Returns the lowest memory limit in bytes among the machine, the process's cgroup and its ancestors, or `None` if
/// none can be read. See cgroups(7).
pub fn memory_limit() -> Option<u64> {
    memory_limit_from(|path| std::fs::read_to_string(path).ok())
}

fn memory_limit_from(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut limits = Vec::from_iter(read(Path::new("/proc/meminfo")).and_then(|text| bytes_in(&text, "MemTotal:")));
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        let Some((controllers, cgroup)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) else {
            continue;
        };
        let (mount, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => continue,
        };
        // A container may see the host's path while its own cgroup is mounted as the root.
        for directory in Path::new(cgroup.trim_start_matches('/')).ancestors() {
            let limit = read(&Path::new(mount).join(directory).join(file));
            limits.extend(limit.and_then(|text| text.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

/// Parses a field of a file in `/proc` whose unit is KiB.
fn bytes_in(text: &str, field: &str) -> Option<u64> {
    let kib = text.lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().next()?;
    kib.parse::<u64>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_limit_is_the_lowest_of_the_cgroups_and_the_machine() {
        for (cgroup, file, content, expected) in [
            ("0::/", "/sys/fs/cgroup/memory.max", "1000\n", 1000),
            ("0::/", "/sys/fs/cgroup/memory.max", "max\n", 8192),
            ("0::/pod/container", "/sys/fs/cgroup/pod/memory.max", "1000\n", 1000),
            ("5:cpu:/a\n4:memory:/pod/container", "/sys/fs/cgroup/memory/memory.limit_in_bytes", "1000\n", 1000),
            ("4:memory:/", "/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n", 8192),
        ] {
            let files = [("/proc/meminfo", "MemTotal:  8 kB\n"), ("/proc/self/cgroup", cgroup), (file, content)];
            let read = |path: &Path| files.iter().find(|file| path == file.0).map(|file| file.1.to_owned());
            assert_eq!(memory_limit_from(read), Some(expected), "{cgroup}");
        }
        assert_eq!(memory_limit_from(|_| None), None);
    }
}
