# The store passes its `ready` check 5 s before its health check can pass.
x-service: &service
  image: ${IMAGE}
  user: root
  init: true
  volumes: ['events:/events']
services:
  store:
    <<: *service
    command: redis-server --protected-mode no
    healthcheck: { test: 'test -e /events/warm && touch /events/checked', interval: 1s, retries: 120 }
  warm-up:
    <<: *service
    command: [sh, -ec, 'sleep 5; touch /events/warm; sleep infinity']
    depends_on: [store]
  after-healthy:
    <<: *service
    command: [sh, -ec, 'probe events; find /events/warm -mmin -2 -printf "started within two minutes\n"']
    depends_on: { store: { condition: service_healthy } }
volumes:
  events: {}
networks:
  default: { internal: true }
