//! This module drives headless Chromium with NUL-terminated DevTools messages over a pipe.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rustix::process::{Pid, Signal, geteuid, kill_process_group};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::until;

const LIMIT: Duration = Duration::from_secs(90);
/// It reads descriptor 3 and writes 4. No name resolves, so nothing leaves the machine.
const START: &str = "exec chromium --headless --remote-debugging-pipe --disable-gpu --no-first-run --disable-sync \
    --disable-background-networking --disable-component-update --disable-dev-shm-usage --no-proxy-server \
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1' \"$@\" about:blank 3<&0 4>&1 </dev/null >&2";

/// A browser with one tab, killed on drop.
pub(crate) struct Browser {
    child: Child,
    messages: Receiver<Vec<u8>>,
    session: Option<Value>,
    calls: u64,
    /// Exceptions that no script caught, and violations of the content security policy.
    pub(crate) faults: Vec<Value>,
    profile: TempDir,
}

impl Browser {
    pub(crate) fn open(url: &str) -> Result<Browser> {
        Browser::with_flags(&[], url)
    }

    /// Starts Chromium with further flags, which replace those of the same name.
    pub(crate) fn with_flags(flags: &[&str], url: &str) -> Result<Browser> {
        let profile = tempfile::tempdir()?;
        let mut command = Command::new("sh");
        command.args(["-c", START, "sh", &format!("--user-data-dir={}", profile.path().display())]);
        command.args(flags).args(geteuid().is_root().then_some("--no-sandbox")).process_group(0);
        command.env("HOME", profile.path()).env("TMPDIR", profile.path());
        let log = std::fs::File::create(profile.path().join("log"))?;
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).spawn()?;
        let output = BufReader::new(child.stdout.take().context("no pipe")?);
        let (heard, messages) = mpsc::sync_channel(1024);
        std::thread::spawn(move || output.split(0).map_while(Result::ok).try_for_each(|message| heard.send(message)));
        let mut browser = Browser { child, messages, session: None, calls: 0, faults: Vec::new(), profile };
        let tab = browser.call("Target.createTarget", json!({ "url": "about:blank" }))?;
        let attached =
            browser.call("Target.attachToTarget", json!({ "targetId": tab["targetId"], "flatten": true }))?;
        browser.session = Some(attached["sessionId"].clone());
        browser.call("Runtime.enable", json!({}))?;
        browser.call("Log.enable", json!({}))?;
        browser.call("Emulation.setFocusEmulationEnabled", json!({ "enabled": true }))?;
        browser.call("Page.navigate", json!({ "url": url }))?;
        Ok(browser)
    }

    pub(crate) fn call(&mut self, method: &str, parameters: Value) -> Result<Value> {
        self.calls += 1;
        let mut call = json!({ "id": self.calls, "method": method, "params": parameters });
        if let Some(session) = &self.session {
            call["sessionId"] = session.clone();
        }
        self.child.stdin.as_mut().context("no pipe")?.write_all(format!("{call}\0").as_bytes())?;
        let silent =
            || format!("no response to {method}: {:?}", std::fs::read_to_string(self.profile.path().join("log")));
        loop {
            let mut message: Value = serde_json::from_slice(&self.messages.recv_timeout(LIMIT).with_context(silent)?)?;
            if message["id"] == self.calls {
                ensure!(message["error"].is_null(), "{call}: {message}");
                return Ok(message["result"].take());
            }
            if message["method"] == "Runtime.exceptionThrown" || message["params"]["entry"]["source"] == "security" {
                self.faults.push(message);
            }
        }
    }

    /// The value of a JavaScript expression in the page.
    pub(crate) fn value(&mut self, expression: &str) -> Result<Value> {
        let asked = json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let mut response = self.call("Runtime.evaluate", asked)?;
        ensure!(response["exceptionDetails"].is_null(), "{expression}: {response}");
        Ok(response["result"]["value"].take())
    }

    /// Waits until the selected element shows `text`, and returns how long that took.
    pub(crate) fn shows(&mut self, selector: &str, text: &str) -> Result<Duration> {
        let began = Instant::now();
        let holds = format!("document.querySelector({selector:?})?.innerText.includes({text:?})");
        let shown = until(LIMIT, &holds, || Ok(self.value(&holds)? == true));
        shown.with_context(|| format!("{:?} {:?}", self.value("document.body.innerText"), self.faults))?;
        Ok(began.elapsed())
    }

    /// Presses `Tab` or `Enter`.
    pub(crate) fn press(&mut self, key: &str) -> Result<()> {
        let (code, text) = if key == "Enter" { (13, "\r") } else { (9, "") };
        for kind in ["keyDown", "keyUp"] {
            let event = json!({ "type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text });
            self.call("Input.dispatchKeyEvent", event)?;
        }
        Ok(())
    }

    /// Presses `Tab` until an element of this selector has the focus.
    pub(crate) fn tab_to(&mut self, selector: &str) -> Result<()> {
        until(LIMIT, &format!("the keyboard reaches {selector}"), || {
            self.press("Tab")?;
            self.is_at(selector)
        })
    }

    pub(crate) fn is_at(&mut self, selector: &str) -> Result<bool> {
        Ok(self.value(&format!("document.activeElement.matches({selector:?})"))? == true)
    }

    /// Returns the accessibility tree's nodes as `role: name`.
    pub(crate) fn accessible(&mut self) -> Result<Vec<String>> {
        let tree = self.call("Accessibility.getFullAXTree", json!({}))?;
        let nodes = tree["nodes"].as_array().context("no nodes")?.iter().filter(|node| node["ignored"] == false);
        Ok(nodes
            .map(|node| ["role", "name"].map(|key| node[key]["value"].as_str().unwrap_or_default()).join(": "))
            .collect())
    }

    /// Takes a width in CSS pixels, and the scheme `light` or `dark`.
    pub(crate) fn emulate(&mut self, width: u32, scheme: &str) -> Result<()> {
        let screen = json!({ "width": width, "height": 780, "deviceScaleFactor": 1, "mobile": width < 600 });
        self.call("Emulation.setDeviceMetricsOverride", screen)?;
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.call("Emulation.setEmulatedMedia", media).map(drop)
    }

    pub(crate) fn screenshot(&mut self, to: &Path) -> Result<()> {
        let shot = self.call("Page.captureScreenshot", json!({ "captureBeyondViewport": true }))?;
        Ok(std::fs::write(to, BASE64_STANDARD.decode(shot["data"].as_str().context("no picture")?)?)?)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
    }
}
