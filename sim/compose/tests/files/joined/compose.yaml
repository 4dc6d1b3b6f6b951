include: [parts/queue.yaml]
services:
  db:
    extends: {file: parts/base.yaml, service: server}
    environment: [B=own]
    volumes: [./own:/own]
  copy:
    extends: db
    command: sh -c "printf 'x\ny'" $$(hostname -s) `a b`
    depends_on: [db]
