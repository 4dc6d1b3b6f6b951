# Every form of the keys that Reenact reads. The test `oracle` compares the result with that of Compose.
name: Forms_${TAG}
x-base: &base
  image: db:${TAG:-1}
  restart: on-failure:3
  environment: &variables
    SHARED: base
    OWN: base
x-health: &health
  healthcheck:
    test: ["CMD", "ping",
    "-c", "1"
    ]
services:
  anchors:
    <<: [*base, *health]
    environment:
      OWN: own
      <<: *variables
    command: serve --name "two words" 'it''s' a\ b "" #comment
    hostname: first
    container_name: the-first
    user: 999:0
    group_add: [5, mail]
    networks:
      back: { ipv4_address: 172.28.0.5, aliases: [primary] }
    volumes:
      - data:/var/lib/data/
      - ./conf/../a.env:/etc/a.env:ro,z
      - /cache
      - { type: bind, source: /srv/files, target: /files, read_only: true }
      - { type: tmpfs, target: /scratch }
    secrets: [password, { source: password, target: other }]
    configs: [{ source: settings, target: /etc/settings }]
    ports: ["80:80"]
  numbers:
    build: .
    entrypoint: ""
    command: >
      sh -c "echo \"a\" $$HOME
      && echo '#b'"
    working_dir: /work
    stop_signal: SIGINT
    tmpfs: /run:size=1m
    deploy: { replicas: 2 }
    healthcheck: { test: 'ping || exit 1', interval: 1s }
    environment:
      FLOAT: 1.10
      WHOLE: 2.0
      MILLION: 1234567.5
      SMALL: 0.00001
      HUGE: 123456789012345678901234
      OCTAL: 010
      NOT_OCTAL: 09
      HEX: 0x1F
      GROUPED: 1_000
      NEGATIVE: -1
      VERSION: 1.2.3
      TIME: 12:30
      WORD: yes
      BOOLEAN: True
      QUOTED: "010"
      TAG:
      MISSING:
      EMPTY: ""
    depends_on:
      anchors: { condition: service_healthy }
      variables: { condition: service_completed_successfully }
      inactive: { condition: service_started, required: false }
  variables:
    image: db
    healthcheck: { disable: true }
    links: ["anchors:linked"]
    env_file: [a.env, { path: absent.env, required: false }]
    environment:
      - PLAIN=$TAG.${TAG}x $ 5$ $1 $(date) $$TAG
      - DEFAULTS=${EMPTY:-a} ${EMPTY-b} ${MISSING-c} ${MISSING:-${TAG:-d}e} ${MISSING}
      - JSON=${MISSING:-{"a":1}}
      - OTHERS=${TAG:+a} ${EMPTY:+b} ${EMPTY+c} ${MISSING+d} ${TAG:?needed}
      - PROJECT=${COMPOSE_PROJECT_NAME} ${DERIVED}
      - REPLACED=by=environment
      - TAG
  inactive:
    image: db
    profiles: [debug]
networks:
  back: { ipam: { config: [subnet: 172.28.0.0/24] } }
volumes:
  data:
secrets:
  password: { file: ./a.env }
configs:
  settings: { content: "tag ${TAG}" }
