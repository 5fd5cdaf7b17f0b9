//! A message that the previous release would misread needs a new protocol version, which `Hello` and `Welcome`
//! negotiate. Only a new field outside a `oneof` needs none, because the previous release skips it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use prost::Message;
use proto::v1::{AgentMessage, agent_message};
use serde_json::Value;

/// What a field number means.
#[derive(PartialEq)]
struct Field {
    kind: (i32, String),
    label: i32,
    is_variant: bool,
}

/// Returns the fields of a `push.proto`, by message and number.
fn fields(directory: &Path) -> Result<BTreeMap<(String, i32), Field>> {
    let files = protox::compile(["push.proto"], [directory])?.file;
    let mut fields = BTreeMap::new();
    for file in &files {
        ensure!(file.enum_type.is_empty(), "this check does not compare enums");
        for message in &file.message_type {
            ensure!(message.nested_type.is_empty() && message.enum_type.is_empty(), "nor nested types");
            for field in &message.field {
                let kind = (field.r#type().into(), field.type_name().to_owned());
                let is_variant = field.oneof_index.is_some() && !field.proto3_optional();
                let meaning = Field { kind, label: field.label().into(), is_variant };
                fields.insert((message.name().to_owned(), field.number()), meaning);
            }
        }
    }
    Ok(fields)
}

/// The changes between two definitions that an old peer cannot skip, each as `Message.NUMBER`.
#[derive(Debug, Default)]
struct Changes {
    /// An old peer still sends these, so no protocol version allows them.
    removed_or_changed: Vec<String>,
    /// An old peer closes the stream if it receives one of these.
    new_variants: Vec<String>,
}

fn changes(old: &Path, new: &Path) -> Result<Changes> {
    let (old, new) = (fields(old)?, fields(new)?);
    let mut changes = Changes::default();
    for (key @ (message, number), field) in &old {
        if new.get(key) != Some(field) {
            changes.removed_or_changed.push(format!("{message}.{number}"));
        }
    }
    for (key @ (message, number), field) in &new {
        if field.is_variant && !old.contains_key(key) {
            changes.new_variants.push(format!("{message}.{number}"));
        }
    }
    Ok(changes)
}

/// Returns the highest protocol version that the agent of a release offered in its recorded conversation.
fn highest_protocol(release: &Path) -> Result<u32> {
    let conversation = std::fs::read_to_string(release.join("conversation.jsonl"))?;
    let mut lines = conversation.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let hex = lines.find_map(|line| Some(line["agent"].as_str()?.to_owned())).context("the agent sent nothing")?;
    let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16));
    let first = AgentMessage::decode(&*bytes.collect::<Result<Vec<u8>, _>>()?)?;
    let Some(agent_message::Message::Hello(hello)) = first.message else { anyhow::bail!("no Hello") };
    Ok(hello.protocol_max)
}

#[test]
fn a_message_that_the_previous_release_cannot_read_has_a_new_protocol_version() -> Result<()> {
    let release = testkit::previous_release();
    let current = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/proto/scalws/push/v1");
    let Changes { removed_or_changed, new_variants } = changes(&release, &current)?;
    let theirs = highest_protocol(&release)?;
    let (lowest, highest) = push::limits::PROTOCOL;

    ensure!((lowest..=highest).contains(&theirs), "the previous release needs protocol {theirs}");
    ensure!(removed_or_changed.is_empty(), "the previous release still uses the fields {removed_or_changed:?}");
    ensure!(
        new_variants.is_empty() || highest > theirs,
        "raise limits::PROTOCOL, and send {new_variants:?} only on streams that have negotiated the new version"
    );
    Ok(())
}

#[test]
fn the_check_finds_the_messages_that_changed_after_the_first_release() -> Result<()> {
    let changes = changes(&testkit::release("0.1.0"), &testkit::release("0.2.0"))?;
    ensure!(changes.removed_or_changed.contains(&"ControllerMessage.13".to_owned()), "{changes:?}");
    ensure!(!changes.new_variants.is_empty(), "{changes:?}");
    Ok(())
}
