//! The parameters of a request, and the page of a list that they select.

use serde_json::{Value, json};

/// The number of rows on one page of a list.
pub(crate) const MAX_ROWS: usize = 200;

/// The query string of a request.
#[derive(Clone, Copy, Debug)]
pub struct Parameters<'a>(&'a str);

impl<'a> Parameters<'a> {
    /// Returns the query of a request.
    #[must_use]
    pub fn of(uri: &'a http::Uri) -> Self {
        Self(uri.query().unwrap_or_default())
    }

    /// Returns the selection that the parameters `LIST.filter` and `LIST.offset` make.
    #[must_use]
    pub fn selection<T>(self, list: &str) -> Selection<T> {
        Selection {
            filter: self.get(&format!("{list}.filter")).unwrap_or_default().to_lowercase(),
            offset: self.get(&format!("{list}.offset")).and_then(|offset| offset.parse().ok()).unwrap_or(0),
            matching: Vec::new(),
            total: 0,
        }
    }

    pub(crate) fn path(self) -> String {
        self.get("path").unwrap_or_else(|| "/".to_owned())
    }

    fn get(self, name: &str) -> Option<String> {
        let values = form_urlencoded::parse(self.0.as_bytes()).filter(|(key, _)| key == name);
        values.last().map(|(_, value)| value.into_owned())
    }
}

/// Collects the rows of a list that match a filter, and returns one page of them.
#[derive(Debug)]
pub struct Selection<T> {
    /// In lower case.
    filter: String,
    offset: usize,
    matching: Vec<T>,
    total: usize,
}

impl<T> Selection<T> {
    /// Returns whether `text` contains the filter, in upper or lower case.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        self.filter.is_empty() || text.to_lowercase().contains(&self.filter)
    }

    /// Counts a row, and keeps it if it matches.
    pub fn offer(&mut self, row: T, is_match: bool) {
        self.total += 1;
        if is_match {
            self.matching.push(row);
        }
    }

    /// Returns the rows of the page, and its position in the list. An offset beyond the end selects the last page.
    pub fn page(self, row: impl FnMut(T) -> Value) -> (Value, Value) {
        let offset = self.valid_offset();
        let position =
            json!({"offset": offset, "size": MAX_ROWS, "matching": self.matching.len(), "total": self.total});
        (self.matching.into_iter().skip(offset).take(MAX_ROWS).map(row).collect(), position)
    }

    fn valid_offset(&self) -> usize {
        let last_page = self.matching.len().saturating_sub(1) / MAX_ROWS * MAX_ROWS;
        if self.offset < self.matching.len() { self.offset } else { last_page }
    }
}

impl<T: Ord> Selection<T> {
    /// Moves the rows of the page to where a sorted list has them. That takes linear time, unlike sorting all rows.
    pub(crate) fn sort_page(&mut self) {
        if self.matching.is_empty() {
            return;
        }
        let offset = self.valid_offset();
        let (_, _, rest) = self.matching.select_nth_unstable(offset);
        let page = if rest.len() > MAX_ROWS { rest.select_nth_unstable(MAX_ROWS).0 } else { rest };
        page.sort_unstable();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(query: &str) -> (Value, Value) {
        let mut selection = Parameters(query).selection("list");
        // 7 and 1,000 are coprime, so this has each number once, out of order.
        for name in (0..1_000).map(|number| format!("Row-{:03}", number * 7 % 1_000)) {
            let is_match = selection.matches(&name);
            selection.offer(name, is_match);
        }
        selection.sort_page();
        selection.page(Value::from)
    }

    fn rows(numbers: std::ops::Range<usize>) -> Value {
        numbers.map(|number| format!("Row-{number:03}")).collect()
    }

    #[test]
    fn pages_are_sorted_and_cover_the_list() {
        for offset in [0, 200, 333, 799, 800, 999] {
            assert_eq!(page(&format!("list.offset={offset}")).0, rows(offset..1_000.min(offset + MAX_ROWS)));
        }
        assert_eq!(page("list.offset=5000").0, rows(800..1_000));
        assert_eq!(page("list.offset=minus&other.offset=7").0, rows(0..200));
    }

    #[test]
    fn filter_covers_the_whole_list_and_ignores_case() {
        let position = json!({"offset": 0, "size": 200, "matching": 10, "total": 1_000});
        assert_eq!(page("list.filter=rOW-95"), (rows(950..960), position));
        assert_eq!(page("list.filter=none&list.offset=200").0, json!([]));
    }
}
