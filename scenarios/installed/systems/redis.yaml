# redis, as a compose file. `./make-image debian-redis redis-server` makes its image.
services:
  redis:
    image: debian-redis
    command: redis-server --protected-mode no --appendonly yes --dir /data
    volumes: [data:/data]
    ports: [127.0.0.1:6379:6379]
    healthcheck:
      test: redis-cli -e ping
volumes:
  data:

x-reenact:
  client:
    image: debian-redis
    write: redis-cli -e -h redis set $$KEY $$VALUE
    read: redis-cli -e -h redis get $$KEY
    every: 50ms
  run:
    time: 3s
