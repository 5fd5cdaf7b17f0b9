//! Tests document parsing and object ownership without a file system.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use manifests::{
    Content, Document, Index, MAX_FILE_BYTES, MAX_FILE_OBJECTS, Outcome, UNREADABLE, Unreadable, documents,
};
use translate::{Change, Object};

fn config_map(name: &str, value: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{ca.crt: \"{value}\"}}\n")
}

/// Formats each document as `number@line outcome`.
fn summaries(documents: &[Document]) -> Vec<String> {
    let short = |document: &Document| {
        let Document { number, line, outcome } = document;
        let what = match outcome {
            Outcome::Object(object) => object.reference().to_string(),
            Outcome::Ignored { kind, .. } => format!("ignored {kind}"),
            Outcome::Refused { object, .. } => {
                format!("refused {}", object.as_ref().map(ToString::to_string).unwrap_or_default())
            }
        };
        format!("{number}@{line} {what}")
    };
    documents.iter().map(short).collect()
}

fn read(text: &str) -> Vec<String> {
    summaries(&documents(text.as_bytes()))
}

fn message(document: &Document) -> &str {
    match &document.outcome {
        Outcome::Refused { message, .. } => message,
        other => panic!("{other:?} is not refused"),
    }
}

#[test]
fn a_syntax_error_affects_only_its_document_and_has_a_location() {
    let text = format!("{}---\nkind: [\n---\n{}", config_map("a", "1"), config_map("b", "1"));
    assert_eq!(read(&text), ["1@1 ConfigMap/default/a", "2@5 refused ", "3@7 ConfigMap/default/b"]);
    let documents = documents(text.as_bytes());
    assert!(message(&documents[1]).contains("line 6") || message(&documents[1]).contains("line 7"), "{documents:?}");
}

#[test]
fn document_separator_variants_are_equivalent() {
    let (a, b) = (config_map("a", "1"), config_map("b", "1"));
    let both = ["ConfigMap/default/a", "ConfigMap/default/b"];
    for text in [
        format!("{a}---\n{b}"),
        format!("---\n{a}---\n{b}---\n"),
        format!("%YAML 1.2\n---\n{a}...\n---\n{b}...\n"),
        format!("# first\n{a}--- # second\n{b}"),
        format!("---\n---\n\n--- \n# nothing\n---\n{a}---\t\n---\n{b}---"),
        format!("{a}---\n{b}").replace('\n', "\r\n"),
        format!("\u{feff}{a}---\n{b}"),
        // Concatenated files.
        format!("\u{feff}---\n{a}\u{feff}---\n{b}"),
        format!("\u{feff}---\r\n{}\u{feff}---\r\n{}", a.replace('\n', "\r\n"), b.replace('\n', "\r\n")),
    ] {
        let names: Vec<String> = read(&text).iter().map(|s| s.split(' ').nth(1).unwrap().to_owned()).collect();
        assert_eq!(names, both, "{text:?}");
    }
    for nothing in ["", "\n", "---\n", "# only this\n", "\u{feff}", "---\n...\n---\n", "\r\n---\r\n", "null\n", "---"] {
        assert_eq!(read(nothing), [""; 0], "{nothing:?}");
    }
}

#[test]
fn an_indented_marker_is_part_of_the_scalar() {
    let text = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a\n  annotations:\n    value: |\n      first\n      ---\n      \
                second\n    more: >-\n      ---\n    last: |2-\n       ---\n";
    let read = documents(text.as_bytes());
    let [Document { outcome: Outcome::Object(object), .. }] = &read[..] else { panic!("{read:?}") };
    let annotations: Vec<_> = object.metadata().annotations.iter().collect();
    assert_eq!(annotations, [("last", " ---"), ("more", "---"), ("value", "first\n---\nsecond\n")]);
    // An unindented marker terminates the document even inside a scalar.
    let cut = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  value: |\n    first\n---\n    second\n";
    assert_eq!(summaries(&documents(cut.as_bytes())), ["1@1 ConfigMap/default/a", "2@7 refused "]);
    assert_eq!(summaries(&documents(b"---no marker\n")), ["1@1 refused "]);
}

#[test]
fn json_and_lists_are_read_and_invalid_items_are_isolated() {
    let object = r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}"#;
    assert_eq!(read(object), ["1@1 ConfigMap/default/a"]);
    assert_eq!(read(&object.replace(", ", ",\r\n\t")), ["1@1 ConfigMap/default/a"]);
    let list = "apiVersion: v1\nkind: List\nitems:\n- {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}\n- 7\n- null\n- \
                {apiVersion: v1, kind: ConfigMap, metadata: {name: b, namespace: [x]}}\n- {apiVersion: v1, kind: \
                ConfigMap, metadata: {name: c}, data: 7}\n- {apiVersion: x/v1, kind: Other, metadata: {name: a}}\n";
    let wanted = [
        "1@1 ConfigMap/default/a",
        "1@1 refused ",
        "1@1 refused ",
        "1@1 refused ",
        "1@1 refused ConfigMap/default/c",
        "1@1 ignored Other",
    ];
    assert_eq!(read(list), wanted);
}

#[test]
fn each_json_object_in_a_row_is_a_document() {
    let object =
        |name: &str| format!(r#"{{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {{"name": "{name}"}}}}"#);
    let [a, b, c] = ["a", "b", "c"].map(object);
    let expected = ["1@1 ConfigMap/default/a", "2@4 ConfigMap/default/b", "3@4 ConfigMap/default/c"];
    assert_eq!(read(&format!("{}\r\n{b}{c}\n", a.replace(", ", ",\n"))), expected);

    let duplicate_key = b.replace("\"kind\"", "\"apiVersion\"");
    let expected = ["1@1 ConfigMap/default/a", "2@2 refused ", "3@3 ConfigMap/default/c", "4@4 refused "];
    assert_eq!(read(&format!("{a}\n{duplicate_key}\n{c}\n{{\"kind\": ")), expected);
}

#[test]
fn utf_16_and_invalid_bytes_are_read_as_kubectl_reads_them() {
    let file = format!("\u{feff}{}---\n{}", config_map("a", "é"), config_map("b", "2")).replace('\n', "\r\n");
    let latin_1 = |text: &str| Vec::from_iter(text.chars().map(|c| u8::try_from(c).unwrap()));
    for (bytes, first) in [
        (Vec::from_iter(file.encode_utf16().flat_map(u16::to_le_bytes)), "é"),
        (Vec::from_iter(file.encode_utf16().flat_map(u16::to_be_bytes)), "é"),
        (latin_1(&file.replace('\u{feff}', "# für\n")), "\u{fffd}"),
    ] {
        let mut index = Index::default();
        rescan(&mut index, &[("a.yaml", Content::Documents(documents(&bytes)))]);
        assert_eq!(values(&index), pairs(&[("a", first), ("b", "2")]));
        assert_eq!(manifests::values(&bytes)[0].as_ref().unwrap()["data"]["ca.crt"], first);
    }
}

#[test]
fn only_a_manifest_directory_limits_the_items_of_a_list() {
    let list = format!("kind: List\nitems: [{}]\n", "{},".repeat(MAX_FILE_OBJECTS + 1));
    assert!(message(&documents(list.as_bytes())[0]).contains("the limit is 50000"));
    assert_eq!(manifests::values(list.as_bytes()).len(), MAX_FILE_OBJECTS + 1);
}

#[test]
fn binary_and_oversized_files_are_rejected() {
    let whole = |bytes: &[u8]| {
        let read = documents(bytes);
        assert_eq!(summaries(&read), ["1@1 refused "]);
        message(&read[0]).to_owned()
    };
    assert!(whole(&"a\n".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).contains("not valid YAML"));
    assert!(whole(&vec![b' '; MAX_FILE_BYTES + 1]).contains("the limit is 8388608"));
    assert!(whole("---\na\n".repeat(MAX_FILE_OBJECTS + 1).as_bytes()).contains("the limit is 50000"));
}

fn content(text: &str) -> Content {
    Content::Documents(documents(text.as_bytes()))
}

fn rescan(index: &mut Index, files: &[(&str, Content)]) {
    let files = files.iter().map(|(name, content)| (PathBuf::from(name), content.clone())).collect();
    index.replace_all(files, BTreeMap::new());
}

fn values(index: &Index) -> Vec<(String, String)> {
    let value = |object: &Object| match object {
        Object::ConfigMap(map) => map.data.get("ca.crt").cloned().unwrap_or_default(),
        _ => String::new(),
    };
    index.objects().map(|object| (object.metadata().name().to_owned(), value(object))).collect()
}

fn pairs(wanted: &[(&str, &str)]) -> Vec<(String, String)> {
    wanted.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn findings_of(index: &mut Index, path: &str) -> Vec<String> {
    let all = index.take_findings();
    let of = all.into_iter().find(|(file, _)| file == Path::new(path)).map(|(_, findings)| findings);
    of.unwrap_or_default()
        .into_iter()
        .map(|f| format!("{}@{} {}: {}", f.document, f.line, f.reason, f.message))
        .collect()
}

#[test]
fn the_first_file_owns_an_object_until_it_is_removed() {
    let mut index = Index::default();
    let (one, two) = (content(&config_map("x", "1")), content(&config_map("x", "2")));
    rescan(&mut index, &[("b.yaml", two.clone()), ("a/z.yaml", one.clone())]);
    assert_eq!(values(&index), pairs(&[("x", "1")]), "the first new file by path wins");
    let already = "1@1 ManifestDuplicate: ConfigMap/default/x is already in the file a/z.yaml; remove one of the two";
    assert_eq!(findings_of(&mut index, "b.yaml"), [already]);
    rescan(&mut index, &[("b.yaml", two.clone()), ("a/z.yaml", one.clone()), ("a/a.yaml", two.clone())]);
    assert_eq!(values(&index), pairs(&[("x", "1")]), "the existing owner wins");
    assert_eq!(findings_of(&mut index, "a/a.yaml").len(), 1);
    rescan(&mut index, &[("a/a.yaml", two.clone()), ("a/y.yaml", one), ("b.yaml", two)]);
    assert_eq!(values(&index), pairs(&[("x", "2")]), "the first remaining file wins");
    assert_eq!(
        findings_of(&mut index, "b.yaml"),
        [already.replace("a/z.yaml", "a/a.yaml")],
        "the finding names the new owner"
    );
}

#[test]
fn unreadable_files_keep_their_objects_and_deleted_files_do_not() {
    let mut index = Index::default();
    let good = |name: &str| content(&config_map(name, "1"));
    rescan(&mut index, &[("a.yaml", good("a")), ("b.yaml", good("b")), ("c/c.yaml", good("c"))]);
    let _ = (index.take_changes(), index.take_findings());
    let files = BTreeMap::from([
        (PathBuf::from("a.yaml"), content("kind: [")),
        (PathBuf::from("b.yaml"), Content::Unreadable(Unreadable::NotRegular)),
    ]);
    let unreadable = BTreeMap::from([(PathBuf::from("c"), Unreadable::Directory("no".to_owned()))]);
    index.replace_all(files, unreadable);
    assert_eq!(index.take_changes().len(), 0);
    let findings: Vec<(PathBuf, &str)> =
        index.take_findings().into_iter().map(|(path, findings)| (path, findings[0].reason)).collect();
    let wanted = [("a.yaml", "ManifestInvalid"), ("b.yaml", UNREADABLE), ("c", UNREADABLE)];
    assert_eq!(findings, wanted.map(|(path, reason)| (PathBuf::from(path), reason)));
    rescan(&mut index, &[]);
    assert!(index.is_empty());
    assert_eq!(index.take_changes().iter().filter(|change| matches!(change, Change::Delete(_))).count(), 3);
    assert!(index.take_findings().iter().all(|(_, findings)| findings.is_empty()));
}

#[test]
fn an_identical_rescan_changes_nothing() {
    let mut index = Index::default();
    let text = format!("{0}---\n{0}---\nkind: [\n---\n{1}", config_map("x", "1"), config_map("z", "1"));
    let files = [("a.yaml", content(&text)), ("b.yaml", content(&text))];
    rescan(&mut index, &files);
    let before = index.take_findings();
    assert_eq!((index.take_changes().len(), before.len()), (2, 2));
    rescan(&mut index, &files);
    assert_eq!((index.take_changes().len(), index.take_findings()), (0, before));
}
