#!/bin/sh
# Forms the cluster. Prefers the valkey-cli next to the server, because with --bin neither has to be on PATH.
PATH=$(dirname "$HARNESS_PROGRAM"):$PATH
IFS=,
# shellcheck disable=SC2086 # Each member becomes one argument.
exec valkey-cli --cluster create $HARNESS_MEMBERS --cluster-replicas 1 --cluster-yes
