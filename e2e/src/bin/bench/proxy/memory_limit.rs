//! Limits and measures the memory of a proxy with a cgroup, as the memory limit of a container does.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// A cgroup, which is removed on drop if its processes have ended.
pub(crate) struct MemoryLimit {
    group: PathBuf,
    is_v2: bool,
}

impl MemoryLimit {
    pub(super) fn new(bytes: u64) -> Result<MemoryLimit> {
        let cgroups = fs::read_to_string("/proc/self/cgroup")?;
        let own_v1 = cgroups.lines().find_map(|line| Some(line.split_once(":memory:/")?.1));
        // In version 2, a cgroup with processes cannot have children with limits.
        let (parent, files) = match own_v1 {
            Some(own) => (
                Path::new("/sys/fs/cgroup/memory").join(own),
                ["memory.limit_in_bytes", "memory.kmem.tcp.limit_in_bytes"].as_slice(),
            ),
            None => ("/sys/fs/cgroup".into(), ["memory.max"].as_slice()),
        };

        let limit = MemoryLimit {
            group: parent.join(format!("scalws-bench-{}", rand::random::<u32>())),
            is_v2: own_v1.is_none(),
        };
        fs::create_dir(&limit.group).context("failed to create a cgroup; run this benchmark as root")?;
        for file in files {
            fs::write(limit.group.join(file), bytes.to_string()).with_context(|| format!("failed to set {file}"))?;
        }
        Ok(limit)
    }

    /// Returns the shell command that moves its shell into the cgroup.
    pub(super) fn enter_command(&self) -> String {
        format!("echo $$ > '{}/cgroup.procs' || exit", self.group.display())
    }

    /// Returns the bytes that the kernel cannot reclaim: anonymous memory, kernel objects and socket buffers.
    ///
    /// Version 1 has a separate limit for socket buffers, so only this sum shows that the limit is exceeded.
    pub(super) fn used(&self) -> Result<u64> {
        if self.is_v2 {
            return ["anon ", "kernel ", "sock "].iter().map(|field| self.read("memory.stat", field)).sum();
        }
        let kernel = self.read("memory.kmem.usage_in_bytes", "")?;
        let sockets = self.read("memory.kmem.tcp.usage_in_bytes", "")?;
        Ok(self.read("memory.stat", "rss ")? + kernel + sockets)
    }

    pub(super) fn has_killed(&self) -> Result<bool> {
        Ok(self.read(if self.is_v2 { "memory.events" } else { "memory.oom_control" }, "oom_kill ")? > 0)
    }

    fn read(&self, file: &str, field: &str) -> Result<u64> {
        let text = fs::read_to_string(self.group.join(file))?;
        let value = text.lines().find_map(|line| line.strip_prefix(field));
        Ok(value.with_context(|| format!("{file} has no field {field}"))?.parse()?)
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        let _in_use = fs::remove_dir(&self.group);
    }
}
