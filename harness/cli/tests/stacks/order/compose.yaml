# The delays make a service that starts too early miss an event.
x-service: &service
  image: ${IMAGE}
  user: root
  init: true
  volumes: ['events:/events']
services:
  store:
    image: ${IMAGE}
    command: redis-server --protected-mode no
  migrate:
    <<: *service
    command: [sh, -ec, 'sleep 3; touch /events/migrated']
  after-completed:
    <<: *service
    command: probe events
    depends_on: { migrate: { condition: service_completed_successfully } }
  # It only becomes healthy once `after-started` has run, so `service_started` must not wait for the health check.
  server:
    <<: *service
    command: [sh, -ec, 'until [ -e /events/probed ]; do sleep 0.1; done; sleep 3; touch /events/warm; sleep infinity']
    healthcheck: { test: 'test -e /events/warm', interval: 1s, retries: 120 }
    depends_on: { after-completed: { condition: service_completed_successfully } }
  after-started:
    <<: *service
    command: [sh, -ec, 'probe events; touch /events/probed']
    depends_on: { server: { condition: service_started } }
  after-healthy:
    <<: *service
    command: probe events
    depends_on: { server: { condition: service_healthy } }
volumes:
  events: {}
networks:
  default: { internal: true }
