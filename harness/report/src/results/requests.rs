//! Counts the requests that an application's roles send to each other, such as `COMMIT` from `api` to `db`,
//! and the faults injected at each request.

use std::time::Duration;

use history::printable;
use history::text::count;
use itertools::Itertools as _;
use nemesis::{Gap, RequestCounts, RequestFault};
use serde::{Deserialize, Serialize};

use crate::words::truncate;

/// The maximum number of distinct requests in a table. Further requests are ignored.
const MAX_ROWS: usize = 16_384;
/// The maximum number of characters of a request's name to show in a summary.
const MAX_NAME: usize = 60;
/// The maximum number of requests to name as the reason for an *unknown* verdict.
const MAX_NAMED_REQUESTS: usize = 3;

/// The distinct requests of a run or a series of runs, sorted by sender, peer and name.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RequestTable(Vec<RequestCounts>);

/// Totals for faults that target requests, as shown in a summary such as
/// `93 of 104 faults at 26 distinct requests`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct RequestTotals {
    /// The number of (request, kind of fault) pairs that were injected at least once.
    pub tested_faults: u64,
    /// The number of pairs of request and fault that the run aimed to inject.
    pub(crate) possible_faults: u64,
    /// The number of distinct requests that faults were aimed at.
    pub(crate) distinct_requests: u64,
}

impl RequestTable {
    /// Returns one row for each distinct request.
    pub fn rows(&self) -> &[RequestCounts] {
        &self.0
    }

    /// True if the table has no rows.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds rows, and sums the counts of equal requests.
    pub fn merge(&mut self, rows: &[RequestCounts]) {
        for row in rows {
            let key = (&row.from, &row.to, &row.name);
            match self.0.binary_search_by(|known| (&known.from, &known.to, &known.name).cmp(&key)) {
                Ok(index) => self.0[index].add(row),
                Err(index) if self.0.len() < MAX_ROWS => self.0.insert(index, row.clone()),
                Err(_) => {}
            }
        }
    }

    /// Marks the faults that each sender's requests should get, so that a missing one counts as a gap.
    pub fn request(&mut self, faults_of_role: impl Fn(&str) -> Vec<RequestFault>) {
        for row in &mut self.0 {
            for fault in faults_of_role(&row.from) {
                row.request(fault);
            }
        }
    }

    /// Takes back all injected faults, because their run couldn't have shown a violation.
    pub fn forget_faults(&mut self) {
        self.0.iter_mut().for_each(RequestCounts::forget_faults);
    }

    /// Returns the gaps that rule out a *valid* verdict, most important first.
    pub fn required_gaps(&self) -> Vec<Gap<'_>> {
        let gaps = self.0.iter().flat_map(RequestCounts::gaps);
        gaps.filter(|gap| gap.is_required).sorted_by_key(Gap::priority).collect()
    }

    /// Estimates the time with faults that the required gaps need.
    pub fn time_for_gaps(&self) -> Duration {
        self.required_gaps().iter().map(Gap::cost).sum()
    }

    /// Returns a number that grows whenever a fault helps to close a gap at a write.
    pub fn progress(&self) -> u64 {
        self.0.iter().map(RequestCounts::progress).sum()
    }

    /// Names the most important required gaps, and estimates the time that all of them need. Returns `None`
    /// if there are none.
    pub fn describe_gaps(&self) -> Option<String> {
        let gaps = self.required_gaps();
        let writes = gaps.iter().map(|gap| gap.request).unique_by(|row| (&row.from, &row.to, &row.name));
        let writes = writes.collect_vec();
        if writes.is_empty() {
            return None;
        }
        let mut phrases = Vec::new();
        for row in writes.iter().take(MAX_NAMED_REQUESTS) {
            let own = gaps.iter().filter(|gap| gap.request == *row);
            let faults = own.map(fault_name).join(", ");
            phrases.push(format!("{} lacks {faults}", describe(row)));
        }
        if writes.len() > MAX_NAMED_REQUESTS {
            phrases.push(format!("and {} more", writes.len() - MAX_NAMED_REQUESTS));
        }
        let seconds = self.time_for_gaps().as_secs().next_multiple_of(10);
        Some(format!(
            "testing {} needs about {seconds} s more: {}",
            count(writes.len(), "write"),
            phrases.join("; ")
        ))
    }

    /// Counts the requests and their faults.
    pub fn totals(&self) -> RequestTotals {
        let possible_faults = self.targeted().map(|row| row.faults.len()).sum::<usize>() as u64;
        RequestTotals {
            tested_faults: possible_faults - self.missing().count() as u64,
            possible_faults,
            distinct_requests: self.targeted().count() as u64,
        }
    }

    /// Returns the column headings, followed by the cells of each request. The text is not escaped.
    pub fn cells(&self) -> Vec<Vec<String>> {
        let faults = self.0.iter().flat_map(|row| row.faults.keys()).unique().sorted().collect_vec();
        let mut headings = Vec::from(["request", "from", "to", "access", "seen"].map(str::to_owned));
        headings.extend(faults.iter().copied().cloned());
        let mut table = vec![headings];
        for row in &self.0 {
            let mut cells = vec![row.name.clone(), row.from.clone(), row.to.clone()];
            cells.push(if row.is_placeholder() { String::new() } else { row.access.to_string() });
            cells.push(row.seen.to_string());
            cells.extend(faults.iter().map(|fault| match row.faults.get(*fault) {
                None => String::new(),
                Some(0) => "not tested".to_owned(),
                Some(times) if lacks(row, fault) => format!("{times}, partly tested"),
                Some(times) => times.to_string(),
            }));
            table.push(cells);
        }
        table
    }

    /// Returns a summary phrase split after its first number, such as
    /// `(93, "of 104 faults at 26 distinct requests")`. Returns `None` if no fault was injected.
    pub fn tested(&self) -> Option<(u64, String)> {
        let RequestTotals { tested_faults: tested, possible_faults: all, distinct_requests } = self.totals();
        let requests = count(distinct_requests, "distinct request");
        (tested > 0).then(|| (tested, format!("of {} at {requests}", count(all, "fault"))))
    }

    /// Returns phrases for the faults that were never injected, and for links whose requests couldn't be
    /// identified, for example because of TLS.
    pub(crate) fn untested(&self) -> Vec<String> {
        let mut phrases = Vec::new();
        let unnamed = self.targeted().filter(|row| row.name == RequestCounts::UNNAMED);
        let links = unnamed.map(|row| format!("{}->{}", row.from, row.to)).join(", ");
        if !links.is_empty() {
            phrases.push(format!("each request on {links} (unnamed: TLS or an unknown protocol)"));
        }
        if let Some(gap) = self.missing().min_by_key(Gap::priority) {
            let more = match self.missing().count() as u64 - 1 {
                0 => String::new(),
                others => format!(" and {} at requests", count(others, "more fault")),
            };
            phrases.push(format!("{} at {}{more}", fault_name(&gap), describe(gap.request)));
        }
        phrases
    }

    fn targeted(&self) -> impl Iterator<Item = &RequestCounts> {
        self.0.iter().filter(|row| !row.faults.is_empty())
    }

    /// Returns one gap for each pair of request and fault that doesn't count as tested.
    fn missing(&self) -> impl Iterator<Item = Gap<'_>> {
        self.0.iter().flat_map(|row| {
            let gaps = row.gaps().filter(|gap| gap.is_required || row.faults[gap.fault.name()] == 0);
            gaps.unique_by(|gap| gap.fault)
        })
    }
}

/// True if the request has a required gap for the fault with this name.
fn lacks(row: &RequestCounts, fault: &str) -> bool {
    row.gaps().any(|gap| gap.is_required && gap.fault.name() == fault)
}

fn fault_name(gap: &Gap<'_>) -> String {
    let name = gap.fault.sweep_name();
    // A gap at an error needs no label, because that write has no other response.
    if gap.is_at_empty && gap.request.occasions.empty_response > 0 {
        format!("{name} (empty response)")
    } else {
        name.to_owned()
    }
}

/// Describes a request as in ``"`COMMIT` from api (seen 4 times)"``.
fn describe(row: &RequestCounts) -> String {
    let name = truncate(&printable(&row.name), MAX_NAME);
    format!("`{name}` from {} (seen {})", row.from, count(row.seen, "time"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::Coverage;

    fn run(name: &str, kills: u64, losses: u64) -> Coverage {
        let faults = json!({ "kill": kills, "lose-response": losses });
        let row = json!({ "from": "app", "to": "db", "name": name, "seen": 2, "faults": faults });
        serde_json::from_value(json!({ "requests": [row] })).unwrap()
    }

    #[test]
    fn html_table_shows_gaps_and_escapes_names() {
        let html =
            |coverage: Coverage| crate::page::request_table(&coverage.requests().cells()).into_string();
        let table = html(run("GET /<script>", 0, 3));
        assert!(table.contains("<th>seen</th><th>kill</th><th>lose-response</th></tr>"), "{table}");
        let row = ["GET /&lt;script&gt;", "app", "db", "unknown", "2", "not tested", "3</td></tr>"]
            .join("</td><td>");
        assert!(table.contains(&row), "{table}");
        assert_eq!(html(Coverage::default()), "");
    }

    #[test]
    fn gaps_at_common_writes_are_named_first() {
        let row = |name: &str, access: &str, seen: u64, at_empty: u64| {
            json!({
                "from": "app", "to": "db", "name": name, "access": access, "seen": seen,
                "faults": { "lose-request": 0, "lose-response": 1 },
                "occasions": { "request": seen, "response": seen, "empty_response": at_empty },
            })
        };
        let rows = [
            row("DEL", "write", 2, 0),
            row("EVAL", "unknown", 20, 9),
            row("GET", "read", 900, 9),
            row("SET", "write", 50, 0),
        ];
        let coverage: Coverage = serde_json::from_value(json!({ "requests": rows })).unwrap();
        assert_eq!(
            coverage.requests().describe_gaps().unwrap(),
            "testing 2 writes needs about 10 s more: `SET` from app (seen 50 times) lacks lose-request; \
             `EVAL` from app (seen 20 times) lacks lose-request, lose-response (empty response)"
        );
        assert_eq!(coverage.tried().unwrap(), "3 of 8 faults at 4 distinct requests");
        assert_eq!(
            coverage.not_tried().unwrap(),
            "lose-request at `SET` from app (seen 50 times) and 4 more faults at requests"
        );
    }

    #[test]
    fn series_counts_each_pair_of_request_and_fault_once() {
        let mut series = run("COMMIT", 0, 3);
        series.merge(&run("COMMIT", 0, 1));
        assert_eq!(series.tried().unwrap(), "1 of 2 faults at 1 distinct request");
        assert_eq!(series.not_tried().unwrap(), "kill-at-response at `COMMIT` from app (seen 4 times)");

        series.merge(&run("(unnamed)", 8, 8));
        series.merge(&run("COMMIT", 1, 0));
        assert_eq!(series.tried().unwrap(), "4 of 4 faults at 2 distinct requests");
        assert_eq!(
            series.not_tried().unwrap(),
            "each request on app->db (unnamed: TLS or an unknown protocol)"
        );
    }
}
