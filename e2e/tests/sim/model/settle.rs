//! This module checks that a state converges once faults stop.

use super::state::{Action, CONTROLLERS, Mutation, State};

/// Longer than the Lease, plus a round for each pending operation.
const TICKS: u8 = 10;

/// Whether in the end one leads, and all agents have the newest of every object.
pub fn settles(state: &State, mutation: Mutation) -> bool {
    let mut state = state.clone();
    for _ in 0..TICKS {
        for who in 0..CONTROLLERS {
            if state.controllers[who].late.is_some() {
                state.apply(Action::ServeLate(who), mutation);
            }
            while state.controllers[who].is_busy(state.now) {
                state.apply(Action::Round(who), mutation);
            }
        }
        while !state.in_flight.is_empty() {
            state.apply(Action::Arrive(0), mutation);
        }
        (0..CONTROLLERS).for_each(|who| serve(&mut state, who, mutation));
        state.apply(Action::Pass, mutation);
    }
    state.now -= 1;
    let leaders = state.controllers.iter().filter(|one| one.leads(state.now)).count();
    let newest = |content| content == state.objects;
    leaders == 1 && state.agents.iter().all(|agent| agent.applied.is_some_and(|push| newest(push.content)))
}

fn serve(state: &mut State, who: usize, mutation: Mutation) {
    if state.controllers[who].term.is_none() {
        return;
    }
    for object in 0..state.objects.len() {
        while state.controllers[who].view[object] < state.objects[object] {
            state.apply(Action::Watch(who, object), mutation);
        }
    }
    for agent in 0..state.agents.len() {
        let Some(push) = state.controllers[who].newest() else { return };
        if state.agents[agent].reports(push).is_some() {
            state.apply(Action::Report(who, agent), mutation);
        } else if state.agents[agent].applied != Some(push) {
            state.apply(Action::Push(who, agent), mutation);
        }
    }
}
