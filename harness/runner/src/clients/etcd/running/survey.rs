//! Checks whether it is safe to write test keys to an external etcd cluster. The risks are a nearly full
//! quota and other clients' watches, and this module reads both from etcd's metrics.

use std::io;
use std::net::SocketAddr;

use tokio::time::timeout;

use crate::cluster::interface::client_entry::{MIN_FREE_BYTES, Survey, Surveyed};
use crate::connection::{Login, Transport};

/// The maximum number of bytes to read from `/metrics`.
const MAX_PAGE: usize = 16 << 20;

pub(in crate::clients::etcd) async fn survey(login: &Login, node: Surveyed) -> Result<Survey, String> {
    let page = timeout(login.transport.probe_timeout(), metrics(&login.transport, node.address)).await;
    Ok(of_metrics(&page.ok().and_then(Result::ok).unwrap_or_default()))
}

fn of_metrics(page: &str) -> Survey {
    let metric = |name: &str| {
        page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<f64>().ok())
    };
    let mut survey = Survey::default();

    // Use the total size of the database file, because its free pages also count toward the quota.
    match metric("etcd_server_quota_backend_bytes").zip(metric("etcd_mvcc_db_total_size_in_bytes")) {
        Some((quota, size)) if quota > 0.0 && quota - size < f64::from(MIN_FREE_BYTES) => survey.hazards.push(format!(
            "it has less than {} MiB of its quota free, and the alarm NOSPACE would stop all writes to the cluster",
            MIN_FREE_BYTES >> 20
        )),
        Some(_) => {}
        None => survey.doubts.push("its metrics show neither its quota nor its watches".to_owned()),
    }
    if let Some(watches) = metric("etcd_debugging_mvcc_watcher_total").filter(|watches| *watches > 0.0) {
        survey.doubts.push(format!(
            "open watches: {watches}. A watch on all keys, such as the one of `etcdctl make-mirror`, would \
             see the test keys"
        ));
    }
    survey
}

/// Fetches `/metrics`.
async fn metrics(transport: &Transport, address: SocketAddr) -> io::Result<String> {
    let stream = transport.connect(address).await?;
    let (_, page) = crate::connection::http::get(stream, &address.to_string(), "/metrics", MAX_PAGE).await?;
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(page: &str) -> (usize, usize) {
        let survey = of_metrics(page);
        (survey.hazards.len(), survey.doubts.len())
    }

    #[test]
    fn full_quota_is_a_hazard_and_a_watch_is_a_warning() {
        let page = |size: &str, watches: u8| {
            format!(
                "etcd_debugging_mvcc_watcher_total {watches}\netcd_mvcc_db_total_size_in_bytes {size}\n\
                 etcd_server_quota_backend_bytes 2.147483648e+09\n"
            )
        };
        assert_eq!(counts(&page("20480", 0)), (0, 0));
        assert_eq!(counts(&page("2.1e+09", 0)), (1, 0));
        assert_eq!(counts(&page("20480", 3)), (0, 1));
        assert_eq!(counts("404 page not found"), (0, 1));
    }
}
