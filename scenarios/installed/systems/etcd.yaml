# etcd with three members, as a compose file. `./make-image debian-etcd etcd-server etcd-client` makes its image.
x-member: &member
  image: debian-etcd
  user: etcd
  command: etcd --logger zap
  volumes: [/var/lib/etcd]
  healthcheck:
    test: [CMD, etcdctl, endpoint, health]
    interval: 2s
x-variables: &variables
  ETCD_DATA_DIR: /var/lib/etcd/data
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_INITIAL_CLUSTER: etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380

services:
  etcd-1:
    <<: *member
    environment:
      <<: *variables
      ETCD_NAME: etcd-1
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd-1:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd-1:2379
  etcd-2:
    <<: *member
    environment:
      <<: *variables
      ETCD_NAME: etcd-2
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd-2:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd-2:2379
  etcd-3:
    <<: *member
    environment:
      <<: *variables
      ETCD_NAME: etcd-3
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd-3:2380
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd-3:2379

networks:
  default:
    internal: true

x-reenact:
  client:
    command: python3 -S etcd.py
    dump: python3 -S etcd.py dump
    linearizable: true
