#!/bin/sh
# With one scheduler that does not spin, three nodes fit on a small machine.
export HOME="$HARNESS_DATA" RABBITMQ_NODENAME="rabbit@$HARNESS_NODE"
export RABBITMQ_CONFIG_FILE="$HARNESS_CONFIG/rabbitmq.conf" RABBITMQ_ENABLED_PLUGINS_FILE="$HARNESS_CONFIG/enabled_plugins"
export RABBITMQ_MNESIA_BASE="$HARNESS_DATA/db" RABBITMQ_LOG_BASE="$HARNESS_DATA/log"
export RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-setcookie harness +S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"
epmd -daemon
exec "$HARNESS_PROGRAM"
