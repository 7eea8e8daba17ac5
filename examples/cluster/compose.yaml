# Three members with etcd-style configuration files, published on host ports 2001, 2002 and 2003.
x-kvorum: &kvorum
  image: localhost/kvorum:0.9.0 # from "make images"
  pull_policy: never
x-member: &member
  <<: *kvorum
  command: ["etcd", "--config-file=/etc/etcd.conf"]
  restart: on-failure
  stop_grace_period: 5s

services:
  node-1:
    <<: *member
    ports: ["127.0.0.1:2001:2379"]
    volumes: ["node-1:/data", "./conf/node-1.yaml:/etc/etcd.conf:ro"]
  node-2:
    <<: *member
    ports: ["127.0.0.1:2002:2379"]
    volumes: ["node-2:/data", "./conf/node-2.yaml:/etc/etcd.conf:ro"]
  node-3:
    <<: *member
    ports: ["127.0.0.1:2003:2379"]
    volumes: ["node-3:/data", "./conf/node-3.yaml:/etc/etcd.conf:ro"]

  # Used by the scripts to run commands on the members' network. "docker compose up" skips it.
  client:
    <<: *kvorum
    profiles: [client]
    environment:
      KVORUM_ENDPOINTS: http://node-1:2379,http://node-2:2379,http://node-3:2379

volumes:
  node-1: {}
  node-2: {}
  node-3: {}
