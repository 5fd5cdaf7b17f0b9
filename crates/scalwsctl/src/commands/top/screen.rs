//! Draws the `top` screen of the agents.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Duration;

use ratatui::Frame;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::style::{Color, Style, Stylize as _};
use ratatui::text::Line;
use ratatui::widgets::{Block, Borders, Paragraph, RenderDirection, Row, Sparkline, Table, TableState, Wrap};
use status::{AgentState, AgentStatus, Overview};

use super::terminal::{STALE, View};
use crate::client::ClientError;
use crate::commands::agents::{is_healthy, micros, state_counts};
use crate::output::health::StatusExt as _;
use crate::output::{format_duration, sanitize};

/// The number of samples kept for the graph; more than a terminal has columns.
const HISTORY: usize = 512;
/// The graph's minimum range in microseconds. It equals the lag threshold, so that noise looks flat.
const SCALE: u64 = 1_000_000;
/// The maximum lines in the fleet and object sections.
const LINES: usize = 5;

/// The latest overview and the lag history.
#[derive(Default)]
pub(super) struct Screen {
    source: String,
    overview: Overview,
    error: Option<String>,
    /// Samples of the oldest unacknowledged change's age in microseconds, newest first.
    behind: VecDeque<u64>,
    table: TableState,
}

impl View for Screen {
    type Update = Overview;

    fn take(&mut self, source: String, response: Result<Overview, ClientError>) {
        match response {
            Ok(mut overview) => {
                let agents = overview.fleets.iter().flat_map(|fleet| &fleet.agents);
                self.behind.push_front(agents.filter_map(|agent| agent.behind_us).max().unwrap_or(0));
                self.behind.truncate(HISTORY);
                overview.fleets.sort_by_key(is_healthy);
                self.source = source;
                self.overview = overview;
                self.error = None;
            }
            Err(error) => self.error = Some(sanitize(&error.to_string())),
        }
    }

    fn select(&mut self, rows: isize) {
        self.table.select(Some(self.table.selected().unwrap_or(0).saturating_add_signed(rows)));
    }

    fn draw(&mut self, frame: &mut Frame<'_>, age: Duration) {
        let is_stale = self.error.is_some() || age > STALE;
        let mut head = vec![Line::from(self.source.clone()).bold()];
        if is_stale {
            let why = self.error.as_deref().unwrap_or("no response");
            head.push(Line::from(format!("STALE for {}: {why}", format_duration(age))).red().reversed());
        }
        head.extend(
            self.overview.stale_reason.iter().map(|why| Line::from(format!("UNCERTAIN: {}", sanitize(why))).red()),
        );
        head.extend(
            self.overview.paused.iter().map(|why| Line::from(format!("PAUSED: {}", sanitize(why))).red().reversed()),
        );
        let fleets = self.fleets();
        let objects = self.objects();
        let [top, body, keys] = Layout::vertical([Length(cells(head.len())), Fill(1), Length(1)]).areas(frame.area());
        let heights = [Length(cells(fleets.len() + 1)), Length(3), Fill(1), Length(cells(objects.len() + 1))];
        let [for_fleets, for_graph, for_agents, for_objects] = Layout::vertical(heights).areas(body);
        frame.render_widget(Paragraph::new(head), top);
        let title = format!("Fleets: {}", self.overview.fleets.len());
        frame.render_widget(Paragraph::new(fleets).block(section(&title)), for_fleets);
        self.graph(frame, for_graph);
        self.agents(frame, for_agents);
        let title = format!("Objects: {}, {} with a warning", self.overview.objects, self.overview.troubled);
        frame.render_widget(Paragraph::new(objects).block(section(&title)), for_objects);
        frame.render_widget(Line::from("q quit   ↑↓ PgUp PgDn select an agent").dim(), keys);
        if is_stale {
            frame.buffer_mut().set_style(body, Style::new().fg(Color::Reset).dim());
        }
    }
}

impl Screen {
    fn fleets(&self) -> Vec<Line<'static>> {
        let lines = self.overview.fleets.iter().take(LINES).map(|fleet| {
            let name = format!("{}, generation {}: ", sanitize(&fleet.name), fleet.generation);
            Line::from(vec![
                name.into(),
                state_counts(fleet).fg(if is_healthy(fleet) { Color::Green } else { Color::Red }),
            ])
        });
        lines.collect()
    }

    fn objects(&self) -> Vec<Line<'static>> {
        let lines = self.overview.troubles.iter().take(LINES).map(|object| {
            let (reason, message) = object.reasons().into_iter().next().unwrap_or_default();
            Line::from(vec![sanitize(&object.reference).yellow(), sanitize(&format!("  {reason}: {message}")).into()])
        });
        lines.collect()
    }

    fn graph(&self, frame: &mut Frame<'_>, area: Rect) {
        let shown: Vec<u64> = self.behind.iter().copied().take(area.width.into()).collect();
        let now = shown.first().copied().unwrap_or(0);
        let peak = shown.iter().copied().max().unwrap_or(0);
        let [now_text, peak_text] = [now, peak].map(|age| if age == 0 { "none".to_owned() } else { micros(Some(age)) });
        let title = format!("Oldest unacknowledged change: {now_text} (peak: {peak_text})");
        let graph = Sparkline::default().data(shown).max(peak.max(SCALE)).direction(RenderDirection::RightToLeft);
        let color = if now > SCALE { Color::Yellow } else { Color::Reset };
        frame.render_widget(graph.fg(color).block(section(&title)), area);
    }

    fn agents(&mut self, frame: &mut Frame<'_>, area: Rect) {
        const TITLES: [&str; 6] = ["AGENT", "NODE", "STATE", "LAG", "BEHIND", "WHY"];
        self.select(0);
        let fleets = self.overview.fleets.iter();
        let mut agents: Vec<_> =
            fleets.flat_map(|fleet| fleet.agents.iter().map(move |agent| (fleet, agent))).collect();
        // Healthy agents keep their order.
        agents.sort_by_key(|(_, agent)| (agent.state, Reverse(agent.behind_us.filter(|age| *age > SCALE))));
        let widest = |title: &str, of: fn(&AgentStatus) -> &str| {
            let width = agents.iter().map(|(_, agent)| of(agent).chars().count()).fold(title.len(), usize::max);
            // Keep the state column visible with long names.
            Length(cells(width).min(area.width.saturating_sub(14) / 2))
        };
        let name = widest(TITLES[0], |agent| &agent.name);
        let node = widest(TITLES[1], |agent| &agent.node);
        let rows = agents.iter().map(|(_, agent)| {
            let lag = micros(agent.lag_us);
            let behind = micros(agent.behind_us);
            let row =
                Row::new([&agent.name, &agent.node, agent.state.as_str(), &lag, &behind, &agent.why].map(sanitize));
            match agent.state {
                AgentState::Current => row,
                AgentState::Lagging | AgentState::NotLive => row.yellow(),
                AgentState::Outdated | AgentState::Absent | AgentState::Refused => row.red(),
            }
        });
        let table = Table::new(rows, [name, node, Length(8), Length(7), Length(7), Fill(1)])
            .header(Row::new(TITLES).bold())
            .highlight_symbol("> ")
            .block(section(&format!("Agents: {}, unhealthy first", agents.len())));
        let [list, detail] = Layout::vertical([Fill(1), Length(3)]).areas(area);
        frame.render_stateful_widget(table, list, &mut self.table);
        if let Some((fleet, agent)) = self.table.selected().and_then(|row| agents.get(row)) {
            let text =
                format!("applied {} of {} in fleet {}. {}", agent.applied, fleet.generation, fleet.name, agent.why);
            let text = Paragraph::new(sanitize(&text)).wrap(Wrap { trim: true });
            frame.render_widget(text.block(section(&sanitize(&agent.name))), detail);
        }
    }
}

fn section(title: &str) -> Block<'static> {
    Block::new().borders(Borders::TOP).title(format!("{title} ").bold())
}

fn cells(count: usize) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ratatui::{Terminal, backend::TestBackend};
    use status::FleetStatus;

    fn drawn(screen: &mut Screen, (width, height): (u16, u16), age: Duration) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame, age)).unwrap();
        terminal.backend().to_string()
    }

    #[test]
    fn an_unhealthy_agent_is_visible_and_old_data_is_marked_stale() {
        let agent = |n| AgentStatus { name: format!("p-{n}"), state: AgentState::Current, ..AgentStatus::default() };
        let mut agents: Vec<_> = (0..500).map(agent).collect();
        (agents[400].state, agents[400].why) = (AgentState::Absent, "gone\x1b[2J".to_owned());
        let fleets = vec![FleetStatus { agents, ..FleetStatus::default() }];
        let mut screen = Screen::default();
        screen.take("here".to_owned(), Ok(Overview { fleets, ..Overview::default() }));
        let text = drawn(&mut screen, (80, 24), Duration::ZERO);
        for wanted in ["> p-400", "1 absent, 499 current", "gone\u{fffd}[2J"] {
            assert!(text.contains(wanted) && !text.contains("STALE"), "{wanted}: {text}");
        }
        assert!(drawn(&mut screen, (80, 24), Duration::from_secs(5)).contains("STALE for 5.0s"));
        screen.select(10_000);
        drawn(&mut screen, (1, 1), Duration::ZERO);
        assert!(drawn(&mut screen, (80, 24), Duration::ZERO).contains("> p-499"));
    }
}
