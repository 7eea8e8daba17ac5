# A three-member test cluster on one machine:
#   make images PLATFORMS=linux/amd64 && docker load -i dist/images/kvorum-0.9.0-amd64.tar
#   docker compose -f deploy/container/compose.yaml up
# Then, on the host: kvorum status --endpoints 127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379
# The cluster has no authentication, so its ports are published only on the loopback interface.
x-member: &member
  image: localhost/kvorum:0.9.0
  pull_policy: never
  restart: on-failure
  stop_grace_period: 5s
  ulimits:
    core: 0

services:
  a:
    <<: *member
    hostname: a
    command: ["serve", "--name=a", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://a:2379", "--listen-peer-urls=http://0.0.0.0:2380", "--initial-advertise-peer-urls=http://a:2380", "--initial-cluster=a=http://a:2380,b=http://b:2380,c=http://c:2380", "--initial-cluster-token=compose"]
    ports: ["127.0.0.1:2379:2379"]
    volumes: [{type: volume, source: a, target: /data}]
  b:
    <<: *member
    hostname: b
    command: ["serve", "--name=b", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://b:2379", "--listen-peer-urls=http://0.0.0.0:2380", "--initial-advertise-peer-urls=http://b:2380", "--initial-cluster=a=http://a:2380,b=http://b:2380,c=http://c:2380", "--initial-cluster-token=compose"]
    ports: ["127.0.0.1:22379:2379"]
    volumes: [{type: volume, source: b, target: /data}]
  c:
    <<: *member
    hostname: c
    command: ["serve", "--name=c", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://c:2379", "--listen-peer-urls=http://0.0.0.0:2380", "--initial-advertise-peer-urls=http://c:2380", "--initial-cluster=a=http://a:2380,b=http://b:2380,c=http://c:2380", "--initial-cluster-token=compose"]
    ports: ["127.0.0.1:32379:2379"]
    volumes: [{type: volume, source: c, target: /data}]

# The mounts use the long syntax, because Compose reads "a:/data" as a Windows path.
volumes:
  a: {}
  b: {}
  c: {}
