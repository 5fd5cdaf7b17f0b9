//! Tests which exits of `scalwsd check` implicate a resource.

use std::process::Command;

use proxy_api::admin::Checker;

/// Returns the resources blamed when the child prints two and then runs this command.
async fn found(exit: &str) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let binary = dir.path().join("scalwsd");
    let script = format!(
        "#!/bin/sh\ncase \"$*\" in *--skip*) echo '{{\"done\":{{\"loaded\":1}}}}'; exit 1;; esac\n\
         echo '{{\"put\":{{\"kind\":\"pool\",\"name\":\"a\"}}}}'\n\
         echo '{{\"put\":{{\"kind\":\"fragment\",\"name\":\"b\"}}}}'\n{exit}\n"
    );
    let new = dir.path().join("new");
    std::fs::write(&new, script).unwrap();
    // Write the executable in a child: a concurrent fork could inherit our descriptor and cause ETXTBSY.
    assert!(Command::new("install").args([&new, &binary]).status().unwrap().success());
    let checker = Checker { scalwsd: binary, volume: dir.path().to_owned() };
    checker.find_crashing("j", 1).await.iter().map(ToString::to_string).collect()
}

#[tokio::test]
async fn an_early_exit_implicates_the_current_resource() {
    for exit in ["kill -ABRT $$", "kill -SEGV $$", "exit 101", "exit 0"] {
        assert_eq!(found(exit).await, ["fragment/b"], "{exit}");
    }
}

#[tokio::test]
async fn an_external_kill_implicates_no_resource() {
    // Not HUP, INT or QUIT: a shell ignores them for what it starts in the background, and children inherit that.
    for exit in ["kill -KILL $$", "kill -TERM $$"] {
        assert_eq!(found(exit).await, Vec::<String>::new(), "{exit}");
    }
}

#[tokio::test]
async fn a_single_crash_implicates_no_resource() {
    let once = "if mkdir \"${0%/*}/once\" 2>/dev/null; then exit 101; fi\necho '{\"done\":{\"loaded\":2}}'";
    assert_eq!(found(once).await, Vec::<String>::new());
}
