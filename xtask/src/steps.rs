//! Runs a list of checks and prints the slowest tests and the result and duration of each check.

use std::time::Instant;

use anyhow::{Result, ensure};

use crate::slowest_tests;

/// A named check.
pub(crate) type Step<'a> = (&'a str, &'a dyn Fn() -> Result<()>);

/// Runs the steps in order, continuing after a failure unless `fail_fast` is set.
pub(crate) fn run(steps: &[Step], fail_fast: bool) -> Result<()> {
    let start = Instant::now();
    let mut table = String::new();
    let mut failed = Vec::new();
    for (name, step) in steps {
        eprintln!("\n==== {name}");
        let start = Instant::now();
        let result = step().inspect_err(|_| failed.push(*name));
        let result = result.map_or_else(|error| format!("FAILED: {error:#}"), |()| "ok".to_owned());
        table += &format!("  {name:<11} {:>5} s  {result}\n", start.elapsed().as_secs());
        if fail_fast && !failed.is_empty() {
            break;
        }
    }
    eprint!("{}", slowest_tests::summary());
    eprintln!("\n{table}  total       {:>5} s", start.elapsed().as_secs());
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::{Step, run};

    #[test]
    fn every_failure_is_reported_unless_failing_fast() {
        let steps: [Step; 3] = [("a", &|| bail!("no")), ("b", &|| bail!("no")), ("c", &|| Ok(()))];
        assert_eq!(run(&steps, false).unwrap_err().to_string(), "failed: a, b");
        assert_eq!(run(&steps, true).unwrap_err().to_string(), "failed: a");
        assert!(run(&steps[2..], false).is_ok());
    }
}
