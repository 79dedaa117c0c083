//! Tests that invalid bytes are ignored outside ops, and rejected inside them.

use history::{Opening, Plain};

/// Detects the format, and returns the number of ops or the error.
fn count_ops(bytes: &[u8]) -> Result<usize, String> {
    let opening = Opening::read(bytes, None).map_err(|error| error.to_string())?;
    let format = opening.format().expect("the format is known");
    let history = opening.into_reader::<Plain>(format).read_all().map_err(|error| error.to_string())?;
    Ok(history.attempts.len())
}

/// Returns the bytes of `text`, with a Latin-1 letter in place of each `~`.
fn damaged(text: &str) -> Vec<u8> {
    text.bytes().map(|byte| if byte == b'~' { 0xE9 } else { byte }).collect()
}

#[test]
fn invalid_bytes_outside_ops_are_ignored() {
    for text in [
        "INFO [main] jepsen.db: caf~\nINFO [w] jepsen.print: 0 :invoke :read nil\nINFO [w] jepsen.util: ~\n",
        "0\t:invoke\t:read\tnil\n0\t:info\t:read\tnil\ttimeout\n  at caf~.clj\n",
        "; caf~\n{:process 0 ; caf~\n :type :invoke :f :read} ; ~\n",
        "{:process 0, :type :invoke, :f :get, :key \"0\", :value nil} ; caf~\n",
    ] {
        let bytes = damaged(text);
        assert_eq!(count_ops(&bytes), Ok(1), "{text}");
    }
}

#[test]
fn invalid_bytes_inside_an_op_are_rejected() {
    for text in [
        "INFO [main] jepsen.db: up\nINFO [w] jepsen.print: 0 :invoke :write \"caf~\"\n",
        "INFO [main] jepsen.db: up\nINFO [w] jepsen.print: 0~:invoke :write 1\n",
        "INFO [main] jepsen.db: up\nINFO [w] jepsen.pr~int: 0 :invoke :write 1\n",
        "0\t:invoke\t:read\tnil\n0\t:ok\t:read\t\"caf~\"\n",
        "; a comment\n{:process 0 :type :invoke :f :write :value \"; caf~\"}\n",
        "\n{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"value\":\"caf~\"}\n",
        "[\n{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"value\":\"caf~\"}]\n",
    ] {
        let bytes = damaged(text);
        let error = count_ops(&bytes).unwrap_err();
        assert!(error.starts_with("line 2") && error.contains("not UTF-8"), "{text}: {error}");
    }
    let bytes = damaged("w(1,7,0,0)\nr(1,7~,1,1)\n");
    let error = Opening::read(bytes.as_slice(), None).unwrap().read_steps().unwrap_err().to_string();
    assert!(error.starts_with("line 2") && error.contains("not UTF-8"), "{error}");
}
