//! Full-screen rendering and keyboard input.

use core::time::Duration;
use std::io::{self, Write};
use std::time::Instant;

use ratatui::Frame;
use ratatui::backend::CrosstermBackend;
use ratatui::crossterm::cursor::{Hide, Show};
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use ratatui::crossterm::execute;
use ratatui::crossterm::terminal::{
    EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode,
};
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Modifier, Style};
use ratatui::widgets::{Paragraph, Row, Table};

use super::screen::{Panel, Screen};
use crate::broker::CliError;

/// Maximum width of every column except the first.
const COLUMN_MAX: u16 = 32;

/// A terminal in raw mode on the alternate screen.
pub(super) struct Terminal<'a>(ratatui::Terminal<CrosstermBackend<&'a mut dyn Write>>);

impl<'a> Terminal<'a> {
    /// Enters raw mode and the alternate screen.
    pub(super) fn open(out: &'a mut dyn Write) -> Result<Self, CliError> {
        enable_raw_mode()
            .map_err(|_| CliError::Failed("there is no terminal: use --once".to_owned()))?;
        let mut backend = CrosstermBackend::new(out);
        let opened = execute!(backend, EnterAlternateScreen, Hide)
            .and_then(|()| ratatui::Terminal::new(backend));
        if opened.is_err() {
            disable_raw_mode()?;
        }
        Ok(Self(opened?))
    }

    /// Restores the terminal.
    pub(super) fn close(&mut self) -> io::Result<()> {
        execute!(self.0.backend_mut(), LeaveAlternateScreen, Show)?;
        disable_raw_mode()
    }

    /// Redraws the screen.
    pub(super) fn draw(&mut self, screen: &Screen) -> io::Result<()> {
        self.0.draw(|frame| draw(frame, screen)).map(drop)
    }

    /// Waits up to `time` for a quit key. Returns whether one was pressed.
    #[expect(
        clippy::disallowed_methods,
        reason = "other keys don't shorten the wait"
    )]
    pub(super) fn wait_for_quit(time: Duration) -> io::Result<bool> {
        let end = Instant::now() + time;
        while event::poll(end.saturating_duration_since(Instant::now()))? {
            if is_quit_key(&event::read()?) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn is_quit_key(event: &Event) -> bool {
    let Event::Key(key) = event else { return false };
    let is_interrupt =
        key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL);
    is_interrupt || matches!(key.code, KeyCode::Char('q') | KeyCode::Esc)
}

fn draw(frame: &mut Frame<'_>, screen: &Screen) {
    let [usage, shards, times, slow, clients, topics] = &screen.panels;
    let height = |lines: usize| Constraint::Length(u16::try_from(lines + 1).unwrap_or(u16::MAX));
    let rows = [
        height(screen.lines.len()),
        height(usage.rows.len() + 1),
        height(shards.rows.len() + 1),
        height(times.rows.len().max(slow.rows.len()) + 1),
        Constraint::Fill(1),
    ];
    let [top, resources, first, second, third] = Layout::vertical(rows).areas(frame.area());
    frame.render_widget(Paragraph::new(screen.lines.join("\n")), top);
    show(frame, usage, resources);
    show(frame, shards, first);
    for (area, left, right) in [(second, times, slow), (third, clients, topics)] {
        let halves = Layout::horizontal([Constraint::Fill(1), Constraint::Fill(1)]).spacing(2);
        let [one, other] = halves.areas(area);
        show(frame, left, one);
        show(frame, right, other);
    }
}

fn show(frame: &mut Frame<'_>, panel: &Panel, area: Rect) {
    let widths = panel
        .widths()
        .into_iter()
        .enumerate()
        .map(|(index, width)| {
            let width = u16::try_from(width).unwrap_or(COLUMN_MAX).min(COLUMN_MAX);
            if index == 0 {
                Constraint::Fill(1)
            } else {
                Constraint::Length(width)
            }
        });
    let rows = panel.rows.iter().map(|row| Row::new(row.clone()));
    let bold = Style::new().add_modifier(Modifier::BOLD);
    let head = Row::new(panel.head.iter().copied()).style(bold);
    frame.render_widget(Table::new(rows, widths).header(head), area);
}

#[cfg(test)]
mod tests {
    use ratatui::backend::TestBackend;
    use ratatui::buffer::Cell;

    use super::super::Snapshot;
    use super::*;

    #[test]
    fn all_panels_are_drawn() {
        let snapshot = Snapshot::default();
        let screen = Screen::of(&snapshot, &snapshot, None);
        let mut terminal =
            ratatui::Terminal::new(TestBackend::new(100, 24)).expect("it is in memory");
        let drawn = terminal.draw(|frame| draw(frame, &screen));
        let buffer = drawn.expect("it is in memory").buffer.clone();
        let text: String = buffer.content().iter().map(Cell::symbol).collect();
        for word in [
            "0 clients",
            "FULLEST NODE",
            "TO OTHERS/S",
            "client connect",
            "SLOW SUBSCRIBER",
            "BUSIEST TOPIC",
        ] {
            assert!(text.contains(word), "{word}: {text}");
        }
    }
}
