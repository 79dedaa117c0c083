services:
  store:
    image: ${IMAGE}
    command: redis-server --protected-mode no
  writer:
    image: ${IMAGE}
    user: root
    command: [sh, -ec, 'echo written >/shared/file; chown 12:34 /shared/file; chmod 640 /shared/file']
    volumes: ['shared:/shared']
  mounts:
    image: ${IMAGE}
    user: root
    command: probe files /mnt /seeded /covered /run/secrets /file-config /inline-config /plain-config
    depends_on: { writer: { condition: service_completed_successfully } }
    tmpfs: ['/mnt/memory-short:mode=710,uid=999,size=1m']
    volumes:
      - ./read-only:/mnt/read-only:ro
      - ./writable:/mnt/writable
      - ./single:/mnt/single
      - ./cover:/covered
      - shared:/mnt/shared:ro
      - seeded:/seeded
      - /mnt/anonymous
      - { type: tmpfs, target: /mnt/memory-long, tmpfs: { size: 2097152, mode: 0750 } }
    configs:
      - { source: file-config, mode: 0755, uid: '12', gid: '34' }
      - { source: inline-config, mode: 0750, uid: '12', gid: '34' }
      - plain-config
    secrets:
      - from-file
      - { source: from-variable, target: renamed, mode: 0400, uid: '999', gid: '50' }
volumes:
  shared: {}
  seeded: {}
configs:
  file-config: { file: ./config }
  inline-config: { content: 'costs $$5' }
  plain-config: { content: plain }
secrets:
  from-file: { file: ./secret }
  from-variable: { environment: EXPORTED }
networks:
  default: { internal: true }
