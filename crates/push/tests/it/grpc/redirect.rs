//! Tests the redirect that replaces a follower's TLS handshake.

use push::grpc::client::ClientError;

use super::*;

fn following() -> Role {
    Role::NotLeader { leader_address: Some("10.0.0.1".to_owned()), retry_ms: 70 }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_follower_that_knows_the_leader_redirects_without_a_handshake() {
    let controller = Controller::start(&[]).await;
    let address = controller.push.to_string();
    // A handshake fails as soon as this agent gets the controller's certificate.
    let distrustful = Credentials { ca_bundle: generate().0.bundle().to_vec(), ..controller.good("uid-1") };

    controller.handler.role.send_replace(following());
    let error = within("the redirect", client::connect(&address, &distrustful)).await.unwrap_err();
    let ClientError::NotLeader { leader_address, retry_ms, .. } = error else { panic!("{error}") };
    assert_eq!((&*leader_address, retry_ms), ("10.0.0.1", 70));

    for role in [Role::Leading, Role::Standby, Role::Unsure] {
        controller.handler.role.send_replace(role.clone());
        let error = within("the handshake", client::connect(&address, &distrustful)).await.unwrap_err();
        assert!(matches!(error, ClientError::Untrusted { .. }), "{role:?}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_completes_the_handshake_of_an_agent_that_cannot_read_the_redirect() {
    let controller = Controller::start(&[]).await;
    controller.handler.role.send_replace(following());

    let connection = idle_connection(&controller, &controller.good("uid-1")).await;
    assert_eq!(connection.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
}
