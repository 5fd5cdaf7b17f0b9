//! Formats access log lines like the default format of ingress-nginx.

use std::fmt::{self, Display, Write};

use super::Line;
use crate::clock::common_log_time;

/// Displays a line without a newline. The user is always `-`, and the last attempt repeats the client response.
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
            Some(member) if line.earlier_attempts.is_empty() => {
                write!(f, "{member} {bytes} {seconds:.3} {status} {}", Field(line.id))
            }
            Some(member) => write_attempts(f, line, member),
            None => write!(f, "- - - - {}", Field(line.id)),
        }
    }
}

/// Writes the end of the line of a retried request. As in nginx, each upstream field lists all attempts.
fn write_attempts(f: &mut fmt::Formatter<'_>, line: &Line<'_>, member: &str) -> fmt::Result {
    for attempt in line.earlier_attempts {
        write!(f, "{}, ", attempt.member)?;
    }
    write!(f, "{member} {}{} ", "0, ".repeat(line.earlier_attempts.len()), line.bytes)?;

    let mut seconds_left = line.duration_ms / 1e3;
    for attempt in line.earlier_attempts {
        let seconds = attempt.duration.as_secs_f64();
        write!(f, "{seconds:.3}, ")?;
        seconds_left -= seconds;
    }
    write!(f, "{:.3} ", seconds_left.max(0.0))?;

    for attempt in line.earlier_attempts {
        write!(f, "{}, ", attempt.status.as_u16())?;
    }
    write!(f, "{} {}", line.status, Field(line.id))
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

        let failed = |member: &str, status, milliseconds| crate::telemetry::FailedAttempt {
            member: member.parse().unwrap(),
            reason: None,
            status: http::StatusCode::from_u16(status).unwrap(),
            why: String::new(),
            is_stale_connection: false,
            duration: std::time::Duration::from_millis(milliseconds),
        };
        let earlier_attempts = &[failed("10.0.0.2:80", 502, 1), failed("[fd00::3]:80", 504, 8)];
        let retried = NginxLine(&Line { earlier_attempts, ..line }).to_string();
        let wanted = "[] 10.0.0.2:80, [fd00::3]:80, 10.0.0.1:80 0, 0, 5 0.001, 0.008, 0.003 502, 504, 200 id";
        assert!(retried.ends_with(wanted), "{retried}");
    }
}
