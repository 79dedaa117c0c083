//! Counts the requests that an application's roles send to each other, such as `COMMIT` from `api` to `db`,
//! and the faults injected at each request.

use history::printable;
use history::text::count;
use itertools::Itertools as _;
use nemesis::RequestCounts;
use serde::{Deserialize, Serialize};

use crate::words::truncate;

/// The maximum number of distinct requests in a table. Further requests are ignored.
const MAX_ROWS: usize = 16_384;
/// The maximum number of characters of a request's name to show in a summary.
const MAX_NAME: usize = 60;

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

    /// True if no request was seen.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds rows, and sums the counts of equal requests.
    pub fn merge(&mut self, rows: &[RequestCounts]) {
        for row in rows {
            let key = (&row.from, &row.to, &row.name);
            match self.0.binary_search_by(|known| (&known.from, &known.to, &known.name).cmp(&key)) {
                Ok(index) => {
                    let known = &mut self.0[index];
                    known.seen += row.seen;
                    for (fault, times) in &row.faults {
                        *known.faults.entry(fault.clone()).or_default() += times;
                    }
                }
                Err(index) if self.0.len() < MAX_ROWS => self.0.insert(index, row.clone()),
                Err(_) => {}
            }
        }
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
        let mut headings = Vec::from(["request", "from", "to", "seen"].map(str::to_owned));
        headings.extend(faults.iter().copied().cloned());
        let mut table = vec![headings];
        for row in &self.0 {
            let mut cells = vec![row.name.clone(), row.from.clone(), row.to.clone(), row.seen.to_string()];
            cells.extend(faults.iter().map(|fault| match row.faults.get(*fault) {
                None => String::new(),
                Some(0) => "not tested".to_owned(),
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
        if let Some((row, fault)) = self.missing().min_by_key(|(row, _)| row.seen) {
            let name = truncate(&printable(&row.name), MAX_NAME);
            let more = match self.missing().count() as u64 - 1 {
                0 => String::new(),
                others => format!(" and {} at requests", count(others, "more fault")),
            };
            phrases.push(format!(
                "{fault} at `{name}` from {} (seen {}){more}",
                row.from,
                count(row.seen, "time")
            ));
        }
        phrases
    }

    fn targeted(&self) -> impl Iterator<Item = &RequestCounts> {
        self.0.iter().filter(|row| !row.faults.is_empty())
    }

    fn missing(&self) -> impl Iterator<Item = (&RequestCounts, &String)> {
        self.0.iter().flat_map(|row| {
            row.faults.iter().filter(|(_, times)| **times == 0).map(move |(fault, _)| (row, fault))
        })
    }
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
        let row = ["GET /&lt;script&gt;", "app", "db", "2", "not tested", "3</td></tr>"].join("</td><td>");
        assert!(table.contains(&row), "{table}");
        assert_eq!(html(Coverage::default()), "");
    }

    #[test]
    fn series_counts_each_pair_of_request_and_fault_once() {
        let mut series = run("COMMIT", 0, 3);
        series.merge(&run("COMMIT", 0, 1));
        assert_eq!(series.tried().unwrap(), "1 of 2 faults at 1 distinct request");
        assert_eq!(series.not_tried().unwrap(), "kill at `COMMIT` from app (seen 4 times)");

        series.merge(&run("(unnamed)", 1, 1));
        series.merge(&run("COMMIT", 1, 0));
        assert_eq!(series.tried().unwrap(), "4 of 4 faults at 2 distinct requests");
        assert_eq!(
            series.not_tried().unwrap(),
            "each request on app->db (unnamed: TLS or an unknown protocol)"
        );
    }
}
