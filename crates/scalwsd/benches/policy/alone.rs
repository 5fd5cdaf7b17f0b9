//! Measures routing and policies without sockets, across many hosts and client addresses.

use std::hint::black_box;
use std::ops::Range;
use std::time::Duration;

use config::ListenerName;
use http::Response;
use router::Hop;
use scalwsd::policy::{PolicyEvaluation, PolicyInput};
use scalwsd::protocol::body::UnreadBody;
use scalwsd::protocol::headers::{ForwardingOptions, RequestSource};
use scalwsd::protocol::validate::Authority;

use crate::cases::{Case, address};
use crate::thread_cpu;

/// Returns the CPU time to route and admit these requests and decorate their responses.
pub(crate) async fn cpu(case: &Case, numbers: Range<usize>) -> Duration {
    let (snapshot, port, options) =
        (case.fixture.worker.proxy.snapshot.load_full(), case.fixture.http, ForwardingOptions::default());
    let (head, mut response) = (case.request(0).into_parts().0, Response::new(()));
    let arrivals: Vec<_> =
        numbers.map(|n| (address(n).into(), Authority { written: case.host(n), host: case.host(n) })).collect();
    let charge = case.fixture.worker.proxy.budget.pin(scalwsd::budget::Cost::default());
    let began = thread_cpu();
    for (address, authority) in &arrivals {
        let source = RequestSource::direct(Hop { address: *address, https: false, port }, authority, &options);
        let budget = Default::default();
        let info = source.request_info(&head, head.uri.path(), None, &budget);
        let host = snapshot.router.find_host(ListenerName::tcp(port), info.host).unwrap();
        let found = host.route(info.method, info.path, info.headers, head.uri.query(), &budget).unwrap().unwrap();
        let checks = scalwsd::snapshot::route::of(&found).unwrap().checks.bind(&snapshot.policies);
        let mut evaluation = PolicyEvaluation::new(&checks, info.headers);
        let admitted = evaluation
            .decide(
                &PolicyInput {
                    info,
                    source: &source,
                    host: &host,
                    policies: &snapshot.policies,
                    fragment: found.fragment.name(),
                    route: scalwsd::snapshot::route::id(&found, &checks),
                    responder: None,
                    has_http2_backend: false,
                    rewrites_path: false,
                    login_cookies: None,
                    logins: &scalwsd::snapshot::ListenerLogins {
                        snapshot: &snapshot,
                        listener: ListenerName::tcp(port),
                    },
                    charge: &charge,
                },
                &mut UnreadBody::default(),
                &mut Vec::new(),
            )
            .await;
        admitted.unwrap();
        evaluation.decorate(&mut response);
        black_box(&mut response).headers_mut().clear();
    }
    thread_cpu() - began
}
