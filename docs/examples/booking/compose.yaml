services:
  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD:-example}
    healthcheck:
      test: pg_isready --host localhost --username postgres
      interval: 1s
      retries: 120
    volumes:
      - data:/var/lib/postgresql/data

  setup:
    build: .
    command: setup db:5432 ${DEFECT:-race}
    environment:
      PGPASSWORD: ${DB_PASSWORD:-example}
    depends_on:
      db: { condition: service_healthy }

  app:
    build: .
    command: 0.0.0.0:8000 db:5432 ${DEFECT:-race}
    environment:
      PGPASSWORD: ${DB_PASSWORD:-example}
    depends_on:
      setup: { condition: service_completed_successfully }
    deploy:
      replicas: 2
    expose: [8000]
    init: true

volumes:
  data:
