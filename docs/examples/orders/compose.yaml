x-health: &health
  interval: 2s
  retries: 60

x-app: &app
  build: .
  init: true
  environment:
    DATABASE_URL: postgresql://postgres:${DB_PASSWORD:-example}@db/postgres
    BROKER_URL: redis://broker
    PROVIDER_URL: http://provider:8000
  depends_on:
    db: { condition: service_healthy }
    broker: { condition: service_healthy }
  healthcheck:
    <<: *health
    test: [CMD, python3, -c, "import socket; socket.create_connection(('127.0.0.1', 8000))"]

services:
  api:
    <<: *app
    command: python3 api.py 0.0.0.0:8000
    ports: ["127.0.0.1:8000:8000"]

  worker:
    <<: *app
    command: python3 worker.py /tmp/ready
    healthcheck:
      <<: *health
      test: "! flock --shared --nonblock /tmp/ready true"

  provider:
    <<: *app
    command: python3 provider.py 0.0.0.0:8000

  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD:-example}
    healthcheck:
      <<: *health
      test: pg_isready --host 127.0.0.1 --username postgres
    volumes:
      - ./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro
      - orders:/var/lib/postgresql/data

  broker:
    image: redis:7
    command: redis-server --appendonly yes
    healthcheck:
      <<: *health
      test: redis-cli -e ping
    volumes:
      - jobs:/data

volumes:
  orders:
  jobs:
