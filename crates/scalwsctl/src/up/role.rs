//! Names the processes that `up` supervises.

/// The role of a child process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The controller.
    Controller,
    /// The `scalwsd` of the proxy with this index.
    Proxy(u16),
    /// The agent of the proxy with this index.
    Agent(u16),
}

impl Role {
    /// Returns the file name of the binary.
    pub fn binary(self) -> &'static str {
        match self {
            Role::Controller => "scalws-controller",
            Role::Proxy(_) => "scalwsd",
            Role::Agent(_) => "scalws-agent",
        }
    }

    /// Returns the log line prefix.
    pub fn prefix(self) -> String {
        match self {
            Role::Controller => "controller".to_owned(),
            Role::Proxy(i) => format!("proxy-{i}/scalwsd"),
            Role::Agent(i) => format!("proxy-{i}/agent"),
        }
    }
}

impl std::fmt::Display for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Role::Controller => f.write_str("controller"),
            Role::Proxy(i) => write!(f, "scalwsd of proxy-{i}"),
            Role::Agent(i) => write!(f, "agent of proxy-{i}"),
        }
    }
}
