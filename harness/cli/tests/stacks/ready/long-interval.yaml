# Only the harness gets this file. The early checks that fail must not use up the retries.
services:
  store:
    healthcheck: { interval: 4m, retries: 1 }
