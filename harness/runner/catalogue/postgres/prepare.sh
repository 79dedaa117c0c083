#!/bin/sh
# Creates the data folder. The program may be a link, and initdb is beside its target.
set -e
programs=$(dirname "$(readlink -f "$HARNESS_PROGRAM")")
"$programs/initdb" --pgdata "$HARNESS_DATA" --username postgres --auth trust --encoding UTF8 --no-locale --no-sync
printf '%s\n' 'local all all trust' 'host all all samenet trust' >"$HARNESS_DATA/pg_hba.conf"
