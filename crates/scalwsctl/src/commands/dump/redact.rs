//! Takes out of Kubernetes objects and logs the places where people and webhooks put credentials.

use serde_json::Value;

/// The containers of the chart. Of others neither settings nor logs are known to be free of secrets.
pub(super) const CONTAINERS: [&str; 3] = ["controller", "agent", "scalwsd"];
const LEFT_OUT: &str = "(left out)";

/// Redacts an object, or a list of them.
pub(super) fn redact(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(redact),
        Value::Object(fields) => {
            fields.remove("managedFields");
            // A container, or its status.
            let is_ours = fields.get("name").is_some_and(|name| CONTAINERS.iter().any(|ours| name == ours));
            if fields.contains_key("image") && !is_ours {
                fields.retain(|key, _| ["name", "image", "resources", "ready", "restartCount"].contains(&key.as_str()));
            }
            for (key, field) in fields {
                match key.as_str() {
                    // `value` is that of a variable or of a probe's header; the last two are settings of volumes.
                    "annotations" | "value" | "exec" | "volumeAttributes" | "options" => *field = LEFT_OUT.into(),
                    // No flag of ours takes a secret, but a URL may carry one.
                    "args" | "command" => (field.as_array_mut().into_iter().flatten())
                        .filter(|argument| argument.as_str().is_some_and(|text| text.contains("://")))
                        .for_each(|argument| *argument = LEFT_OUT.into()),
                    _ => redact(field),
                }
            }
        }
        _ => {}
    }
}

/// A container's log without the lines of the access log, in either form: queries hold tokens.
pub(super) fn without_requests(log: &str) -> String {
    let begins_with_address =
        |line: &str| line.split(' ').next().is_some_and(|word| word.parse::<std::net::IpAddr>().is_ok());
    log.split_inclusive('\n').filter(|line| !line.contains(r#"{"time":"#) && !begins_with_address(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_taken_out_of_a_log_and_events_and_panics_stay() {
        let kept = "{\"timestamp\":\"t\"}\nthread 'main' panicked\n";
        let log = format!("{{\"time\":\"t\",\"target\":\"/?CANARY\"}}\n{kept}::1 - - [t] \"GET /?CANARY");
        assert_eq!(without_requests(&log), kept);
    }

    #[test]
    fn credentials_go_and_what_explains_a_pod_stays() {
        let mut pods = serde_json::json!([{
            "metadata": { "annotations": { "a": "CANARY" } },
            "spec": { "containers": [
                { "name": "controller", "image": "ours:1", "args": ["--log=json", "--to=https://u:CANARY@host"],
                  "env": [{ "name": "TOKEN", "value": "CANARY" }] },
                { "name": "sidecar", "image": "theirs:1", "args": ["--password", "CANARY"] },
            ] },
            "status": { "containerStatuses": [
                { "name": "sidecar", "image": "theirs:1", "lastState": { "terminated": { "message": "CANARY" } } },
            ] },
        }]);
        redact(&mut pods);
        let text = pods.to_string();
        assert!(!text.contains("CANARY"), "{text}");
        assert!(["--log=json", "TOKEN", "theirs:1"].iter().all(|kept| text.contains(kept)), "{text}");
    }
}
