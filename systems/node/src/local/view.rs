//! Shows the cluster to the user: as a live page in a terminal, and otherwise as a log.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::time::Instant;

use history::printable;

use super::action::HELP;
use super::screen::{Screen, Size};
use super::supervisor::Supervisor;

/// The number of recent events on the page, if the terminal has room for them.
const MAX_EVENTS: usize = 12;

pub(super) struct View {
    screen: Option<Screen>,
    started: Instant,
    recent: VecDeque<String>,
}

impl View {
    pub(super) fn open() -> io::Result<View> {
        Ok(View { screen: Screen::open()?, started: Instant::now(), recent: VecDeque::new() })
    }

    pub(super) fn is_interactive(&self) -> bool {
        self.screen.is_some()
    }

    /// Shows an event message, prefixed with the seconds since the command started.
    pub(super) fn log(&mut self, event: &str) -> io::Result<()> {
        let line = format!("{:6.1} s  {}", self.started.elapsed().as_secs_f64(), printable(event));
        if !self.is_interactive() {
            return writeln!(io::stdout(), "{line}");
        }
        if self.recent.len() == MAX_EVENTS {
            self.recent.pop_front();
        }
        self.recent.push_back(line);
        Ok(())
    }

    /// In non-interactive mode, prints the data directory and the example commands. The interactive screen
    /// shows them if it has room.
    pub(super) fn introduce(&self, cluster: &Supervisor<'_>) -> io::Result<()> {
        if self.is_interactive() {
            return Ok(());
        }
        writeln!(io::stdout(), "{}", introduction(cluster).join("\n"))
    }

    /// Redraws the screen in interactive mode. `typed` is the user's unfinished input line.
    pub(super) fn draw(&mut self, cluster: &Supervisor<'_>, typed: &str) -> io::Result<()> {
        let Some(screen) = &mut self.screen else { return Ok(()) };
        let size = Size::of_terminal();

        let mut top = introduction(cluster);
        // Truncate table rows to the terminal's width, because wrapped rows would be unreadable.
        top.extend(cluster.table().lines().map(|row| row.chars().take(size.columns).collect::<String>()));
        top.extend([String::new(), cluster.headline(), String::new()]);
        let mut events: Vec<String> = self.recent.iter().cloned().collect();
        let bottom = [String::new(), HELP.to_owned(), format!("> {}", printable(typed))];

        // Drop lines until everything fits without scrolling: old events first, and then lines from the top.
        while size.rows_for(&top) + size.rows_for(&events) + size.rows_for(&bottom) > size.rows {
            if events.len() > 1 || (top.is_empty() && !events.is_empty()) {
                events.remove(0);
            } else if top.is_empty() {
                break;
            } else {
                top.remove(0);
            }
        }
        screen.draw([top, events, bottom.to_vec()].concat(), size)
    }
}

fn introduction(cluster: &Supervisor<'_>) -> Vec<String> {
    let layout = cluster.layout();
    let fate = if layout.is_temporary() { " (deleted on exit)" } else { "" };
    let mut lines = vec![format!("Data and logs: {}{fate}", layout.directory().display())];
    lines.push("Try this in another terminal:".to_owned());
    lines.extend(cluster.examples().iter().map(|line| format!("  {line}")));
    lines.push(String::new());
    lines.iter().map(|line| printable(line).into_owned()).collect()
}
