//! Formats access log lines like the default format of ingress-nginx.

use std::fmt::{self, Display, Write};

use super::Line;
use crate::clock::common_log_time;

/// Displays a line without a newline. The user is always `-`, and the upstream fields repeat the client response.
pub(super) struct NginxLine<'a>(pub(super) &'a Line<'a>);

impl Display for NginxLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line @ Line { status, bytes, protocol, .. } = self.0;
        let seconds = line.duration_ms / 1e3;
        let client = line.client.map(|client| client.address.to_string()).unwrap_or_default();
        // A stream has at most an SNI.
        let target = if line.target.is_empty() { line.host } else { line.target };
        write!(f, "{} - - [{}] ", Field(&client), common_log_time(line.time.0))?;
        write!(f, "\"{} {} {protocol}\" {status} {bytes} ", Field(line.method), Field(target))?;
        write!(f, "\"{}\" \"{}\" ", Field(line.referer), Field(line.agent))?;
        write!(f, "{} {seconds:.3} ", line.head_bytes + line.request_bytes)?;
        write!(f, "[{}] [] ", Field(line.fragment.as_deref().unwrap_or("")))?;
        match &line.member {
            Some(member) => write!(f, "{member} {bytes} {seconds:.3} {status} {}", Field(line.id)),
            None => write!(f, "- - - - {}", Field(line.id)),
        }
    }
}

/// Displays escaped text, or `-` if it is empty.
struct Field<'a>(&'a str);

impl Display for Field<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_char('-');
        }
        self.0.bytes().try_for_each(|byte| match byte {
            b'"' | b'\\' | ..b' ' | 0x7f.. => write!(f, "\\x{byte:02X}"),
            _ => f.write_char(char::from(byte)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_ordered_and_escaped() {
        let line = Line {
            client: Some("[::ffff:192.0.2.7]:4711".parse::<std::net::SocketAddr>().unwrap().into()),
            method: "GET",
            target: "/a?b",
            protocol: "HTTP/1.1",
            status: 200,
            bytes: 5,
            agent: "x\" \\\nü",
            head_bytes: 40,
            request_bytes: 2,
            duration_ms: 12.3,
            fragment: Some("f".to_owned()),
            member: Some("10.0.0.1:80".to_owned()),
            id: "id",
            ..Line::default()
        };
        let wanted = concat!(
            r#"192.0.2.7 - - [01/Jan/1970:00:00:00 +0000] "GET /a?b HTTP/1.1" 200 5 "-" "x\x22 \x5C\x0A\xC3\xBC" "#,
            "42 0.012 [f] [] 10.0.0.1:80 5 0.012 200 id"
        );
        assert_eq!(NginxLine(&line).to_string(), wanted);
    }
}
