//! These tests have tight deadlines, so the runner starts no other test next to them.

mod agent_crash;
mod certificate_rotation;
mod endpoint_churn;
mod misbehaving_agents;
mod proxy_crash;
