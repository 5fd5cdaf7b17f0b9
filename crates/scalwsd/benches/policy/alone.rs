//! Lookup and policy without sockets, spread over all hosts and many addresses.

use std::hint::black_box;
use std::ops::Range;
use std::time::Duration;

use config::ListenerName;
use http::Response;
use router::Hop;
use scalwsd::policy::{Admission, Admitted, Applicant};
use scalwsd::protocol::headers::{ForwardingOptions, Origin};
use scalwsd::protocol::validate::Authority;

use crate::cases::{Case, address};
use crate::thread_cpu;

/// The CPU time to find host and route of these requests, admit them and decorate their answers.
pub(crate) async fn cpu(case: &Case, numbers: Range<usize>) -> Duration {
    let (snapshot, port, options) =
        (case.site.worker.proxy.snapshot.load_full(), case.site.http, ForwardingOptions::default());
    let (head, mut answer) = (case.request(0).into_parts().0, Response::new(()));
    let arrivals: Vec<_> =
        numbers.map(|n| (address(n).into(), Authority { written: case.host(n), host: case.host(n) })).collect();
    let began = thread_cpu();
    for (address, authority) in &arrivals {
        let origin = Origin::direct(Hop { address: *address, https: false, port }, authority, &options);
        let facts = origin.facts(&head, head.uri.path(), None);
        let host = snapshot.router.find_host(ListenerName::tcp(port), facts.host).unwrap();
        let found = host.route(facts.method, facts.path, facts.headers, head.uri.query()).unwrap().unwrap();
        let mut admission = Admission::new(&scalwsd::snapshot::route::of(&found).unwrap().policies, facts.headers);
        let admitted = admission.decide(&Applicant { facts, origin: &origin, host: &**host }, &mut Vec::new()).await;
        assert_eq!(admitted.unwrap(), Admitted::Request);
        admission.decorate(&mut answer);
        black_box(&mut answer).headers_mut().clear();
    }
    thread_cpu() - began
}
