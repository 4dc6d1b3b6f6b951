# A bank with a planted bug, assertions and a test template. ../../README.md says how to run it.
x-python: &python
  image: debian-python
  environment: [PYTHONPATH=/sdk]

services:
  bank:
    <<: *python
    command: ${BANK:-python3 /bank.py}
    working_dir: /data
    volumes: [./bank.py:/bank.py:ro, ./bin:/opt/bin:ro, ./sdk:/sdk:ro, /data]
  workload:
    <<: *python
    command: sleep infinity
    volumes: [./template:/opt/antithesis/test/v1/bank:ro]

networks:
  default:
    internal: true

x-reenact:
  run:
    time: 8s
