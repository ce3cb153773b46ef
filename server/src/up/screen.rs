use std::collections::BTreeMap;
use std::fmt::Write as _;

use quorate::Zxid;

use super::row::Row;

/// Shows the status of the servers. On a terminal it redraws one page in place. If the output is not a terminal, it
/// prints a line for each change.
#[derive(Debug)]
pub(super) struct Screen {
    heading: String,
    is_terminal: bool,
    started: bool,
    /// The latest row of each server.
    rows: BTreeMap<u64, Row>,
    /// The line that was last printed for each server. Not used if the output is a terminal.
    last_lines: BTreeMap<u64, String>,
}

const TITLES: &str = "server      pid  role      epoch  zxid          lag  clients  sessions  watches   reads/s  writes/s  write ms";

impl Screen {
    pub(super) fn new(heading: String, is_terminal: bool) -> Self {
        Self { heading, is_terminal, started: false, rows: BTreeMap::new(), last_lines: BTreeMap::new() }
    }

    /// Replaces the row of a server. Returns the text that shows the change.
    pub(super) fn draw(&mut self, row: Row) -> String {
        if !self.is_terminal {
            return self.changed_line(&row);
        }
        self.rows.insert(row.server, row);
        self.redraw()
    }

    /// Returns the text to print at the end.
    pub(super) fn close(&self) -> String {
        // Show the cursor again.
        if self.is_terminal && self.started {
            "\x1b[?25h\nstopping\n".to_owned()
        } else {
            "stopping\n".to_owned()
        }
    }

    fn redraw(&mut self) -> String {
        let newest = self.rows.values().map(Row::applied).max().unwrap_or(Zxid::ZERO);
        let mut page = format!("{}\n\n\x1b[2m{TITLES}\x1b[0m\n", self.heading);
        for row in self.rows.values() {
            let colour = match &*row.role {
                "leader" => "32",
                "looking" => "33",
                "ended" => "31",
                _ => "36",
            };
            // Writing to a string does not fail.
            let _ = writeln!(
                page,
                "{:<6} {:>8}  \x1b[{colour}m{:<9}\x1b[0m {:>5}  {:<12} {:>4} {:>8} {:>9} {:>8} {:>9.0} {:>9.0} {:>9.2}",
                row.server,
                row.pid,
                row.role,
                row.epoch,
                format!("0x{:x}", row.applied),
                lag(row.applied(), newest),
                row.clients,
                row.sessions,
                row.watches,
                row.reads,
                row.writes,
                row.write_ms
            );
        }
        // The first page clears the screen and hides the cursor. Each line ends with an escape code that erases any
        // leftover text to its right.
        let start = if self.started { "\x1b[H" } else { "\x1b[2J\x1b[H\x1b[?25l" };
        self.started = true;
        format!("{start}{}\x1b[J", page.replace('\n', "\x1b[K\n"))
    }

    fn changed_line(&mut self, row: &Row) -> String {
        let mut text = String::new();
        if !self.started {
            self.started = true;
            text = format!("{}\n", self.heading);
        }
        let Row { server, pid, role, epoch, clients, sessions, .. } = row;
        let line = format!(
            "server {server} (process {pid}): {role}, epoch {epoch}, clients {clients}, sessions {sessions}\n"
        );
        if self.last_lines.get(server) != Some(&line) {
            text.push_str(&line);
            self.last_lines.insert(*server, line);
        }
        text
    }
}

/// Returns how many transactions `applied` is behind `newest`, or `-` if their epochs differ.
fn lag(applied: Zxid, newest: Zxid) -> String {
    if applied.epoch() == newest.epoch() {
        newest.counter().saturating_sub(applied.counter()).to_string()
    } else {
        "-".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(server: u64, role: &str, counter: u64) -> Row {
        Row {
            server,
            pid: 4200 + u32::try_from(server).unwrap(),
            role: role.to_owned(),
            epoch: 2,
            applied: 0x2_0000_0000 + counter,
            sessions: 4,
            clients: 1,
            watches: 7,
            reads: 1200.4,
            writes: 80.0,
            write_ms: 1.239,
        }
    }

    #[test]
    fn terminal_page_is_redrawn_in_place() {
        let mut screen = Screen::new("connect to x".to_owned(), true);
        let first = screen.draw(row(1, "leader", 9));
        let second = screen.draw(row(2, "follower", 5));
        let third = screen.draw(row(2, "looking", 5));
        assert!(first.starts_with("\x1b[2J") && second.starts_with("\x1b[Hconnect"), "{first:?} {second:?}");
        let plain: Vec<_> = second.split('\n').collect();
        assert_eq!(
            plain[3].replace("\x1b[32m", "").replace("\x1b[0m", "").replace("\x1b[K", ""),
            "1          4201  leader        2  0x200000009     0        1         4        7      1200        80      1.24"
        );
        assert!(plain[4].contains("follower") && plain[4].contains("   4        1"), "{:?}", plain[4]);
        assert!(third.contains("leader") && third.contains("looking"));
        assert!(screen.close().contains("\x1b[?25h"));
    }

    #[test]
    fn without_a_terminal_each_change_prints_a_line() {
        let mut screen = Screen::new("connect to x".to_owned(), false);
        assert_eq!(
            screen.draw(row(1, "looking", 9)),
            "connect to x\nserver 1 (process 4201): looking, epoch 2, clients 1, sessions 4\n"
        );
        assert_eq!(screen.draw(row(1, "looking", 10)), "");
        assert_eq!(
            screen.draw(row(1, "leader", 10).ended()),
            "server 1 (process 4201): ended, epoch 2, clients 0, sessions 0\n"
        );
    }
}
