services:
  queue:
    image: queue:${TAG}
    volumes: [../up:/up, data:/data]
volumes:
  data:
