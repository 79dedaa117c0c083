#!/bin/sh
# Makes a node start a new write-ahead log. The request is asynchronous and always returns `ok`, so wait for the file.
newest() {
    find "$HARNESS_DATA/db" -path '*/quorum/*' -name '*.wal' 2>/dev/null | sort | tail -n 1
}
old=$(newest)
sh ask.sh 'ra_log_wal force_roll_over [ra_log_wal]' '^ok' || exit
until new=$(newest) && [ -n "$new" ] && [ "$new" != "$old" ]; do sleep 0.1; done
echo "rolled over to ${new##*/}"
