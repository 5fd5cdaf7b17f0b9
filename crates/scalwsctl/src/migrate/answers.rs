//! Applies the owner's answers to what would fail the migration: the edits in `--values`, and `--accept`.

use serde_json::Value;
use translate::objects::remove_bad_settings;

use super::plan::Plan;
use super::report::Compatibility::{Differs, NeedsDecision, Refused, Same};
use super::report::{Remark, Report};

/// The start of the topic of an invalid setting in `--values`. It must be fixed, and cannot be accepted.
const INVALID_SETTING: &str = "spec.settings";
/// Converted values that `--values` may change or leave out. Without a tenancy permission, its Ingresses are reported.
const OPTIONAL: [&str; 3] = ["tracing", "fleet.settings.accessLogFormat", "fleet.settings.tenancy"];

/// Replaces the converted values with those of `--values`. Only a change to the value that a remark or decision is
/// about answers it, so unedited values fail as the first run did.
pub(super) fn apply_values(plan: &mut Plan, mut values: Value) {
    let bad = values.pointer_mut("/fleet/settings").map(remove_bad_settings).unwrap_or_default();
    let converted = std::mem::take(&mut plan.values);
    let is_answered = |setting: &Option<String>| {
        setting.as_ref().is_some_and(|at| {
            converted.pointer(at).unwrap_or(&Value::Null) != values.pointer(at).unwrap_or(&Value::Null)
        })
    };
    let questions = plan.decisions.iter().map(|it| &it.setting).chain(plan.settings.iter().map(|it| &it.setting));
    let asked = Vec::from_iter(questions.flatten().map(|pointer| dotted(pointer)));
    plan.decisions.retain(|decision| !is_answered(&decision.setting));
    plan.settings.retain(|remark| remark.result != Same);
    for remark in plan.settings.iter_mut().filter(|remark| is_answered(&remark.setting)) {
        remark.result = Differs;
        remark.message.insert_str(0, "answered in --values: ");
    }
    plan.settings.extend(bad.iter().map(|bad| Remark::new(Refused, &bad.field, &bad.why)));
    compare("", &converted, &values, &asked, &mut plan.settings);
    plan.values = values;
}

/// Returns a JSON pointer as `fleet.service.type`.
fn dotted(pointer: &str) -> String {
    pointer.trim_start_matches('/').replace('/', ".").replace("~1", "/").replace("~0", "~")
}

/// Adds a remark for each converted value that `values` changes. It fails the migration if the value is missing, or is
/// none of those that were `asked` about, because any of them may be what keeps the installation private.
fn compare(path: &str, converted: &Value, values: &Value, asked: &[String], remarks: &mut Vec<Remark>) {
    // A ratio of 1.0 is read back as 1.
    let is_same_number = converted.is_number() && converted.as_f64() == values.as_f64();
    if let Some(fields) = converted.as_object() {
        for (name, value) in fields {
            compare(format!("{path}.{name}").trim_start_matches('.'), value, &values[name], asked, remarks);
        }
    } else if converted != values && !is_same_number {
        let is_answer = !values.is_null() && asked.iter().any(|question| path.starts_with(question));
        let is_harmless = is_answer || OPTIONAL.iter().any(|optional| path.starts_with(optional));
        let now = if values.is_null() { "does not".to_owned() } else { format!("has {values}") };
        let message = format!("ingress-nginx had {converted}; --values {now}");
        remarks.push(Remark::new(if is_harmless { Differs } else { NeedsDecision }, path, message));
    }
}

/// Returns the name that `--accept` takes for a topic. That of a flag has no dashes.
fn name(about: &str) -> &str {
    about.trim_start_matches('-')
}

/// Returns the failing remarks that can be accepted. A refused Ingress is not served, so it has to be fixed.
fn is_open(remark: &Remark, is_setting: bool) -> bool {
    remark.result == NeedsDecision
        || (remark.result == Refused && is_setting && !remark.about.starts_with(INVALID_SETTING))
}

/// Returns the name for `--accept` of every remark that it can answer.
pub(super) fn open_names(report: &Report) -> impl Iterator<Item = &str> {
    let of_ingresses = report.objects.iter().flat_map(|object| &object.remarks).filter(|remark| is_open(remark, false));
    report.settings.iter().filter(|remark| is_open(remark, true)).chain(of_ingresses).map(|remark| name(&remark.about))
}

/// Turns the open remarks with these names into differences.
pub(super) fn accept(report: &mut Report, names: &[String]) {
    let accepted = |mut remark: Remark, is_setting| {
        if is_open(&remark, is_setting) && names.iter().any(|given| name(given) == name(&remark.about)) {
            remark.result = Differs;
            remark.message.insert_str(0, "accepted: ");
        }
        remark
    };
    report.settings = std::mem::take(&mut report.settings).into_iter().map(|remark| accepted(remark, true)).collect();
    for object in &mut report.objects {
        object.remarks =
            std::mem::take(&mut object.remarks).into_iter().map(|remark| accepted(remark, false)).collect();
        object.rate();
    }
    report.count();
}
