//! A fake agent lets a test inspect push messages and delay its acknowledgements.

use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use e2e::replicas::controller::{ENROLL, PUSH, advertised_ip};
use e2e::replicas::environment::Environment;
use proto::v1::agent_message::Message as Up;
use proto::v1::controller_message::Message as Down;
use proto::v1::{AgentMessage, Applied, HeartbeatReply, Hello, MembersAck};
use push::grpc::client::{self, Credentials, Link};
use tokio::sync::Mutex;

pub(crate) async fn send_message(link: &Link, message: Up) -> Result<()> {
    Ok(link.send.send(AgentMessage { message: Some(message), ..Default::default() }).await?)
}

fn no_members() -> Bytes {
    Bytes::copy_from_slice(&proxy_api::MemberTree::default().root().0)
}

/// Enrolls as `agent-NUMBER`.
pub(crate) async fn enroll(environment: &Environment, number: usize) -> Result<Credentials> {
    let ca_bundle = pki::bundle_from_pem(&std::fs::read_to_string(&environment.ca_file)?)?;
    let token = std::fs::read_to_string(&environment.tokens[number])?;
    Ok(client::enroll(&format!("{}:{ENROLL}", advertised_ip(1)), &ca_bundle, token.into()).await?)
}

/// Connects and sends a Hello with the state in `runs`.
pub(crate) async fn connect(credentials: &Credentials, runs: Hello) -> Result<Link> {
    let link = client::connect(&format!("{}:{PUSH}", advertised_ip(1)), credentials).await?;
    let hello = Hello { protocol_min: 2, protocol_max: 2, schema_version: 1, member_root: no_members(), ..runs };
    send_message(&link, Up::Hello(hello)).await?;
    Ok(link)
}

/// Acknowledges everything and records each trace context. Holding the lock delays the responses.
pub(crate) async fn acknowledge(mut link: Link, contexts: Arc<Mutex<Vec<String>>>) -> Result<()> {
    let mut root = Bytes::copy_from_slice(&proxy_api::Tree::default().root().0);
    while let Some(message) = link.receive.message().await? {
        contexts.lock().await.extend(Some(message.traceparent).filter(|context| !context.is_empty()));
        let response = match message.message {
            Some(Down::Begin(begin)) => {
                root = begin.root;
                Up::Applied(Applied { version: begin.version, root: root.clone(), ..Applied::default() })
            }
            Some(Down::MembersBatch(mut batch)) => {
                let decode =
                    || <proto::v1::Members as prost::Message>::decode_length_delimited(&mut batch.updates).ok();
                let updates = std::iter::from_fn(decode).count() as u64;
                Up::MembersAck(MembersAck { seq: batch.seq + updates - 1 })
            }
            Some(Down::Heartbeat(_)) => Up::HeartbeatReply(HeartbeatReply {
                root: root.clone(),
                member_root: no_members(),
                ..Default::default()
            }),
            _ => continue,
        };
        send_message(&link, response).await?;
    }
    Ok(())
}
