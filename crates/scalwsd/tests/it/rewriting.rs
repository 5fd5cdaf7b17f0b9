//! Tests request templates and response header rewrites.

use config::{ForwardAction, Piece, Replace, Template};

use crate::backend::{Backend, responding};
use crate::client::{connect, get, send};
use crate::fixture::Fixture;

#[tokio::test]
async fn query_host_and_headers_are_filled_from_the_request() {
    let (mut fixture, backend) = (Fixture::new().await, Backend::start("one").await);
    let filled = |forward: &mut ForwardAction| {
        let given = Template(vec![Piece::Header("x-given".into())]);
        forward.options.computed_headers = vec![("host".into(), given.clone()), ("x-made".into(), given)];
        forward.options.query =
            Some(Template(vec![Piece::Text("v=1".into()), Piece::IfQuery("&".into()), Piece::Query]));
    };
    fixture.serve("a.example", &[&backend.address], filled).await;
    let mut stream = connect(fixture.http).await;
    let request = |given| format!("GET /p?q HTTP/1.1\r\nHost: a.example\r\nX-Made: forged\r\nX-Given: {given}\r\n\r\n");
    for (given, host, made) in [("b.example:81", "b.example:81", &["b.example:81"][..]), ("", "a.example", &[])] {
        let reply = send(&mut stream, &request(given)).await;
        assert_eq!(reply.echo()["target"], "/p?v=1&q");
        assert_eq!(reply.upstream_header("host"), [host]);
        assert_eq!(reply.upstream_header("x-made"), made);
    }
    assert_eq!(send(&mut stream, &request("user@b/c")).await.status, 400, "that is no host");
}

#[tokio::test]
async fn locations_and_the_scope_of_cookies_are_replaced() {
    let mut fixture = Fixture::new().await;
    let replace = |from: &str, to| Some(Replace { from: from.into(), to: Template(vec![to]) });
    let replaced = |forward: &mut ForwardAction| {
        forward.options.location = replace("http://inner/", Piece::Query);
        forward.options.cookie_domain = replace("inner", Piece::Host);
        forward.options.cookie_path = replace("/in/", Piece::Query);
    };
    fixture.serve("a.example", &[], replaced).await;
    for (to, name, value, expected) in [
        ("https://out/", "location", "http://inner/x?y", "https://out/x?y"),
        ("/out/", "location", "http://other/http://inner/", "http://other/http://inner/"),
        ("/", "location", "http://inner//evil.example", "/evil.example"),
        ("/out/", "refresh", "5; URL=http://inner/x", "5; URL=/out/x"),
        (
            "/out/",
            "set-cookie",
            "path=/in/; DOMAIN=.Inner; path=/in/x; Secure",
            "path=/in/; DOMAIN=.a.example; path=/out/x; Secure",
        ),
        ("/out/", "set-cookie", "a=b; Domain=inner.example; Path=/x/in/", "a=b; Domain=inner.example; Path=/x/in/"),
        ("/;Domain=evil", "set-cookie", "a=b; Path=/in/", "a=b; Path=/%3BDomain=evil"),
    ] {
        let response = format!("HTTP/1.1 204 No Content\r\nConnection: close\r\n{name}: {value}\r\n\r\n");
        fixture.members("a.example", &[&responding(response).await]);
        assert_eq!(get(fixture.http, "a.example", &format!("/?{to}")).await.header(name), Some(expected));
    }
}
