//! Under each fault, the reported push lag lies within the bounds that a client measures.

mod fixture;
mod measurement;

use anyhow::Result;
use e2e::process::send;
use e2e::replicas::relay::RelayMode;
use rustix::process::Signal;

use fixture::Fixture;
use measurement::Change;

fn signal_leader(fixture: &Fixture, signal: Signal) -> Result<()> {
    send(fixture.controllers[0].child.0.id().cast_signed(), signal)
}

fn wait_for_disconnect(fixture: &Fixture) -> Result<()> {
    fixture.until("the agent is disconnected", || Ok(fixture.metric("disconnects_total", "")? > 0.0))
}

/// Waits until the change has missed the objective.
fn wait_until_overdue(fixture: &Fixture) -> Result<()> {
    let is_overdue = |lane| anyhow::Ok(fixture.metric("oldest_unacknowledged_seconds", lane)? > 1.0);
    fixture.until("both changes are overdue", || Ok(is_overdue("configuration")? && is_overdue("members")?))
}

fn reopen_and_check(fixture: &Fixture, change: &Change) -> Result<()> {
    wait_until_overdue(fixture)?;
    change.check_after(fixture, || {
        fixture.set_relays(RelayMode::Open);
        Ok(())
    })
}

#[test]
fn lag_includes_a_stall_beyond_the_heartbeat_timeout() -> Result<()> {
    let fixture = Fixture::start(1)?;
    let agent = fixture.proxy()?.process("scalws-agent")?;
    send(agent.pid, Signal::STOP)?;
    let change = Change::make(&fixture)?;
    wait_for_disconnect(&fixture)?;
    change.check_after(&fixture, || send(agent.pid, Signal::CONT))
}

#[test]
fn lag_includes_a_cut_connection() -> Result<()> {
    let fixture = Fixture::start(1)?;
    fixture.set_relays(RelayMode::Cut);
    wait_for_disconnect(&fixture)?;
    reopen_and_check(&fixture, &Change::make(&fixture)?)
}

#[test]
fn lag_includes_the_failover_from_a_killed_leader() -> Result<()> {
    let mut fixture = Fixture::start(2)?;
    drop(fixture.controllers.remove(0).child);
    Change::make(&fixture)?.check(&fixture)
}

mod nightly {
    use std::process::{Command, Stdio};

    use e2e::process::ChildGuard;

    use super::*;

    #[test]
    fn lag_includes_a_short_stall() -> Result<()> {
        let fixture = Fixture::start(1)?;
        let agent = fixture.proxy()?.process("scalws-agent")?;
        send(agent.pid, Signal::STOP)?;
        Change::make(&fixture)?.check_after(&fixture, || send(agent.pid, Signal::CONT))
    }

    #[test]
    fn lag_includes_the_restart_of_an_agent() -> Result<()> {
        let fixture = Fixture::start(1)?;
        let agent = fixture.proxy()?.process("scalws-agent")?;
        send(agent.pid, Signal::KILL)?;
        wait_for_disconnect(&fixture)?;
        let change = Change::make(&fixture)?;
        wait_until_overdue(&fixture)?;

        let mut restarted = None;
        change.check_after(&fixture, || {
            let mut command = Command::new(&agent.command[0]);
            restarted = Some(ChildGuard::spawn(command.args(&agent.command[1..]).stderr(Stdio::null()))?);
            Ok(())
        })
    }

    #[test]
    fn lag_includes_a_frozen_proxy() -> Result<()> {
        let fixture = Fixture::start(1)?;
        let worker = fixture.proxy()?.worker()?;
        send(worker.pid, Signal::STOP)?;
        let change = Change::make(&fixture)?;
        wait_until_overdue(&fixture)?;
        change.check_after(&fixture, || send(worker.pid, Signal::CONT))
    }

    #[test]
    fn lag_includes_a_crashed_proxy() -> Result<()> {
        let fixture = Fixture::start(1)?;
        let worker = fixture.proxy()?.worker()?;
        let supervisor = fixture.proxy()?.process("scalwsd")?;
        send(supervisor.pid, Signal::STOP)?;
        send(worker.pid, Signal::KILL)?;
        let change = Change::make(&fixture)?;
        wait_until_overdue(&fixture)?;
        change.check_after(&fixture, || send(supervisor.pid, Signal::CONT))
    }

    #[test]
    fn lag_includes_the_failover_from_a_frozen_leader() -> Result<()> {
        let fixture = Fixture::start(2)?;
        signal_leader(&fixture, Signal::STOP)?;
        Change::make(&fixture)?.check(&fixture)
    }

    #[test]
    fn lag_counts_from_before_a_failover() -> Result<()> {
        for signal in [Signal::KILL, Signal::STOP, Signal::TERM] {
            let fixture = Fixture::start(2)?;
            fixture.set_relays(RelayMode::Cut);
            let change = Change::make(&fixture)?;
            signal_leader(&fixture, signal)?;
            reopen_and_check(&fixture, &change)?;
        }
        Ok(())
    }

    #[test]
    fn lag_counts_from_before_the_agent_has_found_the_new_leader() -> Result<()> {
        for signal in [Signal::KILL, Signal::STOP, Signal::TERM] {
            let fixture = Fixture::start(2)?;
            fixture.set_relays(RelayMode::Cut);
            signal_leader(&fixture, signal)?;
            fixture.until("the follower leads", || Ok(fixture.metric("leader", "")? == 1.0))?;
            reopen_and_check(&fixture, &Change::make(&fixture)?)?;
        }
        Ok(())
    }
}
