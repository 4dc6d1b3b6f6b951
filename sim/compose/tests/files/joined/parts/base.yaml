services:
  server:
    image: db:${TAG:-1}
    command: serve
    environment: {A: base, B: base}
    env_file: own.env
    volumes: [./conf:/conf:ro]
    healthcheck: {test: ping, interval: 1s}
