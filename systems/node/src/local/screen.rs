//! Draws a page of text in a terminal, and restores the terminal afterwards.

use std::io::{self, IsTerminal as _, Write as _};

use rustix::termios::{self, LocalModes, OptionalActions, SpecialCodeIndex, Termios};
use unicode_width::UnicodeWidthStr as _;

const ENTER_ALTERNATE_SCREEN: &str = "\x1b[?1049h";
const LEAVE_ALTERNATE_SCREEN: &str = "\x1b[?1049l";
const CLEAR_BELOW: &str = "\x1b[J";

/// True if reading standard input would stop this process, as after `raft-node cluster &` in a shell.
pub(super) fn is_background_job() -> bool {
    let foreground = termios::tcgetpgrp(io::stdin());
    foreground.is_ok_and(|group| group.as_raw_nonzero().get() != nix::unistd::getpgrp().as_raw())
}

pub(super) struct Screen {
    original: Termios,
    /// The lines that are currently on the screen. `size` is the terminal's size when they were drawn.
    drawn: Vec<String>,
    size: Size,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Size {
    pub(super) columns: usize,
    pub(super) rows: usize,
}

impl Size {
    pub(super) fn of_terminal() -> Size {
        // Fall back to 80x24 if the size is unknown. Serial lines and new pseudo-terminals report a size of
        // zero.
        match termios::tcgetwinsize(io::stdout()) {
            Ok(size) if size.ws_col > 0 && size.ws_row > 0 => {
                Size { columns: size.ws_col.into(), rows: size.ws_row.into() }
            }
            _ => Size { columns: 80, rows: 24 },
        }
    }

    /// Counts the terminal rows that `lines` occupy, allowing for long lines that wrap.
    pub(super) fn rows_for(self, lines: &[String]) -> usize {
        lines.iter().map(|line| line.width().div_ceil(self.columns).max(1)).sum()
    }
}

impl Screen {
    /// Takes over the terminal. Returns `None` if there is no interactive terminal.
    pub(super) fn open() -> io::Result<Option<Screen>> {
        let is_dumb = std::env::var_os("TERM").is_some_and(|name| name == "dumb");
        if !io::stdin().is_terminal() || !io::stdout().is_terminal() || is_dumb || is_background_job() {
            return Ok(None);
        }

        // Turn off echo and line buffering, because each redraw prints the typed input itself. Ctrl-C still
        // sends SIGINT.
        let original = termios::tcgetattr(io::stdin())?;
        let mut modes = original.clone();
        modes.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
        modes.special_codes[SpecialCodeIndex::VMIN] = 1;
        modes.special_codes[SpecialCodeIndex::VTIME] = 0;
        // Disable Ctrl-Z, because suspending would leave the shell on the alternate screen.
        modes.special_codes[SpecialCodeIndex::VSUSP] = 0;
        termios::tcsetattr(io::stdin(), OptionalActions::Now, &modes)?;

        let screen = Screen { original, drawn: Vec::new(), size: Size::of_terminal() };
        write(ENTER_ALTERNATE_SCREEN)?;
        Ok(Some(screen))
    }

    /// Shows these lines, with the cursor after the last one.
    pub(super) fn draw(&mut self, lines: Vec<String>, size: Size) -> io::Result<()> {
        if size != self.size {
            self.size = size;
            self.drawn.clear();
        }
        if lines == self.drawn {
            return Ok(());
        }
        // Redrawing a line would clear the user's selection in it, so the unchanged lines at the top are
        // skipped.
        let unchanged = lines.iter().zip(&self.drawn).take_while(|(new, old)| new == old).count();
        let first = unchanged.min(lines.len().saturating_sub(1));
        let row = size.rows_for(&lines[..first]) + 1;
        write(&format!("\x1b[{row};1H{CLEAR_BELOW}{}", lines[first..].join("\n")))?;
        self.drawn = lines;
        Ok(())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let _ = write(LEAVE_ALTERNATE_SCREEN);
        let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &self.original);
    }
}

/// Writes `text` to stdout and flushes it. Callers pass a whole update in one string, to reduce flicker.
fn write(text: &str) -> io::Result<()> {
    let mut output = io::stdout().lock();
    output.write_all(text.as_bytes())?;
    output.flush()
}
