x-probe: &probe
  image: ${IMAGE}
  depends_on: [store, other, isolated]
  environment: { SERVICES: store other isolated }
  # Keeps Docker from forwarding unknown names to this machine's DNS server.
  dns: 127.0.0.1
  dns_search: .
services:
  store:
    image: ${IMAGE}
    command: redis-server --protected-mode no
    networks: { default: { aliases: [cache, cache.test] } }
  other:
    image: ${IMAGE}
    command: sleep infinity
    init: true
    hostname: other-host
    container_name: ${COMPOSE_PROJECT_NAME}-custom
  isolated:
    image: ${IMAGE}
    command: sleep infinity
    init: true
    networks: [separate]
  first:
    <<: *probe
    command: >-
      probe names store cache cache.test other-host own-host db private pinned.test isolated
      ${COMPOSE_PROJECT_NAME}-custom ${COMPOSE_PROJECT_NAME}-store-1 store.${COMPOSE_PROJECT_NAME}_default
    hostname: own-host
    links: ['store:db', 'other:private']
    extra_hosts: ['pinned.test:127.0.0.7']
  second:
    <<: *probe
    command: probe names db private pinned.test isolated cache
    links: ['other:db']
    extra_hosts: ['cache:127.0.0.8']
    networks: [default, separate]
networks:
  default: { internal: true }
  separate: { internal: true }
