//! Detects whether the kernel may swap a tmpfs volume to disk.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The kernel's swap settings.
#[derive(Debug, Default)]
struct Facts {
    /// `/proc/swaps`: a header and one line per swap area. Missing if the kernel has no swap support.
    swaps: String,
    /// `/proc/self/mountinfo` (proc_pid_mountinfo(5)).
    mounts: String,
    /// `memory.swap.max` of this process's cgroup. The kubelet sets it to 0.
    most: String,
}

/// Returns whether a memory-backed directory may be swapped to disk.
pub(crate) fn may_swap(directory: &Path) -> bool {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let group = read("/proc/self/cgroup");
    let group = group.lines().find_map(|line| line.strip_prefix("0::")).unwrap_or("/");
    let facts = Facts {
        swaps: read("/proc/swaps"),
        mounts: read("/proc/self/mountinfo"),
        most: read(&format!("/sys/fs/cgroup{group}/memory.swap.max")),
    };
    let device = fs::metadata(directory).map_or(0, |data| data.dev());
    facts.swap(&format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device)))
}

impl Facts {
    /// Returns whether the file system on this device (`major:minor`) may be swapped.
    fn swap(&self, device: &str) -> bool {
        let is_never = |line: &str| {
            // The superblock options are the last field after the separator.
            let (mount, system) = line.split_once(" - ").unwrap_or_default();
            let mut options = system.split_whitespace().next_back().unwrap_or_default().split(',');
            mount.split_whitespace().nth(2) == Some(device)
                && (system.starts_with("ramfs ") || options.any(|option| option == "noswap"))
        };
        self.swaps.lines().count() > 1 && self.most.trim() != "0" && !self.mounts.lines().any(is_never)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swap_detection_honors_host_cgroup_and_mount() {
        let none = "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n";
        let one = format!("{none}/dev/vdb  partition\t8388604\t0\t-2\n");
        let mount = |options: &str| {
            format!(
                "22 1 8:1 / / rw - ext4 /dev/vda rw\n31 22 0:27 / /run/scalws rw,nosuid shared:2 - tmpfs tmpfs {options}\n"
            )
        };
        for (swaps, most, options, may) in [
            (none, "max\n", "rw,size=65536k", false),
            ("", "", "rw", false),
            (&*one, "max\n", "rw,size=65536k", true),
            (&*one, "", "rw", true),
            (&*one, "0\n", "rw", false),
            (&*one, "max\n", "rw,size=65536k,noswap", false),
        ] {
            let facts = Facts { swaps: swaps.to_owned(), mounts: mount(options), most: most.to_owned() };
            assert_eq!(facts.swap("0:27"), may, "{facts:?}");
        }
        let facts = Facts { swaps: one, mounts: mount("rw,noswap"), most: String::new() };
        assert!(facts.swap("0:28"), "another mount's options do not apply");
    }
}
