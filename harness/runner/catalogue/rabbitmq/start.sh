#!/bin/sh
export HOME="$HARNESS_DATA" RABBITMQ_NODENAME="rabbit@$HARNESS_NODE"
export RABBITMQ_CONFIG_FILE="$HARNESS_CONFIG/rabbitmq.conf" RABBITMQ_ENABLED_PLUGINS_FILE="$HARNESS_CONFIG/enabled_plugins"
export RABBITMQ_MNESIA_BASE="$HARNESS_DATA/db" RABBITMQ_LOG_BASE="$HARNESS_DATA/log"
# With one scheduler that does not spin, three nodes fit on a small machine.
small="+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"
# By default, an election begins after 5 s, and each attempt to reach a lost node blocks a channel for 7 s.
quick="-aten poll_interval 1000 -kernel net_setuptime 2"
export RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-setcookie harness $small $quick"
epmd -daemon
# Debian's wrapper insists on the user `rabbitmq`, and writes to /var/log.
if [ "$HARNESS_PROGRAM" = /usr/sbin/rabbitmq-server ]; then
    exec /usr/lib/rabbitmq/bin/rabbitmq-server
fi
exec "$HARNESS_PROGRAM"
