//! This test hook makes a resource fail, crash or hang while it loads.

use config::{Action, FragmentBody, Share};

/// The response header whose value is the trigger: `refuse`, `abort`, `panic` or `hang`.
pub const TRIGGER: &str = "x-scalws-test-poison";
/// A Service name prefix followed by the trigger, for manifests that cannot set a header.
pub const SERVICE: &str = "scalws-test-";

/// Aborts, panics or hangs if `body` contains the matching trigger. If `SCALWS_TEST_POISON_SWITCH` is set, triggers
/// take effect only while that file exists.
///
/// # Errors
/// Fails for the trigger `refuse`.
pub fn trigger(body: &FragmentBody) -> Result<(), String> {
    if std::env::var_os("SCALWS_TEST_POISON_SWITCH").is_some_and(|path| !std::path::Path::new(&path).exists()) {
        return Ok(());
    }
    for action in &body.actions {
        let set = action.response_headers.set.iter();
        let headers = set.filter(|(name, _)| &**name == TRIGGER).map(|(_, value)| &**value);
        let shares = match &action.action {
            Action::Forward(forward) => forward.shares.as_slice(),
            Action::Stream(shares) => shares.as_slice(),
            Action::Redirect(_) | Action::RedirectTo { .. } | Action::Respond(_) => &[],
        };
        let services = shares.iter().filter_map(|share| match share {
            Share::Pool { name, .. } => name.service.strip_prefix(SERVICE),
            Share::Status { .. } => None,
        });
        for word in headers.chain(services) {
            match word {
                "refuse" => return Err("rejected by its test trigger".to_owned()),
                "abort" => std::process::abort(),
                "panic" => panic!("panic caused by a test trigger"),
                "hang" => loop {
                    std::thread::park();
                },
                _ => {}
            }
        }
    }
    Ok(())
}

/// Returns the watchdog timeout set by `SCALWS_TEST_LOAD_LIMIT_MS`.
pub fn load_limit() -> Option<std::time::Duration> {
    let limit = std::env::var("SCALWS_TEST_LOAD_LIMIT_MS").ok()?;
    limit.parse().ok().map(std::time::Duration::from_millis)
}
