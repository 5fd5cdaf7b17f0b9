//! `scalwsctl status` prints the controller's status document, raw or as tables.

use anyhow::Result;
use status::{Document, Overview};

use super::{agents, paused_message};
use crate::cli::{Format, StatusArguments};
use crate::client::{ClientError, Controller, Response, Target, in_namespace};
use crate::exit_code::SUCCESS;
use crate::output::{Paint, certificates, objects, print_error, print_out, sanitize, sanitize_json, show};

pub(super) async fn run(target: &Target, arguments: &StatusArguments) -> Result<u8> {
    let namespaces = &arguments.namespaces;
    let reply = fetch(&mut Controller::announced(target.clone()), target, namespaces.namespace.as_deref()).await?;
    if arguments.output == Format::Json && namespaces.namespace.is_none() {
        // Print the body unparsed to preserve fields from newer releases.
        print_out(&sanitize_json(reply.text().trim_end()));
        return Ok(SUCCESS);
    }
    let mut document: Document = reply.read()?;
    // During an upgrade, the leader may ignore the namespace.
    document.objects.retain(|object| namespaces.covers(object.reference.split_once('/').map_or("", |(_, name)| name)));
    document.backends.retain(|backend| namespaces.covers(&backend.service));
    show(arguments.output, &document, |wide, paint| render(&document, target, wide, paint))?;
    Ok(SUCCESS)
}

/// Fetches the status document. In a cluster, accepts only the leader's.
pub(super) async fn fetch(
    controller: &mut Controller,
    target: &Target,
    namespace: Option<&str>,
) -> Result<Response, ClientError> {
    let path = in_namespace("/v1/status", namespace);
    let request = async |controller: &mut Controller| {
        let reply = controller.get(&path).await?;
        // The document does not indicate whether it came from the leader.
        match target {
            Target::Cluster(_) => drop(controller.overview().await?),
            Target::Socket(_) if !controller.get("/v1/overview").await?.read::<Overview>()?.leading => {
                print_error("this controller replica is not the leader, so liveness is unknown");
            }
            _ => {}
        }
        Ok(reply)
    };
    controller.with_retries(request).await
}

fn render(document: &Document, target: &Target, wide: bool, paint: Paint) -> String {
    let mut out = String::new();
    for why in document.paused.iter().chain(&document.unconfirmed) {
        out += &format!("{} {}\n\n", paint.bad("PAUSED"), paused_message(why, target));
    }
    for fleet in &document.fleets {
        if let Some(rollout) = fleet.rollout.as_ref().filter(|rollout| rollout.state.is_progressing()) {
            out +=
                &format!("{} {}\n", paint.warn("ROLLOUT"), sanitize(&format!("{}: {}", fleet.name, rollout.message)));
        }
        out += &format!("{}\n", agents::render(fleet, wide, wide, paint));
    }
    out += &objects::render(&document.objects, wide, paint);
    let mut empty = document.backends.iter().filter(|backend| backend.endpoints.is_empty()).peekable();
    if empty.peek().is_some() {
        out += &format!("\n{}\n", paint.strong("WITHOUT A READY ENDPOINT (requests get 503)"));
    }
    out.extend(empty.map(|backend| format!("  {}\n", sanitize(&backend.service))));
    out + &certificates::render(&document.objects, wide, paint)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(json: &str) -> String {
        render(&serde_json::from_str(json).unwrap(), &Target::Up("s".into()), false, Paint::plain())
    }

    #[test]
    fn unhealthy_entries_come_first_with_a_reason() {
        let text = text(
            r#"{"fleets":[{"name":"scalws/default","generation":7,"agents":[
                  {"name":"proxy-0","state":"current","applied":7,"lag_us":1500},
                  {"name":"proxy-1","state":"lagging","why":"slow","applied":6,"behind_us":3000000,
                   "refused":[{"resource":"fragment/x","code":"invalid","message":"bad regex","objects":["Ingress/a/x"]}]}]}],
                "objects":[
                  {"ref":"Ingress/a/ok","conditions":[],"events":[],"liveness":{"live":2,"of":2}},
                  {"ref":"Ingress/a/slow","liveness":{"live":1,"of":2,"lagging":["proxy-1"]}},
                  {"ref":"Ingress/a/alien","served":"not ours"},
                  {"ref":"Ingress/b/bad","events":[{"type":"Warning","reason":"Rejected","message":"spec.rules[0]: no\nhost"}]}],
                "backends":[{"service":"a/web:80","endpoints":[]},{"service":"a/api:80","endpoints":["10.0.0.1:80"]}],
                "epoch":3}"#,
        );
        let wanted = "\
FLEET scalws/default, generation 7: 1 lagging, 1 current
AGENT    STATE    APPLIED  LAG    BEHIND  WHY
proxy-1  lagging  6               3.0s    slow
proxy-0  current  7        1.5ms
proxy-1 cannot use fragment/x of Ingress/a/x: bad regex (invalid)

OBJECT           RESULT    LIVE  REASON
Ingress/b/bad    refused         Rejected: spec.rules[0]: no\u{fffd}host
Ingress/a/slow   accepted  1/2   Lagging: not live on proxy-1
Ingress/a/ok     accepted  2/2
Ingress/a/alien  not ours        NotOurs: its class does not belong to this controller

WITHOUT A READY ENDPOINT (requests get 503)
  a/web:80
";
        assert_eq!(text, wanted);
    }

    #[test]
    fn paused_updates_come_first_with_the_confirm_command() {
        let text = text(r#"{"paused":"the directory is missing"}"#);
        assert!(
            text.starts_with("PAUSED the directory is missing; to approve the deletion: scalwsctl confirm --state s\n")
        );
    }
}
