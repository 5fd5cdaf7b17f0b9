//! Redacts the parts of Kubernetes objects and logs that may contain credentials.

use serde_json::Value;

/// The chart's containers. The settings and logs of other containers may contain secrets.
pub(super) const CONTAINERS: [&str; 3] = ["controller", "agent", "scalwsd"];
/// Flags that identify an account at an ACME CA.
const ACCOUNT_FLAGS: [&str; 2] = ["--acme-contact=", "--acme-eab-key-id="];
const REDACTED: &str = "(redacted)";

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
                    // `value` covers environment variables and probe headers; the last two are volume settings.
                    "annotations" | "value" | "exec" | "volumeAttributes" | "options" => *field = REDACTED.into(),
                    "args" | "command" => (field.as_array_mut().into_iter().flatten())
                        .filter(|argument| argument.as_str().is_some_and(is_private))
                        .for_each(|argument| *argument = REDACTED.into()),
                    _ => redact(field),
                }
            }
        }
        _ => {}
    }
}

/// No ScalWS flag takes a secret, but a URL may contain one.
fn is_private(argument: &str) -> bool {
    argument.contains("://") || ACCOUNT_FLAGS.iter().any(|flag| argument.starts_with(flag))
}

/// Removes access log lines of either format, because query strings may contain tokens.
pub(super) fn strip_access_log(log: &str) -> String {
    let begins_with_address =
        |line: &str| line.split(' ').next().is_some_and(|word| word.parse::<std::net::IpAddr>().is_ok());
    log.split_inclusive('\n').filter(|line| !line.contains(r#"{"time":"#) && !begins_with_address(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_log_lines_are_removed_and_other_lines_kept() {
        let kept = "{\"timestamp\":\"t\"}\nthread 'main' panicked\n";
        let log = format!("{{\"time\":\"t\",\"target\":\"/?CANARY\"}}\n{kept}::1 - - [t] \"GET /?CANARY");
        assert_eq!(strip_access_log(&log), kept);
    }

    #[test]
    fn credentials_are_redacted_and_diagnostics_kept() {
        let mut pods = serde_json::json!([{
            "metadata": { "annotations": { "a": "CANARY" } },
            "spec": { "containers": [
                { "name": "controller", "image": "ours:1", "args": ["--log=json", "--to=https://u:CANARY@host"],
                  "command": ["--acme-contact=CANARY@example.com", "--acme-eab-key-id=CANARY"],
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
