services:
  store:
    image: ${IMAGE}
    command: redis-server --protected-mode no
  defaults:
    image: ${IMAGE}
    command: probe process
  overrides:
    image: ${IMAGE}
    entrypoint: [probe, process]
    command: ['two words', '$$LITERAL', '${FROM_DOTENV}', '']
    hostname: custom
    user: '1234:5678'
    group_add: ['4321']
    working_dir: /not/in/image
    env_file: [first.env, second.env]
    environment:
      OVER_FILE: service
      EXPORTED:
      NEVER_SET:
      EMPTY: ''
      INTERPOLATED: ${FROM_DOTENV} ${EXPORTED} ${NEVER_SET:-default}
      DOLLARS: $$HOME $${HOME} $$$$
      LIKE_BOOLEAN: 'no'
      LIKE_OCTAL: '0755'
      PUNCTUATION: 'a: "b" \n #c é'
      TWO_LINES: "one\ntwo"
  named-user:
    image: ${IMAGE}
    command: probe process
    hostname: named
    user: root:staff
networks:
  default: { internal: true }
