//! Limits the CPU time of a process with a cgroup, as the CPU limit of a container does.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The kernel's default period.
const PERIOD_US: f64 = 100_000.0;

/// Dropping it moves the process to the root cgroup.
pub(super) struct CpuLimit {
    group: PathBuf,
    pid: u32,
}

impl CpuLimit {
    pub(super) fn new(pid: u32, cores: f64) -> Result<CpuLimit> {
        let is_v2 = Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
        let (root, quota) =
            if is_v2 { ("/sys/fs/cgroup", "cpu.max") } else { ("/sys/fs/cgroup/cpu", "cpu.cfs_quota_us") };
        let limit = CpuLimit { group: Path::new(root).join(format!("scalws-bench-{pid}")), pid };
        fs::create_dir(&limit.group).context("failed to create a cgroup")?;
        fs::write(limit.group.join(quota), format!("{:.0}", cores * PERIOD_US)).context("failed to set a CPU limit")?;
        fs::write(limit.group.join("cgroup.procs"), pid.to_string())?;
        Ok(limit)
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        // The process may have been killed.
        let _ = fs::write(self.group.with_file_name("cgroup.procs"), self.pid.to_string());
        let _ = fs::remove_dir(&self.group);
    }
}
