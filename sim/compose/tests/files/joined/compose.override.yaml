services:
  db:
    command: [later]
    environment: {A: !reset null, C: later}
    volumes: [./later:/own, /more]
  copy:
    volumes: !override [./only:/only]
    depends_on: {queue: {condition: service_healthy}}
